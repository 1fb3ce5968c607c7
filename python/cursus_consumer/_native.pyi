"""The native part of cursus_consumer. Import from `cursus_consumer` instead."""

import sys
from collections.abc import Awaitable, Callable, Collection, Generator, Iterable, Iterator, Mapping, Sequence
from signal import Signals
from types import CapsuleType, EllipsisType, TracebackType
from typing import Any, BinaryIO, Literal, Self, SupportsIndex, Unpack, disjoint_base, final, overload

from cursus_consumer._dead_letter import DeadLetter
from cursus_consumer._details import RecordDetails
from cursus_consumer._diagnosis.places import Place
from cursus_consumer._diagnosis.watch import Watch
from cursus_consumer._group import GroupDescription, GroupMetadata
from cursus_consumer._handlers.failures import CallErrors, Failure
from cursus_consumer._monitoring import Health, MetricFamily
from cursus_consumer._run_options import RunOptions
from cursus_consumer._settings import ConsumerSettings
from cursus_consumer._state import State
from cursus_consumer._statistics import Statistics
from cursus_consumer._typing import ErrorTypes, Partitions, Timeout
from cursus_consumer.errors import CursusError

__version__: str
__all__ = [
    "AsyncCalls",
    "AsyncResult",
    "BaseConsumer",
    "Batch",
    "BatchIterator",
    "Batches",
    "CancelJob",
    "Columns",
    "Consumer",
    "EmbeddedCluster",
    "End",
    "Hold",
    "Job",
    "MonitoringServer",
    "Output",
    "PendingCommit",
    "PlaceRequest",
    "Poller",
    "RebalanceEvent",
    "Record",
    "Records",
    "Runner",
    "TopicPartition",
    "Transaction",
    "TransactionalWriter",
    "YieldToLoop",
    "__version__",
    "_announce_crashes",
    "_error_table",
    "_exit_with_parent",
    "_forget_signal",
    "_is_secret",
    "_kill_descendants",
    "_kill_with_descendants",
    "_raise_error",
    "_read_file",
    "_read_setting",
    "_read_variable",
    "_redact_for_span",
    "_run_command",
    "_setting_names",
    "_signal_repeat_window",
    "_statistic_names",
    "_stop_logging",
    "_stop_watching",
    "_thread_stacks",
    "_unpack_batch",
    "_unpack_output",
    "_unpack_record",
    "_watch_signal",
    "serve_monitoring",
]

@final
class TopicPartition:
    """A topic name and a partition number. Hashable, ordered and compared by value."""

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
class Record[K = bytes, V = bytes]:
    """A consumed record. Its key and value are created on first access.

    They are `bytes`, or the results of the consumer's `key_deserializer` and `value_deserializer`. A deserializer's
    exception is raised on that access, so a malformed record can still be committed.

    Records are equal if their partition, offset, key and value are equal. A record can be pickled only if its
    deserializers can, which a lambda cannot. An unpickled record can be committed like the original, until its
    partition is revoked.

    For tests, construct one with `Record(topic="orders", partition=0, offset=7, value=b"...")`. Such a record cannot be
    committed.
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
        details: RecordDetails | None = None,
        key_deserializer: Callable[[bytes], K] | None = None,
        value_deserializer: Callable[[bytes], V] | None = None,
    ) -> Self: ...
    @property
    def topic(self) -> str:
        """The topic's name."""

    @property
    def partition(self) -> int:
        """The partition's number."""

    @property
    def topic_partition(self) -> TopicPartition:
        """The topic and partition as a `TopicPartition`."""

    @property
    def offset(self) -> int:
        """The record's offset in its partition."""

    @property
    def key(self) -> K:
        """The key. The protocol does not distinguish an empty key from a missing one."""

    @property
    def value(self) -> V:
        """The record's payload."""

    @property
    def key_bytes(self) -> bytes:
        """The raw key, without deserialization."""

    @property
    def value_bytes(self) -> bytes:
        """The raw value, without deserialization."""

    @property
    def is_control(self) -> bool:
        """True for a transaction control record. These are delivered only with `read_isolation="read_uncommitted"`."""

    def details(self) -> RecordDetails:
        """Decode the optional fields: producer, event and transaction data.

        Invalid UTF-8 in a text field becomes U+FFFD.
        """

    def dead_letter(self) -> DeadLetter[K, V] | None:
        """Return the origin and the failure of a dead letter, or None for any other record."""

    def detach(self) -> Self:
        """Return a copy that does not keep the whole fetch response in memory.

        The copy can be committed like the original. It is rarely needed: once the application keeps at most an eighth
        of a response's records, and no batch of them, they are copied automatically during later polls, or by `close`.
        """

    def __reduce__(self) -> tuple[Callable[..., Self], tuple[Any, ...]]: ...
    def __hash__(self) -> int: ...
    def __eq__(self, other: object, /) -> bool: ...
    def __ne__(self, other: object, /) -> bool: ...

@final
class Batch[K = bytes, V = bytes](Sequence[Record[K, V]]):
    """An immutable sequence of records, ordered within each partition. `poll` returns one, which may be empty.

    A slice such as `batch[:10]` is also a batch and can be committed. A batch stays readable after its partitions are
    revoked or the consumer is closed, but can then no longer be committed.

    `Batch(records)` builds a batch from the records of one consumer, or from records constructed for a test. Committing
    it is the same as committing a list of those records.

    Each pass over a batch creates new records, which run the deserializers again. A change to one record's value
    therefore affects neither the next pass nor `values()`. To keep such changes, keep the records: `list(batch)`.

    A batch can be pickled if its deserializers can, for example for a worker process. An unpickled batch has no
    reference to its consumer, so use `Consumer.owned` instead of `Batch.owned`.
    """

    def __new__(cls, records: Iterable[Record[K, V]], /) -> Self: ...
    def __len__(self) -> int: ...
    @overload
    def __getitem__(self, index: SupportsIndex, /) -> Record[K, V]: ...
    @overload
    def __getitem__(self, index: slice, /) -> Self: ...
    def __iter__(self) -> BatchIterator[K, V]: ...
    def index(self, value: object, start: int = 0, stop: int | None = None) -> int:
        """Return the position of the first record that equals `value`."""

    def count(self, value: object) -> int:
        """Count the records that equal `value`."""

    def values(self) -> list[V]:
        """Return every record's value, in order.

        This is much faster than iterating, because it creates no `Record` objects.
        """

    def keys(self) -> list[K]:
        """Return every record's key, in order. A record without a key has an empty one."""

    @property
    def offsets(self) -> memoryview[int]:
        """Every record's offset, in order, as a memoryview of 64-bit integers that NumPy can use without copying.

        It is built on each access. For the offsets of one partition, use `by_partition` first.
        """

    def by_partition(self) -> dict[TopicPartition, Self]:
        """Split the batch into one batch per partition. Each can be committed separately."""

    def columns(self, *, copy: bool = True, details: bool | Sequence[str] = False) -> Columns:
        """Return the batch as an Arrow-only object: `polars.DataFrame(batch.columns())`.

        Use this for libraries that would treat the batch itself as a list of objects. With `copy=False`, keys and
        values have the type `binary_view`, which not every library supports, and keep whole fetch responses of up to
        several MiB each in memory. Serializing such columns, as to Arrow IPC, writes those whole responses, including
        the data of other records.

        `details` appends nullable columns for the fields of `RecordDetails`: True for all, or a list of their names.
        These columns are always copied.
        """

    def __arrow_c_array__(self, requested_schema: object | None = None) -> tuple[CapsuleType, CapsuleType]:
        """Export the batch as an Arrow array, for example to `pyarrow.record_batch(batch)`.

        The columns are topic, partition, offset, key and value. The data is copied once. `requested_schema` is ignored,
        so cast the result if you need other types.
        """

    def __arrow_c_stream__(self, requested_schema: object | None = None) -> CapsuleType:
        """Export the batch as an Arrow stream, for example to DuckDB or `pandas.DataFrame.from_arrow(batch)`."""

    def next_offsets(self) -> dict[TopicPartition, int]:
        """Return the offsets that committing this batch would commit: the last offset plus one, per partition."""

    def group_metadata(self) -> GroupMetadata | None:
        """Return the group membership under which these records were read, for a transactional offset commit.

        After a rebalance, the broker rejects a commit with this membership. Returns None if the batch is empty, was
        read without a group, or was built with `Batch(records)`.

        For a batch of several topics, the result's `topic` is empty. Raises `InvalidStateError` if one transaction
        cannot cover those topics. Commit each part of `by_partition` in its own transaction then.
        """

    def owned(self) -> Self:
        """Return the records that can still be committed, because their partitions have not been revoked.

        Raises `InvalidStateError` for a constructed or unpickled batch. Use `Consumer.owned` for those.
        """

    def __reduce__(self) -> tuple[Callable[..., Self], tuple[Any, ...]]: ...

