//! `cursus_stats_t`. Its typed accessors are generated from the core's statistics table.

use std::collections::BTreeMap;
use std::ffi::CString;

use cursus_c_pointers::{Out, Required as _, Text, text};
use cursus_consumer::statistics::Measure;
use cursus_consumer::{PartitionStatistics, Statistics, TopicPartition};

use super::histogram::cursus_histogram_t;
use crate::consumer::{cursus_consumer_t, cursus_state_t};
use crate::values::errors::{cursus_error_t, ffi_result};
use crate::values::partitions::cursus_partition_t;

/// A snapshot of a consumer's statistics. The caller must free it.
pub struct cursus_stats_t {
    values: Values,
    state: cursus_state_t,
    partitions: Vec<cursus_partition_stats_t>,
}

/// The statistics of one partition. Valid until its `cursus_stats_t` is freed.
pub struct cursus_partition_stats_t {
    partition: cursus_partition_t<'static>,
    values: Values,
}

/// Statistics by name.
#[derive(Default)]
struct Values {
    integers: BTreeMap<&'static str, u64>,
    numbers: BTreeMap<&'static str, f64>,
    texts: BTreeMap<&'static str, Vec<CString>>,
    histograms: BTreeMap<&'static str, cursus_histogram_t>,
    formatted: Vec<Formatted>,
}

/// A statistic as `cursus_stats_item` returns it.
struct Formatted {
    name: CString,
    value: Option<CString>,
}

impl Values {
    fn new<'a>(all: impl Iterator<Item = (&'static str, Measure<'a>)>) -> Self {
        let mut values = Self::default();
        for (name, value) in all {
            let formatted = match value {
                Measure::Absent => None,
                Measure::Integer(value) => Some(value.to_string()),
                Measure::Number(value) => Some(value.to_string()),
                Measure::Text(value) => Some(value.to_owned()),
                Measure::State(value) => Some(value.to_string()),
                Measure::Texts(all) => Some(all.join("; ")),
                Measure::Histogram(value) => Some(format!(r#"{{"count":{},"sum":{}}}"#, value.count(), value.sum())),
                // Partition statistics are stored separately.
                _ => continue,
            };
            values.formatted.push(Formatted { name: text(name), value: formatted.as_deref().map(text) });

            match value {
                Measure::Integer(value) => {
                    values.integers.insert(name, value);
                }
                Measure::Number(value) => {
                    values.numbers.insert(name, value);
                }
                Measure::Text(value) => {
                    values.texts.insert(name, vec![text(value)]);
                }
                Measure::Texts(all) => {
                    values.texts.insert(name, all.iter().map(|it| text(it)).collect());
                }
                Measure::Histogram(value) => {
                    values.histograms.insert(name, cursus_histogram_t(value.clone()));
                }
                _ => {}
            }
        }
        values
    }

    fn item<'a>(&'a self, i: usize, name: Out<'_, Text<'a>>, value: Out<'_, Text<'a>>) -> bool {
        let Some(formatted) = self.formatted.get(i) else { return false };
        name.put_some(Some(Text::new(&formatted.name)));
        value.put_some(Some(formatted.value.as_deref().map_or(Text::NULL, Text::new)));
        true
    }

    fn nth(&self, name: &str, i: usize) -> Text<'_> {
        self.texts.get(name).and_then(|all| all.get(i)).map_or(Text::NULL, |text| Text::new(text))
    }
}

impl From<&Statistics> for cursus_stats_t {
    fn from(source: &Statistics) -> Self {
        let partitions = source.partitions.iter().map(cursus_partition_stats_t::from);
        Self { values: Values::new(source.values()), state: source.state.into(), partitions: partitions.collect() }
    }
}

impl From<(&TopicPartition, &PartitionStatistics)> for cursus_partition_stats_t {
    fn from((partition, source): (&TopicPartition, &PartitionStatistics)) -> Self {
        Self { partition: cursus_partition_t::new(partition, source.position), values: Values::new(source.values()) }
    }
}

/// Defines the lookups that the generated accessors call.
macro_rules! by_name {
    ($type:ty) => {
        impl $type {
            pub(crate) fn integer(&self, name: &str) -> Option<u64> {
                self.values.integers.get(name).copied()
            }

            pub(crate) fn number(&self, name: &str) -> Option<f64> {
                self.values.numbers.get(name).copied()
            }

            pub(crate) fn text(&self, name: &str) -> Text<'_> {
                self.values.nth(name, 0)
            }
        }
    };
}

by_name!(cursus_stats_t);
by_name!(cursus_partition_stats_t);

impl cursus_stats_t {
    pub(crate) fn histogram(&self, name: &str) -> Option<&cursus_histogram_t> {
        self.values.histograms.get(name)
    }

    pub(crate) fn nth(&self, name: &str, i: usize) -> Text<'_> {
        self.values.nth(name, i)
    }

    pub(crate) fn state(&self) -> cursus_state_t {
        self.state
    }

    pub(crate) fn partition(&self, i: usize) -> Option<&cursus_partition_stats_t> {
        self.partitions.get(i)
    }
}

/// Return the partition that these statistics describe, with the consumer's position in its `offset` field. Valid until
/// the statistics are freed.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_partition_stats_partition(
    stats: Option<&cursus_partition_stats_t>,
) -> Option<&cursus_partition_t<'static>> {
    stats.map(|stats| &stats.partition)
}

/// Get the name and formatted value of statistic `i`, to enumerate all statistics except the per-partition ones.
/// Returns false if `i` is out of range. An absent value is NULL, and a histogram is a JSON object with its count and
/// sum. The strings are valid until the statistics are freed.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_stats_item<'a>(
    stats: Option<&'a cursus_stats_t>,
    i: usize,
    name: Out<'_, Text<'a>>,
    value: Out<'_, Text<'a>>,
) -> bool {
    let Some(stats) = stats else { return false };
    stats.values.item(i, name, value)
}

/// Like `cursus_stats_item`, for the statistics of a partition.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_partition_stats_item<'a>(
    stats: Option<&'a cursus_partition_stats_t>,
    i: usize,
    name: Out<'_, Text<'a>>,
    value: Out<'_, Text<'a>>,
) -> bool {
    let Some(stats) = stats else { return false };
    stats.values.item(i, name, value)
}

/// Free statistics. NULL is allowed.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_stats_free(stats: Option<Box<cursus_stats_t>>) {
    drop(stats);
}

/// Take a snapshot of the consumer's statistics. Also works after close. The caller must free the snapshot.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_consumer_stats(
    consumer: Option<&cursus_consumer_t>,
    stats: Out<'_, Option<Box<cursus_stats_t>>>,
) -> Option<Box<cursus_error_t>> {
    ffi_result(|| {
        let stats = stats.cleared("stats")?;
        let now = consumer.required("consumer")?.client().consumer()?.statistics();
        stats.put(Some(Box::new((&now).into())));
        Ok(())
    })
}
