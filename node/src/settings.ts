/**
 * A consumer's settings. Generated from the core's tables by `make generate`: change those instead.
 *
 * @module
 */

/** What a `Consumer` is made with. */
export interface ConsumerSettings {
  /** Where to find the cluster first: `host:port` of one or more brokers. The others are learned from them. */
  readonly brokers: readonly string[] | string
  /**
   * The topic to read. Without one a member of a group reads nothing until it subscribes to a topic. Who has no group needs one,
   * and reads no other. Not given by default.
   */
  readonly topic?: string | null | undefined
  /**
   * The consumer group: its members share the partitions. A group reads one topic, unless it is a `subscription` group (see
   * `groupProtocol`). Without one the consumer reads what it assigns to itself, and commits nothing. Not given by default.
   */
  readonly groupId?: string | null | undefined
  /**
   * What the group of each topic is called, where a consumer reads several: `{group}.{topic}`, with `groupId` and the topic's
   * name in those places. A group reads one topic, so each topic needs one of its own, which begins where it has committed
   * itself. Where it is set, it is so for a single topic too. Not given by default.
   */
  readonly groupTemplate?: string | null | undefined
  /**
   * How the group shares out partitions. `classic` is the protocol that all brokers have: a group reads one topic, and each
   * change takes all partitions away and gives them anew. With `subscription` a group reads all topics that its members subscribe
   * to, and a change takes away only what another member gets; brokers have to offer `subscription_groups_v1`. `auto` is
   * `subscription` where they do, `subscribe` was called before the consumer began, and there is no `groupTemplate`, unless there
   * is such a group already that is `classic`. `auto` by default.
   */
  readonly groupProtocol?: 'auto' | 'classic' | 'subscription' | null | undefined
  /**
   * The base of this member's id. A random suffix is always added, since the broker's own four digits can collide. `consumer` by
   * default.
   */
  readonly consumerId?: string | null | undefined
  /**
   * How to read: `polling` asks for records, which brokers answer fastest where there are many. `streaming` has them sent, on a
   * connection per partition, which is soonest and costs least where there are few. `auto` asks until it has caught up, and has
   * the rest sent. What is promised is the same. `auto` by default.
   */
  readonly mode?: 'auto' | 'polling' | 'streaming' | null | undefined
  /**
   * Where to start on a partition for which the group has committed nothing, or whose next record is no longer kept: `earliest`
   * is the earliest record kept, `latest` what is written from now on (committed at once, so that nothing written later is
   * missed), and `error` closes the consumer with an error (an empty log excepted, where there is nothing to miss). `earliest` by
   * default.
   */
  readonly autoOffsetReset?: 'earliest' | 'latest' | 'error' | null | undefined
  /**
   * What to see: `read_committed` hides open and aborted transactions, `read_uncommitted` shows the raw log. `read_committed` by
   * default.
   */
  readonly readIsolation?: 'read_committed' | 'read_uncommitted' | null | undefined
  /**
   * Whether each poll marks the previous records as processed, to be committed periodically and at close. Prefer `commitMode`,
   * which sets this too. `true` by default.
   */
  readonly enableAutoCommit?: boolean | null | undefined
  /**
   * How often to commit automatically, in milliseconds. For 30 seconds after a rebalance up to 50 times as often, since what is
   * not committed when the next one comes is done twice. 5000 by default; from 10 to 3600000.
   */
  readonly autoCommitIntervalMs?: number | null | undefined
  /**
   * How often to tell the coordinator that this member is alive, in milliseconds. For 30 seconds after a rebalance up to 6 times
   * as often, since that is how it hears of the next one. 3000 by default; from 10 to 300000.
   */
  readonly heartbeatIntervalMs?: number | null | undefined
  /**
   * After how long without a heartbeat the broker expires a member, in milliseconds. The broker owns the real value; this one
   * only checks that heartbeats come at least three times as often. 10000 by default; from 100 to 3600000.
   */
  readonly expectedSessionTimeoutMs?: number | null | undefined
  /**
   * The longest time between two polls, in milliseconds. Where it passes, the member leaves its group, so that others read what
   * it doesn't; the next poll raises an error once and joins again. A poll that waits may wait for ever. 300000 by default; from
   * 100 to 604800000.
   */
  readonly maxPollIntervalMs?: number | null | undefined
  /** The most records that one poll returns. 500 by default; from 1 to 1000000. */
  readonly maxPollRecords?: number | null | undefined
  /**
   * The most records in one fetch. Batches of large records shrink automatically. Wire v2 caps the value at 8,192. 8192 by
   * default; from 1 to 100000.
   */
  readonly fetchBatchSize?: number | null | undefined
  /**
   * How long a read of an empty partition may wait for a record before it asks again, in milliseconds. 500 by default; from 0 to
   * 30000.
   */
  readonly fetchWaitMs?: number | null | undefined
  /**
   * The most bytes fetched and not yet returned by poll, over all partitions. One frame may always exceed it. 67108864 by
   * default; from 1 to 1099511627776.
   */
  readonly maxBufferedBytes?: number | null | undefined
  /** The most connections for reading to one broker. Partitions beyond it share connections. 4 by default; from 1 to 256. */
  readonly maxConnectionsPerBroker?: number | null | undefined
  /**
   * The most streams from one broker, each on a connection of its own. Partitions beyond it are read by requests. A broker takes
   * 1,000 connections from all its clients together. 32 by default; from 1 to 1000.
   */
  readonly maxStreamsPerBroker?: number | null | undefined
  /** How long to wait for a connection, in milliseconds. 5000 by default; from 10 to 600000. */
  readonly connectTimeoutMs?: number | null | undefined
  /** How long to wait for the answer to a request, in milliseconds. 10000 by default; from 10 to 600000. */
  readonly requestTimeoutMs?: number | null | undefined
  /**
   * The first pause before something that failed is tried again, in milliseconds. It doubles, with jitter. 50 by default; from 1
   * to 60000.
   */
  readonly retryBackoffMs?: number | null | undefined
  /** The longest pause between two tries, in milliseconds. 2000 by default; from 1 to 600000. */
  readonly retryBackoffMaxMs?: number | null | undefined
  /**
   * How often to look for leaders that changed, logs that end before the position, and partitions that nobody reads, in
   * milliseconds. 10000 by default; from 100 to 3600000.
   */
  readonly metadataRefreshMs?: number | null | undefined
  /**
   * For how long every reachable broker must deny the topic before it counts as missing, in milliseconds. 5000 by default; from 0
   * to 3600000.
   */
  readonly topicMissingTimeoutMs?: number | null | undefined
  /**
   * Whether to talk to brokers over TLS. Each has to prove that it is the host it was asked for, by a certificate of an authority
   * that this system trusts. `false` by default.
   */
  readonly tls?: boolean | null | undefined
  /**
   * A file in PEM with the authorities to trust instead of the system's, or with the certificate of a broker that signed its own.
   * It is read again for each connection, as are the two below. Not given by default.
   */
  readonly tlsCaFile?: string | null | undefined
  /** A file in PEM with a certificate of ours, where brokers ask for one. `tlsKeyFile` belongs to it. Not given by default. */
  readonly tlsCertFile?: string | null | undefined
  /** A file in PEM with the private key of that certificate, without a password. Not given by default. */
  readonly tlsKeyFile?: string | null | undefined
  /**
   * The name that the brokers' certificates are for, where that isn't the host by which they are reached. Not given by default.
   */
  readonly tlsServerName?: string | null | undefined
  /** The oldest version of TLS to accept. `1.2` by default. */
  readonly tlsMinVersion?: '1.2' | '1.3' | null | undefined
  /** Who this is to the brokers, where they ask. A token belongs to it: `authToken` or `authTokenFile`. Not given by default. */
  readonly principal?: string | null | undefined
  /**
   * The token that proves it. It is sent at the beginning of each connection; `set_auth_token` changes it for those to come. Not
   * given by default.
   */
  readonly authToken?: string | null | undefined
  /** A file with the token, and nothing else. It is read again for each connection. Not given by default. */
  readonly authTokenFile?: string | null | undefined
  /**
   * Whether the token may be sent to other machines without `tls`, where everybody on the way can read it. `false` by default.
   */
  readonly sendTokenUnencrypted?: boolean | null | undefined
  /**
   * Features of the protocol without which this consumer shouldn't run. Where the brokers lack one, it closes with an error. Not
   * given by default.
   */
  readonly requiredFeatures?: readonly string[] | string | null | undefined
  /**
   * The compression of network traffic. With Wire v2 any choice works, and applies to requests and responses. With Wire v1 it
   * must equal the brokers' `compression_type`, and applies to requests only. `none` by default.
   */
  readonly compression?: 'none' | 'gzip' | 'snappy' | 'lz4' | null | undefined
  /**
   * The wire protocol version: `2` for current brokers, `1` for older ones. `auto` detects it with at most one extra connection,
   * and detects it again if the cluster is replaced. `auto` by default.
   */
  readonly wireVersion?: 'auto' | '1' | '2' | 1 | 2 | null | undefined
  /**
   * How records become committed. `auto`: each poll or loop step marks the previous records as processed. `manual`: only `commit`
   * commits. `ack`: only records passed to `ack` are ever committed, periodically, at close and by `commit`. If unset,
   * `enableAutoCommit` decides, and without auto-commit the first `ack` limits `commit()` to acknowledged records. Not given by
   * default.
   */
  readonly commitMode?: 'auto' | 'manual' | 'ack' | null | undefined
  /**
   * The most bytes that one poll returns, counted as encoded by the broker. A larger record is returned alone. 4194304 by
   * default; from 1 to 1099511627776.
   */
  readonly maxPollBytes?: number | null | undefined
}