@final
class Columns:
    """A batch as Arrow data: topic, partition, offset, key and value."""

    def __arrow_c_array__(self, requested_schema: object | None = None) -> tuple[CapsuleType, CapsuleType]: ...
    def __arrow_c_stream__(self, requested_schema: object | None = None) -> CapsuleType: ...

@final
class BatchIterator[K = bytes, V = bytes](Iterator[Record[K, V]]):
    """An iterator over the records of a batch."""

    def __iter__(self) -> Self: ...
    def __next__(self) -> Record[K, V]: ...
    def __length_hint__(self) -> int: ...

type _Callback = Callable[[Any, list[TopicPartition]], object]

@disjoint_base
class BaseConsumer[K = bytes, V = bytes]:
    """The non-blocking methods of `Consumer` and `AsyncConsumer`. Instantiate one of those instead."""

    def __new__(
        cls,
        *,
        key_deserializer: Callable[[bytes], K] | None = None,
        value_deserializer: Callable[[bytes], V] | None = None,
        **settings: Unpack[ConsumerSettings],
    ) -> Self: ...
    @property
    def state(self) -> State:
        """The lifecycle state. Also available after close."""

    @property
    def reached_end(self) -> bool:
        """True if `stop_at_end` stopped the consumer, rather than `stop`, `close` or an error. Valid after close."""

    @property
    def stop_signal(self) -> Signals | None:
        """The first signal that `stop_on_signals` has passed to this consumer, or None. Also available after close.

        Check it before you start another consumer. On Windows, Ctrl-Break counts as SIGINT.
        """

    @property
    def fatal_error(self) -> CursusError | None:
        """The fatal error that closed the consumer, or None."""

    # Mapping keys are invariant, so the result of `next_offsets` needs its own overload.
    @overload
    def commit_async(
        self,
        what: Sequence[Record[K, V]] | Record[K, V] | Mapping[TopicPartition | int, int] | EllipsisType = ...,
        timeout: Timeout = None,
    ) -> PendingCommit:
        """Start a commit without waiting for it. Takes the same arguments as `commit`.

        Errors that are detected locally are raised immediately: a revoked partition, an earlier unfinished record,
        records of another consumer, or an offset that was not read. You can poll again while the commit is pending.
        Commits started while another is in flight are merged into the next request. A commit that cannot be sent before
        the timeout is cancelled. The commit proceeds even if you discard the result, and `close` waits for it. A
        failure that is never retrieved is logged as a warning.
        """

    @overload
    def commit_async(
        self,
        what: Collection[Record[K, V]] | Mapping[TopicPartition, int] | Mapping[int, int],
        timeout: Timeout = None,
    ) -> PendingCommit: ...
    def stop(self, timeout: Timeout = 10.0) -> None:
        """Start a graceful shutdown and return immediately. Safe in signal handlers, record handlers and other threads.

        The consumer delivers no more records, and waits for running handlers, the current loop body or outstanding
        acknowledgements. It then calls `on_revoked`, commits, leaves the group and closes, all within `timeout`.
        Loops and `run` end normally, and `poll` raises `ClosedError`. Unfinished records are not committed.

        Handler calls can still start after `stop`, so close what they use only once `run` has returned.
        """

    def stop_on_signals(self, timeout: Timeout = 10.0) -> None:
        """Make SIGINT and SIGTERM call `stop(timeout)`. On Windows, Ctrl-C and Ctrl-Break do so.

        A signal stops every open consumer that made this call, and signals within a second of it count as the same one.
        A later SIGINT does what it did before the call, so a second Ctrl-C interrupts a hung program. A later SIGTERM
        leaves the stop alone. Once those consumers are closed, and in a forked child, both do what they did before.
        If a signal has stopped another consumer that is still open, this one stops at once.
        `stop_signal` names the signal.

        A repeated call replaces the timeout, and a call after close has no effect. A handler that you install later
        takes over its signal. A callback of `loop.add_signal_handler` keeps running for every signal. Under a server
        that handles signals itself, such as uvicorn, call `stop` from its shutdown hook instead.

        Raises `InvalidStateError` outside the main thread.
        """

    def _note_stop_signal(self, number: int) -> None:
        """Set `stop_signal` and log it, unless it is set already."""

    def _stop_if_signal_arrived(self) -> None:
        """Act on a signal of `stop_on_signals` whose handler the main thread has yet to run."""

    def _restore_signals(self) -> None:
        """Remove the handlers of `stop_on_signals`, if this consumer was the last to need them."""

    def ack(self, record: Record[K, V] | Collection[Record[K, V]]) -> None:
        """Finish a record, a batch or a list of records, in any order. Does not block.

        Call it after you have processed the records. Each partition is committed up to its first unfinished record,
        every `auto_commit_interval_ms` and on close, so several workers can share a batch. To ask for more records
        before you acknowledge earlier ones, set `commit_mode="ack"`.

        It has no effect if the partition was revoked or the consumer is closed, because the record is then delivered
        again. Nor has it any during a run. After `HandlerFailedError`, it skips the failed record or batch, in any
        mode. Without a group it commits nothing, but the loop after a left one does not repeat the record.

        Raises `InvalidStateError` in a group with the commit mode `auto` or `manual`; `InvalidArgumentError` for a
        record of another consumer.
        """

    def nack(self, record: Record[K, V] | Collection[Record[K, V]]) -> None:
        """Redeliver a failed record and all later records of its batch, in every partition. Does not block.

        Stop processing the batch after this call, because its remaining records are delivered again. Given a batch or a
        list, this does the same for each of the records in it. This works in every commit mode. It has no effect on a
        revoked partition, and cannot undo a commit.
        """

    def seek(self, partition: TopicPartition | int, offset: int) -> None:
        """Set a partition's position. The next record delivered is the first with this offset or a higher one.

        Prefetched records are discarded. A committed offset never moves backwards: after a seek below it, automatic
        commits of the partition stop until the position passes it again. A rebalance resets the position. If that
        interrupts such a replay and there is no `on_assigned` to seek again, the consumer closes with an error.

        Raises `InvalidStateError` if the partition is not assigned, and `RebalancingError` if it was just revoked.
        """

    def pause(self, partitions: Partitions) -> None:
        """Stop fetching and delivering records from the partitions until they are resumed.

        Keep polling to stay in the group. A pause ends when its partition is revoked. Raises the same errors as
        `seek`, in which case no partition is paused.
        """

    def resume(self, partitions: Partitions) -> None:
        """Resume paused partitions, ignoring those that are not paused.

        Raises the same errors as `seek`, in which case no partition is resumed.
        """

    def paused(self) -> list[TopicPartition]:
        """Return the paused partitions. Also available after close."""

    def assign(self, partitions: Partitions | Mapping[TopicPartition | int, int | None]) -> None:
        """Assign partitions manually, without a group. Offsets are not committed. Does not block.

        Pass a mapping to set start offsets. A partition without an offset, or with None, starts according to
        `auto_offset_reset`. Each call replaces the previous assignment, without a `RebalancingError`, and an empty
        assignment stops reading. `start` waits until the assignment takes effect. If a partition does not exist, the
        consumer waits for it and reports this in `stats`.

        Raises `InvalidStateError` if `group_id` is set.
        """

    def set_auth_token(self, token: str) -> None:
        """Replace the authentication token for new connections.

        Existing connections are not affected. If brokers reject a previously valid token, the consumer retries for 30
        seconds before it fails with `AuthenticationError`, which leaves time to rotate the token on both sides. Raises
        `InvalidStateError` without `principal`, or with `auth_token_file`, which is reloaded automatically.
        """

    def subscribe(self, topics: str | Iterable[str]) -> None:
        """Replace the subscription with the given topics. Requires a group. Does not block.

        After this returns, no records of removed topics are delivered. Topics that stay subscribed are not interrupted.
        Records of a removed topic can be committed until the `on_revoked` callback returns, for at most
        `revocation_timeout_ms`. If a topic does not exist, the consumer waits for it and reports this in `stats`. In a
        single-topic group, a missing topic is a fatal `UnknownTopicError` instead.

        A multi-topic group accepts only its registered topics. A classic or cooperative group is limited to one topic.
        To read several topics with such groups, set `group_template`, which names one group per topic. Without that
        setting, several topics make the first poll raise `GroupTopicMismatchError`, or make this method raise
        `InvalidStateError` if the consumer already knows that its group is limited to one topic.
        """

    def subscribe_pattern(self, pattern: str) -> None:
        """Subscribe to all topics whose full name matches a pattern, including topics created later.

        The pattern is a regular expression without lookaround or backreferences. It never matches names that start with
        `__`. Otherwise this behaves like `subscribe`, and each replaces the other's subscription. Raises
        `InvalidArgumentError` for an invalid pattern.
        """

    def subscription(self) -> list[str]:
        """Return the subscribed topics. Also available after close."""

    def group_metadata(self) -> GroupMetadata:
        """Return the current group membership, for a transactional offset commit.

        Prefer `Batch.group_metadata`, which identifies the generation in which the records were read.

        Raises `RebalancingError` during a rebalance, and `InvalidStateError` before the first assignment or without a
        group.
        """

    def on_assigned[C: _Callback](self, callback: C) -> C:
        """Register `callback(consumer, partitions)` for new assignments, which may be empty. Returns the callback.

        It runs inside `poll` or iteration, on the calling thread, after the `on_revoked` callback and before any record
        of the new assignment is delivered. Use it to seek or pause. It is not called if the consumer closes before a
        poll has reported the assignment.

        The callback may call any method, including `close`, except that polling and iterating raise
        `InvalidStateError`. Its run time counts against `max_poll_interval_ms`. If another rebalance has started,
        operations on the partitions raise `RebalancingError`. An exception from the callback propagates from the poll,
        and the next poll delivers any remaining events.

        `Consumer` runs an `async def` callback on a temporary event loop. If the thread already runs a loop, `Consumer`
        skips the callback and emits a `RuntimeWarning`: use `AsyncConsumer` there.

        The first callback also receives the current assignment, if no record has been delivered yet. A new callback
        replaces the previous one and receives only later events.
        """

    def on_revoked[C: _Callback](self, callback: C) -> C:
        """Register `callback(consumer, partitions)` for revoked partitions, also on close. Returns the callback.

        The callback runs like the `on_assigned` callback, before the poll raises `RebalancingError` or
        `MaxPollIntervalError`, and inside `close`. It can still commit the partitions' offsets in a cooperative
        group, in a subscription group (embedded cluster only), or if `subscribe` removed their topic. Otherwise
        another member may already own the partitions, and a commit fails.
        """

    def on_lost[C: _Callback](self, callback: C) -> C:
        """Register `callback(consumer, partitions)` for lost partitions. Returns the callback.

        Partitions are lost if they are taken away without a chance to commit: in every rebalance of a classic or
        multi-topic group, and in other groups after an expired session or a timeout. This callback then runs instead of
        the `on_revoked` callback. If no `on_lost` callback is registered, `on_revoked` receives lost partitions too.
        """

    def position(self, partition: TopicPartition | int) -> int | None:
        """Return the next offset to be polled from a partition, or None if the partition is not assigned.

        After `assign`, it is known once `start` has returned.
        """

    def assignment(self) -> list[TopicPartition]:
        """Return the currently assigned partitions. Also available after close.

        After `assign`, they are complete once `start` has returned.
        """

    def owned(self, batch: Batch[K, V]) -> Batch[K, V]:
        """Return the records of a batch that may still be committed: see `Batch.owned`."""

    def stats(self) -> Statistics:
        """Return a snapshot of the consumer's statistics. Also available after close.

        The `bottleneck_detail` of a slow service says where its calls wait. A *place* is your line, a function of each
        library between that line and the wait, and your functions that led there. It never has source text or a value.

        - While the service is behind, it samples its calls or its poll loop five times a second. The status page and
          `/stats` have the first three places, and the detail has the main one unless its share is small. Waits for a
          pool or a lock count together, on however many lines they are.
        - A stuck call, a timeout, a crashed worker process and a loop that exceeds its poll interval have their place
          in the detail or the dead letter. The log has each place's stack once.

        Threads that compute or keep the GIL have no place, nor do suspended greenlets, handlers compiled with Cython,
        or any threads in a free-threaded build. Worker processes have one only for stuck calls, timeouts and crashes.
        """

    def health(self) -> Health:
        """Return the consumer's liveness and readiness. Sends no request, and is also available after close."""

    def metrics(self) -> list[MetricFamily]:
        """Return the statistics and health as labelled metrics, for exporters. Also available after close."""

    def _enter(self) -> None:
        """Enter a `with` block, and start joining the group if there is a subscription."""

    def _start_run(
        self,
        options: dict[str, object],
        batching: tuple[int | None, Timeout] | None,
        has_on_failure: bool,
        has_load_checkpoint: bool,
    ) -> Runner:
        """Start scheduling the handler calls of `run` or `run_batches`.

        `batching` is `(max_records, max_wait)` for `run_batches`, and None for `run`.
        """

    @property
    def _place_watch(self) -> Watch:
        """The object that tells the diagnosis of a slow service where the calls are."""

    @property
    def _async_calls(self) -> AsyncCalls[K, V]:
        """The non-blocking forms of the methods that wait, on which `AsyncConsumer` is built."""

