//! The Rust exporters, with a Prometheus registry and the OpenTelemetry SDK.

use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use cursus_consumer::metrics::{self, opentelemetry::traced, opentelemetry::traced_batches};
use cursus_consumer::{Batching, Consumer, Environment, Handler, RunOptions, Settings};
use cursus_embedded::{Cluster, Options};
use opentelemetry::trace::{SpanKind, Status, TracerProvider, get_active_span};
use opentelemetry::{KeyValue, metrics::MeterProvider};
use opentelemetry_sdk::metrics::data::{AggregatedMetrics, MetricData};
use opentelemetry_sdk::metrics::{InMemoryMetricExporter, SdkMeterProvider};
use opentelemetry_sdk::trace::{InMemorySpanExporter, SdkTracerProvider};
use prometheus::{Registry, TextEncoder};

const TIMEOUT: Duration = Duration::from_secs(30);

/// A cluster with three records, and two consumers with the same settings.
async fn setup() -> (Cluster, [Consumer; 2]) {
    let cluster = Cluster::start(Options::default()).await.unwrap();
    cluster.create_topic("t", 1).unwrap();
    cluster.fill("t", 3, 10).unwrap();
    let settings = || Settings::builder().brokers(cluster.brokers()).topic("t").group_id("007").build().unwrap();
    let consumers = [(); 2].map(|()| Consumer::new(settings(), Environment::current()));
    (cluster, consumers)
}

#[tokio::test]
async fn a_shared_registry_encodes_the_same_text_as_the_exposition() {
    let ((_cluster, [first, second]), registry) = (setup().await, Registry::new());
    metrics::prometheus::register(&first, &registry).unwrap();
    let collector = metrics::prometheus::register(&second, &registry).unwrap();
    assert!(metrics::prometheus::register(&first, &registry).is_err());
    assert_eq!(first.poll(Some(TIMEOUT)).await.unwrap().len(), 3);
    first.close(None).await;

    let scrape = || TextEncoder::new().encode_to_string(&registry.gather()).unwrap();
    assert_eq!(scrape(), metrics::exposition(&[first.metrics(), second.metrics()].concat()));
    registry.unregister(collector).unwrap();
    assert_eq!(scrape(), metrics::exposition(&first.metrics()));
    drop(first);
    assert_eq!(scrape(), "");
}

#[tokio::test]
async fn a_registry_tells_many_consumers_apart() {
    let ((_cluster, [model, _]), registry) = (setup().await, Registry::new());
    let consumers = Vec::from_iter((0..500).map(|_| Consumer::new(model.settings().clone(), Environment::current())));
    let refused = consumers.iter().filter(|consumer| metrics::prometheus::register(consumer, &registry).is_err());
    assert_eq!(refused.count(), 0);
}

#[tokio::test]
async fn requeued_records_do_not_lower_the_counter() {
    let (_cluster, [consumer, _]) = setup().await;
    let batch = consumer.poll(Some(TIMEOUT)).await.unwrap();
    let received = || consumer.metrics()[0].samples[0].value.clone();
    assert_eq!(received(), metrics::SampleValue::Number(3.0));
    consumer.driver().requeue(&batch);
    assert_eq!((consumer.statistics().records, received()), (0, metrics::SampleValue::Number(3.0)));
    consumer.close(None).await;
}

