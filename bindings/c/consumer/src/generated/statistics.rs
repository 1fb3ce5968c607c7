//! The statistics' own functions. Generated from the core's tables by `make generate`: change those instead.

use cursus_c_pointers::{Out, Text};

use crate::consumer::cursus_state_t;
use crate::statistics::{cursus_partition_stats_t, cursus_stats_t};

/// Where the consumer is in its life.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_stats_state(stats: Option<&cursus_stats_t>) -> cursus_state_t {
    stats.map_or(cursus_state_t::CURSUS_STATE_CLOSED, cursus_stats_t::state)
}

/// This member's id, once the group has given one. Absent, as the next two of the group, where there are several groups.
///
/// NULL where it is absent. Valid until the statistics are freed.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_stats_member(stats: Option<&cursus_stats_t>) -> Text<'_> {
    stats.map_or(Text::NULL, |stats| stats.text("member"))
}

/// The group's generation, once joined.
///
/// False where it is absent, and then `value` is left as it is.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_stats_generation(stats: Option<&cursus_stats_t>, value: Out<'_, u64>) -> bool {
    value.put_some(stats.and_then(|stats| stats.integer("generation")))
}

/// The local assignment generation: grows with every assignment that is installed.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_stats_local_generation(stats: Option<&cursus_stats_t>) -> u64 {
    stats.map_or(0, |stats| stats.integer("local_generation").unwrap_or_default())
}

/// The coordinator's address, once found.
///
/// NULL where it is absent. Valid until the statistics are freed.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_stats_coordinator(stats: Option<&cursus_stats_t>) -> Text<'_> {
    stats.map_or(Text::NULL, |stats| stats.text("coordinator"))
}

/// For how long the coordinator has been out of reach, in seconds; absent while it answers, if only to refuse.
///
/// False where it is absent, and then `value` is left as it is.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_stats_coordinator_unreachable_seconds(
    stats: Option<&cursus_stats_t>,
    value: Out<'_, f64>,
) -> bool {
    value.put_some(stats.and_then(|stats| stats.number("coordinator_unreachable_seconds")))
}

/// Partition by partition, those that are owned.
///
/// Number `i` of them, from 0; NULL behind the last one. Valid until the statistics are freed.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_stats_partition(
    stats: Option<&cursus_stats_t>,
    i: usize,
) -> Option<&cursus_partition_stats_t> {
    stats?.partition(i)
}

/// How often the assignment was replaced; the first one doesn't count.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_stats_rebalances(stats: Option<&cursus_stats_t>) -> u64 {
    stats.map_or(0, |stats| stats.integer("rebalances").unwrap_or_default())
}

/// How often a connection was lost or given up.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_stats_reconnects(stats: Option<&cursus_stats_t>) -> u64 {
    stats.map_or(0, |stats| stats.integer("reconnects").unwrap_or_default())
}

/// How many responses had a wrong checksum or length, or could not be decoded. Each closed its connection.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_stats_corrupt_frames(stats: Option<&cursus_stats_t>) -> u64 {
    stats.map_or(0, |stats| stats.integer("corrupt_frames").unwrap_or_default())
}

/// How many records poll has returned.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_stats_records(stats: Option<&cursus_stats_t>) -> u64 {
    stats.map_or(0, |stats| stats.integer("records").unwrap_or_default())
}

/// How many records came in again below the position and were dropped.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_stats_dropped_records(stats: Option<&cursus_stats_t>) -> u64 {
    stats.map_or(0, |stats| stats.integer("dropped_records").unwrap_or_default())
}

/// How many offsets were skipped between records: control records, aborted transactions, compaction.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_stats_skipped_offsets(stats: Option<&cursus_stats_t>) -> u64 {
    stats.map_or(0, |stats| stats.integer("skipped_offsets").unwrap_or_default())
}

/// How many commits the broker has taken.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_stats_commits(stats: Option<&cursus_stats_t>) -> u64 {
    stats.map_or(0, |stats| stats.integer("commits").unwrap_or_default())
}

