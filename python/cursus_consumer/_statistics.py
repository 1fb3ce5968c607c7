"""The result of `Consumer.stats`. Generated from the core's tables by `make generate`. Do not edit."""

from dataclasses import dataclass, field

from cursus_consumer._histogram import Histogram
from cursus_consumer._json import JsonForm
from cursus_consumer._native import TopicPartition
from cursus_consumer._state import State


@dataclass(frozen=True, kw_only=True)
class PartitionStatistics(JsonForm):
    """The statistics of one partition."""

    position: int
    """The first offset that the application has not received from a poll or loop, or in a handler."""
    fetched: int
    """The next offset to fetch. Records between the position and this offset are buffered or queued for handlers."""
    committed: int | None = None
    """The last known committed offset; absent if there is none."""
    buffered_bytes: int = 0
    """Bytes fetched and not yet returned by poll."""
    leader: str | None = None
    """The address of the partition's leader; absent while it is unknown."""
    unacknowledged_offset: int | None = None
    """The offset of the oldest delivered record that waits for its acknowledgement or handler, which commits cannot
    pass; absent if there is none, or neither `ack` nor handlers are used.
    """
    end_offset: int | None = None
    """The last known end of the log. It is requested every `metadata_refresh_ms`, and fetched records raise it. This
    offset and the lag are absent until the first response, and while the position is past the end.
    """
    lag: int | None = None
    """The number of retained offsets between the position and `end_offset`. Control records and aborted records at the
    end of the log stop counting once a fetch has found no record there.
    """
    committed_lag: int | None = None
    """Like `lag`, but counted from the committed offset, or from the start offset or the last seek if nothing is
    committed. Offsets committed by a producer's transaction are reflected only if commits are manual and the
    application reads or exports `metrics`.
    """
    lag_age_seconds: float | None = None
    """The time since the last successful request for `end_offset`, in seconds."""


@dataclass(frozen=True, kw_only=True)
class Statistics(JsonForm):
    """A snapshot of a consumer's statistics."""

    state: State
    """The lifecycle state."""
    member: str | None = None
    """The member id, once joined; absent if the consumer is in several groups."""
    generation: int | None = None
    """The group's generation, once joined; absent if the consumer is in several groups."""
    local_generation: int = 0
    """A counter that increases whenever this consumer receives an assignment. Unlike `generation`, it is kept by the
    client.
    """
    coordinator: str | None = None
    """The coordinator's address, once discovered; absent if the consumer is in several groups."""
    coordinator_unreachable_seconds: float | None = None
    """How long the coordinator has been unreachable, in seconds; absent while it responds, even with errors."""
    partitions: dict[TopicPartition, PartitionStatistics]
    """The statistics of each assigned partition."""
    rebalances: int = 0
    """The number of rebalances, excluding the first assignment."""
    reconnects: int = 0
    """The number of connections that could not be opened, failed while in use or returned a malformed response."""
    corrupt_frames: int = 0
    """The number of responses with a wrong checksum, length or encoding. Each closed its connection."""
    records: int = 0
    """The number of records delivered to polls, loops and handlers."""
    dropped_records: int = 0
    """The number of fetched records that were discarded because they were below the position."""
    skipped_offsets: int = 0
    """The number of offsets skipped because of control records, aborted transactions or compaction."""
    commits: int = 0
    """The number of commits that the broker accepted."""
    overtaken_commits: int = 0
    """The number of commits treated as successful because the group's offset was already higher. This happens if the
    previous owner's last commit becomes visible after the assignment starts.
    """
    buffered_bytes: int = 0
    """Bytes fetched and not yet returned by poll."""
    held_bytes: int = 0
    """Bytes of fetch responses that stay in memory because the application still holds batches or records from them."""
    last_error: str | None = None
    """The current or most recent error."""
    failing_seconds: float | None = None
    """How long the oldest ongoing failure has lasted, in seconds; absent while nothing is failing. Failures of handlers
    do not count.
    """
    given_up: list[str]
    """The commits and group leave requests that close could not complete, for example because of its timeout or a
    rebalance, and the last 1,000 partitions in which a stop or graceful revocation left work to be repeated.
    """
    wire_version: int | None = None
    """The wire protocol version that the brokers speak, 1 or 2; absent until a handshake has succeeded."""
    oldest_unacknowledged_seconds: float | None = None
    """The age of the oldest delivered record that waits for its acknowledgement or handler, in seconds; absent if there
    is none, or neither `ack` nor handlers are used.
    """
    bytes: int = 0
    """Bytes of fetched record batches, after decompression, including those that were discarded."""
    commit_failures: int = 0
    """The number of commit requests that failed, including those that were retried."""
    offset_gaps: int = 0
    """The number of offset resets that skipped unread records: after retention, or with `latest` in a topic that a
    pattern has found.
    """
    lost_records: int = 0
    """The number of offsets skipped by the resets in `offset_gaps`."""
    handler_retries: int = 0
    """The number of handler calls that repeated a failed call."""
    fetch_seconds: Histogram = field(default_factory=Histogram)
    """The duration of successful fetch requests, including the broker's wait for records. Streams are not timed."""
    commit_seconds: Histogram = field(default_factory=Histogram)
    """The duration of commit requests, including failed ones."""
    handler_seconds: Histogram = field(default_factory=Histogram)
    """The duration of handler calls. While calls take less than a millisecond, up to 257 are timed together, and each
    is recorded as their mean duration.
    """
    rebalance_seconds: Histogram = field(default_factory=Histogram)
    """The duration of each period in the state `rebalancing`, excluding the first assignment."""
    handler_failures: int = 0
    """The number of handler calls that failed or timed out, including those that were retried."""
    handler_timeouts: int = 0
    """The number of handler calls that exceeded the handler timeout."""
    dead_letters: int = 0
    """The number of failed records that were finished by the dead-letter topic or the failure callback."""
    handlers_in_flight: int = 0
    """The number of calls of the handler or the failure callback that are running."""
    log_truncations: int = 0
    """How often a position was moved back because the broker had lost the end of a partition's log."""
    handler_backoff_seconds: float | None = None
    """How long the oldest waiting record has waited for an unavailable dependency or the failure budget, in seconds;
    absent if none has waited for 3 s.
    """
    backlog_seconds: float | None = None
    """How long the oldest record that the application has not received has been known to exist, in seconds; absent if
    there is none. Brokers send no timestamps, so the record may be older. It is updated once a second.
    """
    bottleneck: str | None = None
    """Why the consumer is behind: `waiting`, `stuck`, `paused`, `fetching`, `cpu`, `event_loop`, `rate_limit`,
    `concurrency`, `retries`, `ordering`, `outputs`, `application` or `unknown`; absent while it keeps up.
    """
    bottleneck_detail: str | None = None
    """The evidence for `bottleneck`, and the remedy. It never has a key, a value or an error's message."""
    outputs: int = 0
    """The number of outputs that the brokers have acknowledged."""
    pending_output_bytes: int = 0
    """The memory of the outputs that the brokers have not acknowledged. No call starts while it is half of
    `max_buffered_bytes` or more.
    """
    output_wait_seconds: float | None = None
    """For how long a partition of an output topic has acknowledged none of the outputs that wait for it, in seconds;
    absent below 3 s.
    """
    skipped_outputs: int = 0
    """With `exactly_once`, the number of outputs that were not written, because the log already had them."""
    repeated_outputs: int = 0
    """With `exactly_once`, the number of `outputs` that were written without deduplication, and so may be duplicates.
    """
