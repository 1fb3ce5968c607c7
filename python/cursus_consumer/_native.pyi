"""The native part of cursus_consumer. Import from `cursus_consumer` instead."""

from collections.abc import Awaitable, Callable, Collection, Generator, Iterable, Iterator, Mapping, Sequence
from types import EllipsisType, TracebackType
from typing import Any, Generic, Literal, SupportsIndex, final, overload

from typing_extensions import CapsuleType, Self, TypeVar, Unpack, disjoint_base

from cursus_consumer._details import RecordDetails
from cursus_consumer._group import GroupDescription, GroupMetadata
from cursus_consumer._settings import ConsumerSettings
from cursus_consumer._state import State
from cursus_consumer._statistics import Statistics
from cursus_consumer._typing import Partitions, Timeout
from cursus_consumer.errors import CursusError

__version__: str
__all__ = [
    "Asking",
    "Awaited",
    "BaseConsumer",
    "Batch",
    "BatchIterator",
    "Batches",
    "Columns",
    "Consumer",
    "EmbeddedCluster",
    "Hold",
    "PendingCommit",
    "Record",
    "Records",
    "Steps",
    "Telling",
    "TopicPartition",
    "Transaction",
    "TransactionalWriter",
    "__version__",
    "_end",
    "_end_logs",
    "_error_table",
    "_raise_error",
    "_read_setting",
    "_setting_names",
    "_statistic_names",
    "_unpack_batch",
    "_unpack_record",
]

_K = TypeVar("_K", default=bytes)
"""The native part of cursus_consumer. Import from `cursus_consumer` instead."""
_V = TypeVar("_V", default=bytes)
"""The native part of cursus_consumer. Import from `cursus_consumer` instead."""
_T = TypeVar("_T")

@final
class TopicPartition:
    """A partition of a topic. Hashable, ordered, and the same wherever it comes from."""

    __match_args__: tuple[Literal["topic"], Literal["partition"]]

    def __new__(cls, topic: str, partition: int) -> Self: ...
    @property
    def topic(self) -> str:
        """The topic's name."""

    @property
    def partition(self) -> int:
        """The partition's number, from 0."""

    def __iter__(self) -> Iterator[str | int]: ...
    def __getnewargs__(self) -> tuple[str, int]: ...
    def __hash__(self) -> int: ...
    def __eq__(self, other: object, /) -> bool: ...
    def __ne__(self, other: object, /) -> bool: ...
    def __lt__(self, other: TopicPartition, /) -> bool: ...
    def __le__(self, other: TopicPartition, /) -> bool: ...
    def __gt__(self, other: TopicPartition, /) -> bool: ...
    def __ge__(self, other: TopicPartition, /) -> bool: ...

@final
class Record(Generic[_K, _V]):
    """A record. Its key and value are made when they are first asked for, and not before.

    They are `bytes`, or what the consumer's `key_deserializer` and `value_deserializer` make of those. What these raise
    is raised where the key or the value is asked for, so that the record can still be committed.

    Equal records are of the same place and have the same bytes. One can be pickled, with its deserializers: what comes
    back from another process can be committed like the one that left, and is refused after a rebalance like that one.

    To test your own code, make one: `Record(topic="orders", partition=0, offset=7, value=b"...")`. No consumer has
    read it, so that none can commit it.
    """

    __match_args__: tuple[Literal["topic"], Literal["partition"], Literal["offset"], Literal["key"], Literal["value"]]

    def __new__(
        cls,
        *,
        topic: str,
        partition: int,
        offset: int,
        value: bytes | bytearray,
        key: bytes | bytearray = b"",
        key_deserializer: Callable[[bytes], _K] | None = None,
        value_deserializer: Callable[[bytes], _V] | None = None,
    ) -> Self: ...
    @property
    def topic(self) -> str:
        """The topic's name."""

    @property
    def partition(self) -> int:
        """The partition's number."""

    @property
    def topic_partition(self) -> TopicPartition:
        """Topic and partition together: what everything is keyed by."""

    @property
    def offset(self) -> int:
        """Its position in the partition."""

    @property
    def key(self) -> _K:
        """The key; empty where there is none, which the protocol doesn't tell apart."""

    @property
    def value(self) -> _V:
        """The payload."""

    @property
    def key_bytes(self) -> bytes:
        """The key as it came, whatever a deserializer makes of it."""

    @property
    def value_bytes(self) -> bytes:
        """The payload as it came, whatever a deserializer makes of it."""

    @property
    def is_control(self) -> bool:
        """Whether it is a transaction's control record, which only `read_isolation="read_uncommitted"` shows."""

    def details(self) -> RecordDetails:
        """Decode the optional fields: producer, event and transaction data.

        Invalid UTF-8 in a text field becomes U+FFFD.
        """

    def detach(self) -> Self:
        """Copy it, so that it doesn't keep the memory alive in which the records around it came.

        The copy can be committed like this one.
        """

    def __reduce__(self) -> tuple[Callable[..., Self], tuple[Any, ...]]: ...
    def __hash__(self) -> int: ...
    def __eq__(self, other: object, /) -> bool: ...
    def __ne__(self, other: object, /) -> bool: ...