@final
class Consumer[K = bytes, V = bytes](BaseConsumer[K, V]):
    """A blocking consumer, either a member of a consumer group or with manually assigned partitions.

    Settings are keyword arguments, listed in `ConsumerSettings`. Only `brokers` is required. With a `group_id`, the
    group assigns the partitions of `topic`, or of the topics passed to `subscribe`. Without one, call `assign`.

    Iterating yields records until the consumer is closed, and continues across rebalances. A record is committed only
    after you have finished it, with `ack` or `commit`. Do so before you ask for more records, or the consumer closes
    and raises `InvalidStateError`. To hold records meanwhile, as a buffer or a thread pool does, set
    `commit_mode="ack"`.

    All methods are thread-safe, but only the commit modes `ack` and `manual` allow several threads to poll or iterate
    at once. The consumer connects on the first `start`, `poll`, `assign`, iteration, `with` or broker query.

    Leaving `with` closes the consumer. If it is garbage collected while open, it emits a `ResourceWarning` and makes no
    final commit.

    Timeouts are in seconds. None blocks indefinitely and 0 returns immediately. Ctrl-C interrupts any wait without
    losing records. After `close`, methods raise `ClosedError`; after a fatal error they raise that error. In a forked
    child they raise `ForkedError`.

    On macOS, keep `multiprocessing`'s default start method, `spawn`. System libraries, such as the trust store, can
    abort a forked child.

    Under gevent, a poll on the hub's thread pool keeps running after a `gevent.Timeout`. The next poll then fails,
    because you never received its records.
    """

    def start(self, timeout: Timeout = None) -> None:
        """Join the group and wait for the first assignment, which may be empty.

        Raises `UnreachableError` if no broker or coordinator is reached before the timeout. The consumer keeps retrying
        in the background, and you can call `start` again.
        """

    def poll(self, timeout: Timeout = None, *, max_records: int | None = None) -> Batch[K, V]:
        """Wait for records from the assigned partitions and return them as a batch.

        The batch has at most `max_records` records, and never more than `max_poll_records`. It is empty on timeout.

        Pass the batch to `commit` or `ack` before you poll again, or to `nack` if your code failed on it. In a group
        without a `commit_mode`, a poll that finds an unfinished record closes the consumer and raises
        `InvalidStateError`. If the consumer itself has raised an error since the last poll, or a loop was left, the
        poll starts with the unfinished records instead.

        Raises `RebalancingError` once after each rebalance, and `MaxPollIntervalError` once if polls were more than
        `max_poll_interval_ms` apart. Poll again to continue. Unreachable brokers raise nothing: the batch is empty, and
        `stats` reports the cause and duration. Raises `InvalidStateError` for concurrent polls, except in the commit
        modes `ack` and `manual`, and if there is neither a group nor a manual assignment.
        """

    # Mapping keys are invariant, so the result of `next_offsets` needs its own overload.
    @overload
    def commit(
        self,
        what: Sequence[Record[K, V]] | Record[K, V] | Mapping[TopicPartition | int, int] | EllipsisType = ...,
        timeout: Timeout = None,
    ) -> None:
        """Finish and commit a batch, a record, a list of records, or all records before the given offsets.

        Blocks until the coordinator acknowledges the commit. Offsets are the next ones to read. With a single topic, a
        partition can be given by its number. Without an argument, this finishes nothing, and commits the records that
        are already finished. With `commit_mode="ack"` and during a run, no commit finishes records, and each stops
        before the first unfinished one.

        If a commit fails, the consumer neither delivers its records again nor commits them by itself. Your next commit
        or `ack` in their partition covers them, so `nack` them if you roll back. A commit is atomic for up to 1,024
        partitions of one topic, or 64 in a cooperative group.

        If Ctrl-C interrupts the wait, the commit continues. As after an error, the next poll or loop step then starts
        with the records that you have not finished.

        Raises `RebalancingError`, without sending anything, if a partition was revoked after it was read;
        `InvalidStateError` if an earlier record of a partition is unfinished; `OffsetRegressionError` for an offset
        below the committed one; `InvalidArgumentError` for records of another consumer, an offset that was not read, or
        no argument with `commit_mode="manual"`; `TimedOutError` if the commit timed out before it was sent;
        `CommitOutcomeUnknownError` if it timed out after it was sent.
        """

    @overload
    def commit(
        self,
        what: Collection[Record[K, V]] | Mapping[TopicPartition, int] | Mapping[int, int],
        timeout: Timeout = None,
    ) -> None: ...
    def begin_offsets(self, partitions: Partitions | None = None, timeout: Timeout = None) -> dict[TopicPartition, int]:
        """Fetch the earliest retained offset of the given partitions, or of all assigned ones.

        Partitions that do not exist are omitted.
        """

    def end_offsets(self, partitions: Partitions | None = None, timeout: Timeout = None) -> dict[TopicPartition, int]:
        """Fetch the end offset (the last offset plus one) of the given partitions, or of all assigned ones.

        With `read_committed`, this is the last stable offset. If the log ends in a transaction control record,
        the consumer's position never reaches the end offset. Partitions that do not exist are omitted.
        """

    def seek_to_beginning(self, partitions: Partitions | None = None, timeout: Timeout = None) -> None:
        """Seek the given partitions, or all assigned ones, to their earliest retained record.

        Waits for the first assignment if necessary, then fetches the offsets from the leaders.
        """

    def seek_to_end(self, partitions: Partitions | None = None, timeout: Timeout = None) -> None:
        """Seek the given partitions, or all assigned ones, to their end, so that only new records are delivered.

        Waits for the first assignment if necessary, then fetches the offsets from the leaders.
        """

    def partitions_for(self, topic: str, timeout: Timeout = None) -> list[TopicPartition]:
        """List the partitions of any topic. Raises `BrokerResponseError` if the topic does not exist."""

    def lag(self, timeout: Timeout = None) -> dict[TopicPartition, int]:
        """Fetch the lag of each assigned partition: the number of offsets between its position and the log end.

        If the position is past the log end, for example after a topic was recreated, the value is never 0. It is then
        the number of offsets by which the log must grow before a record is delivered.
        """

    def describe_group(self, timeout: Timeout = None) -> GroupDescription:
        """Fetch the group's members, their assignments, and the committed offset and lag of each partition.

        Raises `InvalidStateError` without a group.
        """

    def committed(self, partition: TopicPartition | int, timeout: Timeout = None) -> int | None:
        """Fetch the group's committed offset for a partition, or None if there is none."""

    def close(self, timeout: Timeout = 10.0) -> None:
        """Flush pending commits, commit finished records, leave the group and stop all background work.

        This is idempotent and thread-safe: every call returns once the consumer is closed. Work abandoned at the
        timeout is listed in `stats().given_up`. A poll in progress raises `ClosedError`, and an iteration ends.
        Running handlers are cancelled, unless you call `stop` first: `close` then lets that stop finish, within the
        shorter of the two timeouts. Inside a handler, or on the thread that called `run`, it closes at once.

        `close` calls the `on_revoked` callback and waits for callbacks on other threads. In a cooperative group it does
        so first, and the callback can still commit. If `close` is interrupted, closing continues in the background.
        """

    def run(
        self,
        handler: Callable[[Record[K, V]], object],
        *,
        on_failure: Callable[[Record[K, V], Exception], object] | None = None,
        unavailable_on: ErrorTypes | None = None,
        permanent_on: ErrorTypes | None = None,
        processes: int | None = None,
        initializer: Callable[[], object] | None = None,
        max_calls_per_process: int | None = None,
        **options: Unpack[RunOptions],
    ) -> None:
        """Call `handler(record)` for each record on a pool of threads, until the consumer is stopped or closed.

        A record is processed once its handler returns, and each partition is committed up to its first unprocessed
        record. `RunOptions` lists the options for concurrency, ordering, retries and timeouts. A handler gets its
        attempt number and cancellation from `handler_context()`. Rebalance callbacks run on the calling thread.

        After a record's last attempt has failed, `on_failure(record, cause)` is called, the record is written to
        `dead_letter_topic`, and then it is processed. With neither, or if `on_failure` raises, `run` raises
        `HandlerFailedError`. A handler can raise `PermanentError` to skip retries, or `RetryAfterError` to time one.
        Returning an exception, or a list that has one, counts as raising it.

        With `output_topic`, the run writes what the handler returns, and the record is processed once the brokers have
        stored that. Return `bytes`, a `bytearray`, a `memoryview`, a `str`, an `Output`, None for no output, or a list
        of those. Any other result ends the run with `InvalidArgumentError`, and so does an `Output` in a run
        without `output_topic`. An output that the broker would refuse or damage fails its record without a retry, with
        an `InvalidArgumentError` as the cause. The result of `on_failure` is never written.

        If a dependency is down, raise `UnavailableError`: the record then waits, and the run gives up on none.
        With `dead_letter_topic` or `on_failure`, so do network errors, a full disk, a locked SQLite database and
        HTTP 429, 502 to 504 and 529.
        `unavailable_on` and `permanent_on` each take an exception type, a predicate or several of those. A matching
        error is treated like `UnavailableError` or `PermanentError`. If both options match by type, the one with the
        more specific type wins. Any other error that matches both counts as unavailable.

        Calls run on daemon threads. Each starts with its own copy of the context variables of the caller of `run`, as
        do retries and `on_failure`. `handler_timeout` includes the time in which a thread waits for the GIL.

        `from None` hides an error's causes from `caused_by` and `is_network_error`, except an error among its `args`.
        An exception group is unavailable if any member is, and permanent only if all are.

        Ctrl-C cancels the running calls and waits up to a second for them. So does a handler that raises `SystemExit`,
        or that returns a coroutine, an unfinished future or a generator, which is a `TypeError`. The consumer then
        stays open, and delivers the unfinished records again.

        ## Worker processes

        With `processes`, that many worker processes make the calls instead, one at a time each. A cancelled call is
        then killed, and a crash fails only its own call. Each worker imports the main module and calls `initializer()`.
        It shares no variables with the caller, in whose process `on_failure` runs. The handler, the initializer, the
        deserializers and the predicates must be picklable, so define them at the top level of a module. A new worker
        replaces one that has made `max_calls_per_process` calls, which bounds a memory leak.

        `processes` overrides the `concurrency` setting, and a different `concurrency` argument is an error. It and the
        other two arguments are no settings, because they change what a handler shares. `AsyncConsumer` refuses them.

        ### Start

        If the modules of those functions cannot be imported yet, as Django's models cannot, the worker starts again and
        runs the initializer first. All workers keep the order of the first one that loads. A function that cannot reach
        a worker raises `TypeError`. A missing `__main__` guard or a failing initializer raises `InvalidStateError`.
        After 20 s, the log says where a slow start is.

        The time in which a worker starts does not count towards `handler_timeout`. It does count towards
        `max_poll_interval_ms`, unless other calls finish meanwhile. A call starts with the context variables that the
        initializer has set.

        A lambda, a nested function, and a function of a notebook or of a package's `__main__.py` cannot reach a worker.
        `caused_by(…)` and the methods of a picklable object can. So can a `functools.partial`, with which you can give
        the initializer arguments. A frozen program needs `multiprocessing.freeze_support()` under its `__main__` guard.

        ### Errors and output

        A worker classifies its own errors, so their causes count as they do on threads. If an exception cannot be
        unpickled, as httpx's `HTTPStatusError` cannot, `on_failure` and `HandlerFailedError` get a `RuntimeError` with
        its type's name and its text instead. `SystemExit` ends the run.

        A worker flushes its standard output before a call counts as finished. It logs with the levels that the caller's
        loggers had when it started, and to any handler that the initializer adds. A worker's log records also go to the
        caller's handlers. The caller skips one if a handler of the worker writes to the same file, console, address or
        Django admins, and has no additional filter. Any other handler, such as a `QueueHandler`, gets the line in both
        processes.

        ### Crashes

        - At a record's first crash, the call is repeated on an unused worker without spending an attempt, because the
          record may be innocent, as after an out-of-memory kill. The log has a warning.
        - If an idle worker dies, no call fails, and a new worker starts.
        - A cancelled call can notice that through `handler_context()`. If it has not returned after half a second, its
          worker is killed, before the key's next call.
        - If a new worker is killed while it starts, or its initializer reports an outage, another starts after a
          backoff of up to 10 s. When the run starts, an outage may last a minute, and a kill ends the run.
        - If a new worker cannot start for another reason, such as a deleted working directory, the run ends with
          `InvalidStateError`, and no record is given up for it.

        A worker reports its current line on the signal `SIGRTMAX-9` on Linux, SIGURG on other Unix systems, and not at
        all on Windows. The application can still use `faulthandler`. A stuck call that keeps the GIL has a line only on
        Linux, and only while it computes. A free-threaded build names only the line of a crash.

        ### Exit

        SIGINT and SIGTERM do not end a worker, even while it starts. When the run ends or replaces a worker, it has 5 s
        for its `atexit` functions. If the caller's process is killed, its workers are killed within a moment, even if a
        handler holds the GIL.

        Killing a worker ends the programs that it has started, except those with `start_new_session=True`. On Linux a
        crash ends them too. They continue after a normal exit, and always on Windows.
        """

    def run_batches(
        self,
        handler: Callable[[Batch[K, V]], object],
        *,
        max_records: int | None = None,
        max_wait: Timeout = 0.0,
        load_checkpoint: Callable[[TopicPartition], str | int | None] | None = None,
        on_failure: Callable[[Batch[K, V], Exception], object] | None = None,
        unavailable_on: ErrorTypes | None = None,
        permanent_on: ErrorTypes | None = None,
        processes: int | None = None,
        initializer: Callable[[], object] | None = None,
        max_calls_per_process: int | None = None,
        **options: Unpack[RunOptions],
    ) -> None:
        """Like `run`, but call `handler(batch)` and `on_failure(batch, cause)`. A batch succeeds or fails as a whole.

        `max_records` and `max_wait` are as for `batches`. Each batch has records of one partition.
        With `output_topic`, return a list of the batch's outputs. They have no key unless an `Output` gives one.

        `load_checkpoint(partition)` makes the writes exactly once. In one transaction, the handler stores its batch and
        replaces `handler_context().previous_checkpoint` with `handler_context().checkpoint`. It raises if another is
        stored. `load_checkpoint` returns the stored text, a plain offset, or None to start at the oldest record.

        The run calls it on a handler thread when it gets a partition, after a failed call, before a job ends, and
        once in each `max_poll_interval_ms` while the partition is idle. It continues exactly there.
        If the checkpoint has moved, the failed call spends no attempt. The errors of
        `load_checkpoint` are classified and retried like the handler's. A log that does not match the checkpoint raises
        `OffsetGapError`. Such a run needs partition ordering, and refuses `dead_letter_topic`, `output_topic`,
        `on_failure`, `processes` and seeks.
        """

    def batches(self, max_records: int | None = None, max_wait: Timeout = 0.0) -> Batches[K, V]:
        """Iterate over batches until the consumer is closed, continuing across rebalances.

        A batch is returned once it has `max_records` records (by default `max_poll_records`), or with fewer after
        `max_wait` seconds. It is never empty.

        Pass each batch to `ack` or `commit` once you have processed it. The rules for unfinished records, and for
        leaving the loop, are those of iterating over the consumer.

        If the loop body exceeds `max_poll_interval_ms`, the iterator raises `MaxPollIntervalError` once. Iterating
        again rejoins the group.
        """

    def __iter__(self) -> Records[K, V]:
        """Iterate over records until the consumer is closed, continuing across rebalances.

        Pass each record to `ack` or `commit` once you have processed it. In a group without a `commit_mode`, asking for
        the next record while one is unfinished closes the consumer and raises `InvalidStateError`. If the consumer
        itself has raised an error in the loop body, the loop continues with the unfinished record instead.

        After an exception or `break`, the next loop or poll starts with the unfinished records. With
        `commit_mode="manual"`, it continues after the last record returned, unless you call `nack`. Only the modes
        `ack` and `manual` allow several loops at once. Otherwise a superseded loop raises `InvalidStateError`.

        If the loop body exceeds `max_poll_interval_ms`, the iterator raises `MaxPollIntervalError` once. Iterating
        again rejoins the group.
        """

    def __enter__(self) -> Self: ...
    def __exit__(self, *exception: type[BaseException] | BaseException | TracebackType | None) -> None: ...