#[tokio::test]
async fn a_shared_meter_reports_each_consumer() {
    let ((_cluster, consumers), exporter) = (setup().await, InMemoryMetricExporter::default());
    let provider = SdkMeterProvider::builder().with_periodic_exporter(exporter.clone()).build();
    consumers.iter().for_each(|consumer| metrics::opentelemetry::register(consumer, &provider.meter("test")));
    consumers[0].poll(Some(TIMEOUT)).await.unwrap();
    provider.force_flush().unwrap();

    let exported = exporter.get_finished_metrics().unwrap();
    let all = || exported[0].scope_metrics().flat_map(|scope| scope.metrics());
    let data = |name: &str| all().find(|metric| metric.name() == name).expect(name).data();
    let AggregatedMetrics::F64(MetricData::Sum(consumed)) = data("messaging.client.consumed.messages") else {
        panic!("expected a counter")
    };
    let mut counts = Vec::from_iter(consumed.data_points().map(|point| point.value()));
    counts.sort_by(f64::total_cmp);
    assert_eq!(counts, [0.0, 3.0]);
    let AggregatedMetrics::F64(MetricData::Gauge(position)) = data("cursus.consumer.position") else {
        panic!("expected a gauge")
    };
    let attributes = Vec::from_iter(position.data_points().flat_map(|point| point.attributes().cloned()));
    assert!(attributes.contains(&KeyValue::new("messaging.destination.partition.id", "0")));
    assert!(attributes.contains(&KeyValue::new("messaging.consumer.group.name", "007")));
    for (name, operation) in [
        ("messaging.client.consumed.messages", "receive"),
        ("messaging.process.duration.count", "process"),
        ("messaging.process.duration.sum", "process"),
    ] {
        let AggregatedMetrics::F64(MetricData::Sum(sum)) = data(name) else { panic!("expected a counter") };
        let attributes = Vec::from_iter(sum.data_points().flat_map(|point| point.attributes().cloned()));
        assert!(attributes.contains(&KeyValue::new("messaging.operation.name", operation)), "{name}");
    }
    consumers[0].close(None).await;
}

#[tokio::test]
async fn each_attempt_runs_in_its_own_span() {
    let ((_cluster, [consumer, _]), exporter) = (setup().await, InMemorySpanExporter::default());
    let provider = SdkTracerProvider::builder().with_simple_exporter(exporter.clone()).build();
    let (stopper, is_first) = (consumer.clone(), AtomicBool::new(true));
    let handler = traced(&consumer, provider.tracer("test"), move |record| {
        if record.offset() == 2 {
            stopper.stop(None);
        }
        let fails = is_first.swap(false, Relaxed);
        async move {
            tokio::task::yield_now().await;
            assert!(get_active_span(|span| span.is_recording()));
            if fails { Err("disk full") } else { Ok(()) }
        }
    });
    consumer.run_with(RunOptions::default().max_retries(1), Handler::each_record(handler)).await.unwrap();

    let spans = exporter.get_finished_spans().unwrap();
    let statuses = Vec::from_iter(spans.iter().map(|span| span.status.clone()));
    assert_eq!(statuses, [Status::error("disk full"), Status::Unset, Status::Unset, Status::Unset]);
    for (span, offset) in spans.iter().zip([0, 0, 1, 2]) {
        assert_eq!((&*span.name, &span.span_kind), ("process t", &SpanKind::Consumer));
        assert!(span.attributes.contains(&KeyValue::new("messaging.cursus.offset", offset)));
    }
}

#[tokio::test]
async fn the_opt_in_variable_selects_the_attribute_of_the_system() {
    // A process reads the variable once, so the test runs itself again for each value.
    let Ok(expected) = std::env::var("EXPECTED_ATTRIBUTES") else {
        for (opt_in, expected) in [
            ("http", "messaging.system"),
            ("http, messaging", "messaging.system.name"),
            ("messaging,messaging/dup", "messaging.system messaging.system.name"),
        ] {
            let mut test = Command::new(std::env::current_exe().unwrap());
            test.arg("the_opt_in_variable_selects");
            test.envs([("OTEL_SEMCONV_STABILITY_OPT_IN", opt_in), ("EXPECTED_ATTRIBUTES", expected)]);
            let output = String::from_utf8(test.output().unwrap().stdout).unwrap();
            assert!(output.contains("1 passed"), "{opt_in}: {output}");
        }
        return;
    };
    let ((_cluster, [consumer, _]), exporter) = (setup().await, InMemorySpanExporter::default());
    let provider = SdkTracerProvider::builder().with_simple_exporter(exporter.clone()).build();
    let handler = traced_batches(&consumer, provider.tracer("test"), |_| std::future::ready(Ok::<(), String>(())));
    handler(consumer.poll(Some(TIMEOUT)).await.unwrap()).await.unwrap();

    let mut attributes = exporter.get_finished_spans().unwrap().remove(0).attributes;
    attributes.retain(|attribute| attribute.key.as_str().starts_with("messaging.system"));
    assert_eq!(attributes, Vec::from_iter(expected.split(' ').map(|key| KeyValue::new(key.to_owned(), "cursus"))));
}