@final
class Batch(Sequence[Record[_K, _V]]):
    """What one poll returned: an immutable sequence of records, in order per partition, and perhaps empty.

    A slice of it is a batch too, and can be committed. It stays readable after a rebalance and after the consumer is
    gone; what ends is the right to commit it.

    `Batch(records)` puts one together: of records that one consumer has read, or that you have made for a test.
    Committing it commits what they allow, each partition up to its furthest record.

    A batch can be pickled as a record can, for a process that works on all of it. What comes back doesn't know its
    consumer: ask `Consumer.owned`.
    """

    def __new__(cls, records: Iterable[Record[_K, _V]], /) -> Self: ...
    def __len__(self) -> int: ...
    @overload
    def __getitem__(self, index: SupportsIndex, /) -> Record[_K, _V]: ...
    @overload
    def __getitem__(self, index: slice, /) -> Self: ...
    def __iter__(self) -> BatchIterator[_K, _V]: ...
    def index(self, value: object, start: int = 0, stop: int | None = None) -> int:
        """Return the position of the first record that equals `value`."""

    def count(self, value: object) -> int:
        """Count the records that equal `value`."""

    def values(self) -> list[_V]:
        """Return every record's value, in order.

        It takes a fraction of what going through the records takes: there is no object for each.
        """

    def keys(self) -> list[_K]:
        """Return every record's key, in order; empty where there is none."""

    @property
    def offsets(self) -> memoryview[int]:
        """Every record's offset, in order: a sequence, and an array of 64-bit integers for numpy, without a copy.

        It is made when it is asked for. Where the batch is of several partitions, ask those of `by_partition`.
        """

    def by_partition(self) -> dict[TopicPartition, Self]:
        """Return the same records, each partition's by itself: batches that can be committed one by one."""

    def columns(self, *, copy: bool = True, details: bool | Sequence[str] = False) -> Columns:
        """Return the batch as Arrow data and nothing else: `polars.DataFrame(batch.columns())`.

        Some libraries take the batch itself for a list of objects; all of them take this. Without `copy`, keys and
        values stay where they are: they are of the type `binary_view`, which not every library knows, and keep the
        memory of whole frames, up to some MiB each, for as long as the data lives.

        `details` appends nullable columns for the fields of `RecordDetails`: True for all, or a list of their names.
        These columns are always copied.
        """

    def __arrow_c_array__(self, requested_schema: object | None = None) -> tuple[CapsuleType, CapsuleType]:
        """Give the batch to a library that takes Arrow data: `pyarrow.record_batch(batch)`, for one.

        The columns are topic, partition, offset, key and value; each of them is made at once, with one copy. Which
        schema is wanted isn't looked at: who wants another casts.
        """

    def __arrow_c_stream__(self, requested_schema: object | None = None) -> CapsuleType:
        """Give the same as a stream, for DuckDB and `pandas.DataFrame.from_arrow(batch)` among others."""

    def next_offsets(self) -> dict[TopicPartition, int]:
        """Return what committing this batch commits: partition by partition, the offset after the last record."""

    def group_metadata(self) -> GroupMetadata | None:
        """Return who read these records: what a transaction that commits their offsets has to name.

        The broker refuses it once a rebalance has come, as it refuses a commit. None for an empty batch, for one that
        was read without a group, and for one that was put together: ask the batch that `poll` returned.
        """

    def owned(self) -> Self:
        """Return the records that may still be committed: of partitions whose assignment hasn't ended since.

        Raises `InvalidStateError` for a batch that was put together, which doesn't know its consumer: ask
        `Consumer.owned`.
        """

    def __reduce__(self) -> tuple[Callable[..., Self], tuple[Any, ...]]: ...

@final
class Columns:
    """A batch as Arrow data: topic, partition, offset, key and value."""

    def __arrow_c_array__(self, requested_schema: object | None = None) -> tuple[CapsuleType, CapsuleType]: ...
    def __arrow_c_stream__(self, requested_schema: object | None = None) -> CapsuleType: ...

