...
from collections.abc import Iterator
from threading import Lock
from typing import Any
from weakref import WeakKeyDictionary
from cursus_consumer import BaseConsumer, Histogram, MetricFamily
from cursus_consumer._exporting import ConsumerSet
try:
    from prometheus_client import REGISTRY, CollectorRegistry, Metric
    from prometheus_client.registry import Collector
except ModuleNotFoundError as _error:
    raise ModuleNotFoundError(f'{_error}: run `pip install prometheus-client`', name=_error.name) from _error
__all__ = ['register_metrics', 'unregister_metrics']
class _Collector(Collector):
    ...
    def __init__(self, families: list[MetricFamily]) -> None:
        self.families = ...
        self.consumers = ...
    def describe(self) -> list[Metric]:
        ...
    def collect(self) -> Iterator[Metric]:
        ...
_collectors: WeakKeyDictionary[CollectorRegistry, _Collector] = WeakKeyDictionary()
_lock = Lock()
def register_metrics(consumer: BaseConsumer[Any, Any], registry: CollectorRegistry=REGISTRY) -> None:
    ...
def unregister_metrics(consumer: BaseConsumer[Any, Any], registry: CollectorRegistry=REGISTRY) -> None:
    ...
