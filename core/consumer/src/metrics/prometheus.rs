//! A collector for the `prometheus` crate.

use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};

use prometheus::core::{Collector, Desc};
use prometheus::{Registry, Result, proto};

use super::{Labels, METRICS, Metric, MetricFamily, MetricKind, Sample, SampleValue};
use crate::consumer::{Consumer, weak::WeakConsumer};

/// Adds a consumer's metrics to a registry, which several consumers can share. The series end when the consumer is dropped, or
/// when the returned collector is passed to [`Registry::unregister`].
///
/// # Errors
///
/// If the registry already has this consumer, or a different metric with one of these names.
///
/// # Examples
///
/// ```no_run
/// # fn example(consumer: cursus_consumer::Consumer) -> prometheus::Result<()> {
/// cursus_consumer::metrics::prometheus::register(&consumer, prometheus::default_registry())?;
/// # Ok(()) }
/// ```
pub fn register(consumer: &Consumer, registry: &Registry) -> Result<Box<dyn Collector>> {
    // Make `consumer` a constant label: a registry distinguishes collectors by those, so several consumers can register
    // the same metrics.
    let constant = ("consumer".to_owned(), Labels::new(consumer).consumer);
    let describe = |metric: &Metric| {
        let variable = metric.label_names().iter().map(ToString::to_string).filter(|name| *name != constant.0);
        Desc::new(metric.name.to_owned(), metric.help.to_owned(), variable.collect(), [constant.clone()].into())
            .map(rehash)
    };
    let descriptions = METRICS.iter().map(describe).collect::<Result<_>>()?;

    let collector = Box::new(ConsumerCollector { consumer: consumer.downgrade(), descriptions });
    registry.register(collector.clone())?;
    Ok(collector)
}

/// A registry identifies a collector by the sum of its descriptions' ids. Those are FNV hashes, whose sums often collide
/// for labels that differ only in their last digit.
fn rehash(description: Desc) -> Desc {
    Desc { id: BuildHasherDefault::<DefaultHasher>::new().hash_one(description.id), ..description }
}

#[derive(Clone)]
struct ConsumerCollector {
    consumer: WeakConsumer,
    descriptions: Vec<Desc>,
}

impl Collector for ConsumerCollector {
    fn desc(&self) -> Vec<&Desc> {
        self.descriptions.iter().collect()
    }

    fn collect(&self) -> Vec<proto::MetricFamily> {
        let Some(consumer) = self.consumer.upgrade() else { return Vec::new() };
        consumer.metrics().into_iter().map(family).collect()
    }
}

fn family(MetricFamily { metric, samples }: MetricFamily) -> proto::MetricFamily {
    let mut family = proto::MetricFamily::default();
    family.set_name(metric.name.to_owned());
    family.set_help(metric.help.to_owned());
    family.set_field_type(match metric.kind() {
        MetricKind::Counter => proto::MetricType::COUNTER,
        MetricKind::Gauge => proto::MetricType::GAUGE,
        MetricKind::Histogram => proto::MetricType::HISTOGRAM,
    });
    family.set_metric(samples.into_iter().map(|sample| series(metric.kind(), sample)).collect());
    family
}

fn series(kind: MetricKind, Sample { labels, value }: Sample) -> proto::Metric {
    let labels = labels.into_iter().map(|(name, value)| {
        let mut label = proto::LabelPair::default();
        label.set_name(name.to_owned());
        label.set_value(value);
        label
    });
    let mut series = proto::Metric::from_label(labels.collect());
    match value {
        SampleValue::Number(value) if kind == MetricKind::Counter => {
            let mut counter = proto::Counter::default();
            counter.set_value(value);
            series.set_counter(counter);
        }
        SampleValue::Number(value) => {
            let mut gauge = proto::Gauge::default();
            gauge.set_value(value);
            series.set_gauge(gauge);
        }
        SampleValue::Histogram(source) => {
            let buckets = source.buckets().map(|(bound, count)| {
                let mut bucket = proto::Bucket::default();
                bucket.set_upper_bound(bound);
                bucket.set_cumulative_count(count);
                bucket
            });
            let mut histogram = proto::Histogram::default();
            histogram.set_bucket(buckets.collect());
            histogram.set_sample_count(source.count());
            histogram.set_sample_sum(source.sum());
            series.set_histogram(histogram);
        }
    }
    series
}