@final
class BatchIterator(Iterator[Record[_K, _V]]):
    """Goes through a batch."""

    def __iter__(self) -> Self: ...
    def __next__(self) -> Record[_K, _V]: ...
    def __length_hint__(self) -> int: ...

_Callback = TypeVar("_Callback", bound=Callable[[Any, list[TopicPartition]], object])

@disjoint_base
class BaseConsumer(Generic[_K, _V]):
    """What `Consumer` and `AsyncConsumer` have in common: all that doesn't wait. Make one of these two."""

    def __new__(
        cls,
        *,
        key_deserializer: Callable[[bytes], _K] | None = None,
        value_deserializer: Callable[[bytes], _V] | None = None,
        **settings: Unpack[ConsumerSettings],
    ) -> Self: ...
    @property
    def state(self) -> State:
        """Where the consumer is in its life. Readable at any time."""

    @property
    def fatal_error(self) -> CursusError | None:
        """The error that closed the consumer, if one did. Readable at any time."""

    # A mapping's keys are invariant: what `next_offsets` returns has to fit as well.
    @overload
    def commit_async(
        self,
        what: Sequence[Record[_K, _V]] | Record[_K, _V] | Mapping[TopicPartition | int, int] | EllipsisType = ...,
        timeout: Timeout = None,
    ) -> PendingCommit:
        """Hand a commit over and go on: what `commit` does, without waiting for it.

        What can be known at once is raised at once: a rebalance, records of another consumer, an offset that wasn't
        read. Those that are given while one is on its way go together in the next request. With a timeout, one that
        can't be sent in time is withdrawn. It is carried out whether anybody asks for the outcome or not, and `close`
        waits for it.
        """

    @overload
    def commit_async(
        self, what: Mapping[TopicPartition, int] | Mapping[int, int], timeout: Timeout = None
    ) -> PendingCommit: ...
    def ack(self, record: Record[_K, _V] | Collection[Record[_K, _V]]) -> None:
        """Mark a record, a batch or a list of records as processed, in any order. Never waits.

        What is acknowledged without a gap is committed every `auto_commit_interval_ms` and at close, so that several
        workers can share a batch. Use it with `commit_mode="ack"`.

        Raises `RebalancingError` where the partition's assignment has ended since the record was read;
        `InvalidStateError` in the commit modes `auto` and `manual`, and without a group; `InvalidArgumentError` for a
        record of another consumer.
        """

    def nack(self, record: Record[_K, _V] | Collection[Record[_K, _V]]) -> None:
        """Redeliver a failed record and all later records of its batch, in every partition. Never waits.

        Stop processing the batch afterwards. Given a batch or a list, this does the same for each of the records in
        it. This works in every commit mode. It has no effect on a revoked partition, and cannot undo a commit.
        """

    def seek(self, partition: TopicPartition | int, offset: int) -> None:
        """Move a partition: the next record that poll returns of it is the first one at or behind this offset.

        What was fetched and not yet returned is dropped. Below the committed offset nothing is committed by itself
        until that is passed. A rebalance forgets it.

        Raises `InvalidStateError` where the partition isn't assigned, and `RebalancingError` where a rebalance has just
        taken it.
        """

    def pause(self, partitions: Partitions) -> None:
        """Return nothing of these partitions until they are resumed, and ask for nothing new.

        The membership goes on, and so must polling, which returns what other partitions have. All of them are paused,
        or none. A rebalance forgets it. Raises what `seek` raises.
        """

    def resume(self, partitions: Partitions) -> None:
        """End a pause. What isn't paused stays as it is. All of them or none; raises what `seek` raises."""

    def paused(self) -> list[TopicPartition]:
        """Return the partitions that are paused. Readable at any time."""

    def assign(self, partitions: Partitions | Mapping[TopicPartition | int, int | None]) -> None:
        """Read these partitions, without a group: nobody shares them, and nothing is committed. Doesn't wait.

        A mapping says where each begins; without an offset, and with None, `auto_offset_reset` does. A later call
        replaces what was read before, and no poll raises for that. `start` waits until it is in place.
        An empty one reads nothing. A partition that the topic doesn't have is waited for, and `stats` says so.

        Raises `InvalidStateError` for a consumer that has a group: leave out `group_id` to choose partitions yourself.
        """

    def set_auth_token(self, token: str) -> None:
        """Prove with this token who the consumer is, from the next connection on.

        Connections that there are go on with the one before. Where brokers refuse a token that was good, the consumer
        tries for 30 seconds before it ends with `AuthenticationError`, so that there is time to exchange it on both
        sides. Raises `InvalidStateError` for a consumer without `principal`, and for one with `auth_token_file`, which
        is read again anyway.
        """

    def subscribe(self, topics: str | Iterable[str]) -> None:
        """Read these topics from now on, in a group, and no others. Doesn't wait, and may be called at any time.

        Once it returns, no record is polled of a topic that isn't among them; topics that stay are read on as they
        were. What was read of one that goes can be committed until `on_revoked`'s callback has returned, for 10 seconds
        at most. A topic that doesn't exist is waited for, and `stats` says so; only where it is the one topic that a
        group can read, `UnknownTopicError` ends the consumer.

        A group reads one topic where the brokers don't offer subscription groups, and no released one does. So several
        need the setting `group_template`, which says what the group of each is called. Without it the first poll raises
        `GroupTopicMismatchError`, or this `InvalidStateError` once that is known.
        """

    def subscribe_pattern(self, pattern: str) -> None:
        """Read all topics whose whole name matches, those that are made later too.

        The pattern is a regular expression without look-around and back references. It never matches a name that
        begins with `__`. Otherwise this is as `subscribe`, and one ends what the other began. Raises
        `InvalidArgumentError` for what is no pattern.
        """

    def subscription(self) -> list[str]:
        """Return the topics that this consumer reads. Readable at any time."""

    def group_metadata(self) -> GroupMetadata:
        """Return who this consumer is in its group now, for a transaction that commits offsets on its behalf.

        Where a batch is at hand, its own `group_metadata` is safer: it is of the assignment that the records were read
        under, whatever has happened since.

        Raises `RebalancingError` during a rebalance, `InvalidStateError` before the first assignment and without a
        group.
        """

    def on_assigned(self, callback: _Callback) -> _Callback:
        """Have `callback(consumer, partitions)` called whenever partitions were assigned, perhaps none. Returns it.

        It is called by `poll` or by an iteration's step, on the thread that does that, before any record of the new
        assignment is returned, and behind `on_revoked` for what it replaces. So it is the place to seek and to pause.
        An assignment that none of them has told when the consumer is closed is never told. Any other call may be made
        from inside, `close` included; only poll and iteration raise `InvalidStateError`. Its time counts for
        `max_poll_interval_ms`. Another rebalance may have begun meanwhile; then what it does to the partitions raises
        `RebalancingError`. What it raises comes out of the poll, and whatever else happened is told by the next.

        `Consumer` runs an `async def` callback on a temporary event loop. If the thread already runs a loop, it warns
        instead: use `AsyncConsumer` there.

        A callback that is set later is called for what happens from then on, and takes the place of the one before.
        """

    def on_revoked(self, callback: _Callback) -> _Callback:
        """Have `callback(consumer, partitions)` called whenever partitions were taken away, at close too. Returns it.

        It is called as `on_assigned` is, and by `close` for the last ones, before the poll raises `RebalancingError` or
        `MaxPollIntervalError`. What was read from these partitions can still be committed where `subscribe` has dropped
        their topic, and in a subscription group. Otherwise it is too late: another member may read them already.
        """

    def position(self, partition: TopicPartition | int) -> int | None:
        """Return the next offset to poll of a partition; None where it isn't assigned to this consumer."""

    def assignment(self) -> list[TopicPartition]:
        """Return the partitions that are this consumer's now. Readable at any time."""

    def owned(self, batch: Batch[_K, _V]) -> Batch[_K, _V]:
        """Return the records of a batch that may still be committed: see `Batch.owned`."""

    def stats(self) -> Statistics:
        """Tell what the consumer is doing right now. Readable at any time."""

    def _enter(self) -> None:
        """Begin, inside of `with`."""

    @property
    def _asking(self) -> Asking[_K, _V]:
        """What takes time, for an event loop to wait for."""

