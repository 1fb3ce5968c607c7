//! Typed setters for the settings. Generated from the core's tables by `make generate`. Do not edit.

use cursus_c_pointers::Text;

use crate::values::settings::cursus_settings_t;

/// The bootstrap brokers, as one or more `host:port` addresses. The consumer discovers the rest of the
/// cluster.
///
/// A comma-separated list. Required.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_settings_set_brokers(settings: Option<&cursus_settings_t>, value: Text<'_>) {
    cursus_settings_t::set_deferred(settings, "brokers", value);
}

/// The topic to read. Required without `group_id`; a group member may set `topics` or call `subscribe` instead.
///
/// Not set by default.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_settings_set_topic(settings: Option<&cursus_settings_t>, value: Text<'_>) {
    cursus_settings_t::set_deferred(settings, "topic", value);
}

/// The consumer group, whose members share the partitions. A classic group reads one topic. Without a group,
/// the consumer reads the partitions passed to `assign` and cannot commit.
///
/// Not set by default.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_settings_set_group_id(settings: Option<&cursus_settings_t>, value: Text<'_>) {
    cursus_settings_t::set_deferred(settings, "group_id", value);
}

/// The name of each topic's group when reading several topics, such as `{group}.{topic}`. The placeholders stand
/// for `group_id` and the topic. Each group has its own offsets. If it is set, the template is applied even if the
/// consumer reads only one topic.
///
/// Not set by default.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_settings_set_group_template(settings: Option<&cursus_settings_t>, value: Text<'_>) {
    cursus_settings_t::set_deferred(settings, "group_template", value);
}

/// The kind of group. `classic`: one topic, and every rebalance revokes all partitions. `cooperative`: one topic,
/// and only moved partitions are revoked; joining makes the group cooperative permanently. `multi_topic`: a fixed
/// set of topics; joining registers the group permanently, which can block the deletion of its topics.
/// `subscription`: topics that can change; only the embedded test cluster supports it. `auto` joins an existing
/// group of any kind, and never converts or registers one. If the group does not exist, `auto` creates a classic
/// group. The exception is a consumer that calls `subscribe` before it starts: it creates a subscription group, if
/// the brokers support those.
///
/// One of auto, classic, subscription, cooperative, multi_topic. Default: auto.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_settings_set_group_protocol(settings: Option<&cursus_settings_t>, value: Text<'_>) {
    cursus_settings_t::set_deferred(settings, "group_protocol", value);
}

/// The prefix of the member id. The consumer appends a random suffix, because the suffix that the broker adds can
/// be the same for two members.
///
/// Default: consumer.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_settings_set_consumer_id(settings: Option<&cursus_settings_t>, value: Text<'_>) {
    cursus_settings_t::set_deferred(settings, "consumer_id", value);
}

/// The fetch mode. `auto` and `polling` both send fetch requests. `streaming` has the broker push records within
/// a millisecond, on one connection per partition. It still polls on a backlog, after a stream fails, and for
/// partitions beyond `max_streams_per_broker`. Deleting or truncating a streamed topic can crash the broker. A
/// broker also checks a stream only when it opens, so for up to `metadata_refresh_ms` records can still arrive
/// after a permission was withdrawn, or from a former leader, whose copy of binary records may be damaged.
///
/// One of auto, polling, streaming. Default: auto.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_settings_set_mode(settings: Option<&cursus_settings_t>, value: Text<'_>) {
    cursus_settings_t::set_deferred(settings, "mode", value);
}

/// Where to start if a partition has no committed offset. `earliest`: the oldest retained record. `latest`: the end
/// of the log, which a new group commits immediately. `error`: close the consumer with an error, unless the log is
/// empty. If a position is not in the log, as after retention, `earliest` and `latest` both continue at the oldest
/// record, and `error` fails unless the committed offset is 0. A partition that the topic gains after its group began
/// always starts at its oldest record.
///
/// One of earliest, latest, error. Default: earliest.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_settings_set_auto_offset_reset(settings: Option<&cursus_settings_t>, value: Text<'_>) {
    cursus_settings_t::set_deferred(settings, "auto_offset_reset", value);
}

/// The isolation level. `read_committed` hides open and aborted transactions; `read_uncommitted` returns the
/// raw log, which in a cluster can have records that are not replicated yet.
///
/// One of read_committed, read_uncommitted. Default: read_committed.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_settings_set_read_isolation(settings: Option<&cursus_settings_t>, value: Text<'_>) {
    cursus_settings_t::set_deferred(settings, "read_isolation", value);
}

