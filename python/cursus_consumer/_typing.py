"""Type aliases shared by several signatures."""

from collections.abc import Callable, Iterable
from datetime import timedelta
from typing import TYPE_CHECKING, TypeAlias

from cursus_consumer._native import TopicPartition

Timeout = float | timedelta | None
"""A time limit in seconds or as a `timedelta`. None blocks indefinitely.

With 0 the call does not wait: `poll` may return an empty batch, and a call that needs a broker's response raises.
"""

Partitions: TypeAlias = TopicPartition | int | Iterable[TopicPartition | int]
"""One partition or several. With a single topic, a partition can be given by its number."""

_ErrorTest: TypeAlias = type[Exception] | Callable[[Exception], bool]
ErrorTypes: TypeAlias = _ErrorTest | Iterable[_ErrorTest]
"""An exception type, a predicate such as `is_network_error`, or several of either."""

if TYPE_CHECKING:
    from typing_extensions import TypeVar

    K = TypeVar("K", default=bytes)
    V = TypeVar("V", default=bytes)
else:
    # A TypeVar's default matters only to type checkers, so omit it at run time, where it needs typing_extensions.
    from typing import TypeVar

    K, V = TypeVar("K"), TypeVar("V")
