"""Type hints for the consumer settings. Generated from the core's tables by `make generate`. Do not edit."""

from collections.abc import Sequence
from collections.abc import Set as AbstractSet
from os import PathLike
from typing import Literal, TypedDict


class OptionalSettings(TypedDict, total=False):
    """The optional keys of `ConsumerSettings`."""

    topic: str | None
    """The topic to read. Required without `group_id`; a group member may set `topics` or call `subscribe` instead.
    Not set by default.
    """
    group_id: str | None
    """The consumer group, whose members share the partitions. A classic group reads one topic. Without a group, the
    consumer reads the partitions passed to `assign` and cannot commit.
    Not set by default.
    """
    group_template: str | None
    """The name of each topic's group when reading several topics, such as `{group}.{topic}`. The placeholders stand for
    `group_id` and the topic. Each group has its own offsets. If it is set, the template is applied even if the consumer
    reads only one topic.
    Not set by default.
    """
    group_protocol: Literal["auto", "classic", "subscription", "cooperative", "multi_topic"] | None
    """The kind of group. `classic`: one topic, and every rebalance revokes all partitions. `cooperative`: one topic,
    and only moved partitions are revoked; joining makes the group cooperative permanently. `multi_topic`: a fixed set
    of topics; joining registers the group permanently, which can block the deletion of its topics. `subscription`:
    topics that can change; only the embedded test cluster supports it. `auto` joins an existing group of any kind, and
    never converts or registers one. If the group does not exist, `auto` creates a classic group. The exception is a
    consumer that calls `subscribe` before it starts: it creates a subscription group, if the brokers support those.
    `auto` by default.
    """
    consumer_id: str | None
    """The prefix of the member id. The consumer appends a random suffix, because the suffix that the broker adds can be
    the same for two members.
    `consumer` by default.
    """
    mode: Literal["auto", "polling", "streaming"] | None
    """The fetch mode. `auto` and `polling` both send fetch requests. `streaming` has the broker push records within a
    millisecond, on one connection per partition. It still polls on a backlog, after a stream fails, and for partitions
    beyond `max_streams_per_broker`. Deleting or truncating a streamed topic can crash the broker. A broker also checks
    a stream only when it opens, so for up to `metadata_refresh_ms` records can still arrive after a permission was
    withdrawn, or from a former leader, whose copy of binary records may be damaged.
    `auto` by default.
    """
    auto_offset_reset: Literal["earliest", "latest", "error"] | None
    """Where to start if a partition has no committed offset. `earliest`: the oldest retained record. `latest`: the end
    of the log, which a new group commits immediately. `error`: close the consumer with an error, unless the log is
    empty. If a position is not in the log, as after retention, `earliest` and `latest` both continue at the oldest
    record, and `error` fails unless the committed offset is 0. A partition that the topic gains after its group began
    always starts at its oldest record.
    `earliest` by default.
    """
    read_isolation: Literal["read_committed", "read_uncommitted"] | None
    """The isolation level. `read_committed` hides open and aborted transactions; `read_uncommitted` returns the raw
    log, which in a cluster can have records that are not replicated yet.
    `read_committed` by default.
    """
    enable_auto_commit: bool | None
    """Another way to set `commit_mode`: true means `auto`, and false means `manual`. False by default."""
    auto_commit_interval_ms: int | None
    """The interval between automatic commits, in milliseconds. For 30 seconds after a rebalance, commits are up to 50
    times as frequent, to limit duplicates if another rebalance follows.
    5000 by default; from 10 to 3600000.
    """
    heartbeat_interval_ms: int | None
    """The interval between heartbeats, in milliseconds. For 30 seconds after a rebalance, heartbeats are up to 6 times
    as frequent, to detect the next rebalance sooner.
    3000 by default; from 10 to 300000.
    """
    expected_session_timeout_ms: int | None
    """The session timeout configured on the brokers, in milliseconds. It must be at least three heartbeat intervals.
    The consumer uses it to detect silent connections, and suspends delivery if no heartbeat is confirmed for this long.
    It does not change when a broker expires a member.
    10000 by default; from 100 to 3600000.
    """
    max_poll_interval_ms: int | None
    """The maximum time between polls, in milliseconds, excluding time spent waiting in a poll or a commit. If it is
    exceeded, the consumer leaves the group; the next poll raises an error once and rejoins. A record that waits for its
    handler or acknowledgement for this long causes a warning, and makes the consumer not ready.
    300000 by default; from 100 to 604800000.
    """
    max_poll_records: int | None
    """The maximum number of records that one poll returns. 500 by default; from 1 to 1000000."""
    fetch_batch_size: int | None
    """The maximum number of records per fetch. Fetches of large records shrink automatically. A broker that answers
    within a millisecond is asked for at most 1,024, which costs it less CPU time. Current brokers cap the value at
    8,192.
    8192 by default; from 1 to 100000.
    """
    fetch_wait_ms: int | None
    """The maximum time that a fetch waits for new records (long poll), in milliseconds. It is also the longest interval
    between the checks that wake partitions without a long poll. A quiet topic is checked twice as often.
    500 by default; from 0 to 30000.
    """
    max_buffered_bytes: int | None
    """The size of the prefetch buffer for all partitions, in bytes. Fetching stops while it is full (backpressure). One
    frame may exceed it.
    67108864 by default; from 1 to 1099511627776.
    """
    max_connections_per_broker: int | None
    """The maximum number of fetch connections per broker. Additional partitions share them. The number can double while
    connections are being replaced, and the long polls of busy partitions can add two.
    4 by default; from 1 to 256.
    """
    max_streams_per_broker: int | None
    """The maximum number of streams per broker, each with its own connection. Additional partitions use fetch requests.
    By default, a broker accepts 1,000 connections in total.
    32 by default; from 1 to 1000.
    """
    connect_timeout_ms: int | None
    """The timeout for opening a connection, in milliseconds. 5000 by default; from 10 to 600000."""
    request_timeout_ms: int | None
    """The timeout for a response, in milliseconds, counted from the last byte received.
    10000 by default; from 10 to 600000.
    """
    retry_backoff_ms: int | None
    """The delay before the first retry of a request to a broker, in milliseconds. It doubles with each failure, with
    jitter.
    50 by default; from 1 to 60000.
    """
    retry_backoff_max_ms: int | None
    """The maximum delay between retries of a request to a broker, in milliseconds.
    2000 by default; from 1 to 600000.
    """
    metadata_refresh_ms: int | None
    """The interval between checks for leader changes, truncated logs and unassigned partitions, in milliseconds.
    10000 by default; from 100 to 3600000.
    """
    topic_missing_timeout_ms: int | None
    """How long every reachable broker must report a topic as unknown before it counts as missing, in milliseconds. If
    unset, that is 5 seconds, or longer while the cluster seems to be restarting.
    Not set by default; from 0 to 3600000.
    """
    tls: bool | None
    """Whether to connect with TLS. The consumer verifies each broker's certificate and host name. False by default."""
    tls_ca_file: str | PathLike[str] | None
    """A PEM file with the CA or self-signed certificates to trust instead of the system's. Each new connection rereads
    it, and also the client certificate and key.
    Not set by default.
    """
    tls_cert_file: str | PathLike[str] | None
    """A PEM file with the client certificate for mutual TLS. Requires `tls_key_file`. Not set by default."""
    tls_key_file: str | PathLike[str] | None
    """A PEM file with the unencrypted private key of the client certificate. Not set by default."""
    tls_server_name: str | None
    """The host name to verify in the brokers' certificates, if it differs from their address. Not set by default."""
    tls_min_version: Literal["1.2", "1.3"] | None
    """The minimum TLS version. `1.2` by default."""
    principal: str | None
    """The user name for authentication. Requires `auth_token` or `auth_token_file`. Not set by default."""
    auth_token: str | None
    """The authentication token, sent when a connection opens. `set_auth_token` replaces it for new connections.
    Not set by default.
    """
    auth_token_file: str | PathLike[str] | None
    """A file that contains only the authentication token. Each new connection rereads it. Not set by default."""
    send_token_unencrypted: bool | None
    """Whether to allow sending the token to remote hosts without `tls`, which exposes it to eavesdroppers.
    False by default.
    """
    required_features: Sequence[str] | str | None
    """Protocol features that the brokers must support. If one is missing, the consumer closes with an error.
    Not set by default.
    """
    compression: Literal["none", "gzip", "snappy", "lz4"] | None
    """The compression of network traffic. It applies to requests and responses, and current brokers accept any choice.
    For older brokers, it must equal their `compression_type`.
    `none` by default.
    """
    wire_version: Literal["auto", "1", "2", 1, 2] | None
    """The wire protocol version: `2` for current brokers, `1` for older ones. `auto` detects it with at most one extra
    connection, and detects it again if the cluster is replaced.
    `auto` by default.
    """
    commit_mode: Literal["auto", "manual", "ack"] | None
    """How you finish a record, so that it is committed. By default, pass each record to `ack` or `commit` before you
    ask for more. `ack`: only `ack` does, and you may hold records meanwhile. `manual`: only `commit` does, and the
    consumer commits nothing by itself. `auto`: asking for more records finishes the earlier ones, processed or not.
    Not set by default.
    """
    max_poll_bytes: int | None
    """The maximum number of bytes that one poll returns, as encoded by the broker. A larger record is returned alone.
    4194304 by default; from 1 to 1099511627776.
    """
    topic_glob: str | None
    """The topics of a `multi_topic` group as a glob with `*` and `?`, instead of a subscription. The broker expands it
    once, when the group is registered, so topics created later are not read.
    Not set by default.
    """
    require_existing_group: bool | None
    """Fail instead of creating a group that does not exist, so that a mistyped name cannot replay a topic. The group
    counts as missing after `topic_missing_timeout_ms`. Without this setting, the name `-` is refused, and so is one
    with an unexpanded variable, such as `billing-$(STAGE)`.
    False by default.
    """
    revocation_timeout_ms: int | None
    """How long the application may take to finish and commit revoked or unsubscribed partitions, in milliseconds. After
    that they are released anyway, because other members wait for them.
    10000 by default; from 1 to 3600000.
    """
    address_map: Sequence[str] | str | None
    """Where to connect if a broker's advertised address is unreachable, as through a tunnel or a mapped port. Each
    entry is `advertised=reachable`, such as `broker-1:9000=localhost:19001`, and applies to `brokers` too. TLS verifies
    the advertised host. A standalone broker needs no entry.
    Not set by default.
    """
    stop_at_end: bool | None
    """Whether to stop after the records that existed when the consumer started. Once those are processed, the consumer
    commits and closes as after `stop`, so loops and runs end. Later records are not delivered.
    False by default.
    """
    topics: Sequence[str] | AbstractSet[str] | str | None
    """The topics to read, instead of `topic`. It acts as a call of `subscribe` before the start, and requires
    `group_id`. Several topics also need a `group_template` or a multi-topic group.
    Not set by default.
    """
    concurrency: int | None
    """The option `concurrency` of each run that does not pass it. The maximum number of handler calls that run at the
    same time. Each running call occupies one slot.
    Default: 1, or 16 if `ordering` is given.
    """
    ordering: Literal["partition", "key", "none"] | None
    """The option `ordering` of each run that does not pass it. Which records are handled one at a time and in offset
    order. `partition`: all records of a partition. `key`: the records of a partition that have the same key, where
    records without a key count as one key. `none`: any records may be handled concurrently. The order holds within an
    assignment.
    Default: `partition`.
    """
    max_retries: int | None
    """The option `max_retries` of each run that does not pass it. How many times a failed handler call is retried. A
    retry delays only its own key or partition.
    Default: 0, or 3 with a dead-letter topic or a failure callback.
    """
    handler_retry_backoff_ms: int | None
    """The option `retry_backoff` of each run that does not pass it, in milliseconds. The delay before the first retry
    of a handler call. It doubles with each retry, and jitter shortens it by up to half.
    Default: 100 ms.
    """
    handler_max_retry_backoff_ms: int | None
    """The option `max_retry_backoff` of each run that does not pass it, in milliseconds. The longest delay before the
    retry of a handler call.
    Default: 10 s, or the first delay if that is longer.
    """
    handler_timeout_ms: int | None
    """The option `handler_timeout` of each run that does not pass it, in milliseconds. The time after which a handler
    call is cancelled and counts as failed. It must be shorter than `max_poll_interval_ms`. A thread or a promise is not
    interrupted, so the handler must check for cancellation. In asyncio and Node, the timer pauses while the event loop
    is blocked. If other calls keep finishing, a call is still cancelled within twice this time.
    Default: no timeout.
    """
    max_pending: int | None
    """The option `max_pending` of each run that does not pass it. How many records handlers may run ahead in a
    partition, counted from its first unfinished record. Later records that have finished count too. If that record is
    stuck, the partition's delivery stops at this limit.
    At most 4,000,000. Default: 1,000 with partition ordering and no output topic, and 10,000 otherwise, or more if the
    batch size or the concurrency needs it.
    """
    dead_letter_topic: str | None
    """The option `dead_letter_topic` of each run that does not pass it. The topic that receives a record after its last
    failed attempt, so that the run continues. The record is committed once the brokers have stored that copy. A failure
    callback is called before the write. The topic must exist, and the consumer must be allowed to read and write it,
    but must not subscribe to it.
    Default: none.
    """
    max_consecutive_failures: int | None
    """The option `max_consecutive_failures` of each run that does not pass it. How many adjacent records or batches of
    a partition may go to the dead-letter topic or the failure callback. The next one ends the run. 0 means no limit. It
    replaces the default of `max_failure_ratio`.
    Default: none.
    """
    split_on_failure: bool | None
    """The option `split_on_failure` of each run that does not pass it. Whether to halve a batch after its last failed
    attempt, and each half that fails, until the bad records are alone. The handler then receives good records more than
    once. A batch with more records than `max_failures_per_minute` allows is split anyway. This also halves a batch that
    has waited for `max_poll_interval_ms` after a default outage. It has no effect on a handler for single records.
    Default: false, or true with a dead-letter topic or a failure callback.
    """
    max_failures_per_minute: int | None
    """The option `max_failures_per_minute` of each run that does not pass it. How many records the run may give up
    within any minute, besides those that `max_failure_ratio` allows. Beyond this limit, a failed record waits and is
    retried. Without a dead-letter topic and a failure callback, the limit is 0. It replaces the default of
    `max_failure_ratio`. Without a ratio, it does not count permanent failures.
    Default: 10 with a failure ratio, and otherwise no limit.
    """
    max_calls_per_second: float | None
    """The option `max_calls_per_second` of each run that does not pass it. How many handler calls the whole run may
    start per second, retries included. The calls are evenly spaced. A batch counts as one call.
    Default: no limit.
    """
    max_failure_ratio: float | None
    """The option `max_failure_ratio` of each run that does not pass it. How many records the run may give up for each
    one that it handles. The run saves unused allowance for up to 20 records, and starts with that much. A topic cannot
    use what another has earned. Beyond it, `max_failures_per_minute` applies.
    At most 1. Default: 0.25 with a dead-letter topic or a failure callback, unless `max_failures_per_minute` or
    `max_consecutive_failures` is given.
    """
    assume_outage_for_ms: int | None
    """The option `assume_outage_for` of each run that does not pass it, in milliseconds. How long the run may assume an
    outage that no error is classified as, such as 300 s. 0 turns this off. It assumes one once six of a topic's records
    have had an unclassified error or a timeout with few successes between them, until the topic handles ten records in
    a row. Meanwhile a record that has failed its last attempt waits and is retried, unless its failure is permanent. If
    both the argument and the setting are given, the shorter applies.
    Default: no outage is assumed.
    """
    output_topic: Sequence[str] | str | None
    """The option `output_topic` of each run that does not pass it. The topic that receives the handler's results. A
    record is committed once the brokers have stored its outputs. Several topics are separated by commas, and the first
    is the default. Each must exist, and the consumer must be allowed to read and write it, but must not subscribe to
    it.
    Default: none.
    """
    output_replication_check: bool | None
    """The option `output_replication_check` of each run that does not pass it. Whether an output that a cluster's
    replication would damage fails its record, such as one that is not UTF-8. Turn it off only for brokers whose
    replication has been repaired. It has no effect on a standalone broker.
    Default: true.
    """
    exactly_once: bool | None
    """The option `exactly_once` of each run that does not pass it. Whether the brokers deduplicate the outputs, so that
    each is stored once even after a crash. The same input must give the same topics and keys. It needs `output_topic`,
    a group, Wire v2 and a handler for single records, and refuses seeks.
    Default: false.
    """


class ConsumerSettings(OptionalSettings):
    """The keyword arguments of `Consumer`, as a typed dictionary."""

    brokers: Sequence[str] | str
    """The bootstrap brokers, as one or more `host:port` addresses. The consumer discovers the rest of the cluster."""
