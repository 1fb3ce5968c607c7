//! The embedded cluster's commands. Generated from the core's tables by `make generate`. Do not edit.

use cursus_c_pointers::{Out, Text};

use crate::cluster::{arguments, cursus_embedded_t, execute, query};
use crate::errors::cursus_embedded_error_t;

/// Whether a broker exists and is running, paused or not.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_embedded_is_running(
    cluster: Option<&cursus_embedded_t>,
    broker: u32,
    answer: Out<'_, bool>,
) -> Option<Box<cursus_embedded_error_t>> {
    query(cluster, "is_running", arguments![broker], answer)
}

/// Whether a broker is paused.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_embedded_is_paused(
    cluster: Option<&cursus_embedded_t>,
    broker: u32,
    answer: Out<'_, bool>,
) -> Option<Box<cursus_embedded_error_t>> {
    query(cluster, "is_paused", arguments![broker], answer)
}

/// How often a Wire v2 leader has asked another broker for a committed offset.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_embedded_remote_offset_lookups(
    cluster: Option<&cursus_embedded_t>,
    answer: Out<'_, u32>,
) -> Option<Box<cursus_embedded_error_t>> {
    query(cluster, "remote_offset_lookups", arguments![], answer)
}

/// How many connections a broker has.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_embedded_connections(
    cluster: Option<&cursus_embedded_t>,
    broker: u32,
    answer: Out<'_, u32>,
) -> Option<Box<cursus_embedded_error_t>> {
    query(cluster, "connections", arguments![broker], answer)
}

/// Stops a broker as SIGTERM does: requests in progress finish first.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_embedded_stop_broker(
    cluster: Option<&cursus_embedded_t>,
    broker: u32,
) -> Option<Box<cursus_embedded_error_t>> {
    execute(cluster, "stop_broker", arguments![broker])
}

/// Kills a broker: connections are cut, replies in flight are lost.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_embedded_kill_broker(
    cluster: Option<&cursus_embedded_t>,
    broker: u32,
) -> Option<Box<cursus_embedded_error_t>> {
    execute(cluster, "kill_broker", arguments![broker])
}

/// Restarts a broker on its previous port.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_embedded_restart_broker(
    cluster: Option<&cursus_embedded_t>,
    broker: u32,
) -> Option<Box<cursus_embedded_error_t>> {
    execute(cluster, "restart_broker", arguments![broker])
}

/// Pauses a broker as SIGSTOP does: connecting succeeds, but the broker does no work.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_embedded_pause_broker(
    cluster: Option<&cursus_embedded_t>,
    broker: u32,
) -> Option<Box<cursus_embedded_error_t>> {
    execute(cluster, "pause_broker", arguments![broker])
}

/// Resumes a paused broker.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_embedded_resume_broker(
    cluster: Option<&cursus_embedded_t>,
    broker: u32,
) -> Option<Box<cursus_embedded_error_t>> {
    execute(cluster, "resume_broker", arguments![broker])
}

/// Cuts a broker of a Wire v2 cluster off from its peers, but not from clients, until it restarts.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_embedded_cut_off_broker(
    cluster: Option<&cursus_embedded_t>,
    broker: u32,
) -> Option<Box<cursus_embedded_error_t>> {
    execute(cluster, "cut_off_broker", arguments![broker])
}

/// Advances the brokers' clock. Member expiry and leader elections are complete when it returns.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_embedded_advance(
    cluster: Option<&cursus_embedded_t>,
    by_ms: u64,
) -> Option<Box<cursus_embedded_error_t>> {
    execute(cluster, "advance", arguments![by_ms])
}

/// Delays every reply of one broker, or of all, keeping their order. A delay of 0 turns this off.
///
/// `broker` may be `CURSUS_EMBEDDED_ALL`: all brokers.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_embedded_delay(
    cluster: Option<&cursus_embedded_t>,
    delay_ms: u64,
    broker: u32,
) -> Option<Box<cursus_embedded_error_t>> {
    execute(cluster, "delay", arguments![delay_ms, broker])
}

