"""The value of a statistic or metric that measures durations."""

from dataclasses import dataclass, field

from cursus_consumer._json import JsonForm


@dataclass(frozen=True, kw_only=True)
class Histogram(JsonForm):
    """The distribution of all durations of one kind that were measured since the consumer was created."""

    count: int = 0
    """The number of observations."""
    sum: float = 0.0
    """The sum of all observations, in seconds."""
    buckets: list[tuple[float, int]] = field(default_factory=list[tuple[float, int]], repr=False)
    """Each finite upper bound in seconds, with the number of observations at or below it."""