@final
class AsyncCalls[K = bytes, V = bytes]:
    """The non-blocking forms of the `Consumer` methods that wait."""

    def start(self, timeout: Timeout) -> AsyncResult[None]: ...
    def commit(
        self,
        what: Collection[Record[K, V]] | Record[K, V] | Mapping[TopicPartition | int, int] | EllipsisType,
        timeout: Timeout,
    ) -> AsyncResult[None]: ...
    def committed(self, partition: TopicPartition | int, timeout: Timeout) -> AsyncResult[int | None]: ...
    def begin_offsets(
        self, partitions: Partitions | None, timeout: Timeout
    ) -> AsyncResult[dict[TopicPartition, int]]: ...
    def end_offsets(
        self, partitions: Partitions | None, timeout: Timeout
    ) -> AsyncResult[dict[TopicPartition, int]]: ...
    def seek_to_beginning(self, partitions: Partitions | None, timeout: Timeout) -> AsyncResult[None]: ...
    def seek_to_end(self, partitions: Partitions | None, timeout: Timeout) -> AsyncResult[None]: ...
    def partitions_for(self, topic: str, timeout: Timeout) -> AsyncResult[list[TopicPartition]]: ...
    def lag(self, timeout: Timeout) -> AsyncResult[dict[TopicPartition, int]]: ...
    def describe_group(self, timeout: Timeout) -> AsyncResult[GroupDescription]: ...
    def revoke_before_close(self, timeout: Timeout) -> Poller[None] | None:
        """Return a poller for the rebalance callbacks that must run before `close`, if there are any."""

    def close(self, timeout: Timeout = 10.0) -> tuple[AsyncResult[None], Poller[None]]:
        """Start closing the consumer, and return an `AsyncResult` and a `Poller`.

        Await the result, then advance the poller to run the remaining rebalance callbacks.
        """

    def poll(self, timeout: Timeout, max_records: int | None) -> Poller[Batch[K, V]]: ...
    def records(self) -> Poller[Record[K, V]]: ...
    def run(self, runner: Runner) -> Poller[Job | CancelJob]: ...
    def batches(self, max_records: int | None, max_wait: Timeout) -> Poller[Batch[K, V]]: ...