/// Makes streams wait after each frame of records; real brokers wait up to 100 ms. 0 turns this off.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_embedded_pace_streams(
    cluster: Option<&cursus_embedded_t>,
    interval_ms: u64,
) -> Option<Box<cursus_embedded_error_t>> {
    execute(cluster, "pace_streams", arguments![interval_ms])
}

/// Cuts all connections of one broker, or of all, at once; new ones are accepted.
///
/// `broker` may be `CURSUS_EMBEDDED_ALL`: all brokers.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_embedded_cut_connections(
    cluster: Option<&cursus_embedded_t>,
    broker: u32,
) -> Option<Box<cursus_embedded_error_t>> {
    execute(cluster, "cut_connections", arguments![broker])
}

/// Requires TLS on new connections, and writes `ca.pem`, `client.pem` and `client.key` to the folder.
///
/// `certificate` may be NULL: valid.
///
/// `clients` may be NULL: anyone.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_embedded_use_tls(
    cluster: Option<&cursus_embedded_t>,
    folder: Text<'_>,
    certificate: Text<'_>,
    clients: Text<'_>,
) -> Option<Box<cursus_embedded_error_t>> {
    execute(cluster, "use_tls", arguments![folder, certificate, clients])
}

/// Turns on authentication, and adds a principal or replaces its token.
///
/// `permissions` may be NULL: all of them.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_embedded_set_user(
    cluster: Option<&cursus_embedded_t>,
    principal: Text<'_>,
    token: Text<'_>,
    permissions: Text<'_>,
) -> Option<Box<cursus_embedded_error_t>> {
    execute(cluster, "set_user", arguments![principal, token, permissions])
}

/// Removes a principal. Its further requests are rejected.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_embedded_remove_user(
    cluster: Option<&cursus_embedded_t>,
    principal: Text<'_>,
) -> Option<Box<cursus_embedded_error_t>> {
    execute(cluster, "remove_user", arguments![principal])
}

/// Sets the comma-separated readers and writers of a topic; `*` is any authenticated principal.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_embedded_restrict_topic(
    cluster: Option<&cursus_embedded_t>,
    topic: Text<'_>,
    readers: Text<'_>,
    writers: Text<'_>,
) -> Option<Box<cursus_embedded_error_t>> {
    execute(cluster, "restrict_topic", arguments![topic, readers, writers])
}

/// Requires requests to be compressed with `none`, `gzip`, `snappy` or `lz4`. No effect on Wire v2.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_embedded_use_compression(
    cluster: Option<&cursus_embedded_t>,
    compression: Text<'_>,
) -> Option<Box<cursus_embedded_error_t>> {
    execute(cluster, "use_compression", arguments![compression])
}

/// Ends all open streams with this reason, such as `timeout`, `stopped` or `error`.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_embedded_close_streams(
    cluster: Option<&cursus_embedded_t>,
    reason: Text<'_>,
) -> Option<Box<cursus_embedded_error_t>> {
    execute(cluster, "close_streams", arguments![reason])
}

/// Leaves the existing connections of one broker, or of all, open but unresponsive; new ones work.
///
/// `broker` may be `CURSUS_EMBEDDED_ALL`: all brokers.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_embedded_freeze_connections(
    cluster: Option<&cursus_embedded_t>,
    broker: u32,
) -> Option<Box<cursus_embedded_error_t>> {
    execute(cluster, "freeze_connections", arguments![broker])
}

/// Sets a broker's advertised `host:port`, or resets it to the listen address.
///
/// `address` may be NULL: where it listens.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_embedded_advertise(
    cluster: Option<&cursus_embedded_t>,
    broker: u32,
    address: Text<'_>,
) -> Option<Box<cursus_embedded_error_t>> {
    execute(cluster, "advertise", arguments![broker, address])
}

/// Swaps the listen addresses of two brokers and cuts their connections.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_embedded_swap_addresses(
    cluster: Option<&cursus_embedded_t>,
    a: u32,
    b: u32,
) -> Option<Box<cursus_embedded_error_t>> {
    execute(cluster, "swap_addresses", arguments![a, b])
}