@final
class Consumer(BaseConsumer[_K, _V]):
    """A consumer of a topic's partitions: a member of the group that shares them, or one without a group.

    Settings are keyword arguments; `brokers` must be given, `ConsumerSettings` lists them all. With a
    `group_id` the group hands out the partitions, and `topic` may wait for `subscribe`;
    without one `assign` chooses them.

    Iterating over a consumer gives records one by one until it is closed; a rebalance is a boundary, and not an error.
    Asking for the next record says that the one before is processed.

    All methods may be called from any thread. Nothing is sent before the first of `start`, `poll`, `assign`, iteration,
    `with` or a question to the brokers. With `enable_auto_commit`, poll or iterate from one thread only: each step says
    that what was given out before is processed, whoever works on it.

    Leaving `with` closes it. One that nobody closes is dropped with a `ResourceWarning`, and commits nothing more.

    Time-outs are in seconds. None waits for ever and 0 doesn't wait; Ctrl-C ends every wait, and what it had taken
    comes again. A consumer that was closed by an error raises that error from then on, and one that was closed raises
    `ClosedError`; a consumer that was made before a fork raises `ForkedError` in the child.
    """

    def start(self, timeout: Timeout = None) -> None:
        """Join the group and wait for the first assignment, an empty one included.

        Raises `UnreachableError` where no broker, or no coordinator, could be reached in the time. The consumer goes on
        trying, and so may you.
        """

    def poll(self, timeout: Timeout = None, *, max_records: int | None = None) -> Batch[_K, _V]:
        """Wait for records and take them, from any of the assigned partitions.

        At most `max_records`, and never more than the setting `max_poll_records`; what is left is the next poll's. The
        batch is empty where the time is over first. With `enable_auto_commit` this says that what the poll before
        returned is processed, also where an error came in between: then `seek` back first, or iterate, which knows.

        Raises `RebalancingError` once after each rebalance, and `MaxPollIntervalError` once after
        `max_poll_interval_ms` without a poll; poll again to go on. Brokers out of reach raise nothing: the batch is
        empty, and `stats` says what is wrong and for how long. With `enable_auto_commit` a poll beside another one
        raises `InvalidStateError`, as does a poll without a group before anything was assigned.
        """

    # A mapping's keys are invariant: what `next_offsets` returns has to fit as well.
    @overload
    def commit(
        self,
        what: Sequence[Record[_K, _V]] | Record[_K, _V] | Mapping[TopicPartition | int, int] | EllipsisType = ...,
        timeout: Timeout = None,
    ) -> None:
        """Commit a batch, a list of records, everything up to a record, offsets, or all that poll has returned.

        It waits until the group's coordinator has taken it. Offsets are the next ones to read; a partition's bare
        number is enough while there is one topic. All partitions of one call are committed, or none.

        Raises `RebalancingError` where a partition's assignment has ended since it was read, and then nothing was sent;
        `OffsetRegressionError` for a step back; `InvalidArgumentError` for records of another consumer or an offset
        that wasn't read; `TimedOutError` where it couldn't be sent in time and was withdrawn;
        `CommitOutcomeUnknownError` where it was sent and not answered in time.
        """

    @overload
    def commit(self, what: Mapping[TopicPartition, int] | Mapping[int, int], timeout: Timeout = None) -> None: ...
    def begin_offsets(self, partitions: Partitions | None = None, timeout: Timeout = None) -> dict[TopicPartition, int]:
        """Ask where the logs of these partitions begin: the first offset that is kept. Without any, of those assigned.

        A partition that doesn't exist is left out.
        """

    def end_offsets(self, partitions: Partitions | None = None, timeout: Timeout = None) -> dict[TopicPartition, int]:
        """Ask where the logs of these partitions end: the offset behind the last. Without any, of those assigned.

        With `read_committed` that is one past the last offset whose fate is known; where it is a control record, no
        position ever equals it. A partition that doesn't exist is left out.
        """

    def seek_to_beginning(self, partitions: Partitions | None = None, timeout: Timeout = None) -> None:
        """Move these partitions, or all assigned ones, to their earliest retained record.

        Waits for the assignment if there is none yet, and asks the leaders for the offsets.
        """

    def seek_to_end(self, partitions: Partitions | None = None, timeout: Timeout = None) -> None:
        """Move these partitions, or all assigned ones, to their end, so that only new records are delivered.

        Waits for the assignment if there is none yet, and asks the leaders for the offsets.
        """

    def partitions_for(self, topic: str, timeout: Timeout = None) -> list[TopicPartition]:
        """List the partitions of any topic. Raises `BrokerResponseError` if the topic does not exist."""

    def lag(self, timeout: Timeout = None) -> dict[TopicPartition, int]:
        """Ask how many offsets each assigned partition has ahead of its position: 0 where nothing is left to read.

        Where the position is beyond the end of the log, as after a topic was made anew, it is how far the log has to
        grow before anything is read, and never 0.
        """

    def describe_group(self, timeout: Timeout = None) -> GroupDescription:
        """Ask the coordinator and the leaders for the group's members, their partitions and how far it is.

        Raises `InvalidStateError` without a group.
        """

    def committed(self, partition: TopicPartition | int, timeout: Timeout = None) -> int | None:
        """Ask the group's coordinator what is committed for a partition; None where nothing is."""

    def close(self, timeout: Timeout = 10.0) -> None:
        """Commit what is waiting and what is proven processed, leave the group, and end everything that runs.

        Any number of calls from any threads are one; each returns once the consumer is closed. What couldn't be done in
        the time is in `stats().given_up`. A poll in progress ends with `ClosedError`, and an iteration ends. Last it
        calls `on_revoked`, and waits for callbacks of other threads. Interrupted, closing goes on in the background.
        """

    def batches(self) -> Batches[_K, _V]:
        """Iterate batch by batch, until the consumer is closed. A rebalance is a boundary, and not an error.

        With `enable_auto_commit` asking for the next batch says that the last one is processed. Where the loop is
        left, by an error or `break`, that isn't: the next loop or poll begins with it. One loop at a time takes
        records then, and one that another has taken over from raises `InvalidStateError`. With `commit_mode="ack"`
        the next loop begins with the unacknowledged records. Otherwise it continues after the last record returned,
        unless you call `nack`.

        After `max_poll_interval_ms` without a step it raises `MaxPollIntervalError` once, and the next step joins anew.
        """

    def __iter__(self) -> Records[_K, _V]:
        """Iterate record by record, until the consumer is closed. A rebalance is a boundary, and not an error.

        With `enable_auto_commit` asking for the next record says that the last one is processed. Where the loop is
        left, by an error or `break`, that isn't: the next loop or poll begins with it. One loop at a time takes
        records then, and one that another has taken over from raises `InvalidStateError`. With `commit_mode="ack"`
        the next loop begins with the unacknowledged records. Otherwise it continues after the last record returned,
        unless you call `nack`.

        After `max_poll_interval_ms` without a step it raises `MaxPollIntervalError` once, and the next step joins anew.
        """

    def __enter__(self) -> Self: ...
    def __exit__(self, *exception: type[BaseException] | BaseException | TracebackType | None) -> None: ...

