"""The Prometheus and OpenTelemetry exporters, read through those libraries."""

import asyncio
import gc
from functools import partial
from importlib import import_module
from operator import call
from types import SimpleNamespace

import pytest
from blocking_adapter import BlockingAdapter
from cursus_consumer import AsyncConsumer, Consumer, HandlerFailedError, handler_context
from cursus_consumer.opentelemetry import instrument, uninstrument
from cursus_consumer.prometheus import register_metrics, unregister_metrics
from opentelemetry.sdk.metrics import MeterProvider
from opentelemetry.sdk.metrics.export import InMemoryMetricReader
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import SimpleSpanProcessor
from opentelemetry.sdk.trace.export.in_memory_span_exporter import InMemorySpanExporter
from opentelemetry.trace import SpanKind, StatusCode, get_current_span
from prometheus_client import CollectorRegistry
from prometheus_client.openmetrics.exposition import generate_latest
from prometheus_client.openmetrics.parser import text_string_to_metric_families
from servers import http_reply, scripted_server
from support import TIMEOUT, poll_records, start_python, until

pytestmark = pytest.mark.second_tier


def prometheus_exporter():
    registry = CollectorRegistry()

    def read(name):
        name = "cursus_consumer_" + {"commits": "commit_latency_seconds_count"}.get(name, name)
        # This parser also validates the histograms.
        families = text_string_to_metric_families(generate_latest(registry).decode())
        samples = [it for family in families for it in family.samples if it.name == name]
        return sorted((it.labels["group"], it.labels.get("partition"), it.value) for it in samples)

    return SimpleNamespace(
        add=lambda it: register_metrics(it, registry), remove=lambda it: unregister_metrics(it, registry), read=read
    )


def opentelemetry_exporter():
    reader = InMemoryMetricReader()
    provider = MeterProvider([reader], shutdown_on_exit=False)

    def read(name):
        name = "cursus.consumer." + {"commits": "commit.duration.count"}.get(name, name)
        data = reader.get_metrics_data()
        metrics = [it for scope in data.resource_metrics[0].scope_metrics for it in scope.metrics] if data else []
        points = [it for metric in metrics if metric.name == name for it in metric.data.data_points]
        keys = "messaging.consumer.group.name", "messaging.destination.partition.id"
        return sorted((*map(it.attributes.get, keys), it.value) for it in points)

    return SimpleNamespace(add=lambda it: instrument(it, meter_provider=provider), remove=uninstrument, read=read)


@pytest.fixture(params=[prometheus_exporter, opentelemetry_exporter])
def exporter(request):
    return request.param()


def test_series_follow_the_assignment(cluster, make_consumer, exporter):
    cluster.fill("orders", 40, 10)
    first, second = make_consumer(group_id="007"), make_consumer(group_id="007")
    exporter.add(first)
    first.start(timeout=TIMEOUT)
    everything = [("007", partition, 10) for partition in "0123"]
    until(lambda: exporter.read("lag") == everything, "all partitions have lag")
    second.start(timeout=TIMEOUT)
    until(lambda: len(first.assignment()) == len(exporter.read("lag")) == 2, "the revoked series disappear")
    exporter.add(second)
    exporter.add(second)
    until(lambda: exporter.read("lag") == everything, "both consumers are exported")
    first.close()
    assert exporter.read("live") == [("007", None, 0), ("007", None, 1)]
    exporter.remove(first)
    assert exporter.read("live") == [("007", None, 1)]


def test_durations_are_counted(cluster, consumer, exporter, group):
    cluster.fill("orders", 1, 10)
    exporter.add(consumer)
    consumer.commit(poll_records(consumer, 1))
    until(lambda: exporter.read("commits") == [(group, None, 1)], "the commit is counted")


def test_exporter_does_not_keep_a_consumer_alive(cluster, exporter):
    with Consumer(brokers=cluster.brokers, topic="orders", group_id="g") as consumer:
        exporter.add(consumer)
        assert exporter.read("live") == [("g", None, 1)]
    del consumer
    gc.collect()
    assert exporter.read("live") == []


def test_standard_metrics_name_their_operation(consumer):
    reader = InMemoryMetricReader()
    instrument(consumer, meter_provider=MeterProvider([reader], shutdown_on_exit=False))
    operations = {
        metric.name: point.attributes.get("messaging.operation.name")
        for metric in reader.get_metrics_data().resource_metrics[0].scope_metrics[0].metrics
        for point in metric.data.data_points
        if metric.name.startswith("messaging.") or "messaging.operation.name" in point.attributes
    }
    assert operations == {
        "messaging.client.consumed.messages": "receive",
        "messaging.process.duration.count": "process",
        "messaging.process.duration.sum": "process",
    }


