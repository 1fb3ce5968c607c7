"""A consumer's settings as types. Generated from the core's tables by `make generate`: change those instead."""

from collections.abc import Sequence
from os import PathLike
from typing import Literal, TypedDict


class OptionalSettings(TypedDict, total=False):
    """What of `ConsumerSettings` may be left out."""

    topic: str | None
    """The topic to read. Without one a member of a group reads nothing until it subscribes to a topic. Who has no group
    needs one, and reads no other.
    Not given by default.
    """
    group_id: str | None
    """The consumer group: its members share the partitions. A group reads one topic, unless it is a `subscription`
    group (see `group_protocol`). Without one the consumer reads what it assigns to itself, and commits nothing.
    Not given by default.
    """
    group_template: str | None
    """What the group of each topic is called, where a consumer reads several: `{group}.{topic}`, with `group_id` and
    the topic's name in those places. A group reads one topic, so each topic needs one of its own, which begins where it
    has committed itself. Where it is set, it is so for a single topic too.
    Not given by default.
    """
    group_protocol: Literal["auto", "classic", "subscription"] | None
    """How the group shares out partitions. `classic` is the protocol that all brokers have: a group reads one topic,
    and each change takes all partitions away and gives them anew. With `subscription` a group reads all topics that its
    members subscribe to, and a change takes away only what another member gets; brokers have to offer
    `subscription_groups_v1`. `auto` is `subscription` where they do, `subscribe` was called before the consumer began,
    and there is no `group_template`, unless there is such a group already that is `classic`.
    `auto` by default.
    """
    consumer_id: str | None
    """The base of this member's id. A random suffix is always added, since the broker's own four digits can collide.
    `consumer` by default.
    """
    mode: Literal["auto", "polling", "streaming"] | None
    """How to read: `polling` asks for records, which brokers answer fastest where there are many. `streaming` has them
    sent, on a connection per partition, which is soonest and costs least where there are few. `auto` asks until it has
    caught up, and has the rest sent. What is promised is the same.
    `auto` by default.
    """
    auto_offset_reset: Literal["earliest", "latest", "error"] | None
    """Where to start on a partition for which the group has committed nothing, or whose next record is no longer kept:
    `earliest` is the earliest record kept, `latest` what is written from now on (committed at once, so that nothing
    written later is missed), and `error` closes the consumer with an error (an empty log excepted, where there is
    nothing to miss).
    `earliest` by default.
    """
    read_isolation: Literal["read_committed", "read_uncommitted"] | None
    """What to see: `read_committed` hides open and aborted transactions, `read_uncommitted` shows the raw log.
    `read_committed` by default.
    """
    enable_auto_commit: bool | None
    """Whether each poll marks the previous records as processed, to be committed periodically and at close. Prefer
    `commit_mode`, which sets this too.
    True by default.
    """
    auto_commit_interval_ms: int | None
    """How often to commit automatically, in milliseconds. For 30 seconds after a rebalance up to 50 times as often,
    since what is not committed when the next one comes is done twice.
    5000 by default; from 10 to 3600000.
    """
    heartbeat_interval_ms: int | None
    """How often to tell the coordinator that this member is alive, in milliseconds. For 30 seconds after a rebalance up
    to 6 times as often, since that is how it hears of the next one.
    3000 by default; from 10 to 300000.
    """
    expected_session_timeout_ms: int | None
    """After how long without a heartbeat the broker expires a member, in milliseconds. The broker owns the real value;
    this one only checks that heartbeats come at least three times as often.
    10000 by default; from 100 to 3600000.
    """
    max_poll_interval_ms: int | None
    """The longest time between two polls, in milliseconds. Where it passes, the member leaves its group, so that others
    read what it doesn't; the next poll raises an error once and joins again. A poll that waits may wait for ever.
    300000 by default; from 100 to 604800000.
    """
    max_poll_records: int | None
    """The most records that one poll returns. 500 by default; from 1 to 1000000."""
    fetch_batch_size: int | None
    """The most records in one fetch. Batches of large records shrink automatically. Wire v2 caps the value at 8,192.
    8192 by default; from 1 to 100000.
    """
    fetch_wait_ms: int | None
    """How long a read of an empty partition may wait for a record before it asks again, in milliseconds.
    500 by default; from 0 to 30000.
    """
    max_buffered_bytes: int | None
    """The most bytes fetched and not yet returned by poll, over all partitions. One frame may always exceed it.
    67108864 by default; from 1 to 1099511627776.
    """
    max_connections_per_broker: int | None
    """The most connections for reading to one broker. Partitions beyond it share connections.
    4 by default; from 1 to 256.
    """
    max_streams_per_broker: int | None
    """The most streams from one broker, each on a connection of its own. Partitions beyond it are read by requests. A
    broker takes 1,000 connections from all its clients together.
    32 by default; from 1 to 1000.
    """
    connect_timeout_ms: int | None
    """How long to wait for a connection, in milliseconds. 5000 by default; from 10 to 600000."""
    request_timeout_ms: int | None
    """How long to wait for the answer to a request, in milliseconds. 10000 by default; from 10 to 600000."""
    retry_backoff_ms: int | None
    """The first pause before something that failed is tried again, in milliseconds. It doubles, with jitter.
    50 by default; from 1 to 60000.
    """
    retry_backoff_max_ms: int | None
    """The longest pause between two tries, in milliseconds. 2000 by default; from 1 to 600000."""
    metadata_refresh_ms: int | None
    """How often to look for leaders that changed, logs that end before the position, and partitions that nobody reads,
    in milliseconds.
    10000 by default; from 100 to 3600000.
    """
    topic_missing_timeout_ms: int | None
    """For how long every reachable broker must deny the topic before it counts as missing, in milliseconds.
    5000 by default; from 0 to 3600000.
    """
    tls: bool | None
    """Whether to talk to brokers over TLS. Each has to prove that it is the host it was asked for, by a certificate of
    an authority that this system trusts.
    False by default.
    """
    tls_ca_file: str | PathLike[str] | None
    """A file in PEM with the authorities to trust instead of the system's, or with the certificate of a broker that
    signed its own. It is read again for each connection, as are the two below.
    Not given by default.
    """
    tls_cert_file: str | PathLike[str] | None
    """A file in PEM with a certificate of ours, where brokers ask for one. `tls_key_file` belongs to it.
    Not given by default.
    """
    tls_key_file: str | PathLike[str] | None
    """A file in PEM with the private key of that certificate, without a password. Not given by default."""
    tls_server_name: str | None
    """The name that the brokers' certificates are for, where that isn't the host by which they are reached.
    Not given by default.
    """
    tls_min_version: Literal["1.2", "1.3"] | None
    """The oldest version of TLS to accept. `1.2` by default."""
    principal: str | None
    """Who this is to the brokers, where they ask. A token belongs to it: `auth_token` or `auth_token_file`.
    Not given by default.
    """
    auth_token: str | None
    """The token that proves it. It is sent at the beginning of each connection; `set_auth_token` changes it for those
    to come.
    Not given by default.
    """
    auth_token_file: str | PathLike[str] | None
    """A file with the token, and nothing else. It is read again for each connection. Not given by default."""
    send_token_unencrypted: bool | None
    """Whether the token may be sent to other machines without `tls`, where everybody on the way can read it.
    False by default.
    """
    required_features: Sequence[str] | str | None
    """Features of the protocol without which this consumer shouldn't run. Where the brokers lack one, it closes with an
    error.
    Not given by default.
    """
    compression: Literal["none", "gzip", "snappy", "lz4"] | None
    """The compression of network traffic. With Wire v2 any choice works, and applies to requests and responses. With
    Wire v1 it must equal the brokers' `compression_type`, and applies to requests only.
    `none` by default.
    """
    wire_version: Literal["auto", "1", "2", 1, 2] | None
    """The wire protocol version: `2` for current brokers, `1` for older ones. `auto` detects it with at most one extra
    connection, and detects it again if the cluster is replaced.
    `auto` by default.
    """
    commit_mode: Literal["auto", "manual", "ack"] | None
    """How records become committed. `auto`: each poll or loop step marks the previous records as processed. `manual`:
    only `commit` commits. `ack`: only records passed to `ack` are ever committed, periodically, at close and by
    `commit`. If unset, `enable_auto_commit` decides, and without auto-commit the first `ack` limits `commit()` to
    acknowledged records.
    Not given by default.
    """
    max_poll_bytes: int | None
    """The most bytes that one poll returns, counted as encoded by the broker. A larger record is returned alone.
    4194304 by default; from 1 to 1099511627776.
    """


class ConsumerSettings(OptionalSettings):
    """The keyword arguments of `Consumer`, for those who put them together first."""

    brokers: Sequence[str] | str
    """Where to find the cluster first: `host:port` of one or more brokers. The others are learned from them."""