@final
class Asking(Generic[_K, _V]):
    """A consumer's calls that take time. They are those of `Consumer`, and what comes of them has to be awaited."""

    def start(self, timeout: Timeout) -> Awaited[None]: ...
    def commit(
        self,
        what: Sequence[Record[_K, _V]] | Record[_K, _V] | Mapping[TopicPartition | int, int] | EllipsisType,
        timeout: Timeout,
    ) -> Awaited[None]: ...
    def committed(self, partition: TopicPartition | int, timeout: Timeout) -> Awaited[int | None]: ...
    def begin_offsets(self, partitions: Partitions | None, timeout: Timeout) -> Awaited[dict[TopicPartition, int]]: ...
    def end_offsets(self, partitions: Partitions | None, timeout: Timeout) -> Awaited[dict[TopicPartition, int]]: ...
    def seek_to_beginning(self, partitions: Partitions | None, timeout: Timeout) -> Awaited[None]: ...
    def seek_to_end(self, partitions: Partitions | None, timeout: Timeout) -> Awaited[None]: ...
    def partitions_for(self, topic: str, timeout: Timeout) -> Awaited[list[TopicPartition]]: ...
    def lag(self, timeout: Timeout) -> Awaited[dict[TopicPartition, int]]: ...
    def describe_group(self, timeout: Timeout) -> Awaited[GroupDescription]: ...
    def close(self, timeout: Timeout = 10.0) -> tuple[Awaited[None], Steps[None]]:
        """Begin to close, and return what has to be awaited, and then what is still to be told."""

    def poll(self, timeout: Timeout, max_records: int | None) -> Steps[Batch[_K, _V]]: ...
    def records(self) -> Steps[Record[_K, _V]]: ...
    def batches(self) -> Steps[Batch[_K, _V]]: ...