@final
class AsyncResult[T]:
    """A consumer operation, such as a commit, that runs in the background while asyncio awaits its result.

    Entering `with` returns the number that a `CompletionPipe` or, on Windows, `_next_completed` reports on
    completion. Leaving the block cancels the wait.
    """

    def __enter__(self) -> int: ...
    def __exit__(self, *exception: type[BaseException] | BaseException | TracebackType | None) -> None: ...
    def done(self) -> bool:
        """Return whether the result is ready."""

    def result(self) -> T:
        """Return the result or raise the error. Can be called only once."""

if sys.platform == "win32":
    def _next_completed() -> list[int]: ...

else:
    __all__ += ["CompletionPipe"]

    @final
    class CompletionPipe:
        """Reports completed operations to one event loop."""

        def fileno(self) -> int: ...
        def watch[T](self, operation: AsyncResult[T]) -> None: ...
        def take(self) -> list[int]: ...

@final
class YieldToLoop:
    """The task has used up its time slice, and must yield to the event loop before it calls `Poller.next` again."""

@final
class End:
    """The poller's operation has ended."""

@final
class CancelJob:
    """The run must cancel the task of a job, if it still runs."""

    @property
    def job_id(self) -> int: ...

@final
class Poller[T]:
    """Advances one operation without blocking the event loop.

    The operation is a poll, an iteration, a handler run, or the rebalance callbacks that `close` runs.
    """

    def next(self) -> T | RebalanceEvent | AsyncResult[None] | YieldToLoop | End:
        """Advance the operation.

        Returns an item, a `RebalanceEvent` to handle, an `AsyncResult` to await, `YieldToLoop` or `End`. An item is a
        record, a batch, a `Job` to start or a `CancelJob`.
        """

    def lease(self) -> Iterator[T] | None:
        """Return a fast iterator over the buffered records after the one that `next` has just returned.

        Returns None if the next record requires a call of `next`.
        """

    def cancel(self) -> None:
        """Cancel the operation."""

    def nest_in(self, outer: Poller[Any]) -> None:
        """Mark this operation as started from inside a rebalance callback that the poller `outer` is running."""