/// Another way to set `commit_mode`: true means `auto`, and false means `manual`.
///
/// Not set by default.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_settings_set_enable_auto_commit(settings: Option<&cursus_settings_t>, value: bool) {
    cursus_settings_t::set_deferred(settings, "enable_auto_commit", value);
}

/// The interval between automatic commits, in milliseconds. For 30 seconds after a rebalance, commits are up
/// to 50 times as frequent, to limit duplicates if another rebalance follows.
///
/// From 10 to 3600000. Default: 5000.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_settings_set_auto_commit_interval_ms(settings: Option<&cursus_settings_t>, value: u64) {
    cursus_settings_t::set_deferred(settings, "auto_commit_interval_ms", value);
}

/// The interval between heartbeats, in milliseconds. For 30 seconds after a rebalance, heartbeats are up to 6
/// times as frequent, to detect the next rebalance sooner.
///
/// From 10 to 300000. Default: 3000.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_settings_set_heartbeat_interval_ms(settings: Option<&cursus_settings_t>, value: u64) {
    cursus_settings_t::set_deferred(settings, "heartbeat_interval_ms", value);
}

/// The session timeout configured on the brokers, in milliseconds. It must be at least three heartbeat
/// intervals. The consumer uses it to detect silent connections, and suspends delivery if no heartbeat
/// is confirmed for this long. It does not change when a broker expires a member.
///
/// From 100 to 3600000. Default: 10000.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_settings_set_expected_session_timeout_ms(settings: Option<&cursus_settings_t>, value: u64) {
    cursus_settings_t::set_deferred(settings, "expected_session_timeout_ms", value);
}

/// The maximum time between polls, in milliseconds, excluding time spent waiting in a poll or a commit.
/// If it is exceeded, the consumer leaves the group; the next poll raises an error once and rejoins. A record that
/// waits for its handler or acknowledgement for this long causes a warning, and makes the consumer not ready.
///
/// From 100 to 604800000. Default: 300000.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_settings_set_max_poll_interval_ms(settings: Option<&cursus_settings_t>, value: u64) {
    cursus_settings_t::set_deferred(settings, "max_poll_interval_ms", value);
}

/// The maximum number of records that one poll returns.
///
/// From 1 to 1000000. Default: 500.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_settings_set_max_poll_records(settings: Option<&cursus_settings_t>, value: u64) {
    cursus_settings_t::set_deferred(settings, "max_poll_records", value);
}

/// The maximum number of records per fetch. Fetches of large records shrink automatically. A broker that answers
/// within a millisecond is asked for at most 1,024, which costs it less CPU time. Current brokers cap the value
/// at 8,192.
///
/// From 1 to 100000. Default: 8192.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_settings_set_fetch_batch_size(settings: Option<&cursus_settings_t>, value: u64) {
    cursus_settings_t::set_deferred(settings, "fetch_batch_size", value);
}

/// The maximum time that a fetch waits for new records (long poll), in milliseconds. It is also the longest interval
/// between the checks that wake partitions without a long poll. A quiet topic is checked twice as often.
///
/// From 0 to 30000. Default: 500.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_settings_set_fetch_wait_ms(settings: Option<&cursus_settings_t>, value: u64) {
    cursus_settings_t::set_deferred(settings, "fetch_wait_ms", value);
}

/// The size of the prefetch buffer for all partitions, in bytes. Fetching stops while it is full
/// (backpressure). One frame may exceed it.
///
/// From 1 to 1099511627776. Default: 67108864.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_settings_set_max_buffered_bytes(settings: Option<&cursus_settings_t>, value: u64) {
    cursus_settings_t::set_deferred(settings, "max_buffered_bytes", value);
}

/// The maximum number of fetch connections per broker. Additional partitions share them.
/// The number can double while connections are being replaced, and the long polls of busy partitions can add two.
///
/// From 1 to 256. Default: 4.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_settings_set_max_connections_per_broker(settings: Option<&cursus_settings_t>, value: u64) {
    cursus_settings_t::set_deferred(settings, "max_connections_per_broker", value);
}

/// The maximum number of streams per broker, each with its own connection. Additional partitions use fetch
/// requests. By default, a broker accepts 1,000 connections in total.
///
/// From 1 to 1000. Default: 32.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_settings_set_max_streams_per_broker(settings: Option<&cursus_settings_t>, value: u64) {
    cursus_settings_t::set_deferred(settings, "max_streams_per_broker", value);
}

/// The timeout for opening a connection, in milliseconds.
///
/// From 10 to 600000. Default: 5000.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_settings_set_connect_timeout_ms(settings: Option<&cursus_settings_t>, value: u64) {
    cursus_settings_t::set_deferred(settings, "connect_timeout_ms", value);
}

