//! Typed accessors for the statistics. Generated from the core's tables by `make generate`. Do not edit.

use cursus_c_pointers::{Out, Text};

use crate::consumer::cursus_state_t;
use crate::monitoring::{cursus_histogram_t, cursus_partition_stats_t, cursus_stats_t};

/// The lifecycle state.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_stats_state(stats: Option<&cursus_stats_t>) -> cursus_state_t {
    stats.map_or(cursus_state_t::CURSUS_STATE_CLOSED, cursus_stats_t::state)
}

/// The member id, once joined; absent if the consumer is in several groups.
///
/// Returns NULL if absent. Valid until the statistics are freed.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_stats_member(stats: Option<&cursus_stats_t>) -> Text<'_> {
    stats.map_or(Text::NULL, |stats| stats.text("member"))
}

/// The group's generation, once joined; absent if the consumer is in several groups.
///
/// Returns false, and leaves `value` unchanged, if absent.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_stats_generation(stats: Option<&cursus_stats_t>, value: Out<'_, u64>) -> bool {
    value.put_some(stats.and_then(|stats| stats.integer("generation")))
}

/// A counter that increases whenever this consumer receives an assignment. Unlike `generation`, it is kept by the
/// client.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_stats_local_generation(stats: Option<&cursus_stats_t>) -> u64 {
    stats.map_or(0, |stats| stats.integer("local_generation").unwrap_or_default())
}

/// The coordinator's address, once discovered; absent if the consumer is in several groups.
///
/// Returns NULL if absent. Valid until the statistics are freed.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_stats_coordinator(stats: Option<&cursus_stats_t>) -> Text<'_> {
    stats.map_or(Text::NULL, |stats| stats.text("coordinator"))
}

/// How long the coordinator has been unreachable, in seconds; absent while it responds, even with errors.
///
/// Returns false, and leaves `value` unchanged, if absent.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_stats_coordinator_unreachable_seconds(
    stats: Option<&cursus_stats_t>,
    value: Out<'_, f64>,
) -> bool {
    value.put_some(stats.and_then(|stats| stats.number("coordinator_unreachable_seconds")))
}

/// The statistics of each assigned partition.
///
/// Returns entry `i`, or NULL if `i` is out of range. Valid until the statistics are freed.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_stats_partition(
    stats: Option<&cursus_stats_t>,
    i: usize,
) -> Option<&cursus_partition_stats_t> {
    stats?.partition(i)
}

/// The number of rebalances, excluding the first assignment.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_stats_rebalances(stats: Option<&cursus_stats_t>) -> u64 {
    stats.map_or(0, |stats| stats.integer("rebalances").unwrap_or_default())
}

/// The number of connections that could not be opened, failed while in use or returned a malformed response.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_stats_reconnects(stats: Option<&cursus_stats_t>) -> u64 {
    stats.map_or(0, |stats| stats.integer("reconnects").unwrap_or_default())
}

/// The number of responses with a wrong checksum, length or encoding. Each closed its connection.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_stats_corrupt_frames(stats: Option<&cursus_stats_t>) -> u64 {
    stats.map_or(0, |stats| stats.integer("corrupt_frames").unwrap_or_default())
}

/// The number of records delivered to polls, loops and handlers.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_stats_records(stats: Option<&cursus_stats_t>) -> u64 {
    stats.map_or(0, |stats| stats.integer("records").unwrap_or_default())
}

/// The number of fetched records that were discarded because they were below the position.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_stats_dropped_records(stats: Option<&cursus_stats_t>) -> u64 {
    stats.map_or(0, |stats| stats.integer("dropped_records").unwrap_or_default())
}

/// The number of offsets skipped because of control records, aborted transactions or compaction.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_stats_skipped_offsets(stats: Option<&cursus_stats_t>) -> u64 {
    stats.map_or(0, |stats| stats.integer("skipped_offsets").unwrap_or_default())
}

/// The number of commits that the broker accepted.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_stats_commits(stats: Option<&cursus_stats_t>) -> u64 {
    stats.map_or(0, |stats| stats.integer("commits").unwrap_or_default())
}

/// The number of commits treated as successful because the group's offset was already higher. This happens if
/// the previous owner's last commit becomes visible after the assignment starts.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_stats_overtaken_commits(stats: Option<&cursus_stats_t>) -> u64 {
    stats.map_or(0, |stats| stats.integer("overtaken_commits").unwrap_or_default())
}