@final
class PlaceRequest:
    """The engine's request for the places of calls. It ignores answers that come late."""

    @property
    def stuck_jobs(self) -> list[int]:
        """The ids of the jobs whose calls are stuck. Each needs an answer."""

    @property
    def includes_calls(self) -> bool:
        """Whether the other running calls need answers too."""

    def answer(self, job_id: int | None, place: Place | None) -> None:
        """Give the place of a job's call, or without a job that of the loop. None means outside the application."""

@final
class Runner:
    """Hands out the jobs of one `run` call. A job is a sequence of handler calls for one thread or task."""

    @property
    def consumer_id(self) -> int:
        """The id that the consumer's `close` passes to `is_inside_run`."""

    @property
    def deserializers(self) -> tuple[Callable[[bytes], Any] | None, Callable[[bytes], Any] | None]:
        """The consumer's key deserializer and value deserializer. Either may be None."""

    def wait_out_callback(self, failure: Failure, /) -> bool:
        """Report the failure of the running `on_assigned`. Returns True for an outage, which the run waits out."""

    def next_job(
        self, consumer: BaseConsumer[Any, Any], waits_out: Callable[[BaseException], bool]
    ) -> Job | int | None:
        """Block until there is a job for which no worker thread is idle, or a job is cancelled.

        Returns the new job, the id of the cancelled one, or None if the run ends. Meanwhile this runs rebalance
        callbacks and signal handlers, and the other jobs go to `wait_as_worker`. An exception of `on_assigned` is
        raised unless `waits_out` returns True for it.
        """

    @property
    def has_output_topic(self) -> bool:
        """Whether the run writes its handler's results to a topic."""

    @property
    def has_destination(self) -> bool:
        """Whether the run has a dead-letter topic or a failure callback, and so waits out a suspected outage."""

    def wait_as_worker(self, last: Job) -> Job | None:
        """Release a worker's last job, and block until the next. Returns None after `abort`, and in a forked child."""

    def watch_event_loop(self) -> None:
        """Leave the time in which the event loop is blocked out of the handler timeout."""

    def declare_processes(self) -> None:
        """Tell the diagnosis of a slow service that worker processes make the calls."""

    def set_worker_wait(self, reason: str | None, /) -> None:
        """Say why no worker process can take a call, or with None that one can. Meanwhile the consumer is not ready."""

    def abort(self) -> None:
        """End the run and its workers: cancel all jobs, and rewind each partition to its first unfinished record."""

@final
class Output:
    """A handler's result with its own key, topic, event type or metadata, in a run with `output_topic`.

    Without `key`, an output has the key of the handler's record, and that of a batch handler has none. An empty key
    writes none. `topic` must be one of the run's `output_topic`, and defaults to the first.

    The value, the key and the metadata are copied to `bytes`, and a `str` is encoded as UTF-8. Text with a lone
    surrogate raises `PermanentError`, so that only its own record fails.

    Outputs are immutable, hashable and picklable, and equal if all their fields are.
    """

    def __new__(
        cls,
        value: bytes | bytearray | memoryview | str,
        *,
        key: bytes | bytearray | memoryview | str | None = None,
        topic: str | None = None,
        event_type: str | None = None,
        metadata: bytes | bytearray | memoryview | str | None = None,
    ) -> Self: ...
    @property
    def value(self) -> bytes:
        """The payload."""

    @property
    def key(self) -> bytes | None:
        """The key, or None for the default."""

    @property
    def topic(self) -> str | None:
        """The topic, or None for the first of `output_topic`."""

    @property
    def event_type(self) -> str | None:
        """The event type. A broker's retention stops at the first segment that has one."""

    @property
    def metadata(self) -> bytes | None:
        """The metadata, which `Record.details()` shows."""

    def __hash__(self) -> int: ...
    def __eq__(self, other: object, /) -> bool: ...
    def __ne__(self, other: object, /) -> bool: ...