#[tokio::test]
async fn a_batch_that_times_out_ends_its_span_with_an_error() {
    let ((_cluster, [consumer, _]), exporter) = (setup().await, InMemorySpanExporter::default());
    let provider = SdkTracerProvider::builder().with_simple_exporter(exporter.clone()).build();
    let handler = traced_batches(&consumer, provider.tracer("test"), |_| std::future::pending::<Result<(), String>>());
    let options = RunOptions::default().handler_timeout(Duration::from_millis(50));
    consumer.run_with(options, Handler::each_batch(Batching::new(3, TIMEOUT).unwrap(), handler)).await.unwrap_err();

    let attributes = &exporter.get_finished_spans().unwrap()[0].attributes;
    assert!(attributes.contains(&KeyValue::new("messaging.batch.message_count", 3)));
    assert!(attributes.contains(&KeyValue::new("error.type", "interrupted")));
    consumer.close(None).await;
}

#[tokio::test]
async fn the_duration_histogram_separates_calls_by_error_type() {
    let ((_cluster, [consumer, _]), exporter) = (setup().await, InMemoryMetricExporter::default());
    let provider = SdkMeterProvider::builder().with_periodic_exporter(exporter.clone()).build();
    let handler = metrics::opentelemetry::timed(&consumer, &provider.meter("test"), std::future::ready);
    handler(Ok(())).await.unwrap();
    handler(Err(std::fmt::Error)).await.unwrap_err();
    drop(handler(Ok(())));
    provider.force_flush().unwrap();

    let exported = exporter.get_finished_metrics().unwrap();
    let metric = exported[0].scope_metrics().flat_map(|scope| scope.metrics()).next().unwrap();
    assert_eq!((metric.name(), metric.unit()), ("messaging.process.duration", "s"));
    let AggregatedMetrics::F64(MetricData::Histogram(durations)) = metric.data() else {
        panic!("expected a histogram")
    };
    let mut counts = Vec::from_iter(durations.data_points().map(|point| {
        let error_type = point.attributes().find(|attribute| attribute.key.as_str() == "error.type");
        (error_type.map(|attribute| attribute.value.to_string()), point.count())
    }));
    counts.sort();
    let expected = [None, Some("core::fmt::Error"), Some("interrupted")];
    assert_eq!(counts, expected.map(|name| (name.map(String::from), 1)));
}

#[tokio::test]
async fn spans_mask_the_value_that_an_error_quotes() {
    let (_cluster, [consumer, _]) = setup().await;
    let exporter = InMemorySpanExporter::default();
    let provider = SdkTracerProvider::builder().with_simple_exporter(exporter.clone()).build();
    let reject = |value: &[u8]| std::future::ready(Err::<(), _>(format!("bad {value:?}")));
    let batch = consumer.poll(Some(TIMEOUT)).await.unwrap();

    let handler = traced(&consumer, provider.tracer("test"), |record| reject(record.value()));
    handler(batch.get(0).unwrap()).await.unwrap_err();
    let handler = traced_batches(&consumer, provider.tracer("test"), |batch| reject(batch.view(2).unwrap().value()));
    handler(batch).await.unwrap_err();

    let statuses = Vec::from_iter(exporter.get_finished_spans().unwrap().into_iter().map(|span| span.status));
    assert_eq!(statuses, [Status::error("bad [<value>]"), Status::error("bad [<value>]")]);
}
