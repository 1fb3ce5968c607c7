"""Exports metrics and handler spans through the OpenTelemetry API. Install the package's `opentelemetry` extra."""

import os
import re
from collections import defaultdict
from collections.abc import Generator, Mapping
from contextlib import suppress
from functools import partial
from threading import Lock
from time import perf_counter
from traceback import format_exception
from typing import Any
from weakref import WeakKeyDictionary

from cursus_consumer import BaseConsumer, Batch, MetricFamily, Record, Sample, __version__, handler_context
from cursus_consumer._exporting import ConsumerSet
from cursus_consumer._handlers.base import call_scopes
from cursus_consumer._handlers.failures import CallNotes
from cursus_consumer._native import _redact_for_span

try:
    from opentelemetry.context import attach, get_current
    from opentelemetry.metrics import CallbackOptions, Histogram, Meter, MeterProvider, Observation, get_meter_provider
    from opentelemetry.trace import (
        INVALID_SPAN_CONTEXT,
        NonRecordingSpan,
        Span,
        SpanContext,
        SpanKind,
        StatusCode,
        Tracer,
        TracerProvider,
        get_tracer,
        set_span_in_context,
    )
    from opentelemetry.trace.propagation.tracecontext import TraceContextTextMapPropagator
except ModuleNotFoundError as _error:
    raise ModuleNotFoundError(f"{_error}: run `pip install opentelemetry-api`", name=_error.name) from _error

__all__ = ["instrument", "uninstrument"]

_SCOPE = "cursus-consumer"
_ATTRIBUTE_NAMES = {
    "group": "messaging.consumer.group.name",
    "topic": "messaging.destination.name",
    "consumer": "messaging.client.id",
    "partition": "messaging.destination.partition.id",
    "cause": "cursus.consumer.bottleneck.cause",
}
# The semantic conventions require `messaging.operation.name` on these metrics.
_OPERATIONS = {"messaging.client.consumed.messages": "receive", "messaging.process.duration": "process"}
# The bucket boundaries that the conventions advise, in seconds.
_DURATION_BOUNDS = (0.005, 0.01, 0.025, 0.05, 0.075, 0.1, 0.25, 0.5, 0.75, 1.0, 2.5, 5.0, 7.5, 10.0)


def _system_attributes() -> dict[str, str]:
    """Name the system. The conventions 1.45 rename the attribute, and ask libraries to keep their default for now."""
    opt_in = {item.strip() for item in os.environ.get("OTEL_SEMCONV_STABILITY_OPT_IN", "").split(",")}
    if "messaging/dup" in opt_in:
        return {"messaging.system": "cursus", "messaging.system.name": "cursus"}
    return {"messaging.system.name" if "messaging" in opt_in else "messaging.system": "cursus"}


def _attributes(labels: Mapping[str, str]) -> dict[str, str | int]:
    return {**_system_attributes(), **{_ATTRIBUTE_NAMES[name]: value for name, value in labels.items() if value}}


def _error_type(error: BaseException | None) -> str | None:
    if error is None:
        return None
    kind = type(error)
    return kind.__qualname__ if kind.__module__ == "builtins" else f"{kind.__module__}.{kind.__qualname__}"


def _duration_histogram(meter: Meter) -> Histogram:
    create = partial(meter.create_histogram, "messaging.process.duration", "s", "Duration of handler calls.")
    try:
        return create(explicit_bucket_boundaries_advisory=_DURATION_BOUNDS)
    except TypeError:
        # Older versions of the API take no advice.
        return create()


