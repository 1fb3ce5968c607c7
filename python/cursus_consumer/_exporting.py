"""The set of consumers that one metrics registry exports."""

from collections import defaultdict
from contextlib import suppress
from typing import Any
from weakref import WeakKeyDictionary

from cursus_consumer import BaseConsumer, ForkedError, Sample


class ConsumerSet:
    """Holds weak references, so that an unused consumer is still garbage collected and leaves its group."""

    def __init__(self) -> None:
        # Used as a set. Unlike a WeakSet, its keys can be listed while another thread adds or removes one.
        self._consumers: WeakKeyDictionary[BaseConsumer[Any, Any], None] = WeakKeyDictionary()

    def add(self, consumer: BaseConsumer[Any, Any]) -> None:
        """Add a consumer, unless it is present."""
        self._consumers[consumer] = None

    def discard(self, consumer: BaseConsumer[Any, Any]) -> None:
        """Remove a consumer, if it is present."""
        self._consumers.pop(consumer, None)

    def samples(self) -> defaultdict[str, list[Sample]]:
        """Return the current samples of all consumers, by metric name."""
        merged: defaultdict[str, list[Sample]] = defaultdict(list)
        for reference in self._consumers.keyrefs():
            if (consumer := reference()) is not None:
                # A forked child inherits the registry, but cannot use its parent's consumers.
                with suppress(ForkedError):
                    for family in consumer.metrics():
                        merged[family.name] += family.samples
        return merged