/// The timeout for a response, in milliseconds, counted from the last byte received.
///
/// From 10 to 600000. Default: 10000.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_settings_set_request_timeout_ms(settings: Option<&cursus_settings_t>, value: u64) {
    cursus_settings_t::set_deferred(settings, "request_timeout_ms", value);
}

/// The delay before the first retry of a request to a broker, in milliseconds. It doubles with each failure, with
/// jitter.
///
/// From 1 to 60000. Default: 50.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_settings_set_retry_backoff_ms(settings: Option<&cursus_settings_t>, value: u64) {
    cursus_settings_t::set_deferred(settings, "retry_backoff_ms", value);
}

/// The maximum delay between retries of a request to a broker, in milliseconds.
///
/// From 1 to 600000. Default: 2000.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_settings_set_retry_backoff_max_ms(settings: Option<&cursus_settings_t>, value: u64) {
    cursus_settings_t::set_deferred(settings, "retry_backoff_max_ms", value);
}

/// The interval between checks for leader changes, truncated logs and unassigned partitions, in milliseconds.
///
/// From 100 to 3600000. Default: 10000.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_settings_set_metadata_refresh_ms(settings: Option<&cursus_settings_t>, value: u64) {
    cursus_settings_t::set_deferred(settings, "metadata_refresh_ms", value);
}

/// How long every reachable broker must report a topic as unknown before it counts as missing, in
/// milliseconds. If unset, that is 5 seconds, or longer while the cluster seems to be restarting.
///
/// From 0 to 3600000. Not set by default.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_settings_set_topic_missing_timeout_ms(settings: Option<&cursus_settings_t>, value: u64) {
    cursus_settings_t::set_deferred(settings, "topic_missing_timeout_ms", value);
}

/// Whether to connect with TLS. The consumer verifies each broker's certificate and host name.
///
/// Default: false.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_settings_set_tls(settings: Option<&cursus_settings_t>, value: bool) {
    cursus_settings_t::set_deferred(settings, "tls", value);
}

/// A PEM file with the CA or self-signed certificates to trust instead of the system's. Each new connection
/// rereads it, and also the client certificate and key.
///
/// Not set by default.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_settings_set_tls_ca_file(settings: Option<&cursus_settings_t>, value: Text<'_>) {
    cursus_settings_t::set_deferred(settings, "tls_ca_file", value);
}

/// A PEM file with the client certificate for mutual TLS. Requires `tls_key_file`.
///
/// Not set by default.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_settings_set_tls_cert_file(settings: Option<&cursus_settings_t>, value: Text<'_>) {
    cursus_settings_t::set_deferred(settings, "tls_cert_file", value);
}

/// A PEM file with the unencrypted private key of the client certificate.
///
/// Not set by default.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_settings_set_tls_key_file(settings: Option<&cursus_settings_t>, value: Text<'_>) {
    cursus_settings_t::set_deferred(settings, "tls_key_file", value);
}

/// The host name to verify in the brokers' certificates, if it differs from their address.
///
/// Not set by default.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_settings_set_tls_server_name(settings: Option<&cursus_settings_t>, value: Text<'_>) {
    cursus_settings_t::set_deferred(settings, "tls_server_name", value);
}

/// The minimum TLS version.
///
/// One of 1.2, 1.3. Default: 1.2.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_settings_set_tls_min_version(settings: Option<&cursus_settings_t>, value: Text<'_>) {
    cursus_settings_t::set_deferred(settings, "tls_min_version", value);
}

/// The user name for authentication. Requires `auth_token` or `auth_token_file`.
///
/// Not set by default.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_settings_set_principal(settings: Option<&cursus_settings_t>, value: Text<'_>) {
    cursus_settings_t::set_deferred(settings, "principal", value);
}

/// The authentication token, sent when a connection opens. `set_auth_token` replaces it for new connections.
///
/// Not set by default.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_settings_set_auth_token(settings: Option<&cursus_settings_t>, value: Text<'_>) {
    cursus_settings_t::set_deferred(settings, "auth_token", value);
}

/// A file that contains only the authentication token. Each new connection rereads it.
///
/// Not set by default.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_settings_set_auth_token_file(settings: Option<&cursus_settings_t>, value: Text<'_>) {
    cursus_settings_t::set_deferred(settings, "auth_token_file", value);
}