class _Instruments:
    """The instruments of one meter provider. Consumers share them, because a provider ignores a duplicate name."""

    def __init__(self, meter: Meter, families: list[MetricFamily]) -> None:
        self.consumers = ConsumerSet()
        self.durations = _duration_histogram(meter)
        self._samples: defaultdict[str, list[Sample]] | None = None
        self._observed: set[tuple[str, str | None]] = set()
        for family in families:
            create: Any = meter.create_observable_gauge if family.kind == "gauge" else meter.create_observable_counter
            operation = _OPERATIONS.get(family.otel_name)
            # OpenTelemetry has no observable histogram, so export a histogram's count and sum as two counters.
            for field in ("count", "sum") if family.kind == "histogram" else (None,):
                name = f"{family.otel_name}.{field}" if field else family.otel_name
                unit = "{operation}" if field == "count" else family.unit
                create(name, [partial(self._observe, family.name, field, operation)], unit, family.help)

    def _observe(self, name: str, field: str | None, operation: str | None, _: CallbackOptions) -> list[Observation]:
        # All instruments of one metrics collection share a snapshot. If an instrument is observed a second time, the
        # next collection has begun, so take a new snapshot.
        if self._samples is None or (name, field) in self._observed:
            self._samples, self._observed = self.consumers.samples(), set()
        self._observed.add((name, field))
        extra = {"messaging.operation.name": operation} if operation else {}
        observations = []
        for sample in self._samples[name]:
            value: Any = getattr(sample.value, field) if field else sample.value
            observations.append(Observation(value, {**_attributes(sample.labels), **extra}))
        return observations


_instruments: WeakKeyDictionary[MeterProvider, _Instruments] = WeakKeyDictionary()
_lock = Lock()


def _instruments_of(provider: MeterProvider, families: list[MetricFamily]) -> _Instruments:
    if provider not in _instruments:
        # Until the application sets a global provider, OpenTelemetry uses a proxy, whose instruments the real provider
        # then takes over. Reuse those instruments instead of creating duplicates.
        proxy = next((it for it in _instruments if getattr(it, "_real_meter_provider", None) is provider), None)
        meter = provider.get_meter(_SCOPE, __version__)
        _instruments[provider] = _Instruments(meter, families) if proxy is None else _instruments[proxy]
    return _instruments[provider]


_Steps = Generator[None, BaseException | None]


class _Scope:
    """Runs a generator around a call, and sends it the call's exception.

    `contextmanager`, which OpenTelemetry uses too, would assign to that exception, and a frozen one refuses.
    """

    def __init__(self, steps: _Steps) -> None:
        self._steps = steps

    def __enter__(self) -> None:
        next(self._steps)

    def __exit__(self, kind: object, error: BaseException | None, traceback: object) -> None:
        with suppress(StopIteration):
            self._steps.send(error)


class _Spans:
    """Creates the spans of one consumer's handler and `on_failure` calls, and records the handler's durations."""

    def __init__(self, tracer: Tracer, durations: Histogram, labels: Mapping[str, str]) -> None:
        self._tracer, self._durations, self._labels = tracer, durations, labels
        self._unsuccessful = CallNotes[SpanContext]()

    def handler(self, item: Record[Any, Any] | Batch[Any, Any]) -> _Scope:
        """Start a trace for a handler call. As children of the span around `run`, all calls would share one trace."""
        return _Scope(self._span("process", item, INVALID_SPAN_CONTEXT))

    def on_failure(self, item: Record[Any, Any] | Batch[Any, Any]) -> _Scope:
        """Continue the trace of the last attempt."""
        parent = self._unsuccessful.pop(item, handler_context().attempt)
        return _Scope(self._span("on_failure", item, parent or INVALID_SPAN_CONTEXT))

    def _span(self, operation: str, item: Record[Any, Any] | Batch[Any, Any], parent: SpanContext) -> _Steps:
        call = handler_context()
        first = item[0] if isinstance(item, Batch) else item
        series = _attributes({**self._labels, "topic": first.topic}) | {"messaging.operation.name": operation}
        attributes: dict[str, str | int] = {
            **series,
            _ATTRIBUTE_NAMES["partition"]: str(first.partition),
            "messaging.operation.type": "process",
            "messaging.cursus.offset": first.offset,
            "messaging.cursus.attempt": call.attempt,
        }
        if isinstance(item, Batch):
            attributes["messaging.batch.message_count"] = len(item)
        name, context = f"{operation} {first.topic}", set_span_in_context(NonRecordingSpan(parent))
        with self._tracer.start_as_current_span(name, context, SpanKind.CONSUMER, attributes) as span:
            attempt, started = call.attempt, perf_counter()
            if operation == "process":
                # Note the span now, because `on_failure` can start before a call that timed out returns.
                self._unsuccessful.put(item, attempt, span.get_span_context())
            error = yield
            if failure := "cancelled" if call.cancelled else _error_type(error):
                series["error.type"] = failure
                _mark_failed(span, failure, error, item)
            if operation == "process":
                self._durations.record(perf_counter() - started, series)
                if not failure:
                    self._unsuccessful.pop(item, attempt)


