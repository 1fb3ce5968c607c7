//! Metrics and handler spans for the `opentelemetry` crate, with the attributes of its messaging conventions.
//!
//! To rename `messaging.system` to `messaging.system.name` in spans and metrics, as the conventions 1.45 do, set
//! `OTEL_SEMCONV_STABILITY_OPT_IN=messaging`, or `messaging/dup` for both.
//!
//! ```no_run
//! use cursus_consumer::metrics::opentelemetry::{register, traced};
//! use cursus_consumer::{Handler, RunOptions};
//! use opentelemetry::global;
//!
//! # async fn save(_: cursus_consumer::Record) -> anyhow::Result<()> { Ok(()) }
//! # async fn example(consumer: cursus_consumer::Consumer) -> anyhow::Result<()> {
//! register(&consumer, &global::meter("billing"));
//! let handler = Handler::each_record(traced(&consumer, global::tracer("billing"), save));
//! consumer.run_with(RunOptions::default(), handler).await?;
//! # Ok(()) }
//! ```

use std::any::type_name;
use std::fmt::Display;
use std::sync::LazyLock;

use futures_util::future::BoxFuture;
use opentelemetry::metrics::{self, AsyncInstrument, Meter};
use opentelemetry::trace::{FutureExt, SpanKind, Status, TraceContextExt, Tracer};
use opentelemetry::{Context, KeyValue};
use tokio::time::Instant;

use super::{Labels, METRICS, Metric, MetricKind, Sample, SampleValue};
use crate::handler::redact_for_span;
use crate::{Batch, Consumer, Histogram, Record, TopicPartition};

/// Reports a consumer's metrics until the consumer is dropped. Several consumers can share a meter.
///
/// OpenTelemetry has no observable histogram, so each histogram becomes two counters, `NAME.count` and `NAME.sum`.
/// [`timed`] records the handler's duration in a real histogram.
pub fn register(consumer: &Consumer, meter: &Meter) {
    for metric in METRICS {
        let counter = |suffix: &str, unit: &'static str, part| {
            let builder = meter.f64_observable_counter(format!("{}{suffix}", metric.otel_name));
            builder
                .with_description(metric.help)
                .with_unit(unit)
                .with_callback(callback(consumer, metric, part))
                .build();
        };
        match metric.kind() {
            MetricKind::Counter => counter("", metric.unit, Histogram::sum),
            MetricKind::Histogram => {
                counter(".sum", metric.unit, Histogram::sum);
                counter(".count", "{operation}", |histogram| histogram.count() as f64);
            }
            MetricKind::Gauge => {
                let builder = meter.f64_observable_gauge(metric.otel_name).with_description(metric.help);
                builder.with_unit(metric.unit).with_callback(callback(consumer, metric, Histogram::sum)).build();
            }
        }
    }
}

/// Returns the callback that observes one metric. If the metric is a histogram, `part` selects the value to report (its
/// sum or its count).
fn callback(
    consumer: &Consumer,
    metric: &'static Metric,
    part: fn(&Histogram) -> f64,
) -> impl Fn(&dyn AsyncInstrument<f64>) + use<> {
    let consumer = consumer.downgrade();
    move |instrument| {
        let Some(consumer) = consumer.upgrade() else { return };
        for Sample { labels, value } in metric.samples(&consumer, &consumer.monotonic_statistics()) {
            let value = match value {
                SampleValue::Number(value) => value,
                SampleValue::Histogram(histogram) => part(&histogram),
            };
            let mut attributes = attributes(labels);
            if let Some(name) = operation(metric) {
                attributes.push(KeyValue::new("messaging.operation.name", name));
            }
            instrument.observe(value, &attributes);
        }
    }
}

/// Returns the `messaging.operation.name` attribute, for the metrics on which OpenTelemetry's semantic conventions
/// require it.
fn operation(metric: &Metric) -> Option<&'static str> {
    match metric.otel_name {
        "messaging.client.consumed.messages" => Some("receive"),
        "messaging.process.duration" => Some("process"),
        _ => None,
    }
}

/// The attributes that name the system. The conventions 1.45 rename `messaging.system`, and ask libraries to keep their
/// default until the conventions are stable.
static SYSTEM_ATTRIBUTES: LazyLock<&[&str]> = LazyLock::new(|| {
    let opt_in = std::env::var("OTEL_SEMCONV_STABILITY_OPT_IN").unwrap_or_default();
    let has = |value: &str| opt_in.split(',').any(|item| item.trim() == value);
    if has("messaging/dup") {
        &["messaging.system", "messaging.system.name"]
    } else if has("messaging") {
        &["messaging.system.name"]
    } else {
        &["messaging.system"]
    }
});

