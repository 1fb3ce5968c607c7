"""Type hints for the run options. Generated from the core's tables by `make generate`. Do not edit."""

from collections.abc import Sequence
from datetime import timedelta
from typing import Literal, TypedDict


class RunOptions(TypedDict, total=False):
    """The keyword arguments of `run` and `run_batches`. Times are in seconds.

    An omitted option comes from the consumer's settings, or has its default.
    None, where its type allows it, counts as omitted.
    """

    concurrency: int
    """The maximum number of handler calls that run at the same time. Each running call occupies one slot.
    Default: 1, or 16 if `ordering` is given.
    """
    ordering: Literal["partition", "key", "none"]
    """Which records are handled one at a time and in offset order. `partition`: all records of a partition. `key`: the
    records of a partition that have the same key, where records without a key count as one key. `none`: any records may
    be handled concurrently. The order holds within an assignment.
    Default: `partition`.
    """
    max_retries: int
    """How many times a failed handler call is retried. A retry delays only its own key or partition.
    Default: 0, or 3 with a dead-letter topic or a failure callback.
    """
    retry_backoff: float | timedelta | None
    """The delay before the first retry of a handler call. It doubles with each retry, and jitter shortens it by up to
    half.
    Default: 100 ms.
    """
    max_retry_backoff: float | timedelta | None
    """The longest delay before the retry of a handler call. Default: 10 s, or the first delay if that is longer."""
    handler_timeout: float | timedelta | None
    """The time after which a handler call is cancelled and counts as failed. It must be shorter than
    `max_poll_interval_ms`. A thread or a promise is not interrupted, so the handler must check for cancellation. In
    asyncio and Node, the timer pauses while the event loop is blocked. If other calls keep finishing, a call is still
    cancelled within twice this time.
    Default: no timeout.
    """
    max_pending: int | None
    """How many records handlers may run ahead in a partition, counted from its first unfinished record. Later records
    that have finished count too. If that record is stuck, the partition's delivery stops at this limit.
    At most 4,000,000. Default: 1,000 with partition ordering and no output topic, and 10,000 otherwise, or more if the
    batch size or the concurrency needs it.
    """
    dead_letter_topic: str | None
    """The topic that receives a record after its last failed attempt, so that the run continues. The record is
    committed once the brokers have stored that copy. A failure callback is called before the write. The topic must
    exist, and the consumer must be allowed to read and write it, but must not subscribe to it.
    Default: none.
    """
    max_consecutive_failures: int | None
    """How many adjacent records or batches of a partition may go to the dead-letter topic or the failure callback. The
    next one ends the run. 0 means no limit. It replaces the default of `max_failure_ratio`.
    Default: none.
    """
    split_on_failure: bool
    """Whether to halve a batch after its last failed attempt, and each half that fails, until the bad records are
    alone. The handler then receives good records more than once. A batch with more records than
    `max_failures_per_minute` allows is split anyway. This also halves a batch that has waited for
    `max_poll_interval_ms` after a default outage. It has no effect on a handler for single records.
    Default: false, or true with a dead-letter topic or a failure callback.
    """
    max_failures_per_minute: int | None
    """How many records the run may give up within any minute, besides those that `max_failure_ratio` allows. Beyond
    this limit, a failed record waits and is retried. Without a dead-letter topic and a failure callback, the limit is
    0. It replaces the default of `max_failure_ratio`. Without a ratio, it does not count permanent failures.
    Default: 10 with a failure ratio, and otherwise no limit.
    """
    max_calls_per_second: float | None
    """How many handler calls the whole run may start per second, retries included. The calls are evenly spaced. A batch
    counts as one call.
    Default: no limit.
    """
    max_failure_ratio: float | None
    """How many records the run may give up for each one that it handles. The run saves unused allowance for up to 20
    records, and starts with that much. A topic cannot use what another has earned. Beyond it, `max_failures_per_minute`
    applies.
    At most 1. Default: 0.25 with a dead-letter topic or a failure callback, unless `max_failures_per_minute` or
    `max_consecutive_failures` is given.
    """
    assume_outage_for: float | timedelta | None
    """How long the run may assume an outage that no error is classified as, such as 300 s. 0 turns this off. It assumes
    one once six of a topic's records have had an unclassified error or a timeout with few successes between them, until
    the topic handles ten records in a row. Meanwhile a record that has failed its last attempt waits and is retried,
    unless its failure is permanent. If both the argument and the setting are given, the shorter applies.
    Default: no outage is assumed.
    """
    output_topic: str | Sequence[str] | None
    """The topic that receives the handler's results. A record is committed once the brokers have stored its outputs.
    Several topics are separated by commas, and the first is the default. Each must exist, and the consumer must be
    allowed to read and write it, but must not subscribe to it.
    Default: none.
    """
    output_replication_check: bool
    """Whether an output that a cluster's replication would damage fails its record, such as one that is not UTF-8. Turn
    it off only for brokers whose replication has been repaired. It has no effect on a standalone broker.
    Default: true.
    """
    exactly_once: bool
    """Whether the brokers deduplicate the outputs, so that each is stored once even after a crash. The same input must
    give the same topics and keys. It needs `output_topic`, a group, Wire v2 and a handler for single records, and
    refuses seeks.
    Default: false.
    """