def trace(consumer, **options):
    """Instrument a consumer, and return the function that lists its spans."""
    spans, provider = InMemorySpanExporter(), TracerProvider(shutdown_on_exit=False)
    provider.add_span_processor(SimpleSpanProcessor(spans))
    instrument(consumer, tracer_provider=provider, **options)
    return spans.get_finished_spans


def test_each_attempt_has_a_span(cluster, consumer, group):
    cluster.produce("orders", ["a"], partition=2)
    spans = trace(consumer)

    def handle(_):
        if handler_context().attempt == 1:
            raise ValueError
        consumer.stop()

    consumer.run(handle, max_retries=1)
    failed, retried = spans()
    assert (failed.status.status_code, failed.attributes["error.type"]) == (StatusCode.ERROR, "ValueError")
    assert (retried.name, retried.kind, retried.status.is_ok) == ("process orders", SpanKind.CONSUMER, True)
    assert dict(retried.attributes) == {
        "messaging.system": "cursus",
        "messaging.operation.name": "process",
        "messaging.operation.type": "process",
        "messaging.consumer.group.name": group,
        "messaging.client.id": consumer.metrics()[0].samples[0].labels["consumer"],
        "messaging.destination.name": "orders",
        "messaging.destination.partition.id": "2",
        "messaging.cursus.offset": 0,
        "messaging.cursus.attempt": 2,
    }


@pytest.mark.parametrize(
    ("opt_in", "names"),
    [
        ("http", ["messaging.system"]),
        ("http, messaging", ["messaging.system.name"]),
        ("messaging,messaging/dup", ["messaging.system", "messaging.system.name"]),
    ],
)
def test_the_opt_in_variable_selects_the_attribute_of_the_system(cluster, consumer, monkeypatch, opt_in, names):
    monkeypatch.setenv("OTEL_SEMCONV_STABILITY_OPT_IN", opt_in)
    cluster.produce("orders", ["a"])
    reader = InMemoryMetricReader()
    spans = trace(consumer, meter_provider=MeterProvider([reader], shutdown_on_exit=False))
    consumer.run(lambda _: consumer.stop())
    metrics = reader.get_metrics_data().resource_metrics[0].scope_metrics[0].metrics
    for signal in [spans()[0], *(metric.data.data_points[0] for metric in metrics)]:
        system = {name: value for name, value in signal.attributes.items() if name.startswith("messaging.system")}
        assert system == dict.fromkeys(names, "cursus")


def test_span_covers_an_awaited_batch_until_its_timeout(cluster, run):
    cluster.produce("orders", ["a", "b"], partition=0)

    async def handle(batch):
        await asyncio.sleep(0)
        get_current_span().set_attribute("size", len(batch))
        await asyncio.Event().wait()

    async def main():
        async with AsyncConsumer(brokers=cluster.brokers, topic="orders", group_id="g") as consumer:
            spans = trace(consumer)
            with pytest.raises(HandlerFailedError):
                await consumer.run_batches(lambda batch: handle(batch), handler_timeout=0.5)
        [span] = spans()
        assert span.attributes["messaging.batch.message_count"] == span.attributes["size"]
        assert (span.status.status_code, span.attributes["error.type"]) == (StatusCode.ERROR, "cancelled")

    run(main())


@pytest.mark.parametrize("enabled", [True, False])
def test_unfinished_work_is_rejected_with_and_without_spans(cluster, consumer, enabled):
    cluster.fill("orders", 1, 10)
    spans = trace(consumer, spans=enabled)
    with pytest.raises(TypeError, match="unfinished coroutine"):
        consumer.run(lambda _: asyncio.sleep(0))
    assert len(spans()) == enabled


@pytest.mark.parametrize("ending", ["error", "timeout"])
@pytest.mark.parametrize("consumer_class", [Consumer, BlockingAdapter])
def test_each_call_starts_a_trace_that_includes_on_failure(cluster, consumer, ending):
    cluster.produce("orders", ["a", "b"], partition=0)
    spans, seen = trace(getattr(consumer, "consumer", consumer)), []

    def handle(record):
        if record.offset == 1:
            assert ending == "timeout"
            handler_context().wait_cancelled(TIMEOUT)

    def on_failure(*_):
        seen.append(get_current_span().get_span_context())
        consumer.stop()

    with TracerProvider(shutdown_on_exit=False).get_tracer("test").start_as_current_span("startup"):
        timeout = 3.0 if ending == "timeout" else None
        consumer.run(handle, on_failure=on_failure, max_retries=1, handler_timeout=timeout)
    *calls, reported = sorted(spans(), key=lambda span: span.start_time)
    assert [span.parent for span in calls] == [None] * 3
    assert len({span.context.trace_id for span in calls}) == 3
    assert (reported.name, reported.parent, [reported.context]) == ("on_failure orders", calls[-1].context, seen)