@final
class Job:
    """An iterator over the records or batches that one thread or task passes to the handler.

    Requesting the next item reports that the last handler call succeeded. When the iteration ends, `action`
    says what the caller must do. Unless that is `exit`, iterating again then continues the job.
    """

    def __iter__(self) -> Self: ...
    def __next__(self) -> Any: ...
    @property
    def id(self) -> int: ...
    @property
    def action(self) -> Literal["yield", "report", "fail", "exit"]:
        """The next action for the job's thread or task, once the iteration has ended.

        One of the strings `yield` (to the event loop), `report` (the failure to `on_failure`), `fail` (the
        run) and `exit` (the job).
        """

    @property
    def item(self) -> Any:
        """The current record or batch, or the partition whose checkpoint to load."""

    @property
    def checkpoints(self) -> tuple[str | None, str] | None:
        """The previous and the new checkpoint of the current handler call, in a run with checkpoints."""

    def set_loaded(self, checkpoint: str | None, /) -> None:
        """Keep the result of `load_checkpoint`, which requesting the next item then reports."""

    def add_outputs(self, outputs: list[bytes | Output], /) -> None:
        """Add outputs to the current handler call. They are written once the call is reported as successful."""

    def reject_result(self, found: str, remedy: str, /) -> None:
        """Note that the current handler call has returned something that is no output.

        Requesting the next item then ends the run with `InvalidArgumentError`.
        """

    @property
    def timeout_error(self) -> CursusError | None:
        """The error to report if the handler's last attempt timed out or its output was refused, otherwise None."""

    @property
    def attempt(self) -> int: ...
    @property
    def waited(self) -> float: ...
    @property
    def cancelled(self) -> bool: ...
    @property
    def has_timed_out(self) -> bool:
        """Whether the job was cancelled because its running call has exceeded the handler timeout."""

    def set_timeout_place(self, place: Place) -> None:
        """Say where the call was when it timed out. That must happen before the call's end is reported."""

    def wait_cancelled(self, timeout: Timeout) -> bool: ...
    def take_whole_slice(self) -> None:
        """Let the job's task run for a whole time slice, because no other task resumes with it."""

    def set_timeout_paused(self, is_paused: bool) -> None:
        """Pause or resume the timeout of the running handler call."""

    def postpone(self) -> None:
        """Withdraw the current handler call, so that it spends no attempt, and stop its timeout.

        Iterating again returns the same record or batch, unless a stop, a seek or a rebalance has come between.
        """

    def finish(self) -> None:
        """Report that the current action is done.

        If `action` is `fail`, calling this ends the run with `HandlerFailedError`.
        """

    def fail(self, failure: Failure, errors: CallErrors) -> bool:
        """Report that the current handler or `on_failure` call failed, and keep `errors` for `take_errors`.

        Returns True if they must wait for earlier records.
        """

    def take_errors(self) -> CallErrors | None:
        """Remove and return the errors for the action `report` or `fail`, whichever job's call raised them.

        Returns None after a timeout or a refused output, or if the run has ended.
        """

    def release(self) -> None:
        """Free the job's records.

        If the job is not cancelled and its `action` is not yet `exit`, this ends the run with an error.
        """

@final
class RebalanceEvent:
    """A rebalance callback to run, and the partitions to pass to it."""

    @property
    def callback(self) -> Callable[[Any, list[TopicPartition]], Awaitable[object] | object]: ...
    @property
    def partitions(self) -> list[TopicPartition]: ...
    @property
    def is_assignment(self) -> bool: ...
    def requeue(self) -> None:
        """Put the event back before its callback has started."""

    def end(self, outcome: Literal["returned", "failed", "interrupted"]) -> None:
        """End the callback, even if it failed. A later poll runs an interrupted callback again."""

@final
class PendingCommit:
    """A commit in progress. It continues even if this object is discarded.

    A failure is raised by `result` or `await`. If you use neither, it is logged as a warning when this object is
    discarded. Uncommitted records are redelivered after a rebalance or a restart.

    After `result` or `await` has raised or was cancelled, the next poll or loop step starts with any records that you
    have not finished, as it does after an error of `commit`.
    """

    def done(self) -> bool:
        """Return True if the commit has succeeded or failed. Does not block."""

    def result(self, timeout: Timeout = None) -> None:
        """Wait for the commit to complete. Raises the same errors as `Consumer.commit`.

        Raises `TimedOutError` on timeout, in which case the commit continues. This method can be called repeatedly and
        from several threads.
        """

    def __await__(self) -> Generator[Any]:
        """Await the commit. This is the asyncio form of `result`."""

@final
class Records[K = bytes, V = bytes](Iterator[Record[K, V]]):
    """An iterator over a consumer's records."""

    def __iter__(self) -> Self: ...
    def __next__(self) -> Record[K, V]: ...

@final
class Batches[K = bytes, V = bytes](Iterator[Batch[K, V]]):
    """An iterator over a consumer's batches."""

    def __iter__(self) -> Self: ...
    def __next__(self) -> Batch[K, V]: ...

@disjoint_base
class EmbeddedCluster:
    """The native base class of `cursus_consumer.testing.EmbeddedCluster`."""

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
        wire_version: int = 2,
        record_version: int = 3,
        request_timeout_ms: int = 30000,
        transaction_timeout_ms: int = 60000,
        cooperative_groups: bool = False,
        min_in_sync_replicas: int = 2,
        strict_cooperative_groups: bool = False,
    ) -> Self: ...
    @property
    def brokers(self) -> list[str]:
        """The brokers' `host:port` addresses, for a consumer's `brokers` setting."""

    def _call(self, command: str, /, **arguments: object) -> Any:
        """Run a control command and return its result. The generated methods call this."""

    def produce(
        self,
        topic: str,
        records: Iterable[bytes | bytearray | str | tuple[bytes | bytearray | str | None, bytes | bytearray | str]],
        partition: int | None = None,
    ) -> dict[int, int]:
        """Append records and return the new end offset of each partition written to.

        Each record is a value or a `(key, value)` pair. Without `partition`, records with a key are partitioned by its
        hash, and the others round-robin.
        """

    def append_aborted(
        self,
        topic: str,
        records: Iterable[bytes | bytearray | str | tuple[bytes | bytearray | str | None, bytes | bytearray | str]],
        partition: int,
    ) -> int:
        """Append an aborted transaction's records and its control record, and return the new end offset.

        Records are given as for `produce`. A `read_committed` consumer skips them. Wire v1 brokers write nothing for an
        aborted transaction, but their log format allows it.
        """

    def hold(self, command: str) -> Hold:
        """Make the brokers block the next request with this command until the returned `Hold` is released."""

    def wait_for(self, condition: Callable[[], object], timeout: Timeout = 10.0) -> None:
        """Wait until `condition()` is true. It is called every few milliseconds and may query the cluster.

        Raises `TimedOutError` after `timeout` seconds.
        """

    def stop(self) -> None:
        """Stop all brokers. The cluster's final state can still be queried."""

    def __enter__(self) -> Self: ...
    def __exit__(self, *exception: type[BaseException] | BaseException | TracebackType | None) -> None: ...

@final
class Hold:
    """Makes the brokers block the next request with a given command. Leaving `with` unblocks the request."""

    def is_reached(self) -> bool:
        """Return True if a request is currently blocked."""

    def release(self) -> None:
        """Unblock the request, or cancel the hold if no request has arrived."""

    def __enter__(self) -> Self: ...
    def __exit__(self, *exception: type[BaseException] | BaseException | TracebackType | None) -> None: ...

