"""Type aliases shared by several signatures."""

from collections.abc import Callable, Iterable
from datetime import timedelta

from cursus_consumer._native import TopicPartition

Timeout = float | timedelta | None
"""A time limit in seconds or as a `timedelta`. None blocks indefinitely.

With 0 the call does not wait: `poll` may return an empty batch, and a call that needs a broker's response raises.
"""

type Partitions = TopicPartition | int | Iterable[TopicPartition | int]
"""One partition or several. With a single topic, a partition can be given by its number."""

type _ErrorTest = type[Exception] | Callable[[Exception], bool]
type ErrorTypes = _ErrorTest | Iterable[_ErrorTest]
"""An exception type, a predicate such as `is_network_error`, or several of either."""