def test_cleared_registry_exports_again(make_consumer):
    registry, first, second = CollectorRegistry(), make_consumer(group_id="first"), make_consumer(group_id="second")
    register_metrics(first, registry)
    for collector in list(registry._collector_to_names):
        registry.unregister(collector)
    register_metrics(second, registry)
    assert {sample.labels["group"] for family in registry.collect() for sample in family.samples} == {"second"}


def test_replaced_global_provider_exports_again(cluster):
    program = """
from cursus_consumer.opentelemetry import instrument
from opentelemetry.metrics import _internal, set_meter_provider
from opentelemetry.sdk.metrics import MeterProvider, export
providers = []
with Consumer(brokers=sys.argv[1], topic="orders", group_id="g") as consumer:
    for _ in range(2):
        # OpenTelemetry's own test utilities reset the provider in this way.
        _internal._METER_PROVIDER_SET_ONCE = type(_internal._METER_PROVIDER_SET_ONCE)()
        _internal._METER_PROVIDER = None
        providers.append(MeterProvider([reader := export.InMemoryMetricReader()]))
        set_meter_provider(providers[-1])
        instrument(consumer)
        print(reader.get_metrics_data() is not None)
"""
    assert start_python(program, cluster.brokers[0]).communicate(timeout=TIMEOUT) == ("True\nTrue\n", "")


def test_global_provider_can_be_set_between_consumers(cluster):
    program = """
from cursus_consumer.opentelemetry import instrument
from opentelemetry.metrics import set_meter_provider
from opentelemetry.sdk.metrics import MeterProvider, export
settings = {"brokers": sys.argv[1], "topic": "orders"}
with Consumer(**settings, group_id="early") as early, Consumer(**settings, group_id="late") as late:
    instrument(early)
    set_meter_provider(MeterProvider([reader := export.InMemoryMetricReader()]))
    instrument(late)
    print(reader.get_metrics_data().to_json())
"""
    output, errors = start_python(program, cluster.brokers[0]).communicate(timeout=TIMEOUT)
    assert ('"early"' in output, '"late"' in output, errors) == (True, True, "")


@pytest.mark.parametrize(("module", "library"), [("prometheus", "prometheus_client"), ("opentelemetry",) * 2])
def test_libraries_are_optional(module, library):
    program = f"""
import cursus_consumer._handlers.tasks, cursus_consumer._handlers.threads
print([name for name in sys.modules if "{module}" in name])
sys.modules["{library}"] = None
import cursus_consumer.{module}
"""
    output, errors = start_python(program).communicate(timeout=TIMEOUT)
    assert output == "[]\n"
    assert f"pip install {module}-" in errors.splitlines()[-1]


@pytest.mark.parametrize("method", ["run", "run_batches"])
def test_spans_mask_the_values_that_errors_quote(cluster, make_consumer, method):
    cluster.produce("orders", ["secret\ncard"], partition=0)
    consumer = make_consumer(value_deserializer=int)
    spans = trace(consumer)

    def fail(item, *_):
        value = (item if method == "run" else item[0]).value_bytes
        cause = ValueError("long " * 1000 + value.decode())
        cause = ExceptionGroup("tasks", [cause])
        raise ValueError(f"bad {value!r}") from cause

    with pytest.raises(HandlerFailedError):
        getattr(consumer, method)(fail, on_failure=fail, max_retries=0)
    assert [span.status.description for span in spans()] == ["ValueError: bad b'<value>'"] * 2
    for span in spans():
        assert "secret" not in span.to_json()
        assert span.events[0].attributes["exception.stacktrace"].endswith("bad b'<value>'\n")


def post_order(library, port, _record):
    url = f"http://ann:hunter2@127.0.0.1:{port}/orders?api_key=hunter3"
    import_module(library).post(url, timeout=TIMEOUT).raise_for_status()