/// Whether to allow sending the token to remote hosts without `tls`, which exposes it to eavesdroppers.
///
/// Default: false.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_settings_set_send_token_unencrypted(settings: Option<&cursus_settings_t>, value: bool) {
    cursus_settings_t::set_deferred(settings, "send_token_unencrypted", value);
}

/// Protocol features that the brokers must support. If one is missing, the consumer closes with an error.
///
/// A comma-separated list. Not set by default.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_settings_set_required_features(settings: Option<&cursus_settings_t>, value: Text<'_>) {
    cursus_settings_t::set_deferred(settings, "required_features", value);
}

/// The compression of network traffic. It applies to requests and responses, and current brokers accept any choice.
/// For older brokers, it must equal their `compression_type`.
///
/// One of none, gzip, snappy, lz4. Default: none.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_settings_set_compression(settings: Option<&cursus_settings_t>, value: Text<'_>) {
    cursus_settings_t::set_deferred(settings, "compression", value);
}

/// The wire protocol version: `2` for current brokers, `1` for older ones. `auto` detects it with at most one
/// extra connection, and detects it again if the cluster is replaced.
///
/// One of auto, 1, 2. Default: auto.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_settings_set_wire_version(settings: Option<&cursus_settings_t>, value: Text<'_>) {
    cursus_settings_t::set_deferred(settings, "wire_version", value);
}

/// How you finish a record, so that it is committed. By default, pass each record to `ack` or `commit` before you
/// ask for more. `ack`: only `ack` does, and you may hold records meanwhile. `manual`: only `commit` does, and the
/// consumer commits nothing by itself. `auto`: asking for more records finishes the earlier ones, processed or not.
///
/// One of auto, manual, ack. Not set by default.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_settings_set_commit_mode(settings: Option<&cursus_settings_t>, value: Text<'_>) {
    cursus_settings_t::set_deferred(settings, "commit_mode", value);
}

/// The maximum number of bytes that one poll returns, as encoded by the broker. A larger record is returned
/// alone.
///
/// From 1 to 1099511627776. Default: 4194304.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_settings_set_max_poll_bytes(settings: Option<&cursus_settings_t>, value: u64) {
    cursus_settings_t::set_deferred(settings, "max_poll_bytes", value);
}

/// The topics of a `multi_topic` group as a glob with `*` and `?`, instead of a subscription. The broker expands it
/// once, when the group is registered, so topics created later are not read.
///
/// Not set by default.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_settings_set_topic_glob(settings: Option<&cursus_settings_t>, value: Text<'_>) {
    cursus_settings_t::set_deferred(settings, "topic_glob", value);
}

/// Fail instead of creating a group that does not exist, so that a mistyped name cannot replay a topic. The group
/// counts as missing after `topic_missing_timeout_ms`. Without this setting, the name `-` is refused, and so is one
/// with an unexpanded variable, such as `billing-$(STAGE)`.
///
/// Default: false.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_settings_set_require_existing_group(settings: Option<&cursus_settings_t>, value: bool) {
    cursus_settings_t::set_deferred(settings, "require_existing_group", value);
}

/// How long the application may take to finish and commit revoked or unsubscribed partitions, in milliseconds. After
/// that they are released anyway, because other members wait for them.
///
/// From 1 to 3600000. Default: 10000.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_settings_set_revocation_timeout_ms(settings: Option<&cursus_settings_t>, value: u64) {
    cursus_settings_t::set_deferred(settings, "revocation_timeout_ms", value);
}

/// Where to connect if a broker's advertised address is unreachable, as through a tunnel or a mapped port. Each
/// entry is `advertised=reachable`, such as `broker-1:9000=localhost:19001`, and applies to `brokers` too. TLS
/// verifies the advertised host. A standalone broker needs no entry.
///
/// A comma-separated list. Not set by default.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_settings_set_address_map(settings: Option<&cursus_settings_t>, value: Text<'_>) {
    cursus_settings_t::set_deferred(settings, "address_map", value);
}

/// Whether to stop after the records that existed when the consumer started. Once those are processed, the consumer
/// commits and closes as after `stop`, so loops and runs end. Later records are not delivered.
///
/// Default: false.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_settings_set_stop_at_end(settings: Option<&cursus_settings_t>, value: bool) {
    cursus_settings_t::set_deferred(settings, "stop_at_end", value);
}

/// The topics to read, instead of `topic`. It acts as a call of `subscribe` before the start, and requires
/// `group_id`. Several topics also need a `group_template` or a multi-topic group.
///
/// A comma-separated list. Not set by default.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_settings_set_topics(settings: Option<&cursus_settings_t>, value: Text<'_>) {
    cursus_settings_t::set_deferred(settings, "topics", value);
}