fn attributes(labels: Vec<(&'static str, String)>) -> Vec<KeyValue> {
    let labels = labels.into_iter().filter(|(_, value)| !value.is_empty()).map(|(name, value)| {
        let key = match name {
            "consumer" => "messaging.client.id",
            "cause" => "cursus.consumer.bottleneck.cause",
            "group" => "messaging.consumer.group.name",
            "topic" => "messaging.destination.name",
            "partition" => "messaging.destination.partition.id",
            other => other,
        };
        KeyValue::new(key, value)
    });
    let system = SYSTEM_ATTRIBUTES.iter().map(|&key| KeyValue::new(key, "cursus"));
    labels.chain(system).collect()
}

/// Wraps a record handler, so that each call runs in a span named `process TOPIC`. A call that fails, panics or is cancelled
/// gets the error status. As in the log, its description has `<value>` where the error quotes the record's value.
/// The description has at most 32,000 bytes.
pub fn traced<T, H, F, E>(
    consumer: &Consumer,
    tracer: T,
    handler: H,
) -> impl Fn(Record) -> BoxFuture<'static, Result<(), E>> + use<T, H, F, E>
where
    T: Tracer<Span: Send + Sync + 'static>,
    H: Fn(Record) -> F,
    F: Future<Output = Result<(), E>> + Send + 'static,
    E: Display,
{
    let labels = Labels::new(consumer);
    move |record| {
        let call = CallSpan::start(&tracer, &labels, record.partition(), record.offset());
        let kept = record.clone();
        let redact = move |text: &str| redact_for_span(text, std::iter::once(kept.value()));
        call.run(|| handler(record), redact)
    }
}

/// Like [`traced`], for a batch handler. The span has the batch's size and its first offset.
pub fn traced_batches<T, H, F, E>(
    consumer: &Consumer,
    tracer: T,
    handler: H,
) -> impl Fn(Batch) -> BoxFuture<'static, Result<(), E>> + use<T, H, F, E>
where
    T: Tracer<Span: Send + Sync + 'static>,
    H: Fn(Batch) -> F,
    F: Future<Output = Result<(), E>> + Send + 'static,
    E: Display,
{
    let labels = Labels::new(consumer);
    move |batch| {
        let Some(first) = batch.view(0) else { return Box::pin(handler(batch)) };
        let call = CallSpan::start(&tracer, &labels, first.partition(), first.offset());
        call.context.span().set_attribute(KeyValue::new("messaging.batch.message_count", batch.len() as i64));
        let kept = batch.clone();
        let redact = move |text: &str| redact_for_span(text, kept.iter().map(|record| record.value()));
        call.run(|| handler(batch), redact)
    }
}

/// The span of one handler call. Dropping it ends the span.
struct CallSpan {
    context: Context,
    has_returned: bool,
}

impl CallSpan {
    fn start(
        tracer: &impl Tracer<Span: Send + Sync + 'static>,
        labels: &Labels,
        partition: &TopicPartition,
        offset: u64,
    ) -> Self {
        let mut attributes = attributes(labels.clone().of(partition));
        attributes.push(KeyValue::new("messaging.operation.name", "process"));
        attributes.push(KeyValue::new("messaging.operation.type", "process"));
        if let Ok(offset) = i64::try_from(offset) {
            attributes.push(KeyValue::new("messaging.cursus.offset", offset));
        }
        let builder = tracer.span_builder(format!("process {}", partition.topic)).with_kind(SpanKind::Consumer);
        let span = builder.with_attributes(attributes).start(tracer);
        Self { context: Context::current_with_span(span), has_returned: false }
    }

    fn run<F, E>(
        mut self,
        call: impl FnOnce() -> F,
        redact: impl FnOnce(&str) -> String + Send + 'static,
    ) -> BoxFuture<'static, Result<(), E>>
    where
        F: Future<Output = Result<(), E>> + Send + 'static,
        E: Display,
    {
        let _current = self.context.clone().attach();
        let future = call().with_current_context();
        Box::pin(async move {
            let result = future.await;
            self.has_returned = true;
            if let Err(error) = &result {
                self.fail(type_name::<E>(), redact(&error.to_string()));
            }
            result
        })
    }

    fn fail(&self, kind: &'static str, description: String) {
        self.context.span().set_attribute(KeyValue::new("error.type", kind));
        self.context.span().set_status(Status::error(description));
    }
}

impl Drop for CallSpan {
    fn drop(&mut self) {
        if !self.has_returned {
            self.fail("interrupted", "the handler was cancelled or panicked".to_owned());
        }
        self.context.span().end();
    }
}

/// Wraps a record or batch handler, so that each call is recorded in the histogram `messaging.process.duration`. A call
/// that fails, panics or is cancelled has the attribute `error.type`. The topic is that of the `topic` setting.
pub fn timed<T, H, F, E>(
    consumer: &Consumer,
    meter: &Meter,
    handler: H,
) -> impl Fn(T) -> BoxFuture<'static, Result<(), E>> + use<T, H, F, E>
where
    H: Fn(T) -> F,
    F: Future<Output = Result<(), E>> + Send + 'static,
{
    let histogram = meter
        .f64_histogram("messaging.process.duration")
        .with_description("Duration of handler calls.")
        .with_unit("s")
        .with_boundaries(DURATION_BOUNDS.to_vec())
        .build();
    let mut attributes = attributes(Labels::new(consumer).of_consumer());
    attributes.push(KeyValue::new("messaging.operation.name", "process"));
    move |item| {
        let timer = CallTimer {
            histogram: histogram.clone(),
            attributes: attributes.clone(),
            started: Instant::now(),
            error_type: Some("interrupted"),
        };
        let call = handler(item);
        Box::pin(async move { timer.finish(call.await) })
    }
}

/// The bucket boundaries that the semantic conventions advise, in seconds.
const DURATION_BOUNDS: [f64; 14] = [0.005, 0.01, 0.025, 0.05, 0.075, 0.1, 0.25, 0.5, 0.75, 1.0, 2.5, 5.0, 7.5, 10.0];

/// Records the duration of one handler call when it is dropped.
struct CallTimer {
    histogram: metrics::Histogram<f64>,
    attributes: Vec<KeyValue>,
    started: Instant,
    error_type: Option<&'static str>,
}

impl CallTimer {
    fn finish<E>(mut self, result: Result<(), E>) -> Result<(), E> {
        self.error_type = result.is_err().then(type_name::<E>);
        result
    }
}

impl Drop for CallTimer {
    fn drop(&mut self) {
        if let Some(name) = self.error_type {
            self.attributes.push(KeyValue::new("error.type", name));
        }
        self.histogram.record(self.started.elapsed().as_secs_f64(), &self.attributes);
    }
}
