"""The result of `Record.dead_letter`."""

from dataclasses import dataclass
from datetime import datetime, timedelta, timezone
from typing import Any, Generic

from cursus_consumer._native import Record
from cursus_consumer._typing import K, V

EPOCH = datetime(1970, 1, 1, tzinfo=timezone.utc)


@dataclass(frozen=True, kw_only=True)
class DeadLetter(Generic[K, V]):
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
    original: Record[K, V]
    """The record as the handler first received it. It cannot be committed; commit the letter instead."""


def from_native(*, time_ms: int | None, **fields: Any) -> DeadLetter[Any, Any]:
    """Build a letter from the engine's fields."""
    return DeadLetter(time=None if time_ms is None else EPOCH + timedelta(milliseconds=time_ms), **fields)
