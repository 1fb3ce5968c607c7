"""The results of `Consumer.health` and `Consumer.metrics`."""

from dataclasses import dataclass
from typing import Literal

from cursus_consumer._histogram import Histogram
from cursus_consumer._json import JsonForm


@dataclass(frozen=True)
class Health(JsonForm):
    """A consumer's liveness and readiness."""

    live: bool
    """False after a fatal error or close, and while the application exceeds `max_poll_interval_ms`."""
    ready: bool
    """True if the consumer is live, has had its first assignment, is not stopping, and can use its brokers.

    False while a record has waited for its handler or acknowledgement for longer than `max_poll_interval_ms`.
    Also false after a run has failed, until the application consumes again.
    """
    reason: str | None
    """Why the consumer is not ready; None if it is."""


@dataclass(frozen=True)
class Sample(JsonForm):
    """The current value of one time series."""

    labels: dict[str, str]
    """The label values by name."""
    value: float | Histogram
    """A number for a counter or gauge, and a `Histogram` for a histogram."""


@dataclass(frozen=True)
class MetricFamily(JsonForm):
    """A metric and its current samples."""

    name: str
    """The metric's name in Prometheus."""
    kind: Literal["counter", "gauge", "histogram"]
    """The metric's type."""
    help: str
    """The metric's description, which exporters publish as its help text."""
    otel_name: str
    """The metric's name in OpenTelemetry."""
    unit: str
    """The unit, in OpenTelemetry's notation."""
    label_names: list[str]
    """The names of each sample's labels."""
    samples: list[Sample]
    """One sample for the consumer, or one for each assigned partition whose value is known."""