/// Creates a topic, or adds partitions to an existing one.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_embedded_create_topic(
    cluster: Option<&cursus_embedded_t>,
    name: Text<'_>,
    partitions: u32,
) -> Option<Box<cursus_embedded_error_t>> {
    execute(cluster, "create_topic", arguments![name, partitions])
}

/// Deletes a topic with its records. Its groups are kept on Wire v1 and deleted on Wire v2.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_embedded_delete_topic(
    cluster: Option<&cursus_embedded_t>,
    name: Text<'_>,
) -> Option<Box<cursus_embedded_error_t>> {
    execute(cluster, "delete_topic", arguments![name])
}

/// Empties a topic and deletes its groups. Offsets restart at 0.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_embedded_truncate_topic(
    cluster: Option<&cursus_embedded_t>,
    name: Text<'_>,
) -> Option<Box<cursus_embedded_error_t>> {
    execute(cluster, "truncate_topic", arguments![name])
}

/// Appends a record with the key and optional fields in `fields`, a JSON object as text. Returns the end offset.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_embedded_produce_record(
    cluster: Option<&cursus_embedded_t>,
    topic: Text<'_>,
    partition: u32,
    value: Text<'_>,
    fields: Text<'_>,
    answer: Out<'_, u64>,
) -> Option<Box<cursus_embedded_error_t>> {
    query(cluster, "produce_record", arguments![topic, partition, value, fields], answer)
}

/// Appends a transaction's control record, which `read_committed` consumers skip. Returns the end offset.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_embedded_append_marker(
    cluster: Option<&cursus_embedded_t>,
    topic: Text<'_>,
    partition: u32,
    answer: Out<'_, u64>,
) -> Option<Box<cursus_embedded_error_t>> {
    query(cluster, "append_marker", arguments![topic, partition], answer)
}

/// Appends `count` records of `value_size` bytes, round-robin over the partitions, with keys from `0` up.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_embedded_fill(
    cluster: Option<&cursus_embedded_t>,
    topic: Text<'_>,
    count: u64,
    value_size: u32,
) -> Option<Box<cursus_embedded_error_t>> {
    execute(cluster, "fill", arguments![topic, count, value_size])
}

/// Deletes the records of a partition below `earliest`, as retention does.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_embedded_delete_records(
    cluster: Option<&cursus_embedded_t>,
    topic: Text<'_>,
    partition: u32,
    earliest: u64,
) -> Option<Box<cursus_embedded_error_t>> {
    execute(cluster, "delete_records", arguments![topic, partition, earliest])
}

/// Removes each of a partition's records whose key a later record has, as compaction does.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_embedded_compact(
    cluster: Option<&cursus_embedded_t>,
    topic: Text<'_>,
    partition: u32,
) -> Option<Box<cursus_embedded_error_t>> {
    execute(cluster, "compact", arguments![topic, partition])
}

/// Replaces each byte of a partition's records that is not UTF-8 with U+FFFD, as real followers do.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_embedded_damage_binary_records(
    cluster: Option<&cursus_embedded_t>,
    topic: Text<'_>,
    partition: u32,
) -> Option<Box<cursus_embedded_error_t>> {
    execute(cluster, "damage_binary_records", arguments![topic, partition])
}

/// Keeps a partition's high watermark from passing `offset`, until another call raises that.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_embedded_hold_watermark(
    cluster: Option<&cursus_embedded_t>,
    topic: Text<'_>,
    partition: u32,
    offset: u64,
) -> Option<Box<cursus_embedded_error_t>> {
    execute(cluster, "hold_watermark", arguments![topic, partition, offset])
}

/// Removes a partition's records from offset `end` on and cuts all connections, as a crash does.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_embedded_lose_tail(
    cluster: Option<&cursus_embedded_t>,
    topic: Text<'_>,
    partition: u32,
    end: u64,
) -> Option<Box<cursus_embedded_error_t>> {
    execute(cluster, "lose_tail", arguments![topic, partition, end])
}

