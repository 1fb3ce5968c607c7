//! Results that are built on any thread and converted to JavaScript values on the JavaScript thread.

use cursus_consumer::metrics::{MetricFamily, Sample, SampleValue};
use cursus_consumer::settings::Spelling;
use cursus_consumer::statistics::{Kind, Measure, PARTITION_STATISTICS, STATISTICS, Statistic};
use cursus_consumer::{GroupDescription, GroupMetadata, HealthReport, Histogram, Statistics, TopicPartition};
use napi::bindgen_prelude::{BigInt, JsObjectValue, JsValue, Object, ToNapiValue, TypeName, Unknown};
use napi::{Env, Result, ValueType};

/// A thread-safe representation of a JavaScript value.
#[derive(Debug, Clone)]
pub enum OwnedValue {
    /// `undefined`.
    Undefined,
    Boolean(bool),
    Number(f64),
    /// A `bigint`, for offsets and other values that may exceed 2^53.
    BigInt(u64),
    Text(String),
    List(Vec<OwnedValue>),
    Object(Vec<(String, OwnedValue)>),
}

impl OwnedValue {
    pub(crate) fn object<const N: usize>(fields: [(&str, OwnedValue); N]) -> Self {
        Self::Object(fields.into_iter().map(|(name, value)| (name.to_owned(), value)).collect())
    }

    pub(crate) fn list<T: Into<OwnedValue>>(source: impl IntoIterator<Item = T>) -> Self {
        Self::List(source.into_iter().map(Into::into).collect())
    }
}

impl From<()> for OwnedValue {
    fn from((): ()) -> Self {
        Self::Undefined
    }
}

impl From<bool> for OwnedValue {
    fn from(flag: bool) -> Self {
        Self::Boolean(flag)
    }
}

impl From<u32> for OwnedValue {
    fn from(number: u32) -> Self {
        Self::Number(number.into())
    }
}

impl From<u64> for OwnedValue {
    fn from(number: u64) -> Self {
        Self::BigInt(number)
    }
}

impl From<&str> for OwnedValue {
    fn from(text: &str) -> Self {
        Self::Text(text.to_owned())
    }
}

impl From<&String> for OwnedValue {
    fn from(text: &String) -> Self {
        Self::Text(text.clone())
    }
}

impl<T: Into<OwnedValue>> From<Option<T>> for OwnedValue {
    fn from(value: Option<T>) -> Self {
        value.map_or(Self::Undefined, Into::into)
    }
}

/// Produces the `[topic, partition]` pair from which the package builds a `TopicPartition`.
impl From<&TopicPartition> for OwnedValue {
    fn from(partition: &TopicPartition) -> Self {
        Self::list([Self::from(partition.topic.as_str()), partition.partition.into()])
    }
}

/// Produces the entries from which the package builds a `Map`.
impl<K: Into<OwnedValue>, V: Into<OwnedValue>> FromIterator<(K, V)> for OwnedValue {
    fn from_iter<T: IntoIterator<Item = (K, V)>>(entries: T) -> Self {
        Self::list(entries.into_iter().map(|(key, value)| Self::List(vec![key.into(), value.into()])))
    }
}

/// Converts group metadata and a cooperative group's partition ownership tokens. The property `ownership` exists only
/// if there are tokens.
impl From<&GroupMetadata> for OwnedValue {
    fn from(source: &GroupMetadata) -> Self {
        let mut fields = vec![
            ("group".to_owned(), (&source.group).into()),
            ("topic".to_owned(), (&source.topic).into()),
            ("member".to_owned(), (&source.member).into()),
        ];
        if let Some(tokens) = &source.ownership {
            fields.push(("ownership".to_owned(), tokens.into()));
        }
        fields.push(("generation".to_owned(), Self::Number(source.generation as f64)));
        Self::Object(fields)
    }
}

impl From<&GroupDescription> for OwnedValue {
    fn from(source: &GroupDescription) -> Self {
        let members = source.members.iter().map(|found| {
            Self::object([("member", (&found.member).into()), ("partitions", Self::list(&found.partitions))])
        });
        let partitions = source.partitions.iter().map(|(partition, found)| {
            let description = Self::object([
                ("member", found.member.as_ref().into()),
                ("committed", found.committed.into()),
                ("lag", found.lag.into()),
            ]);
            (partition, description)
        });
        Self::object([
            ("group", (&source.group).into()),
            ("topic", (&source.topic).into()),
            ("state", (&source.state).into()),
            ("generation", Self::Number(source.generation as f64)),
            ("members", Self::list(members)),
            ("partitions", partitions.collect()),
        ])
    }
}

impl From<HealthReport> for OwnedValue {
    fn from(HealthReport { live, ready, reason, .. }: HealthReport) -> Self {
        Self::object([("live", live.into()), ("ready", ready.into()), ("reason", reason.as_ref().into())])
    }
}

