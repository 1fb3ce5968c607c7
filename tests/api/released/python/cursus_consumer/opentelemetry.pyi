...
from collections import defaultdict
from collections.abc import Generator, Mapping
from contextlib import contextmanager
from functools import partial
from threading import Lock
from time import perf_counter
from typing import Any
from weakref import WeakKeyDictionary
from cursus_consumer import BaseConsumer, Batch, MetricFamily, Record, Sample, __version__, handler_context
from cursus_consumer._exporting import ConsumerSet
from cursus_consumer._handlers.base import call_scopes
from cursus_consumer._handlers.failures import CallNotes
try:
    from opentelemetry.metrics import CallbackOptions, Histogram, Meter, MeterProvider, Observation, get_meter_provider
    from opentelemetry.trace import INVALID_SPAN_CONTEXT, NonRecordingSpan, Span, SpanContext, SpanKind, StatusCode, Tracer, TracerProvider, get_tracer, set_span_in_context
except ModuleNotFoundError as _error:
    raise ModuleNotFoundError(f'{_error}: run `pip install opentelemetry-api`', name=_error.name) from _error
__all__ = ['instrument', 'uninstrument']
_SCOPE = 'cursus-consumer'
_ATTRIBUTE_NAMES = {'group': 'messaging.consumer.group.name', 'topic': 'messaging.destination.name', 'consumer': 'messaging.client.id', 'partition': 'messaging.destination.partition.id'}
_OPERATIONS = {'messaging.client.consumed.messages': 'receive', 'messaging.process.duration': 'process'}
_DURATION_BOUNDS = (0.005, 0.01, 0.025, 0.05, 0.075, 0.1, 0.25, 0.5, 0.75, 1.0, 2.5, 5.0, 7.5, 10.0)
def _attributes(labels: Mapping[str, str]) -> dict[str, str | int]:
    ...
def _error_type(error: BaseException) -> str:
    ...
def _duration_histogram(meter: Meter) -> Histogram:
    ...
class _Instruments:
    ...
    def __init__(self, meter: Meter, families: list[MetricFamily]) -> None:
        self.consumers = ...
        self.durations = ...
    def _observe(self, name: str, field: str | None, operation: str | None, _: CallbackOptions) -> list[Observation]:
        ...
_instruments: WeakKeyDictionary[MeterProvider, _Instruments] = WeakKeyDictionary()
_lock = Lock()
def _instruments_of(provider: MeterProvider, families: list[MetricFamily]) -> _Instruments:
    ...
class _Spans:
    ...
    def __init__(self, tracer: Tracer, durations: Histogram, labels: Mapping[str, str]) -> None:
        ...
    @contextmanager
    def handler(self, item: Record[Any, Any] | Batch[Any, Any]) -> Generator[None]:
        ...
    @contextmanager
    def on_failure(self, item: Record[Any, Any] | Batch[Any, Any]) -> Generator[None]:
        ...
    @contextmanager
    def _span(self, operation: str, item: Record[Any, Any] | Batch[Any, Any], parent: SpanContext) -> Generator[Span]:
        ...
def instrument(consumer: BaseConsumer[Any, Any], *, meter_provider: MeterProvider | None=None, tracer_provider: TracerProvider | None=None, spans: bool=True) -> None:
    ...
def uninstrument(consumer: BaseConsumer[Any, Any]) -> None:
    ...