/// Makes another broker a partition's leader and increments the leader epoch.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_embedded_move_leader(
    cluster: Option<&cursus_embedded_t>,
    topic: Text<'_>,
    partition: u32,
    broker: u32,
) -> Option<Box<cursus_embedded_error_t>> {
    execute(cluster, "move_leader", arguments![topic, partition, broker])
}

/// The broker that leads a partition, running or not.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_embedded_leader(
    cluster: Option<&cursus_embedded_t>,
    topic: Text<'_>,
    partition: u32,
    answer: Out<'_, u32>,
) -> Option<Box<cursus_embedded_error_t>> {
    query(cluster, "leader", arguments![topic, partition], answer)
}

/// Makes another broker a group's coordinator.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_embedded_move_coordinator(
    cluster: Option<&cursus_embedded_t>,
    group: Text<'_>,
    broker: u32,
) -> Option<Box<cursus_embedded_error_t>> {
    execute(cluster, "move_coordinator", arguments![group, broker])
}

/// The broker that coordinates a group, running or not.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_embedded_coordinator(
    cluster: Option<&cursus_embedded_t>,
    group: Text<'_>,
    answer: Out<'_, u32>,
) -> Option<Box<cursus_embedded_error_t>> {
    query(cluster, "coordinator", arguments![group], answer)
}

/// Expires a member now, as if its session had ended.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_embedded_expire_member(
    cluster: Option<&cursus_embedded_t>,
    group: Text<'_>,
    member: Text<'_>,
) -> Option<Box<cursus_embedded_error_t>> {
    execute(cluster, "expire_member", arguments![group, member])
}

/// Fails the write of a cooperative group's next membership change. `outcome` says whether the change is `lost` or `stored` despite the error.
///
/// `outcome` may be NULL: lost.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_embedded_fail_membership_write(
    cluster: Option<&cursus_embedded_t>,
    group: Text<'_>,
    outcome: Text<'_>,
) -> Option<Box<cursus_embedded_error_t>> {
    execute(cluster, "fail_membership_write", arguments![group, outcome])
}

/// Answers the next `times` requests of a command with this error, without executing them.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_embedded_fail_next(
    cluster: Option<&cursus_embedded_t>,
    command: Text<'_>,
    times: u32,
    error: Text<'_>,
) -> Option<Box<cursus_embedded_error_t>> {
    execute(cluster, "fail_next", arguments![command, times, error])
}

/// Executes the next `times` requests of a command, but answers with this error.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_embedded_fail_reply(
    cluster: Option<&cursus_embedded_t>,
    command: Text<'_>,
    times: u32,
    error: Text<'_>,
) -> Option<Box<cursus_embedded_error_t>> {
    execute(cluster, "fail_reply", arguments![command, times, error])
}

/// Executes the next `times` requests of a command and cuts the connection instead of replying.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_embedded_lose_reply(
    cluster: Option<&cursus_embedded_t>,
    command: Text<'_>,
    times: u32,
) -> Option<Box<cursus_embedded_error_t>> {
    execute(cluster, "lose_reply", arguments![command, times])
}

/// Executes the next `times` requests of a command and corrupts the replies.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_embedded_corrupt_next(
    cluster: Option<&cursus_embedded_t>,
    command: Text<'_>,
    times: u32,
) -> Option<Box<cursus_embedded_error_t>> {
    execute(cluster, "corrupt_next", arguments![command, times])
}

/// Executes the next `times` requests of a command and sends each reply twice.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_embedded_repeat_reply(
    cluster: Option<&cursus_embedded_t>,
    command: Text<'_>,
    times: u32,
) -> Option<Box<cursus_embedded_error_t>> {
    execute(cluster, "repeat_reply", arguments![command, times])
}

/// Cancels all injected request and write faults that are still pending. Does not undo `hold`.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_embedded_clear_faults(
    cluster: Option<&cursus_embedded_t>,
) -> Option<Box<cursus_embedded_error_t>> {
    execute(cluster, "clear_faults", arguments![])
}