@final
class TransactionalWriter:
    """A producer for tests and examples that writes records and group offsets in atomic transactions.

    It works with embedded and real brokers, given as `host:port`. A writer runs one transaction at a time, and only
    `send` may be called concurrently. A newer writer with the same transactional id fences this one, which then raises
    `FencedError`. Each call retries transient errors for up to `timeout` seconds.

    If a call is interrupted, for example by Ctrl-C, the transaction can only be aborted.
    """

    def __new__(cls, brokers: str | Sequence[str], transactional_id: str, *, timeout: Timeout = 30.0) -> Self: ...
    def send(
        self, topic: str, value: str | bytes, *, key: str | bytes | None = None, partition: int | None = None
    ) -> int:
        """Write one record immediately, outside any transaction, and return its partition.

        The key and value can be any bytes. Concurrent calls wait for each other. The record may be written twice if a
        response is lost.
        """

    def begin(self) -> None:
        """Begin a transaction. Raises `FencedError` if a newer writer has the same transactional id."""

    def publish(
        self, topic: str, value: str | bytes, *, key: str | bytes | None = None, partition: int | None = None
    ) -> int:
        """Add a record to the transaction and return its partition.

        Without `partition`, a record with a key is partitioned by its hash, and others round-robin. The value must be
        text without leading or trailing whitespace. The key must not contain whitespace. For binary data, use `send`.
        """

    # Mapping keys are invariant, so the result of `next_offsets` needs its own overload.
    @overload
    def send_offsets(self, metadata: GroupMetadata, offsets: Mapping[TopicPartition | int, int]) -> None:
        """Add a group's offsets to the transaction: the next offset to read from each partition.

        `metadata` identifies the member by `group`, `topic`, `member` and `generation`. Raises `BrokerResponseError` if
        that member does not own the partitions. Abort the transaction in that case.
        """

    @overload
    def send_offsets(
        self, metadata: GroupMetadata, offsets: Mapping[TopicPartition, int] | Mapping[int, int]
    ) -> None: ...
    def commit(self) -> None:
        """Commit the transaction.

        Raises `BrokerResponseError` if the broker rejects it: nothing was written, and you can abort. Raises
        `CommitOutcomeUnknownError` if no response arrived: call `commit` again to find out the result.
        """

    def abort(self) -> None:
        """Abort the transaction, discarding its records and offsets."""

    def transaction(self) -> Transaction:
        """Return a context manager that begins a transaction, commits it on exit, and aborts it on an exception.

        A rejected commit also aborts it. After `CommitOutcomeUnknownError` it is not aborted: call `commit` again.
        """

@final
class Transaction:
    """A context manager that commits a transaction on exit and aborts it on an exception."""

    def publish(
        self, topic: str, value: str | bytes, *, key: str | bytes | None = None, partition: int | None = None
    ) -> int:
        """Add a record: see `TransactionalWriter.publish`."""

    # Mapping keys are invariant, so the result of `next_offsets` needs its own overload.
    @overload
    def send_offsets(self, metadata: GroupMetadata, offsets: Mapping[TopicPartition | int, int]) -> None:
        """Add a group's offsets: see `TransactionalWriter.send_offsets`."""

    @overload
    def send_offsets(
        self, metadata: GroupMetadata, offsets: Mapping[TopicPartition, int] | Mapping[int, int]
    ) -> None: ...
    def __enter__(self) -> Self: ...
    def __exit__(self, *exception: type[BaseException] | BaseException | TracebackType | None) -> None: ...

@final
class MonitoringServer:
    """The HTTP server that `serve_monitoring` returns. Leaving `with` closes it, but garbage collection does not."""

    @property
    def address(self) -> str:
        """The address as `host:port`, with the port that the system chose for port 0. Also available after close."""

    def close(self) -> None:
        """Stop serving and free the port. Does nothing if the server is closed already, or in a forked child."""

    def __enter__(self) -> Self: ...
    def __exit__(self, *exception: type[BaseException] | BaseException | TracebackType | None) -> None: ...

def serve_monitoring(
    consumers: BaseConsumer[Any, Any] | Iterable[BaseConsumer[Any, Any]], address: str
) -> MonitoringServer:
    """Serve the health checks and metrics of one consumer or several over HTTP, on an address such as `0.0.0.0:8000`.

    `/livez` and `/readyz` return 200 if every consumer is live or ready, and otherwise 503 with the reasons. `/metrics`
    has the Prometheus text, `/stats` the statistics and health as JSON, and `/` a status page.

    The server needs neither the GIL nor an event loop, and keeps neither the process nor a consumer alive. It serves
    until you close it, even if you discard the result. Once all its consumers have closed, a new server of this process
    may take its address. A forked child does not keep its port.

    Raises `InvalidArgumentError` if the address is invalid, its port is taken, or there is no consumer.
    """

def _stop_logging() -> None:
    """Flush queued log messages and stop the logging thread."""

def _stop_watching() -> None:
    """Stop the thread that finds the places of calls."""

def _thread_stacks(
    threads: list[int] | None, markers: dict[str, str], /
) -> dict[int, tuple[list[tuple[str, int, str]], object]]:
    """Return the frames of these threads, or of all, by thread id. A free-threaded build returns none.

    `markers` maps file names to names of local variables. A stack begins inside the innermost frame that has such a
    variable, and comes with its value.
    """

def _watch_signal(number: int, /) -> None:
    """Start to note the arrival of a signal. Call this right after `signal.signal`, which also ends it."""

def _signal_repeat_window() -> float:
    """Return for how many seconds further signals count as the first."""

def _forget_signal(number: int, /) -> None:
    """Forget the arrival of a signal, because its handler has stopped the consumers."""

def _error_table() -> list[tuple[int, str, str, bool, bool]]:
    """Return each error kind as (number, code string, exception name, retryable, fatal), for the package's tests."""

def _raise_error(number: int, message: str) -> None:
    """Raise the error with the given number, or panic if there is none. For the package's tests."""

def _read_file(name: str, stream: BinaryIO, table: str, /) -> dict[str, Any]:
    """Read a settings file. Return the table's names and values, which are valid but not canonical."""

def _read_variable(variable: str, object: Any, /) -> str | None:
    """Validate an environment variable. Return the name of its setting, or None if it sets nothing."""

def _read_setting(name: str, object: Any, /) -> Any:
    """Validate a setting and return its canonical value, or None if it is not set."""

def _is_secret(name: str, /) -> bool:
    """Return True if a setting's value must not appear in output."""

def _redact_for_span(text: str, values: list[bytes], /) -> str:
    """Return an error's message or traceback without these record values and any credentials."""

def _announce_crashes(signal: int, /) -> None:
    """Raise this signal on a thread that crashes, before the crash takes its course. Does nothing on Windows."""

def _kill_descendants(worker: int, /) -> None:
    """Kill the processes that a worker process has left behind. Only Linux can find them."""

def _kill_with_descendants(worker: int, /) -> None:
    """Kill a worker process that has not been reaped, and its descendants. Does nothing on Windows."""

def _exit_with_parent(parent: int, /) -> None:
    """Kill this process once its parent has ended, even if a thread keeps the GIL. On Unix its descendants end too.

    `parent` is the parent's process id, or on Windows its handle.
    """

def _run_command(words: list[str], *, is_stdout_closed: bool, ignores_interrupts: bool) -> int:
    """Run the command with the arguments after the program's name, and return its exit status."""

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
    """Unpickle a batch."""

def _unpack_output(
    value: bytes, key: bytes | None, topic: str | None, event_type: str | None, metadata: bytes | None, /
) -> Output:
    """Unpickle an output."""

def _unpack_record(
    packed: bytes,
    key_deserializer: Callable[[bytes], Any] | None = None,
    value_deserializer: Callable[[bytes], Any] | None = None,
    /,
) -> Record[Any, Any]:
    """Unpickle a record."""