def _current_trace() -> dict[str, str]:
    """Describe the current span for a worker process."""
    headers: dict[str, str] = {}
    TraceContextTextMapPropagator().inject(headers)
    return headers


def _continue_trace(headers: Mapping[str, str]) -> None:
    """In a worker process, make the call's span the current one. Each call has its own context, so none is detached."""
    attach(TraceContextTextMapPropagator().extract(headers, get_current()))


def _mark_failed(
    span: Span, error_type: str, error: BaseException | None, item: Record[Any, Any] | Batch[Any, Any]
) -> None:
    span.set_attribute("error.type", error_type)
    if isinstance(error, Exception) and span.is_recording():
        values = [record.value_bytes for record in item] if isinstance(item, Batch) else [item.value_bytes]
        message = _redact_for_span(str(error), values)
        traceback = _redacted_traceback(error, values)
        span.record_exception(error, {"exception.message": message, "exception.stacktrace": traceback})
        span.set_status(StatusCode.ERROR, f"{type(error).__name__}: {message}")
    else:
        span.set_status(StatusCode.ERROR)


def _redacted_traceback(error: Exception, values: list[bytes]) -> str:
    text = "".join(format_exception(error))
    # An exception group puts a margin before each line, also inside a quoted value.
    margins: set[str] = set(re.findall(r"\n +\| ", text))
    indented = [value.strip().replace(b"\n", margin.encode()) for margin in margins for value in values]
    return _redact_for_span(text, values + indented)


def instrument(
    consumer: BaseConsumer[Any, Any],
    *,
    meter_provider: MeterProvider | None = None,
    tracer_provider: TracerProvider | None = None,
    spans: bool = True,
) -> None:
    """Export a consumer's metrics and, unless `spans` is false, create a span for each handler call.

    Each such span starts a trace. After the last attempt, it has a child for `on_failure`, named `on_failure TOPIC`.
    Its duration is recorded in the histogram `messaging.process.duration`. Without spans, only that histogram's
    `.count` and `.sum` counters remain.
    Spans are created only for `run` and `run_batches` calls that start afterwards. The providers default to the global
    ones, and consumers can share them. A second call for the same consumer replaces the first.

    A span has the labels of the metrics, and these attributes:

    - `messaging.system`: `cursus`.
    - `messaging.operation.name` and `messaging.operation.type`: `process`. The name is `on_failure` for that callback.
    - `messaging.cursus.offset`: the first record's offset.
    - `messaging.cursus.attempt`: the attempt, from 1.
    - `messaging.batch.message_count`: the size of a batch.
    - `error.type`: the exception's class, such as `KeyError`, or `cancelled` after a timeout or a lost partition.

    A failed call's span has the error's message and stack trace, up to 32,000 bytes each.

    To rename `messaging.system` to `messaging.system.name` in spans and metrics, as the conventions 1.45 do, set
    `OTEL_SEMCONV_STABILITY_OPT_IN=messaging`, or `messaging/dup` for both.

    OpenTelemetry has no observable histogram, so each of the consumer's histograms becomes two counters, `.count` and
    `.sum`. `uninstrument` removes the consumer.
    """
    families = consumer.metrics()
    uninstrument(consumer)
    with _lock:
        instruments = _instruments_of(meter_provider or get_meter_provider(), families)
        instruments.consumers.add(consumer)
    if spans:
        labels = next(sample.labels for family in families for sample in family.samples)
        call_scopes[consumer] = _Spans(get_tracer(_SCOPE, __version__, tracer_provider), instruments.durations, labels)


def uninstrument(consumer: BaseConsumer[Any, Any]) -> None:
    """Stop exporting a consumer's metrics. A `run` or `run_batches` call in progress keeps creating spans."""
    call_scopes.pop(consumer, None)
    with _lock:
        for instruments in _instruments.values():
            instruments.consumers.discard(consumer)
