//! The Prometheus text format.

use std::collections::BTreeMap;
use std::fmt::{self, Write as _};

use super::{MetricFamily, Sample, SampleValue};

/// Formats the metrics of any number of consumers for Prometheus. Serve the text as `text/plain; version=0.0.4`. If a series
/// occurs twice, its last sample is used.
///
/// # Examples
///
/// ```no_run
/// # fn example(orders: cursus_consumer::Consumer, refunds: cursus_consumer::Consumer) {
/// let text = cursus_consumer::metrics::exposition(&[orders.metrics(), refunds.metrics()].concat());
/// # }
/// ```
pub fn exposition(families: &[MetricFamily]) -> String {
    let mut merged = BTreeMap::new();
    for MetricFamily { metric, samples } in families.iter().filter(|family| !family.samples.is_empty()) {
        let (_, series) = merged.entry(metric.name).or_insert((metric, BTreeMap::new()));
        series.extend(samples.iter().map(|sample| (&sample.labels, sample)));
    }

    let mut text = String::new();
    for (name, (metric, series)) in merged {
        let _ = writeln!(text, "# HELP {name} {}\n# TYPE {name} {}", metric.help, metric.kind().name());
        for sample in series.values() {
            let _ = write_sample(&mut text, name, sample);
        }
    }
    text
}

fn write_sample(text: &mut String, name: &str, sample: &Sample) -> fmt::Result {
    let escaped = |value: &str| value.replace('\\', r"\\").replace('"', "\\\"").replace('\n', r"\n");
    let labels = sample.labels.iter().map(|(name, value)| format!("{name}=\"{}\"", escaped(value)));
    let labels = Vec::from_iter(labels).join(",");
    match &sample.value {
        SampleValue::Number(value) => writeln!(text, "{name}{{{labels}}} {value}"),
        SampleValue::Histogram(histogram) => {
            for (bound, count) in histogram.buckets() {
                writeln!(text, "{name}_bucket{{{labels},le=\"{bound}\"}} {count}")?;
            }
            writeln!(text, "{name}_bucket{{{labels},le=\"+Inf\"}} {}", histogram.count())?;
            writeln!(text, "{name}_sum{{{labels}}} {}", histogram.sum())?;
            writeln!(text, "{name}_count{{{labels}}} {}", histogram.count())
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn label_values_are_escaped_and_a_repeated_series_is_written_once() {
        let family = |value| MetricFamily {
            metric: &crate::metrics::METRICS[0],
            samples: vec![Sample {
                labels: vec![("group", "a\"\\\né".to_owned())], value: SampleValue::Number(value)
            }],
        };
        let text = exposition(&[family(1.0), family(2.0)]);
        assert_eq!(
            Vec::from_iter(text.lines().skip(2)),
            [r#"cursus_consumer_messages_received_total{group="a\"\\\né"} 2"#]
        );
    }
}
