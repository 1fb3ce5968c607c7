...
from collections.abc import Iterable
from datetime import timedelta
from typing import TYPE_CHECKING, TypeAlias
from cursus_consumer._native import TopicPartition
Timeout = float | timedelta | None
...
Partitions: TypeAlias = TopicPartition | int | Iterable[TopicPartition | int]
...
ErrorTypes: TypeAlias = type[Exception] | Iterable[type[Exception]]
...
from typing_extensions import TypeVar
K = TypeVar('K', default=bytes)
V = TypeVar('V', default=bytes)