/// Bytes fetched and not yet returned by poll.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_stats_buffered_bytes(stats: Option<&cursus_stats_t>) -> u64 {
    stats.map_or(0, |stats| stats.integer("buffered_bytes").unwrap_or_default())
}

/// Bytes of fetch responses that stay in memory because the application still holds batches or records from them.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_stats_held_bytes(stats: Option<&cursus_stats_t>) -> u64 {
    stats.map_or(0, |stats| stats.integer("held_bytes").unwrap_or_default())
}

/// The current or most recent error.
///
/// Returns NULL if absent. Valid until the statistics are freed.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_stats_last_error(stats: Option<&cursus_stats_t>) -> Text<'_> {
    stats.map_or(Text::NULL, |stats| stats.text("last_error"))
}

/// How long the oldest ongoing failure has lasted, in seconds; absent while nothing is failing. Failures of handlers do not count.
///
/// Returns false, and leaves `value` unchanged, if absent.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_stats_failing_seconds(stats: Option<&cursus_stats_t>, value: Out<'_, f64>) -> bool {
    value.put_some(stats.and_then(|stats| stats.number("failing_seconds")))
}

/// The commits and group leave requests that close could not complete, for example because of its timeout or a
/// rebalance, and the last 1,000 partitions in which a stop or graceful revocation left work to be repeated.
///
/// Returns entry `i`, or NULL if `i` is out of range. Valid until the statistics are freed.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_stats_given_up(stats: Option<&cursus_stats_t>, i: usize) -> Text<'_> {
    stats.map_or(Text::NULL, |stats| stats.nth("given_up", i))
}

/// The wire protocol version that the brokers speak, 1 or 2; absent until a handshake has succeeded.
///
/// Returns false, and leaves `value` unchanged, if absent.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_stats_wire_version(stats: Option<&cursus_stats_t>, value: Out<'_, u64>) -> bool {
    value.put_some(stats.and_then(|stats| stats.integer("wire_version")))
}

/// The age of the oldest delivered record that waits for its acknowledgement or handler, in seconds; absent if there
/// is none, or neither `ack` nor handlers are used.
///
/// Returns false, and leaves `value` unchanged, if absent.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_stats_oldest_unacknowledged_seconds(
    stats: Option<&cursus_stats_t>,
    value: Out<'_, f64>,
) -> bool {
    value.put_some(stats.and_then(|stats| stats.number("oldest_unacknowledged_seconds")))
}

/// Bytes of fetched record batches, after decompression, including those that were discarded.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_stats_bytes(stats: Option<&cursus_stats_t>) -> u64 {
    stats.map_or(0, |stats| stats.integer("bytes").unwrap_or_default())
}

/// The number of commit requests that failed, including those that were retried.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_stats_commit_failures(stats: Option<&cursus_stats_t>) -> u64 {
    stats.map_or(0, |stats| stats.integer("commit_failures").unwrap_or_default())
}

/// The number of offset resets that skipped unread records: after retention, or with `latest` in a topic that a
/// pattern has found.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_stats_offset_gaps(stats: Option<&cursus_stats_t>) -> u64 {
    stats.map_or(0, |stats| stats.integer("offset_gaps").unwrap_or_default())
}

/// The number of offsets skipped by the resets in `offset_gaps`.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_stats_lost_records(stats: Option<&cursus_stats_t>) -> u64 {
    stats.map_or(0, |stats| stats.integer("lost_records").unwrap_or_default())
}

/// The number of handler calls that repeated a failed call.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_stats_handler_retries(stats: Option<&cursus_stats_t>) -> u64 {
    stats.map_or(0, |stats| stats.integer("handler_retries").unwrap_or_default())
}

/// The duration of successful fetch requests, including the broker's wait for records. Streams are not timed.
///
/// Valid until the statistics are freed.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_stats_fetch_seconds(stats: Option<&cursus_stats_t>) -> Option<&cursus_histogram_t> {
    stats?.histogram("fetch_seconds")
}

/// The duration of commit requests, including failed ones.
///
/// Valid until the statistics are freed.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_stats_commit_seconds(stats: Option<&cursus_stats_t>) -> Option<&cursus_histogram_t> {
    stats?.histogram("commit_seconds")
}

