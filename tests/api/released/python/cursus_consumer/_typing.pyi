...
from collections.abc import Callable, Iterable
from datetime import timedelta
from typing import TYPE_CHECKING, TypeAlias
from cursus_consumer._native import TopicPartition
Timeout = float | timedelta | None
...
Partitions: TypeAlias = TopicPartition | int | Iterable[TopicPartition | int]
...
_ErrorTest: TypeAlias = type[Exception] | Callable[[Exception], bool]
ErrorTypes: TypeAlias = _ErrorTest | Iterable[_ErrorTest]
...
from typing_extensions import TypeVar
K = TypeVar('K', default=bytes)
V = TypeVar('V', default=bytes)