@final
class Awaited(Generic[_T]):
    """Something under way.

    It is entered by `with`, which gives a file that can be read from once it is over. Who leaves that waits no longer.
    """

    def __enter__(self) -> int: ...
    def __exit__(self, *exception: type[BaseException] | BaseException | TracebackType | None) -> None: ...
    def result(self) -> _T:
        """Return what came of it, or raise it: once."""

@final
class Steps(Generic[_T]):
    """A poll, a loop, or what is still to be told at close, step by step."""

    def next(self) -> _T | Telling | Awaited[None] | None:
        """Take a step, and return what it has found.

        That is a record or a batch, what has to be told or awaited first, or None where nothing more comes.
        """

    def leave(self) -> None:
        """Wait for nothing any more."""

    def within(self, outer: Steps[Any]) -> None:
        """Say that the call was made by a callback that these others wait for."""

@final
class Telling:
    """A rebalance that is being told, by the callback for it."""

    @property
    def callback(self) -> Callable[[Any, list[TopicPartition]], Awaitable[object] | object]: ...
    @property
    def partitions(self) -> list[TopicPartition]: ...
    def drop(self) -> None:
        """Leave it to be told again, since the callback didn't come to its end."""

    def done(self) -> None:
        """Say that it was told, also where the callback failed."""