/// The duration of handler calls. While calls take less than a millisecond, up to 257 are timed together, and each
/// is recorded as their mean duration.
///
/// Valid until the statistics are freed.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_stats_handler_seconds(stats: Option<&cursus_stats_t>) -> Option<&cursus_histogram_t> {
    stats?.histogram("handler_seconds")
}

/// The duration of each period in the state `rebalancing`, excluding the first assignment.
///
/// Valid until the statistics are freed.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_stats_rebalance_seconds(stats: Option<&cursus_stats_t>) -> Option<&cursus_histogram_t> {
    stats?.histogram("rebalance_seconds")
}

/// The number of handler calls that failed or timed out, including those that were retried.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_stats_handler_failures(stats: Option<&cursus_stats_t>) -> u64 {
    stats.map_or(0, |stats| stats.integer("handler_failures").unwrap_or_default())
}

/// The number of handler calls that exceeded the handler timeout.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_stats_handler_timeouts(stats: Option<&cursus_stats_t>) -> u64 {
    stats.map_or(0, |stats| stats.integer("handler_timeouts").unwrap_or_default())
}

/// The number of failed records that were finished by the dead-letter topic or the failure callback.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_stats_dead_letters(stats: Option<&cursus_stats_t>) -> u64 {
    stats.map_or(0, |stats| stats.integer("dead_letters").unwrap_or_default())
}

/// The number of calls of the handler or the failure callback that are running.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_stats_handlers_in_flight(stats: Option<&cursus_stats_t>) -> u64 {
    stats.map_or(0, |stats| stats.integer("handlers_in_flight").unwrap_or_default())
}

/// How often a position was moved back because the broker had lost the end of a partition's log.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_stats_log_truncations(stats: Option<&cursus_stats_t>) -> u64 {
    stats.map_or(0, |stats| stats.integer("log_truncations").unwrap_or_default())
}

/// How long the oldest waiting record has waited for an unavailable dependency or the failure budget, in seconds;
/// absent if none has waited for 3 s.
///
/// Returns false, and leaves `value` unchanged, if absent.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_stats_handler_backoff_seconds(stats: Option<&cursus_stats_t>, value: Out<'_, f64>) -> bool {
    value.put_some(stats.and_then(|stats| stats.number("handler_backoff_seconds")))
}

/// How long the oldest record that the application has not received has been known to exist, in seconds; absent if
/// there is none. Brokers send no timestamps, so the record may be older. It is updated once a second.
///
/// Returns false, and leaves `value` unchanged, if absent.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_stats_backlog_seconds(stats: Option<&cursus_stats_t>, value: Out<'_, f64>) -> bool {
    value.put_some(stats.and_then(|stats| stats.number("backlog_seconds")))
}

/// Why the consumer is behind: `waiting`, `stuck`, `paused`, `fetching`, `cpu`, `event_loop`, `rate_limit`,
/// `concurrency`, `retries`, `ordering`, `outputs`, `application` or `unknown`; absent while it keeps up.
///
/// Returns NULL if absent. Valid until the statistics are freed.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_stats_bottleneck(stats: Option<&cursus_stats_t>) -> Text<'_> {
    stats.map_or(Text::NULL, |stats| stats.text("bottleneck"))
}

/// The evidence for `bottleneck`, and the remedy. It never has a key, a value or an error's message.
///
/// Returns NULL if absent. Valid until the statistics are freed.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_stats_bottleneck_detail(stats: Option<&cursus_stats_t>) -> Text<'_> {
    stats.map_or(Text::NULL, |stats| stats.text("bottleneck_detail"))
}

/// The number of outputs that the brokers have acknowledged.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_stats_outputs(stats: Option<&cursus_stats_t>) -> u64 {
    stats.map_or(0, |stats| stats.integer("outputs").unwrap_or_default())
}

/// The memory of the outputs that the brokers have not acknowledged. No call starts while it is half of
/// `max_buffered_bytes` or more.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_stats_pending_output_bytes(stats: Option<&cursus_stats_t>) -> u64 {
    stats.map_or(0, |stats| stats.integer("pending_output_bytes").unwrap_or_default())
}

/// For how long a partition of an output topic has acknowledged none of the outputs that wait for it, in seconds;
/// absent below 3 s.
///
/// Returns false, and leaves `value` unchanged, if absent.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_stats_output_wait_seconds(stats: Option<&cursus_stats_t>, value: Out<'_, f64>) -> bool {
    value.put_some(stats.and_then(|stats| stats.number("output_wait_seconds")))
}

