//! The settings' own functions. Generated from the core's tables by `make generate`: change those instead.

use cursus_c_pointers::Text;

use crate::settings::cursus_settings_t;

/// Where to find the cluster first: `host:port` of one or more brokers. The others are learned from them.
///
/// Several with commas between. It must be given.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_settings_set_brokers(settings: Option<&cursus_settings_t>, value: Text<'_>) {
    cursus_settings_t::keep(settings, "brokers", value);
}

/// The topic to read. Without one a member of a group reads nothing until it subscribes to a topic. Who has no group needs one, and
/// reads no other.
///
/// Not given by default.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_settings_set_topic(settings: Option<&cursus_settings_t>, value: Text<'_>) {
    cursus_settings_t::keep(settings, "topic", value);
}

/// The consumer group: its members share the partitions. A group reads one topic, unless it is a `subscription` group (see
/// `group_protocol`). Without one the consumer reads what it assigns to itself, and commits nothing.
///
/// Not given by default.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_settings_set_group_id(settings: Option<&cursus_settings_t>, value: Text<'_>) {
    cursus_settings_t::keep(settings, "group_id", value);
}

/// What the group of each topic is called, where a consumer reads several: `{group}.{topic}`, with `group_id` and the topic's name
/// in those places. A group reads one topic, so each topic needs one of its own, which begins where it has committed itself. Where it
/// is set, it is so for a single topic too.
///
/// Not given by default.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_settings_set_group_template(settings: Option<&cursus_settings_t>, value: Text<'_>) {
    cursus_settings_t::keep(settings, "group_template", value);
}

/// How the group shares out partitions. `classic` is the protocol that all brokers have: a group reads one topic, and each change
/// takes all partitions away and gives them anew. With `subscription` a group reads all topics that its members subscribe to, and a
/// change takes away only what another member gets; brokers have to offer `subscription_groups_v1`. `auto` is `subscription` where they
/// do, `subscribe` was called before the consumer began, and there is no `group_template`, unless there is such a group already
/// that is `classic`.
///
/// One of auto, classic, subscription. By default auto.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_settings_set_group_protocol(settings: Option<&cursus_settings_t>, value: Text<'_>) {
    cursus_settings_t::keep(settings, "group_protocol", value);
}

/// The base of this member's id. A random suffix is always added, since the broker's own four digits can collide.
///
/// By default consumer.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_settings_set_consumer_id(settings: Option<&cursus_settings_t>, value: Text<'_>) {
    cursus_settings_t::keep(settings, "consumer_id", value);
}

/// How to read: `polling` asks for records, which brokers answer fastest where there are many. `streaming` has them sent, on a
/// connection per partition, which is soonest and costs least where there are few. `auto` asks until it has caught up, and has
/// the rest sent. What is promised is the same.
///
/// One of auto, polling, streaming. By default auto.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_settings_set_mode(settings: Option<&cursus_settings_t>, value: Text<'_>) {
    cursus_settings_t::keep(settings, "mode", value);
}

/// Where to start on a partition for which the group has committed nothing, or whose next record is no longer kept:
/// `earliest` is the earliest record kept, `latest` what is written from now on (committed at once, so that nothing
/// written later is missed), and `error` closes the consumer with an error (an empty log excepted, where there is
/// nothing to miss).
///
/// One of earliest, latest, error. By default earliest.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_settings_set_auto_offset_reset(settings: Option<&cursus_settings_t>, value: Text<'_>) {
    cursus_settings_t::keep(settings, "auto_offset_reset", value);
}

/// What to see: `read_committed` hides open and aborted transactions, `read_uncommitted` shows the raw log.
///
/// One of read_committed, read_uncommitted. By default read_committed.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_settings_set_read_isolation(settings: Option<&cursus_settings_t>, value: Text<'_>) {
    cursus_settings_t::keep(settings, "read_isolation", value);
}

/// Whether each poll marks the previous records as processed, to be committed periodically and at close. Prefer `commit_mode`,
/// which sets this too.
///
/// By default true.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_settings_set_enable_auto_commit(settings: Option<&cursus_settings_t>, value: bool) {
    cursus_settings_t::keep(settings, "enable_auto_commit", value);
}

/// How often to commit automatically, in milliseconds. For 30 seconds after a rebalance up to 50 times as often, since what is not
/// committed when the next one comes is done twice.
///
/// From 10 to 3600000. By default 5000.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_settings_set_auto_commit_interval_ms(settings: Option<&cursus_settings_t>, value: u64) {
    cursus_settings_t::keep(settings, "auto_commit_interval_ms", value);
}

/// How often to tell the coordinator that this member is alive, in milliseconds. For 30 seconds after a rebalance up to 6 times as
/// often, since that is how it hears of the next one.
///
/// From 10 to 300000. By default 3000.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_settings_set_heartbeat_interval_ms(settings: Option<&cursus_settings_t>, value: u64) {
    cursus_settings_t::keep(settings, "heartbeat_interval_ms", value);
}