impl From<&Histogram> for OwnedValue {
    fn from(source: &Histogram) -> Self {
        let buckets = source.buckets().map(|(bound, count)| (Self::Number(bound), Self::Number(count as f64)));
        Self::object([
            ("count", Self::Number(source.count() as f64)),
            ("sum", Self::Number(source.sum())),
            ("buckets", buckets.collect()),
        ])
    }
}

impl From<Sample> for OwnedValue {
    fn from(Sample { labels, value, .. }: Sample) -> Self {
        let labels = labels.into_iter().map(|(name, value)| (name.to_owned(), Self::Text(value)));
        let value = match &value {
            SampleValue::Number(number) => Self::Number(*number),
            SampleValue::Histogram(histogram) => histogram.into(),
        };
        Self::object([("labels", Self::Object(labels.collect())), ("value", value)])
    }
}

impl From<MetricFamily> for OwnedValue {
    fn from(MetricFamily { metric, samples, .. }: MetricFamily) -> Self {
        Self::object([
            ("name", metric.name.into()),
            ("kind", metric.kind().name().into()),
            ("help", metric.help.into()),
            ("otelName", metric.otel_name.into()),
            ("unit", metric.unit.into()),
            ("labelNames", Self::list(metric.label_names().iter().copied())),
            ("samples", Self::list(samples)),
        ])
    }
}

impl From<&Statistics> for OwnedValue {
    fn from(source: &Statistics) -> Self {
        statistics(STATISTICS, source.values())
    }
}

/// Converts statistics to an object with camelCase keys. Offsets become `bigint` and other integers `number`.
fn statistics<'a>(rows: &[Statistic], measures: impl Iterator<Item = (&'static str, Measure<'a>)>) -> OwnedValue {
    let resolved = rows.iter().zip(measures).map(|(row, (name, measure))| {
        let value = match measure {
            Measure::Text(text) => text.into(),
            Measure::Integer(number) if matches!(row.kind, Kind::Offset) => number.into(),
            Measure::Integer(number) => OwnedValue::Number(number as f64),
            Measure::Number(number) => OwnedValue::Number(number),
            Measure::Histogram(histogram) => histogram.into(),
            Measure::State(state) => state.name().into(),
            Measure::Texts(texts) => OwnedValue::list(texts),
            Measure::Partitions(partitions) => partitions
                .iter()
                .map(|(partition, measures)| (partition, statistics(PARTITION_STATISTICS, measures.values())))
                .collect(),
            // The statistic has no value (`Measure::Absent`), or is of a kind that was added to the enum later.
            _ => OwnedValue::Undefined,
        };
        (Spelling::Camel.spell(name).into_owned(), value)
    });
    OwnedValue::Object(resolved.collect())
}

#[cfg(feature = "testing")]
impl From<serde_json::Value> for OwnedValue {
    fn from(value: serde_json::Value) -> Self {
        use serde_json::Value;
        match value {
            Value::Null => Self::Undefined,
            Value::Bool(flag) => Self::Boolean(flag),
            Value::Number(number) => Self::Number(number.as_f64().unwrap_or(f64::NAN)),
            Value::String(text) => Self::Text(text),
            Value::Array(entries) => Self::list(entries),
            Value::Object(fields) => {
                Self::Object(fields.into_iter().map(|(name, value)| (name, value.into())).collect())
            }
        }
    }
}

impl TypeName for OwnedValue {
    fn type_name() -> &'static str {
        "unknown"
    }

    fn value_type() -> ValueType {
        ValueType::Unknown
    }
}

impl ToNapiValue for OwnedValue {
    unsafe fn to_napi_value(env: napi::sys::napi_env, value: Self) -> Result<napi::sys::napi_value> {
        Ok(value.into_js(&Env::from_raw(env))?.raw())
    }
}

impl OwnedValue {
    fn into_js(self, env: &Env) -> Result<Unknown<'_>> {
        match self {
            Self::Undefined => ().into_unknown(env),
            Self::Boolean(flag) => flag.into_unknown(env),
            Self::Number(number) => number.into_unknown(env),
            Self::BigInt(number) => BigInt::from(number).into_unknown(env),
            Self::Text(text) => text.into_unknown(env),
            Self::List(entries) => {
                let mut list = env.create_array(u32::try_from(entries.len()).unwrap_or(u32::MAX))?;
                for (i, entry) in entries.into_iter().enumerate() {
                    list.set(i as u32, entry.into_js(env)?)?;
                }
                Ok(list.to_unknown())
            }
            Self::Object(fields) => {
                let mut object = Object::new(env)?;
                for (name, value) in fields {
                    object.set_named_property(&name, value.into_js(env)?)?;
                }
                Ok(object.to_unknown())
            }
        }
    }
}