/// With `exactly_once`, the number of outputs that were not written, because the log already had them.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_stats_skipped_outputs(stats: Option<&cursus_stats_t>) -> u64 {
    stats.map_or(0, |stats| stats.integer("skipped_outputs").unwrap_or_default())
}

/// With `exactly_once`, the number of `outputs` that were written without deduplication, and so may be duplicates.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_stats_repeated_outputs(stats: Option<&cursus_stats_t>) -> u64 {
    stats.map_or(0, |stats| stats.integer("repeated_outputs").unwrap_or_default())
}

/// The first offset that the application has not received from a poll or loop, or in a handler.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_partition_stats_position(stats: Option<&cursus_partition_stats_t>) -> u64 {
    stats.map_or(0, |stats| stats.integer("position").unwrap_or_default())
}

/// The next offset to fetch. Records between the position and this offset are buffered or queued for handlers.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_partition_stats_fetched(stats: Option<&cursus_partition_stats_t>) -> u64 {
    stats.map_or(0, |stats| stats.integer("fetched").unwrap_or_default())
}

/// The last known committed offset; absent if there is none.
///
/// Returns false, and leaves `value` unchanged, if absent.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_partition_stats_committed(
    stats: Option<&cursus_partition_stats_t>,
    value: Out<'_, u64>,
) -> bool {
    value.put_some(stats.and_then(|stats| stats.integer("committed")))
}

/// Bytes fetched and not yet returned by poll.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_partition_stats_buffered_bytes(stats: Option<&cursus_partition_stats_t>) -> u64 {
    stats.map_or(0, |stats| stats.integer("buffered_bytes").unwrap_or_default())
}

/// The address of the partition's leader; absent while it is unknown.
///
/// Returns NULL if absent. Valid until the statistics are freed.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_partition_stats_leader(stats: Option<&cursus_partition_stats_t>) -> Text<'_> {
    stats.map_or(Text::NULL, |stats| stats.text("leader"))
}

/// The offset of the oldest delivered record that waits for its acknowledgement or handler, which commits cannot
/// pass; absent if there is none, or neither `ack` nor handlers are used.
///
/// Returns false, and leaves `value` unchanged, if absent.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_partition_stats_unacknowledged_offset(
    stats: Option<&cursus_partition_stats_t>,
    value: Out<'_, u64>,
) -> bool {
    value.put_some(stats.and_then(|stats| stats.integer("unacknowledged_offset")))
}

/// The last known end of the log. It is requested every `metadata_refresh_ms`, and fetched records raise it. This
/// offset and the lag are absent until the first response, and while the position is past the end.
///
/// Returns false, and leaves `value` unchanged, if absent.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_partition_stats_end_offset(
    stats: Option<&cursus_partition_stats_t>,
    value: Out<'_, u64>,
) -> bool {
    value.put_some(stats.and_then(|stats| stats.integer("end_offset")))
}

/// The number of retained offsets between the position and `end_offset`. Control records and aborted records at the end
/// of the log stop counting once a fetch has found no record there.
///
/// Returns false, and leaves `value` unchanged, if absent.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_partition_stats_lag(stats: Option<&cursus_partition_stats_t>, value: Out<'_, u64>) -> bool {
    value.put_some(stats.and_then(|stats| stats.integer("lag")))
}

/// Like `lag`, but counted from the committed offset, or from the start offset or the last seek if nothing is
/// committed. Offsets committed by a producer's transaction are reflected only if commits are manual and the
/// application reads or exports `metrics`.
///
/// Returns false, and leaves `value` unchanged, if absent.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_partition_stats_committed_lag(
    stats: Option<&cursus_partition_stats_t>,
    value: Out<'_, u64>,
) -> bool {
    value.put_some(stats.and_then(|stats| stats.integer("committed_lag")))
}

/// The time since the last successful request for `end_offset`, in seconds.
///
/// Returns false, and leaves `value` unchanged, if absent.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_partition_stats_lag_age_seconds(
    stats: Option<&cursus_partition_stats_t>,
    value: Out<'_, f64>,
) -> bool {
    value.put_some(stats.and_then(|stats| stats.number("lag_age_seconds")))
}