/// After how long without a heartbeat the broker expires a member, in milliseconds. The broker owns the real value;
/// this one only checks that heartbeats come at least three times as often.
///
/// From 100 to 3600000. By default 10000.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_settings_set_expected_session_timeout_ms(settings: Option<&cursus_settings_t>, value: u64) {
    cursus_settings_t::keep(settings, "expected_session_timeout_ms", value);
}

/// The longest time between two polls, in milliseconds. Where it passes, the member leaves its group, so that others read
/// what it doesn't; the next poll raises an error once and joins again. A poll that waits may wait for ever.
///
/// From 100 to 604800000. By default 300000.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_settings_set_max_poll_interval_ms(settings: Option<&cursus_settings_t>, value: u64) {
    cursus_settings_t::keep(settings, "max_poll_interval_ms", value);
}

/// The most records that one poll returns.
///
/// From 1 to 1000000. By default 500.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_settings_set_max_poll_records(settings: Option<&cursus_settings_t>, value: u64) {
    cursus_settings_t::keep(settings, "max_poll_records", value);
}

/// The most records in one fetch. Batches of large records shrink automatically. Wire v2 caps the value at 8,192.
///
/// From 1 to 100000. By default 8192.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_settings_set_fetch_batch_size(settings: Option<&cursus_settings_t>, value: u64) {
    cursus_settings_t::keep(settings, "fetch_batch_size", value);
}

/// How long a read of an empty partition may wait for a record before it asks again, in milliseconds.
///
/// From 0 to 30000. By default 500.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_settings_set_fetch_wait_ms(settings: Option<&cursus_settings_t>, value: u64) {
    cursus_settings_t::keep(settings, "fetch_wait_ms", value);
}

/// The most bytes fetched and not yet returned by poll, over all partitions. One frame may always exceed it.
///
/// From 1 to 1099511627776. By default 67108864.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_settings_set_max_buffered_bytes(settings: Option<&cursus_settings_t>, value: u64) {
    cursus_settings_t::keep(settings, "max_buffered_bytes", value);
}

/// The most connections for reading to one broker. Partitions beyond it share connections.
///
/// From 1 to 256. By default 4.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_settings_set_max_connections_per_broker(settings: Option<&cursus_settings_t>, value: u64) {
    cursus_settings_t::keep(settings, "max_connections_per_broker", value);
}

/// The most streams from one broker, each on a connection of its own. Partitions beyond it are read by requests. A broker takes 1,000 connections
/// from all its clients together.
///
/// From 1 to 1000. By default 32.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_settings_set_max_streams_per_broker(settings: Option<&cursus_settings_t>, value: u64) {
    cursus_settings_t::keep(settings, "max_streams_per_broker", value);
}

/// How long to wait for a connection, in milliseconds.
///
/// From 10 to 600000. By default 5000.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_settings_set_connect_timeout_ms(settings: Option<&cursus_settings_t>, value: u64) {
    cursus_settings_t::keep(settings, "connect_timeout_ms", value);
}

/// How long to wait for the answer to a request, in milliseconds.
///
/// From 10 to 600000. By default 10000.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_settings_set_request_timeout_ms(settings: Option<&cursus_settings_t>, value: u64) {
    cursus_settings_t::keep(settings, "request_timeout_ms", value);
}

/// The first pause before something that failed is tried again, in milliseconds. It doubles, with jitter.
///
/// From 1 to 60000. By default 50.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_settings_set_retry_backoff_ms(settings: Option<&cursus_settings_t>, value: u64) {
    cursus_settings_t::keep(settings, "retry_backoff_ms", value);
}

/// The longest pause between two tries, in milliseconds.
///
/// From 1 to 600000. By default 2000.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_settings_set_retry_backoff_max_ms(settings: Option<&cursus_settings_t>, value: u64) {
    cursus_settings_t::keep(settings, "retry_backoff_max_ms", value);
}

/// How often to look for leaders that changed, logs that end before the position, and partitions that nobody reads, in
/// milliseconds.
///
/// From 100 to 3600000. By default 10000.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_settings_set_metadata_refresh_ms(settings: Option<&cursus_settings_t>, value: u64) {
    cursus_settings_t::keep(settings, "metadata_refresh_ms", value);
}

/// For how long every reachable broker must deny the topic before it counts as missing, in milliseconds.
///
/// From 0 to 3600000. By default 5000.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_settings_set_topic_missing_timeout_ms(settings: Option<&cursus_settings_t>, value: u64) {
    cursus_settings_t::keep(settings, "topic_missing_timeout_ms", value);
}