@final
class PendingCommit:
    """A commit that was handed over. It is carried out whether anybody asks or not, also if this is dropped.

    A commit that nobody asks about fails in silence; what isn't committed is delivered again after a rebalance or a
    restart.
    """

    def done(self) -> bool:
        """Tell whether the outcome is known, a failure included. Never waits."""

    def result(self, timeout: Timeout = None) -> None:
        """Wait until the group's coordinator has taken the commit, and raise what `commit` would where it hasn't.

        Raises `TimedOutError` where the outcome isn't known in the time: the commit goes on, and may be asked again.
        Any number of threads may wait, each as often as it likes.
        """

    def __await__(self) -> Generator[Any]:
        """Wait for it on an event loop, as `result` does on a thread."""

@final
class Records(Iterator[Record[_K, _V]]):
    """Goes through a consumer's records, one by one."""

    def __iter__(self) -> Self: ...
    def __next__(self) -> Record[_K, _V]: ...

@final
class Batches(Iterator[Batch[_K, _V]]):
    """Goes through a consumer's records, batch by batch."""

    def __iter__(self) -> Self: ...
    def __next__(self) -> Batch[_K, _V]: ...

@disjoint_base
class EmbeddedCluster:
    """What `cursus_consumer.testing.EmbeddedCluster` is made from: all that its table of commands can't have."""

    def __new__(
        cls,
        *,
        brokers: int = 3,
        realistic: bool = False,
        session_timeout_ms: int = 10000,
        expiry_check_ms: int = 5000,
        leader_election_ms: int = 500,
        coordinator_commit_lag_ms: int = 0,
        rebalance_lag_ms: int = 0,
        metadata_lag_ms: int = 0,
        follower_lag_ms: int = 0,
        recovery_ms: int = 0,
        idle_timeout_ms: int = 60000,
        subscription_groups: bool = False,
        port: int | None = None,
        advertised_host: str | None = None,
        advertised: dict[int, str] | None = None,
        wire_version: int = 1,
        record_version: int = 3,
        request_timeout_ms: int = 30000,
        transaction_timeout_ms: int = 60000,
    ) -> Self: ...
    @property
    def brokers(self) -> list[str]:
        """Where the brokers listen, as `host:port`, for a consumer's `brokers`."""

    def _call(self, command: str, /, **arguments: object) -> Any:
        """Carry out a command of the cluster's table, and return its answer. The methods generated from it do."""

    def produce(
        self,
        topic: str,
        records: Iterable[bytes | bytearray | str | tuple[bytes | bytearray | str | None, bytes | bytearray | str]],
        partition: int | None = None,
    ) -> dict[int, int]:
        """Write records, and give the offset behind the last one of each partition that was written to.

        A record is its value, or a pair of key and value. Without a partition records with a key go where their key
        always goes, and those without one are dealt out in turn.
        """

    def append_aborted(
        self,
        topic: str,
        records: Iterable[bytes | bytearray | str | tuple[bytes | bytearray | str | None, bytes | bytearray | str]],
        partition: int,
    ) -> int:
        """Write records of an aborted transaction and its control record, and give the offset behind that.

        Records are as for `produce`. Committed readers see none of it. Today's brokers write nothing when a transaction
        is aborted; their format allows it.
        """

    def hold(self, command: str) -> Hold:
        """Hold the next of a command until the hold is released."""

    def wait_for(self, condition: Callable[[], object], timeout: Timeout = 10.0) -> None:
        """Wait until `condition()` is true. It is called every few milliseconds, and may ask whatever it likes.

        Raises `TimedOutError` where that takes longer than `timeout`.
        """

    def stop(self) -> None:
        """End all brokers. What is still asked of the cluster afterwards is answered from what it was."""

    def __enter__(self) -> Self: ...
    def __exit__(self, *exception: type[BaseException] | BaseException | TracebackType | None) -> None: ...

@final
class Hold:
    """A hold on the next request of some command. Leaving `with` releases it."""

    def is_reached(self) -> bool:
        """Tell whether a request is held."""

    def release(self) -> None:
        """Let the held request go on; without one, the hold is taken back."""

    def __enter__(self) -> Self: ...
    def __exit__(self, *exception: type[BaseException] | BaseException | TracebackType | None) -> None: ...