/// How many commits counted as carried out because the group was further already: an assignment may begin before the last
/// commit of the member before is seen.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_stats_overtaken_commits(stats: Option<&cursus_stats_t>) -> u64 {
    stats.map_or(0, |stats| stats.integer("overtaken_commits").unwrap_or_default())
}

/// Bytes fetched and not yet returned by poll.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_stats_buffered_bytes(stats: Option<&cursus_stats_t>) -> u64 {
    stats.map_or(0, |stats| stats.integer("buffered_bytes").unwrap_or_default())
}

/// Bytes of frames that the application still holds through batches and records.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_stats_held_bytes(stats: Option<&cursus_stats_t>) -> u64 {
    stats.map_or(0, |stats| stats.integer("held_bytes").unwrap_or_default())
}

/// What is failing now, or failed last.
///
/// NULL where it is absent. Valid until the statistics are freed.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_stats_last_error(stats: Option<&cursus_stats_t>) -> Text<'_> {
    stats.map_or(Text::NULL, |stats| stats.text("last_error"))
}

/// For how long it has been failing, in seconds; absent once it works again.
///
/// False where it is absent, and then `value` is left as it is.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_stats_failing_seconds(stats: Option<&cursus_stats_t>, value: Out<'_, f64>) -> bool {
    value.put_some(stats.and_then(|stats| stats.number("failing_seconds")))
}

/// What close gave up, at its deadline or because a rebalance came first.
///
/// Number `i` of them, from 0; NULL behind the last one. Valid until the statistics are freed.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_stats_given_up(stats: Option<&cursus_stats_t>, i: usize) -> Text<'_> {
    stats.map_or(Text::NULL, |stats| stats.nth("given_up", i))
}

/// The wire protocol version that the brokers speak, 1 or 2; absent until a handshake has succeeded.
///
/// False where it is absent, and then `value` is left as it is.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_stats_wire_version(stats: Option<&cursus_stats_t>, value: Out<'_, u64>) -> bool {
    value.put_some(stats.and_then(|stats| stats.integer("wire_version")))
}

/// The age of the oldest record that is delivered but not acknowledged, in seconds; absent if there is none or `ack` is not used.
///
/// False where it is absent, and then `value` is left as it is.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_stats_oldest_unacknowledged_seconds(
    stats: Option<&cursus_stats_t>,
    value: Out<'_, f64>,
) -> bool {
    value.put_some(stats.and_then(|stats| stats.number("oldest_unacknowledged_seconds")))
}

/// The next offset that poll will return.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_partition_stats_position(stats: Option<&cursus_partition_stats_t>) -> u64 {
    stats.map_or(0, |stats| stats.integer("position").unwrap_or_default())
}

/// The next offset that is asked of the broker: what lies between the position and this is buffered.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_partition_stats_fetched(stats: Option<&cursus_partition_stats_t>) -> u64 {
    stats.map_or(0, |stats| stats.integer("fetched").unwrap_or_default())
}

/// The committed offset, as far as this consumer knows; absent where nothing is committed.
///
/// False where it is absent, and then `value` is left as it is.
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

/// The broker it is read from; absent while the leader is unknown.
///
/// NULL where it is absent. Valid until the statistics are freed.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_partition_stats_leader(stats: Option<&cursus_partition_stats_t>) -> Text<'_> {
    stats.map_or(Text::NULL, |stats| stats.text("leader"))
}

/// The oldest offset that is delivered but not acknowledged, at which commits stop; absent if there is none or `ack` is not used.
///
/// False where it is absent, and then `value` is left as it is.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_partition_stats_unacknowledged_offset(
    stats: Option<&cursus_partition_stats_t>,
    value: Out<'_, u64>,
) -> bool {
    value.put_some(stats.and_then(|stats| stats.integer("unacknowledged_offset")))
}
