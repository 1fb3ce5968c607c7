"""The result of `Record.dead_letter`."""

from dataclasses import dataclass, field
from datetime import UTC, datetime, timedelta
from typing import Any, NoReturn

from cursus_consumer._native import Record
from cursus_consumer.errors import InvalidStateError

EPOCH = datetime(1970, 1, 1, tzinfo=UTC)


@dataclass(frozen=True, kw_only=True)
class DeadLetter[K = bytes, V = bytes]:
    """Where a dead letter came from and how it failed.

    A letter that fails again keeps its first origin and group. The attempts, cause, location and time are those of the
    latest failure.
    """

    topic: str
    """The original's topic."""
    partition: int
    """The original's partition."""
    offset: int
    """The original's offset."""
    group: str | None
    """The `group_id` of the consumer that gave up on the original, if it had one."""
    attempts: int
    """The number of attempts that were made."""
    cause: str
    """The handler's error."""
    location: str | None
    """Where the handler raised the error, if that is known."""
    time: datetime | None
    """When the letter was written, in UTC. Letters from version 0.2.0 have no time."""
    metadata: bytes | None
    """The original's metadata."""
    details_omitted: bool
    """True if the original's metadata, producer and transaction fields were too large for the letter."""
    incomplete: bool = False
    """True if the original's key or value was too large for the letter. The record must then be read from its topic."""
    original: Record[K, V]
    """The record as the handler first received it. It cannot be committed; commit the letter instead.

    Reading this attribute of an `incomplete` letter raises `InvalidStateError`.
    """


@dataclass(frozen=True, kw_only=True)
class IncompleteDeadLetter[K = bytes, V = bytes](DeadLetter[K, V]):
    """A letter without an original, which can still be printed, compared and pickled."""

    original: Record[K, V] = field(init=False, repr=False, compare=False)
    _problem: str = field(repr=False)

    def __getattr__(self, name: str) -> NoReturn:
        if name == "original":
            raise InvalidStateError(self._problem)
        raise AttributeError(f"{type(self).__name__!r} object has no attribute {name!r}")


def from_native(*, time_ms: int | None, problem: str | None = None, **fields: Any) -> DeadLetter[Any, Any]:
    """Build a letter from the engine's fields. An incomplete one has a `problem` instead of an `original`."""
    time = None if time_ms is None else EPOCH + timedelta(milliseconds=time_ms)
    if problem is None:
        return DeadLetter(time=time, **fields)
    return IncompleteDeadLetter(time=time, incomplete=True, _problem=problem, **fields)
