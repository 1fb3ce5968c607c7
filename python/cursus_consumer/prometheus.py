"""Exports consumers' metrics through `prometheus_client`. Install the package's `prometheus` extra to use it."""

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
    raise ModuleNotFoundError(f"{_error}: run `pip install prometheus-client`", name=_error.name) from _error

__all__ = ["register_metrics", "unregister_metrics"]


class _Collector(Collector):
    """Collects the metrics of all consumers in a registry, because a registry allows one collector per metric name."""

    def __init__(self, families: list[MetricFamily]) -> None:
        self.families = families
        self.consumers = ConsumerSet()

    def describe(self) -> list[Metric]:
        return [Metric(family.name.removesuffix("_total"), family.help, family.kind) for family in self.families]

    def collect(self) -> Iterator[Metric]:
        samples = self.consumers.samples()
        for family, metric in zip(self.families, self.describe(), strict=True):
            for sample in samples[family.name]:
                labels, value = sample.labels, sample.value
                if isinstance(value, Histogram):
                    for bound, count in value.buckets:
                        metric.add_sample(f"{family.name}_bucket", {**labels, "le": f"{bound:g}"}, count)
                    metric.add_sample(f"{family.name}_bucket", {**labels, "le": "+Inf"}, value.count)
                    metric.add_sample(f"{family.name}_count", labels, value.count)
                    metric.add_sample(f"{family.name}_sum", labels, value.sum)
                else:
                    metric.add_sample(family.name, labels, value)
            yield metric


_collectors: WeakKeyDictionary[CollectorRegistry, _Collector] = WeakKeyDictionary()
_lock = Lock()


def register_metrics(consumer: BaseConsumer[Any, Any], registry: CollectorRegistry = REGISTRY) -> None:
    """Export a consumer's metrics until it is unregistered or garbage collected. Consumers can share a registry.

    Until then, a closed consumer reports `live` and `ready` as 0.
    """
    families = consumer.metrics()
    with _lock:
        # The application may have cleared the registry since the last call, and only registering can tell.
        collector = _Collector(families)
        try:
            registry.register(collector)
            _collectors[registry] = collector
        except ValueError:
            if registry not in _collectors:
                raise
        _collectors[registry].consumers.add(consumer)


def unregister_metrics(consumer: BaseConsumer[Any, Any], registry: CollectorRegistry = REGISTRY) -> None:
    """Remove a consumer's series from a registry, if it has any."""
    if collector := _collectors.get(registry):
        collector.consumers.discard(consumer)