@final
class TransactionalWriter:
    """Writes records, and a group's offsets with them, in transactions: all of one, or nothing. For tests and examples.

    It works against any brokers, `host:port` each. One writer has one transaction at a time, and one thread uses it at
    a time. A writer that starts later with the same transactional id takes over: whatever this one does from then on
    raises `FencedError`. What passes by itself is tried again, for `timeout` seconds in each call.

    An exception in the middle of a call, Ctrl-C for instance, leaves a transaction that can only be aborted.
    """

    def __new__(cls, brokers: str | Sequence[str], transactional_id: str, *, timeout: Timeout = 30.0) -> Self: ...
    def begin(self) -> None:
        """Begin a transaction. Raises `FencedError` where another writer has taken over."""

    def publish(
        self, topic: str, value: str | bytes, *, key: str | bytes | None = None, partition: int | None = None
    ) -> int:
        """Add a record to the transaction, and return the partition it will be in.

        That is the given one, else the one that its key has with every writer, else the next in turn. The value is
        text, without white space at its ends; the key is one word.
        """

    # A mapping's keys are invariant: what `next_offsets` returns has to fit as well.
    @overload
    def send_offsets(self, metadata: GroupMetadata, offsets: Mapping[TopicPartition | int, int]) -> None:
        """Add a group's offsets to the transaction: for each partition the next one to read.

        `metadata` says whose: its `group`, `topic`, `member` and `generation`. Raises `BrokerResponseError` where that
        member doesn't have the partitions, or no longer; then abort.
        """

    @overload
    def send_offsets(
        self, metadata: GroupMetadata, offsets: Mapping[TopicPartition, int] | Mapping[int, int]
    ) -> None: ...
    def commit(self) -> None:
        """Commit the transaction.

        Raises `BrokerResponseError` where the brokers refuse it: then nothing was written, and it can be aborted.
        Raises `CommitOutcomeUnknownError` where no answer came: call it again to learn more.
        """

    def abort(self) -> None:
        """Drop the transaction: nothing of it is written."""

    def transaction(self) -> Transaction:
        """Return a context in which a transaction is open: committed at the end, aborted by an exception.

        A commit that is refused aborts it too. One whose outcome is unknown doesn't: call `commit` to learn more.
        """

@final
class Transaction:
    """A transaction, as a context: committed at the end, aborted by an exception."""

    def publish(
        self, topic: str, value: str | bytes, *, key: str | bytes | None = None, partition: int | None = None
    ) -> int:
        """Add a record: see `TransactionalWriter.publish`."""

    # A mapping's keys are invariant: what `next_offsets` returns has to fit as well.
    @overload
    def send_offsets(self, metadata: GroupMetadata, offsets: Mapping[TopicPartition | int, int]) -> None:
        """Add a group's offsets: see `TransactionalWriter.send_offsets`."""

    @overload
    def send_offsets(
        self, metadata: GroupMetadata, offsets: Mapping[TopicPartition, int] | Mapping[int, int]
    ) -> None: ...
    def __enter__(self) -> Self: ...
    def __exit__(self, *exception: type[BaseException] | BaseException | TracebackType | None) -> None: ...

def _end() -> None:
    """Let other threads out of Python code that was called from here, and none in again: the interpreter ends."""

def _end_logs() -> None:
    """Tell what is left, and nothing after it."""

def _error_table() -> list[tuple[int, str, str, bool, bool]]:
    """Return the table of errors: number, code, class, retryable, fatal. For the package's tests."""

def _raise_error(number: int, message: str) -> None:
    """Raise the error of a number with a message; without such a number it panics. For the package's tests."""

def _read_setting(name: str, given: Any, /) -> Any:
    """Validate a setting and return its canonical value, or None if it is not set."""

def _setting_names() -> list[str]:
    """Return the names of all settings. For the package's tests."""

def _statistic_names() -> tuple[list[str], list[str]]:
    """Return the names of all statistics, and of those of a partition. For the package's tests."""

def _unpack_batch(
    packed: bytes,
    key_deserializer: Callable[[bytes], Any] | None = None,
    value_deserializer: Callable[[bytes], Any] | None = None,
    /,
) -> Batch[Any, Any]:
    """Return the batch that pickling one has made these bytes of."""

def _unpack_record(
    packed: bytes,
    key_deserializer: Callable[[bytes], Any] | None = None,
    value_deserializer: Callable[[bytes], Any] | None = None,
    /,
) -> Record[Any, Any]:
    """Return the record that pickling one has made these bytes of."""