/// Blocks the next request of a command until `release`. Returns an id for this hold, valid on this control connection.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_embedded_hold(
    cluster: Option<&cursus_embedded_t>,
    command: Text<'_>,
    answer: Out<'_, u32>,
) -> Option<Box<cursus_embedded_error_t>> {
    query(cluster, "hold", arguments![command], answer)
}

/// Lets the request that a `hold` has blocked continue, or cancels the hold if it has blocked none yet.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_embedded_release(
    cluster: Option<&cursus_embedded_t>,
    hold: u64,
) -> Option<Box<cursus_embedded_error_t>> {
    execute(cluster, "release", arguments![hold])
}

/// Whether this hold has blocked a request yet.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_embedded_is_held(
    cluster: Option<&cursus_embedded_t>,
    hold: u64,
    answer: Out<'_, bool>,
) -> Option<Box<cursus_embedded_error_t>> {
    query(cluster, "is_held", arguments![hold], answer)
}

/// Waits until this hold has blocked a request.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_embedded_wait_held(
    cluster: Option<&cursus_embedded_t>,
    hold: u64,
    timeout_ms: u64,
) -> Option<Box<cursus_embedded_error_t>> {
    execute(cluster, "wait_held", arguments![hold, timeout_ms])
}

/// Clears the request log.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_embedded_clear_requests(
    cluster: Option<&cursus_embedded_t>,
) -> Option<Box<cursus_embedded_error_t>> {
    execute(cluster, "clear_requests", arguments![])
}

/// Waits until the request log has at least `count` requests of a command.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_embedded_wait_for_requests(
    cluster: Option<&cursus_embedded_t>,
    command: Text<'_>,
    count: u32,
    timeout_ms: u64,
) -> Option<Box<cursus_embedded_error_t>> {
    execute(cluster, "wait_for_requests", arguments![command, count, timeout_ms])
}

/// Waits until a group has committed at least this offset.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_embedded_wait_for_committed(
    cluster: Option<&cursus_embedded_t>,
    group: Text<'_>,
    topic: Text<'_>,
    partition: u32,
    offset: u64,
    timeout_ms: u64,
) -> Option<Box<cursus_embedded_error_t>> {
    execute(cluster, "wait_for_committed", arguments![group, topic, partition, offset, timeout_ms])
}

/// Waits until a partition's end is at least at this offset.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_embedded_wait_for_end_offset(
    cluster: Option<&cursus_embedded_t>,
    topic: Text<'_>,
    partition: u32,
    offset: u64,
    timeout_ms: u64,
) -> Option<Box<cursus_embedded_error_t>> {
    execute(cluster, "wait_for_end_offset", arguments![topic, partition, offset, timeout_ms])
}

/// Waits until a group has exactly this many members.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_embedded_wait_for_members(
    cluster: Option<&cursus_embedded_t>,
    group: Text<'_>,
    count: u32,
    timeout_ms: u64,
) -> Option<Box<cursus_embedded_error_t>> {
    execute(cluster, "wait_for_members", arguments![group, count, timeout_ms])
}

/// Waits until a group is at least at this generation.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_embedded_wait_for_generation(
    cluster: Option<&cursus_embedded_t>,
    group: Text<'_>,
    generation: u64,
    timeout_ms: u64,
) -> Option<Box<cursus_embedded_error_t>> {
    execute(cluster, "wait_for_generation", arguments![group, generation, timeout_ms])
}

/// Waits until this broker leads a partition.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_embedded_wait_for_leader(
    cluster: Option<&cursus_embedded_t>,
    topic: Text<'_>,
    partition: u32,
    broker: u32,
    timeout_ms: u64,
) -> Option<Box<cursus_embedded_error_t>> {
    execute(cluster, "wait_for_leader", arguments![topic, partition, broker, timeout_ms])
}

/// Waits until a broker has exactly this many connections.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_embedded_wait_for_connections(
    cluster: Option<&cursus_embedded_t>,
    broker: u32,
    count: u32,
    timeout_ms: u64,
) -> Option<Box<cursus_embedded_error_t>> {
    execute(cluster, "wait_for_connections", arguments![broker, count, timeout_ms])
}