@pytest.mark.usefixtures("spawning")
@pytest.mark.parametrize(
    ("library", "reply", "processes"),
    [
        pytest.param("requests", http_reply(404), None, id="status in requests"),
        pytest.param("requests", "refuse", None, id="refusal in requests"),
        pytest.param("httpx", http_reply(404), None, id="status in httpx"),
        pytest.param("requests", http_reply(404), 1, id="status in requests in a worker", marks=pytest.mark.deep),
        pytest.param("requests", "refuse", 1, id="refusal in requests in a worker", marks=pytest.mark.deep),
        pytest.param("httpx", http_reply(404), 1, id="status in httpx in a worker"),
    ],
)
def test_nothing_that_a_run_writes_has_the_secrets_of_a_url(cluster, make_consumer, caplog, library, reply, processes):
    cluster.create_topic("failed", 1)
    cluster.produce("orders", ["first"], partition=0)
    consumer, failing = make_consumer(stop_at_end=True), make_consumer(group_id="other")
    spans = trace(consumer)
    with scripted_server(reply) as port:
        handler = partial(post_order, library, port)
        consumer.run(handler, processes=processes, dead_letter_topic="failed", permanent_on=Exception)
        with pytest.raises(HandlerFailedError) as raised:
            failing.run(handler, processes=processes)

    [letter] = poll_records(make_consumer(topic="failed", group_id="reader"), 1)
    [span] = spans()
    logged = [record.getMessage() for record in caplog.records if record.name.startswith("cursus_consumer")]
    for text in (letter.details().metadata.decode(), span.to_json(), "\n".join(logged), failing.health().reason):
        assert "/orders?api_key=" in text
        assert "hunter" not in text
    assert "hunter" not in str(raised.value)


def insert_twice(rows, _record):
    from sqlalchemy import NullPool, create_engine, text

    with create_engine("sqlite://", poolclass=NullPool).begin() as database:
        database.execute(text("CREATE TABLE users (id PRIMARY KEY, name)"))
        for _ in range(2):
            database.execute(text("INSERT INTO users\nVALUES (:id, :name)"), rows)


def validate(fields, _record):
    from pydantic import create_model

    create_model("User", password=int, age=int, city=str)(**fields)


def fail_with_cause(fail, record):
    try:
        fail(record)
    except Exception as error:
        raise RuntimeError(f"cannot save with password = {PRIVATE}") from error


def fail_in_group(fail, record):
    try:
        fail(record)
    except Exception as error:
        raise ExceptionGroup("cannot save", [ValueError(f"token=a;{PRIVATE}"), error]) from None


PRIVATE = "a')]\\ hunter2"
ROWS = [{"id": number, "name": f"{PRIVATE}\n" * 50} for number in range(500)]
UNIQUE = ["UNIQUE constraint failed: users.id", "[parameters: ***"]
INVALID = ["3 validation errors for User", "[type=int_parsing, input_value=***", "city   Field required"]


@pytest.mark.usefixtures("spawning")
@pytest.mark.parametrize(
    ("wrap", "processes"),
    [
        (call, None),
        (fail_with_cause, None),
        (fail_in_group, None),
        pytest.param(fail_with_cause, 1, marks=pytest.mark.deep),
    ],
)
@pytest.mark.parametrize(
    ("fail", "kept"),
    [
        (partial(insert_twice, {"id": 1, "name": PRIVATE}), UNIQUE),
        (partial(insert_twice, ROWS), UNIQUE),
        (partial(insert_twice, {"name": PRIVATE}), ["A value is required for bind parameter 'id'"]),
        (partial(validate, {"password": PRIVATE, "age": f"\n{PRIVATE}"}), INVALID),
    ],
    ids=["row in SQLAlchemy", "rows in SQLAlchemy", "missing parameter in SQLAlchemy", "pydantic"],
)
def test_nothing_that_a_run_writes_has_the_input_of_a_library(
    cluster, make_consumer, caplog, fail, kept, wrap, processes
):
    cluster.create_topic("failed", 1)
    cluster.produce("orders", ["first"], partition=0)
    consumer = make_consumer(stop_at_end=True)
    spans = trace(consumer)
    consumer.run(partial(wrap, fail), processes=processes, dead_letter_topic="failed", permanent_on=Exception)

    [letter] = poll_records(make_consumer(topic="failed", group_id="reader"), 1)
    [span] = spans()
    logged = [record.getMessage() for record in caplog.records if record.name.startswith("cursus_consumer")]
    for text in (letter.dead_letter().cause, "\n".join(logged)):
        assert [part for part in kept if part not in text] == [], text
        assert "hunter" not in text
    assert kept[0] in span.events[0].attributes["exception.stacktrace"]
    assert "hunter" not in span.to_json()