/// Whether to talk to brokers over TLS. Each has to prove that it is the host it was asked for, by a certificate of an authority that
/// this system trusts.
///
/// By default false.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_settings_set_tls(settings: Option<&cursus_settings_t>, value: bool) {
    cursus_settings_t::keep(settings, "tls", value);
}

/// A file in PEM with the authorities to trust instead of the system's, or with the certificate of a broker that signed its own. It is
/// read again for each connection, as are the two below.
///
/// Not given by default.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_settings_set_tls_ca_file(settings: Option<&cursus_settings_t>, value: Text<'_>) {
    cursus_settings_t::keep(settings, "tls_ca_file", value);
}

/// A file in PEM with a certificate of ours, where brokers ask for one. `tls_key_file` belongs to it.
///
/// Not given by default.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_settings_set_tls_cert_file(settings: Option<&cursus_settings_t>, value: Text<'_>) {
    cursus_settings_t::keep(settings, "tls_cert_file", value);
}

/// A file in PEM with the private key of that certificate, without a password.
///
/// Not given by default.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_settings_set_tls_key_file(settings: Option<&cursus_settings_t>, value: Text<'_>) {
    cursus_settings_t::keep(settings, "tls_key_file", value);
}

/// The name that the brokers' certificates are for, where that isn't the host by which they are reached.
///
/// Not given by default.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_settings_set_tls_server_name(settings: Option<&cursus_settings_t>, value: Text<'_>) {
    cursus_settings_t::keep(settings, "tls_server_name", value);
}

/// The oldest version of TLS to accept.
///
/// One of 1.2, 1.3. By default 1.2.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_settings_set_tls_min_version(settings: Option<&cursus_settings_t>, value: Text<'_>) {
    cursus_settings_t::keep(settings, "tls_min_version", value);
}

/// Who this is to the brokers, where they ask. A token belongs to it: `auth_token` or `auth_token_file`.
///
/// Not given by default.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_settings_set_principal(settings: Option<&cursus_settings_t>, value: Text<'_>) {
    cursus_settings_t::keep(settings, "principal", value);
}

/// The token that proves it. It is sent at the beginning of each connection; `set_auth_token` changes it for those to come.
///
/// Not given by default.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_settings_set_auth_token(settings: Option<&cursus_settings_t>, value: Text<'_>) {
    cursus_settings_t::keep(settings, "auth_token", value);
}

/// A file with the token, and nothing else. It is read again for each connection.
///
/// Not given by default.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_settings_set_auth_token_file(settings: Option<&cursus_settings_t>, value: Text<'_>) {
    cursus_settings_t::keep(settings, "auth_token_file", value);
}

/// Whether the token may be sent to other machines without `tls`, where everybody on the way can read it.
///
/// By default false.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_settings_set_send_token_unencrypted(settings: Option<&cursus_settings_t>, value: bool) {
    cursus_settings_t::keep(settings, "send_token_unencrypted", value);
}

/// Features of the protocol without which this consumer shouldn't run. Where the brokers lack one, it closes with an error.
///
/// Several with commas between. Not given by default.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_settings_set_required_features(settings: Option<&cursus_settings_t>, value: Text<'_>) {
    cursus_settings_t::keep(settings, "required_features", value);
}

/// The compression of network traffic. With Wire v2 any choice works, and applies to requests and responses. With Wire v1 it must
/// equal the brokers' `compression_type`, and applies to requests only.
///
/// One of none, gzip, snappy, lz4. By default none.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_settings_set_compression(settings: Option<&cursus_settings_t>, value: Text<'_>) {
    cursus_settings_t::keep(settings, "compression", value);
}

/// The wire protocol version: `2` for current brokers, `1` for older ones. `auto` detects it with at most one extra connection, and
/// detects it again if the cluster is replaced.
///
/// One of auto, 1, 2. By default auto.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_settings_set_wire_version(settings: Option<&cursus_settings_t>, value: Text<'_>) {
    cursus_settings_t::keep(settings, "wire_version", value);
}

/// How records become committed. `auto`: each poll or loop step marks the previous records as processed. `manual`: only `commit`
/// commits. `ack`: only records passed to `ack` are ever committed, periodically, at close and by `commit`. If unset,
/// `enable_auto_commit` decides, and without auto-commit the first `ack` limits `commit()` to acknowledged records.
///
/// One of auto, manual, ack. Not given by default.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_settings_set_commit_mode(settings: Option<&cursus_settings_t>, value: Text<'_>) {
    cursus_settings_t::keep(settings, "commit_mode", value);
}

/// The most bytes that one poll returns, counted as encoded by the broker. A larger record is returned alone.
///
/// From 1 to 1099511627776. By default 4194304.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_settings_set_max_poll_bytes(settings: Option<&cursus_settings_t>, value: u64) {
    cursus_settings_t::keep(settings, "max_poll_bytes", value);
}
