/* Read a partitioned log of the Cursus message broker, as a member of a consumer group or alone.
 *
 * Generated from bindings/c/consumer/src by `make generate`: change that instead. */

#pragma once

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/** The version of this header. */
#define CURSUS_VERSION "0.1.0"

/** A timeout: it waits for as long as it takes. */
#define CURSUS_WAIT_FOREVER (-1)

/** No offset: nothing is committed, or `auto_offset_reset` is to decide. No log has it. */
#define CURSUS_NO_OFFSET UINT64_MAX

/** Where a consumer is in its life. */
typedef enum {
  /** Made, and not started: nothing was sent yet. */
  CURSUS_STATE_NEW = 0,
  /** It has an assignment, an empty one included. */
  CURSUS_STATE_RUNNING = 1,
  /** It joins, or its assignment is being replaced. */
  CURSUS_STATE_REBALANCING = 2,
  /** Close was called: commits are flushed and the group is left. */
  CURSUS_STATE_CLOSING = 3,
  /** Nothing of it runs any more. */
  CURSUS_STATE_CLOSED = 4,
} cursus_state_t;

/** What went wrong. Numbers are never used again; a later version may have more. */
typedef enum {
  /** Nothing: the code of an error that is NULL. */
  CURSUS_OK = 0,
  /** A setting's name or value is invalid. The message lists the accepted ones. */
  CURSUS_ERR_INVALID_SETTING = 1,
  /**
   * An argument is invalid, such as a negative timeout, another consumer's batch or an offset past
   * the position.
   */
  CURSUS_ERR_INVALID_ARGUMENT = 2,
  /** The call is not allowed in the consumer's current state. */
  CURSUS_ERR_INVALID_STATE = 3,
  /** The consumer is closed, or was closed while the call waited. */
  CURSUS_ERR_CLOSED = 4,
  /** The partitions were revoked, or a rebalance is in progress. Poll again. */
  CURSUS_ERR_REBALANCING = 5,
  /**
   * The call timed out. A timed-out commit was not sent; a timed-out start continues in the
   * background.
   */
  CURSUS_ERR_TIMED_OUT = 6,
  /**
   * This commit, or an earlier one of the same offsets, was sent but not confirmed. Any part may
   * have been applied.
   */
  CURSUS_ERR_COMMIT_OUTCOME_UNKNOWN = 7,
  /** An offset is below the committed offset. The commit was rejected. */
  CURSUS_ERR_OFFSET_REGRESSION = 8,
  /** No broker could be reached. */
  CURSUS_ERR_UNREACHABLE = 9,
  /** Every reachable broker reports that the topic does not exist. */
  CURSUS_ERR_UNKNOWN_TOPIC = 10,
  /** The group belongs to another topic, or cannot serve a subscription to several topics. */
  CURSUS_ERR_GROUP_TOPIC_MISMATCH = 11,
  /** The broker requires credentials, or rejected the configured ones. */
  CURSUS_ERR_AUTHENTICATION = 12,
  /** The principal lacks permission for the operation. */
  CURSUS_ERR_AUTHORIZATION = 13,
  /** A record exceeds the protocol's frame limit and cannot be fetched. */
  CURSUS_ERR_RECORD_TOO_LARGE = 14,
  /** The broker returned an error that has no more specific kind. */
  CURSUS_ERR_BROKER = 15,
  /** The broker's response to a query violates the protocol. */
  CURSUS_ERR_PROTOCOL = 16,
  /** The object was created before a fork and belongs to the parent process. */
  CURSUS_ERR_FORKED = 17,
  /** A bug in this library. Please report it. */
  CURSUS_ERR_INTERNAL = 18,
  /**
   * The application did not poll within `max_poll_interval_ms`, so the consumer left its group.
   * Raised once; poll again to rejoin.
   */
  CURSUS_ERR_MAX_POLL_INTERVAL = 19,
  /**
   * With `auto_offset_reset=error`: a partition has no committed offset, or retention has deleted
   * its next record.
   */
  CURSUS_ERR_OFFSET_GAP = 20,
  /**
   * The TLS handshake failed: a client or broker certificate is expired, untrusted or issued for
   * another name. The message gives the cause.
   */
  CURSUS_ERR_TLS = 21,
  /**
   * The brokers lack a feature that the settings require, or use a record version, group protocol
   * or limit that this client does not support.
   */
  CURSUS_ERR_UNSUPPORTED = 22,
} cursus_code_t;

/**
 * What one poll returned: records that never change, in order per partition, and perhaps none.
 *
 * It is yours to free. Any thread may do that, and read it.
 */
typedef struct cursus_batch_t cursus_batch_t;

/**
 * A consumer of a topic's partitions: a member of the group that shares them, or one without a
 * group.
 *
 * All of its functions may be called from any thread, while others are at it too, but for
 * `cursus_consumer_free`. Nothing is sent before the first of start, poll, assign or a question to
 * the brokers. With "enable_auto_commit", poll from one thread only: each poll says that what the
 * one before returned is processed, whoever works on it.
 *
 * Timeouts are in milliseconds; 0 doesn't wait, and `CURSUS_WAIT_FOREVER` waits for as long as it
 * takes. Functions that may block say so.
 *
 * Once it is closed, every function that makes no sense any more fails with `CURSUS_ERR_CLOSED`, or
 * with the error that closed it; in a child of the process that made it, every function fails with
 * `CURSUS_ERR_FORKED`.
 */
typedef struct cursus_consumer_t cursus_consumer_t;

/**
 * What went wrong. A function that can fail returns one, which is yours to free; NULL is success.
 *
 * What is asked of an error stays valid until it is freed.
 */
typedef struct cursus_error_t cursus_error_t;

/**
 * Who read some records: what a transaction that commits their offsets has to name. Yours to free;
 * what is asked of it is valid until then.
 */
typedef struct cursus_group_metadata_t cursus_group_metadata_t;

/**
 * A group, as its coordinator and the leaders of its topic describe it. Yours to free; what is
 * asked of it is valid until then.
 */
typedef struct cursus_group_t cursus_group_t;

/**
 * Goes through a consumer's records until that is closed. A rebalance is a boundary, and no error.
 *
 * With "enable_auto_commit" asking for the next record says that the last one is processed. An
 * iteration that is freed in the middle may have been left for a reason: the next one, or the next
 * poll, begins with its last record. One at a time takes records then, and one that another has
 * taken over from fails with `CURSUS_ERR_INVALID_STATE`.
 *
 * It may outlive the consumer's `cursus_consumer_free`, and the consumer ends with it then.
 */
typedef struct cursus_iteration_t cursus_iteration_t;

/**
 * What a consumer is doing with one partition. It belongs to the statistics that it was asked of.
 */
typedef struct cursus_partition_stats_t cursus_partition_stats_t;

/** A list of partitions that a function has given you. It is yours to free, and doesn't change. */
typedef struct cursus_partitions_t cursus_partitions_t;

/**
 * A consumer's settings, on their way. Each has a function of its own, and can be set by its name.
 *
 * What is wrong with a value is told by the function that makes the consumer, so that you check one
 * error instead of ten; `cursus_settings_set` tells it at once. Any number of consumers can be made
 * of the same settings.
 */
typedef struct cursus_settings_t cursus_settings_t;

/** What a consumer is doing, at one moment. Yours to free. */
typedef struct cursus_stats_t cursus_stats_t;

/** Bytes. There is no NUL behind them. */
typedef struct {
  /** The first of them. Never NULL. */
  const uint8_t *data;
  /** How many there are. */
  size_t length;
} cursus_bytes_t;

/**
 * A record. It refers to its batch's memory: everything in it is valid until the batch is freed,
 * also when the consumer is gone.
 */
typedef struct {
  /** The topic's name. Valid for ever. */
  const char *topic;
  /** The partition's number. */
  uint32_t partition;
  /** Whether it is a transaction's control record, which only "read_uncommitted" shows. */
  bool is_control;
  /** Its position in the partition. */
  uint64_t offset;
  /** Its key. Its length is 0 where there is none, which the protocol doesn't tell apart. */
  cursus_bytes_t key;
  /** Its value. */
  cursus_bytes_t value;
} cursus_record_t;

/** A partition, and an offset where one belongs to it. */
typedef struct {
  /**
   * The topic's name. Where you give it, NULL is the consumer's topic. Where you get it, it is
   * valid for ever.
   */
  const char *topic;
  /** The partition's number, from 0. */
  uint32_t partition;
  /**
   * The offset, or what else a function gives partition by partition. Where you give it and none is
   * asked for, it isn't looked at.
   */
  uint64_t offset;
} cursus_partition_t;

/**
 * Called with what came of a commit: NULL or the error that `cursus_consumer_commit` would have
 * returned, which is valid during the call, and your own `user_data`, which has to stay until then.
 * It may call any function but those that take records, and `cursus_consumer_free`.
 */
typedef void (*cursus_commit_callback_t)(const cursus_error_t *error, void *user_data);

/** A member of a group. It belongs to the description that it was asked of. */
typedef struct {
  /** Its id, as the broker gave it. */
  const char *member;
  /** What it reads. NULL where there are more members than partitions. */
  const cursus_partition_t *partitions;
  /** How many these are. */
  size_t partition_count;
} cursus_group_member_t;

/** How far a group is in a partition. It belongs to the description that it was asked of. */
typedef struct {
  /**
   * The partition, with the committed offset; `CURSUS_NO_OFFSET` where none is, and the broker
   * doesn't tell that from 0.
   */
  cursus_partition_t partition;
  /** The member that reads it; NULL where nobody does. */
  const char *member;
  /**
   * How many offsets are behind the committed one; `CURSUS_NO_OFFSET` where the partition's leader
   * doesn't know the partition.
   */
  uint64_t lag;
} cursus_group_partition_t;

/**
 * Called with what a rebalance has done: the partitions, how many, and your own `user_data`. The
 * partitions are valid during the call. Another thread may still be in it when another one is set,
 * so `user_data` has to stay until the consumer is freed.
 *
 * It may call any function but those that take records, and `cursus_consumer_free`.
 */
typedef void (*cursus_rebalance_callback_t)(const cursus_partition_t *partitions,
                                            size_t count,
                                            void *user_data);

/**
 * Called with a line of the log: how grave it is ("error", "warn", "info" or "debug"), what it
 * says, and your own `user_data`. The texts are valid during the call. It may call what doesn't
 * block.
 */
typedef void (*cursus_log_callback_t)(const char *level, const char *message, void *user_data);

#ifdef __cplusplus
extern "C" {
#endif // __cplusplus

/**
 * The version of the library that is loaded: "0.1.0". Valid for ever. `CURSUS_VERSION` is that of
 * the header.
 */
const char *cursus_version(void);

/** Settings of which none is set yet. Yours to free, once the consumers are made. */
cursus_settings_t *cursus_settings_new(void);

/**
 * Set any setting by its name, to its value as text: "max_poll_records", "500". For those that come
 * from a file or an environment. NULL or empty text restores the default.
 *
 * Fails with `CURSUS_ERR_INVALID_SETTING` for a name that there isn't, telling what there is, and
 * for a value that isn't accepted, telling what is. Nothing is changed then.
 */
cursus_error_t *cursus_settings_set(cursus_settings_t *settings,
                                    const char *name,
                                    const char *value);

/** Free settings. The consumers that were made of them have their own. NULL is allowed. */
void cursus_settings_free(cursus_settings_t *settings);

/**
 * The bootstrap brokers, as one or more `host:port` addresses. The consumer discovers the rest of
 * the cluster.
 *
 * Several with commas between. It must be given.
 */
void cursus_settings_set_brokers(cursus_settings_t *settings,
                                 const char *value);

/**
 * The topic to read. Required without `group_id`; a group member may call `subscribe` instead.
 *
 * Not given by default.
 */
void cursus_settings_set_topic(cursus_settings_t *settings, const char *value);

/**
 * The consumer group, whose members share the partitions. A classic group reads one topic. Without
 * a group, the consumer reads the partitions passed to `assign` and cannot commit.
 *
 * Not given by default.
 */
void cursus_settings_set_group_id(cursus_settings_t *settings,
                                  const char *value);

/**
 * The name of each topic's group when reading several topics, such as `{group}.{topic}`. The
 * placeholders stand for `group_id` and the topic. Each group has its own offsets. The template
 * also applies to a single topic.
 *
 * Not given by default.
 */
void cursus_settings_set_group_template(cursus_settings_t *settings,
                                        const char *value);

/**
 * The rebalance protocol. `classic`: one topic per group, and each rebalance revokes all
 * partitions. `subscription`: several topics, and only moved partitions are revoked; it needs
 * `subscription_groups_v1`, which only the embedded cluster has. `auto` selects `subscription` if
 * the brokers offer it, `subscribe` was called before starting, `group_template` is unset and the
 * group is not already classic.
 *
 * One of auto, classic, subscription. By default auto.
 */
void cursus_settings_set_group_protocol(cursus_settings_t *settings,
                                        const char *value);

/**
 * The prefix of the member id. The consumer appends a random suffix, because the broker's suffix
 * can collide.
 *
 * By default consumer.
 */
void cursus_settings_set_consumer_id(cursus_settings_t *settings,
                                     const char *value);

/**
 * The fetch mode. `polling` sends fetch requests, which is fastest on a backlog. `streaming` has
 * the broker push records on one connection per partition, for the lowest latency. `auto` polls
 * until it has caught up, then streams. Delivery guarantees are the same.
 *
 * One of auto, polling, streaming. By default auto.
 */
void cursus_settings_set_mode(cursus_settings_t *settings,
                              const char *value);

/**
 * Where to start if a partition has no committed offset, or retention has deleted its next record.
 * `earliest`: the oldest retained record. `latest`: the end of the log, which is committed
 * immediately. `error`: close the consumer with an error, unless the log is empty.
 *
 * One of earliest, latest, error. By default earliest.
 */
void cursus_settings_set_auto_offset_reset(cursus_settings_t *settings,
                                           const char *value);

/**
 * The isolation level. `read_committed` hides open and aborted transactions; `read_uncommitted`
 * returns the raw log.
 *
 * One of read_committed, read_uncommitted. By default read_committed.
 */
void cursus_settings_set_read_isolation(cursus_settings_t *settings,
                                        const char *value);

/**
 * Whether each poll marks the previous records as processed, to be committed periodically and at
 * close. Prefer `commit_mode`, which sets this too.
 *
 * By default true.
 */
void cursus_settings_set_enable_auto_commit(cursus_settings_t *settings,
                                            bool value);

/**
 * The interval between automatic commits, in milliseconds. For 30 seconds after a rebalance,
 * commits are up to 50 times as frequent, to limit duplicates if another rebalance follows.
 *
 * From 10 to 3600000. By default 5000.
 */
void cursus_settings_set_auto_commit_interval_ms(cursus_settings_t *settings,
                                                 uint64_t value);

/**
 * The interval between heartbeats, in milliseconds. For 30 seconds after a rebalance, heartbeats
 * are up to 6 times as frequent, to detect the next rebalance sooner.
 *
 * From 10 to 300000. By default 3000.
 */
void cursus_settings_set_heartbeat_interval_ms(cursus_settings_t *settings,
                                               uint64_t value);

/**
 * The session timeout configured on the brokers, in milliseconds. It must be at least three
 * heartbeat intervals. The consumer uses it to detect silent connections; it does not change when a
 * broker expires a member.
 *
 * From 100 to 3600000. By default 10000.
 */
void cursus_settings_set_expected_session_timeout_ms(cursus_settings_t *settings,
                                                     uint64_t value);

/**
 * The maximum time between polls, in milliseconds, excluding time spent waiting in a poll. If it is
 * exceeded, the consumer leaves the group; the next poll raises an error once and rejoins. A record
 * that stays unacknowledged for this long causes a warning.
 *
 * From 100 to 604800000. By default 300000.
 */
void cursus_settings_set_max_poll_interval_ms(cursus_settings_t *settings,
                                              uint64_t value);

/**
 * The maximum number of records that one poll returns.
 *
 * From 1 to 1000000. By default 500.
 */
void cursus_settings_set_max_poll_records(cursus_settings_t *settings, uint64_t value);

/**
 * The maximum number of records per fetch. Fetches of large records shrink automatically. Wire v2
 * caps the value at 8,192.
 *
 * From 1 to 100000. By default 8192.
 */
void cursus_settings_set_fetch_batch_size(cursus_settings_t *settings,
                                          uint64_t value);

/**
 * The maximum time that a fetch waits for new records (long poll), in milliseconds.
 *
 * From 0 to 30000. By default 500.
 */
void cursus_settings_set_fetch_wait_ms(cursus_settings_t *settings, uint64_t value);

/**
 * The size of the prefetch buffer for all partitions, in bytes. Fetching stops while it is full
 * (backpressure). One frame may exceed it.
 *
 * From 1 to 1099511627776. By default 67108864.
 */
void cursus_settings_set_max_buffered_bytes(cursus_settings_t *settings, uint64_t value);

/**
 * The maximum number of fetch connections per broker. Additional partitions share them.
 *
 * From 1 to 256. By default 4.
 */
void cursus_settings_set_max_connections_per_broker(cursus_settings_t *settings,
                                                    uint64_t value);

/**
 * The maximum number of streams per broker, each with its own connection. Additional partitions use
 * fetch requests. By default, a broker accepts 1,000 connections in total.
 *
 * From 1 to 1000. By default 32.
 */
void cursus_settings_set_max_streams_per_broker(cursus_settings_t *settings,
                                                uint64_t value);

/**
 * The timeout for opening a connection, in milliseconds.
 *
 * From 10 to 600000. By default 5000.
 */
void cursus_settings_set_connect_timeout_ms(cursus_settings_t *settings, uint64_t value);

/**
 * The timeout for a response, in milliseconds, counted from the last byte received.
 *
 * From 10 to 600000. By default 10000.
 */
void cursus_settings_set_request_timeout_ms(cursus_settings_t *settings, uint64_t value);

/**
 * The delay before the first retry, in milliseconds. It doubles with each failure, with jitter.
 *
 * From 1 to 60000. By default 50.
 */
void cursus_settings_set_retry_backoff_ms(cursus_settings_t *settings, uint64_t value);

/**
 * The maximum delay between retries, in milliseconds.
 *
 * From 1 to 600000. By default 2000.
 */
void cursus_settings_set_retry_backoff_max_ms(cursus_settings_t *settings, uint64_t value);

/**
 * The interval between checks for leader changes, truncated logs and unassigned partitions, in
 * milliseconds.
 *
 * From 100 to 3600000. By default 10000.
 */
void cursus_settings_set_metadata_refresh_ms(cursus_settings_t *settings,
                                             uint64_t value);

/**
 * How long every reachable broker must report a topic as unknown before it counts as missing, in
 * milliseconds.
 *
 * From 0 to 3600000. By default 5000.
 */
void cursus_settings_set_topic_missing_timeout_ms(cursus_settings_t *settings,
                                                  uint64_t value);

/**
 * Whether to connect with TLS. The consumer verifies each broker's certificate and host name.
 *
 * By default false.
 */
void cursus_settings_set_tls(cursus_settings_t *settings, bool value);

/**
 * A PEM file with the CA or self-signed certificates to trust instead of the system's. Each new
 * connection rereads it, and also the client certificate and key.
 *
 * Not given by default.
 */
void cursus_settings_set_tls_ca_file(cursus_settings_t *settings,
                                     const char *value);

/**
 * A PEM file with the client certificate for mutual TLS. Requires `tls_key_file`.
 *
 * Not given by default.
 */
void cursus_settings_set_tls_cert_file(cursus_settings_t *settings, const char *value);

/**
 * A PEM file with the unencrypted private key of the client certificate.
 *
 * Not given by default.
 */
void cursus_settings_set_tls_key_file(cursus_settings_t *settings, const char *value);

/**
 * The host name to verify in the brokers' certificates, if it differs from their address.
 *
 * Not given by default.
 */
void cursus_settings_set_tls_server_name(cursus_settings_t *settings, const char *value);

/**
 * The minimum TLS version.
 *
 * One of 1.2, 1.3. By default 1.2.
 */
void cursus_settings_set_tls_min_version(cursus_settings_t *settings, const char *value);

/**
 * The user name for authentication. Requires `auth_token` or `auth_token_file`.
 *
 * Not given by default.
 */
void cursus_settings_set_principal(cursus_settings_t *settings, const char *value);

/**
 * The authentication token, sent when a connection opens. `set_auth_token` replaces it for new
 * connections.
 *
 * Not given by default.
 */
void cursus_settings_set_auth_token(cursus_settings_t *settings,
                                    const char *value);

/**
 * A file that contains only the authentication token. Each new connection rereads it.
 *
 * Not given by default.
 */
void cursus_settings_set_auth_token_file(cursus_settings_t *settings, const char *value);

/**
 * Whether to allow sending the token to remote hosts without `tls`, which exposes it to
 * eavesdroppers.
 *
 * By default false.
 */
void cursus_settings_set_send_token_unencrypted(cursus_settings_t *settings,
                                                bool value);

/**
 * Protocol features that the brokers must support. If one is missing, the consumer closes with an
 * error.
 *
 * Several with commas between. Not given by default.
 */
void cursus_settings_set_required_features(cursus_settings_t *settings,
                                           const char *value);

/**
 * The compression of network traffic. With Wire v2 any choice works, and applies to requests and
 * responses. With Wire v1 it must equal the brokers' `compression_type`, and applies to requests
 * only.
 *
 * One of none, gzip, snappy, lz4. By default none.
 */
void cursus_settings_set_compression(cursus_settings_t *settings,
                                     const char *value);

/**
 * The wire protocol version: `2` for current brokers, `1` for older ones. `auto` detects it with at
 * most one extra connection, and detects it again if the cluster is replaced.
 *
 * One of auto, 1, 2. By default auto.
 */
void cursus_settings_set_wire_version(cursus_settings_t *settings,
                                      const char *value);

/**
 * How records become committed. `auto`: each poll or loop step marks the previous records as
 * processed. `manual`: only `commit` commits. `ack`: only records passed to `ack` are ever
 * committed, periodically, at close and by `commit`. If unset, `enable_auto_commit` decides, and
 * without auto-commit the first `ack` limits `commit()` to acknowledged records.
 *
 * One of auto, manual, ack. Not given by default.
 */
void cursus_settings_set_commit_mode(cursus_settings_t *settings,
                                     const char *value);

/**
 * The maximum number of bytes that one poll returns, as encoded by the broker. A larger record is
 * returned alone.
 *
 * From 1 to 1099511627776. By default 4194304.
 */
void cursus_settings_set_max_poll_bytes(cursus_settings_t *settings,
                                        uint64_t value);

/**
 * Make a consumer of these settings. Nothing is sent yet. It is yours to free.
 *
 * Fails with `CURSUS_ERR_INVALID_SETTING` for what is wrong with the settings. Where it fails
 * `consumer` is NULL.
 */
cursus_error_t *cursus_consumer_new(cursus_settings_t *settings,
                                    cursus_consumer_t **consumer);

/**
 * Where the consumer is in its life. `CURSUS_STATE_CLOSED` for NULL, and in a child of the process
 * that made it.
 */
cursus_state_t cursus_consumer_state(cursus_consumer_t *consumer);

/**
 * A state's name, the same in every language: "running". Valid for ever; NULL for a number that is
 * no `cursus_state_t`.
 */
const char *cursus_state_name(uint32_t state);

/** The error that closed the consumer; NULL if none did. It is yours to free. */
cursus_error_t *cursus_consumer_fatal_error(cursus_consumer_t *consumer);

/**
 * Join the group and wait for the first assignment, an empty one included. May block. Poll does it
 * by itself.
 *
 * Fails with `CURSUS_ERR_UNREACHABLE` where no broker, or no coordinator, could be reached in the
 * time. The consumer goes on trying, and so may you.
 */
cursus_error_t *cursus_consumer_start(cursus_consumer_t *consumer,
                                      int64_t timeout_ms);

/**
 * Wait for records and take them, from any of the assigned partitions. May block.
 *
 * At most as many as the setting "max_poll_records" says; what is left is the next poll's. Where
 * the time is over first the batch has no records. It is yours to free in any case; where this
 * fails, `batch` is NULL.
 *
 * With "enable_auto_commit" this says that what the poll before returned is processed, also where
 * an error came in between: then seek back first.
 *
 * Fails with `CURSUS_ERR_REBALANCING` once after each rebalance, and with
 * `CURSUS_ERR_MAX_POLL_INTERVAL` once after "max_poll_interval_ms" without a poll: poll again to go
 * on. Brokers out of reach are no failure: there are no records, and the statistics say what is
 * wrong.
 */
cursus_error_t *cursus_consumer_poll(cursus_consumer_t *consumer,
                                     int64_t timeout_ms,
                                     cursus_batch_t **batch);

/** The same for `max_records` at most, and never more than "max_poll_records". */
cursus_error_t *cursus_consumer_poll_up_to(cursus_consumer_t *consumer,
                                           size_t max_records,
                                           int64_t timeout_ms,
                                           cursus_batch_t **batch);

/**
 * What the consumer is doing right now. The statistics are yours to free. Works also once it is
 * closed.
 */
cursus_error_t *cursus_consumer_stats(cursus_consumer_t *consumer,
                                      cursus_stats_t **stats);

/**
 * Commit what is waiting and what is proven processed, leave the group, and end everything that
 * runs. May block, for `timeout_ms` at most; 10,000 is a good value.
 *
 * Any number of calls from any threads are one; each returns once the consumer is closed. What
 * couldn't be done in the time is in the statistics' "given_up". A poll in progress fails with
 * `CURSUS_ERR_CLOSED`. Last it calls what is still to be told.
 */
cursus_error_t *cursus_consumer_close(cursus_consumer_t *consumer,
                                      int64_t timeout_ms);

/**
 * Free a consumer. Nobody may be using it. NULL is allowed.
 *
 * One that isn't closed ends without waiting for anything, and without committing anything;
 * callbacks that are still owed aren't called. Batches and errors of it stay as they are.
 */
void cursus_consumer_free(cursus_consumer_t *consumer);

/**
 * The records of a batch, and how many: an array. Valid until the batch is freed; NULL where there
 * are none.
 */
const cursus_record_t *cursus_batch_records(const cursus_batch_t *batch,
                                             size_t *count);

/** How many records a batch has. */
size_t cursus_batch_count(const cursus_batch_t *batch);

/**
 * What committing this batch commits: partition by partition, the offset after the last record. The
 * list is yours to free.
 */
cursus_error_t *cursus_batch_next_offsets(const cursus_batch_t *batch,
                                          cursus_partitions_t **offsets);

/**
 * The records from `begin` up to, and without, `end` as a batch of their own, which can be
 * committed by itself. It is yours to free, and doesn't need this one any more.
 *
 * One record is the batch from `i` to `i + 1`. Fails with `CURSUS_ERR_INVALID_ARGUMENT` where these
 * aren't in it.
 */
cursus_error_t *cursus_batch_slice(const cursus_batch_t *batch,
                                   size_t begin,
                                   size_t end,
                                   cursus_batch_t **slice);

/**
 * The records at these places, in this order, as a batch of their own, which can be committed by
 * itself: each partition up to its furthest one. It is yours to free. Fails with
 * `CURSUS_ERR_INVALID_ARGUMENT` for a place that there isn't.
 */
cursus_error_t *cursus_batch_select(const cursus_batch_t *batch,
                                    const size_t *places,
                                    size_t count,
                                    cursus_batch_t **selected);

/**
 * The records of so many batches, in this order, as one batch that can be committed; of none, a
 * batch without records. It is yours to free. They have to be of one consumer.
 */
cursus_error_t *cursus_batch_join(const cursus_batch_t *const *batches,
                                  size_t count,
                                  cursus_batch_t **joined);

/**
 * A copy of these records in memory of their own, without those that came with them. It can be
 * committed like this one, and is yours to free.
 *
 * For those who keep a few records for long: a batch keeps whole frames.
 */
cursus_error_t *cursus_batch_detach(const cursus_batch_t *batch,
                                    cursus_batch_t **detached);

/**
 * The same records once more, for another thread perhaps: nothing of them is copied, and they stay
 * until the last one is freed. Yours to free.
 */
cursus_batch_t *cursus_batch_copy(const cursus_batch_t *batch);

/** Free a batch. Its records' memory goes with the last copy. NULL is allowed. */
void cursus_batch_free(cursus_batch_t *batch);

/**
 * The producer's event time, in a unit that the producer chooses. Current brokers do not store it.
 *
 * Returns false, and leaves `value` unchanged, if record `i` does not exist or lacks this field.
 */
bool cursus_record_timestamp(const cursus_batch_t *batch, size_t i, int64_t *value);

/**
 * The id of the producer.
 *
 * Returns false, and leaves `value` unchanged, if record `i` does not exist or lacks this field.
 * The bytes are not NUL-terminated, and are valid until the batch is freed.
 */
bool cursus_record_producer_id(const cursus_batch_t *batch, size_t i, cursus_bytes_t *value);

/**
 * The producer's sequence number.
 *
 * Returns false, and leaves `value` unchanged, if record `i` does not exist or lacks this field.
 */
bool cursus_record_sequence(const cursus_batch_t *batch, size_t i, uint64_t *value);

/**
 * The producer's epoch.
 *
 * Returns false, and leaves `value` unchanged, if record `i` does not exist or lacks this field.
 */
bool cursus_record_producer_epoch(const cursus_batch_t *batch, size_t i, int64_t *value);

/**
 * Event sourcing: the type of the event.
 *
 * Returns false, and leaves `value` unchanged, if record `i` does not exist or lacks this field.
 * The bytes are not NUL-terminated, and are valid until the batch is freed.
 */
bool cursus_record_event_type(const cursus_batch_t *batch, size_t i, cursus_bytes_t *value);

/**
 * Event sourcing: the version of the event's schema.
 *
 * Returns false, and leaves `value` unchanged, if record `i` does not exist or lacks this field.
 */
bool cursus_record_schema_version(const cursus_batch_t *batch, size_t i, uint32_t *value);

/**
 * Event sourcing: the version of the aggregate.
 *
 * Returns false, and leaves `value` unchanged, if record `i` does not exist or lacks this field.
 */
bool cursus_record_aggregate_version(const cursus_batch_t *batch, size_t i, uint64_t *value);

/**
 * Event sourcing: free-form metadata.
 *
 * Returns false, and leaves `value` unchanged, if record `i` does not exist or lacks this field.
 * The bytes are not NUL-terminated, and are valid until the batch is freed.
 */
bool cursus_record_metadata(const cursus_batch_t *batch, size_t i, cursus_bytes_t *value);

/**
 * The transactional id of the producer.
 *
 * Returns false, and leaves `value` unchanged, if record `i` does not exist or lacks this field.
 * The bytes are not NUL-terminated, and are valid until the batch is freed.
 */
bool cursus_record_transactional_id(const cursus_batch_t *batch,
                                    size_t i,
                                    cursus_bytes_t *value);

/**
 * The state of the transaction when the record was stored: `open`, `committed` or `aborted`.
 *
 * Returns false, and leaves `value` unchanged, if record `i` does not exist or lacks this field.
 * The bytes are not NUL-terminated, and are valid until the batch is freed.
 */
bool cursus_record_transaction_state(const cursus_batch_t *batch,
                                     size_t i,
                                     cursus_bytes_t *value);

/**
 * Control records: `commit` or `abort`.
 *
 * Returns false, and leaves `value` unchanged, if record `i` does not exist or lacks this field.
 * The bytes are not NUL-terminated, and are valid until the batch is freed.
 */
bool cursus_record_transaction_marker(const cursus_batch_t *batch,
                                      size_t i,
                                      cursus_bytes_t *value);

/**
 * Control records: `transaction`.
 *
 * Returns false, and leaves `value` unchanged, if record `i` does not exist or lacks this field.
 * The bytes are not NUL-terminated, and are valid until the batch is freed.
 */
bool cursus_record_control_type(const cursus_batch_t *batch, size_t i, cursus_bytes_t *value);

/**
 * Control records: the version of the control key and value.
 *
 * Returns false, and leaves `value` unchanged, if record `i` does not exist or lacks this field.
 */
bool cursus_record_control_version(const cursus_batch_t *batch, size_t i, int16_t *value);

/**
 * Control records: the epoch of the transaction coordinator.
 *
 * Returns false, and leaves `value` unchanged, if record `i` does not exist or lacks this field.
 */
bool cursus_record_control_coordinator_epoch(const cursus_batch_t *batch, size_t i, int64_t *value);

/**
 * Control records: the binary key.
 *
 * Returns false, and leaves `value` unchanged, if record `i` does not exist or lacks this field.
 * The bytes are not NUL-terminated, and are valid until the batch is freed.
 */
bool cursus_record_control_key(const cursus_batch_t *batch, size_t i, cursus_bytes_t *value);

/**
 * Control records: the binary value.
 *
 * Returns false, and leaves `value` unchanged, if record `i` does not exist or lacks this field.
 * The bytes are not NUL-terminated, and are valid until the batch is freed.
 */
bool cursus_record_control_value(const cursus_batch_t *batch, size_t i, cursus_bytes_t *value);

/**
 * Event sourcing: the id of the event. Requires record version 3.
 *
 * Returns false, and leaves `value` unchanged, if record `i` does not exist or lacks this field.
 * The bytes are not NUL-terminated, and are valid until the batch is freed.
 */
bool cursus_record_event_id(const cursus_batch_t *batch, size_t i, cursus_bytes_t *value);

/**
 * Event sourcing: a digest of the value. Requires record version 3.
 *
 * Returns false, and leaves `value` unchanged, if record `i` does not exist or lacks this field.
 * The bytes are not NUL-terminated, and are valid until the batch is freed.
 */
bool cursus_record_payload_digest(const cursus_batch_t *batch, size_t i, cursus_bytes_t *value);

/**
 * Commit a batch: each partition up to its last record. May block, until the group's coordinator
 * has taken it.
 *
 * All of its partitions are committed, or none. Fails with `CURSUS_ERR_REBALANCING` where the
 * assignment of one has ended since it was read, and then nothing was sent; with
 * `CURSUS_ERR_OFFSET_REGRESSION` for a step back; with `CURSUS_ERR_INVALID_ARGUMENT` for the batch
 * of another consumer; with `CURSUS_ERR_TIMED_OUT` where it couldn't be sent in time and was
 * withdrawn; with `CURSUS_ERR_COMMIT_OUTCOME_UNKNOWN` where it was sent and not confirmed in time.
 */
cursus_error_t *cursus_consumer_commit(cursus_consumer_t *consumer,
                                       const cursus_batch_t *batch,
                                       int64_t timeout_ms);

/**
 * Commit all that poll has returned, or with acknowledgements all that was acknowledged without a
 * gap. May block, and fails as `cursus_consumer_commit` does.
 */
cursus_error_t *cursus_consumer_commit_all(cursus_consumer_t *consumer,
                                           int64_t timeout_ms);

/**
 * Commit offsets: for each partition the next one to read. May block, and fails as
 * `cursus_consumer_commit` does; also for an offset that wasn't read.
 */
cursus_error_t *cursus_consumer_commit_offsets(cursus_consumer_t *consumer,
                                               const cursus_partition_t *partitions,
                                               size_t count,
                                               int64_t timeout_ms);

/**
 * Hand the commit of a batch over, and go on. The batch may be freed at once. It doesn't block:
 * what can't be sent within `timeout_ms` is withdrawn.
 *
 * Poll, dispatch or close call `callback` with what came of it, once; it may be NULL. The commit is
 * carried out in any case, and close waits for it. What can be known at once is told at once, and
 * then `callback` isn't called: a rebalance, a batch of another consumer.
 */
cursus_error_t *cursus_consumer_commit_async(cursus_consumer_t *consumer,
                                             const cursus_batch_t *batch,
                                             int64_t timeout_ms,
                                             cursus_commit_callback_t callback,
                                             void *user_data);

/** Hand over the commit of all that poll has returned: as `cursus_consumer_commit_async`. */
cursus_error_t *cursus_consumer_commit_all_async(cursus_consumer_t *consumer,
                                                 int64_t timeout_ms,
                                                 cursus_commit_callback_t callback,
                                                 void *user_data);

/** Hand the commit of offsets over: as `cursus_consumer_commit_async`. */
cursus_error_t *cursus_consumer_commit_offsets_async(cursus_consumer_t *consumer,
                                                     const cursus_partition_t *partitions,
                                                     size_t count,
                                                     int64_t timeout_ms,
                                                     cursus_commit_callback_t callback,
                                                     void *user_data);

/**
 * The records of a batch that may still be committed: of partitions whose assignment hasn't ended
 * since. They are a batch that is yours to free.
 */
cursus_error_t *cursus_consumer_owned(cursus_consumer_t *consumer,
                                      const cursus_batch_t *batch,
                                      cursus_batch_t **owned);

/**
 * Say that record `i` of a batch is processed, in whatever order.
 *
 * What is acknowledged without a gap is committed every "auto_commit_interval_ms" and at close, so
 * that several workers can share a batch. It is for consumers with "commit_mode" set to "ack".
 *
 * Fails with `CURSUS_ERR_REBALANCING` where the partition's assignment has ended since the record
 * was read; with `CURSUS_ERR_INVALID_STATE` in the commit modes "auto" and "manual", and without a
 * group; with `CURSUS_ERR_INVALID_ARGUMENT` for a record of another consumer.
 */
cursus_error_t *cursus_consumer_ack(cursus_consumer_t *consumer,
                                    const cursus_batch_t *batch,
                                    size_t i);

/**
 * Acknowledge every record of a batch, as `cursus_consumer_ack` does for one. After an error, none
 * is acknowledged.
 */
cursus_error_t *cursus_consumer_ack_batch(cursus_consumer_t *consumer,
                                          const cursus_batch_t *batch);

/**
 * Redeliver the failed record `i` and all later records of the batch that it was polled in, in
 * every partition.
 *
 * Stop processing the batch afterwards. This works in every commit mode. It has no effect on a
 * revoked partition, and cannot undo a commit.
 */
cursus_error_t *cursus_consumer_nack(cursus_consumer_t *consumer,
                                     const cursus_batch_t *batch,
                                     size_t i);

/**
 * Redeliver a whole batch: each partition restarts at its first record in it. Otherwise like
 * `cursus_consumer_nack`.
 */
cursus_error_t *cursus_consumer_nack_batch(cursus_consumer_t *consumer,
                                           const cursus_batch_t *batch);

/**
 * Move a partition: the next record that poll returns of it is the first one at or behind this
 * offset. `topic` may be NULL.
 *
 * What was fetched and not yet returned is dropped. Below the committed offset nothing is committed
 * by itself until that is passed. A rebalance forgets it. Fails with `CURSUS_ERR_INVALID_STATE`
 * where the partition isn't assigned, and with `CURSUS_ERR_REBALANCING` where a rebalance has just
 * taken it.
 */
cursus_error_t *cursus_consumer_seek(cursus_consumer_t *consumer,
                                     const char *topic,
                                     uint32_t partition,
                                     uint64_t offset);

/**
 * Move partitions to their earliest retained record. NULL with `count` 0 means all assigned
 * partitions. May block.
 *
 * Waits for the assignment if there is none yet, and asks the leaders for the offsets.
 */
cursus_error_t *cursus_consumer_seek_to_beginning(cursus_consumer_t *consumer,
                                                  const cursus_partition_t *partitions,
                                                  size_t count,
                                                  int64_t timeout_ms);

/**
 * Move partitions to their end, so that only new records are delivered. NULL with `count` 0 means
 * all assigned partitions. May block.
 *
 * Waits for the assignment if there is none yet, and asks the leaders for the offsets.
 */
cursus_error_t *cursus_consumer_seek_to_end(cursus_consumer_t *consumer,
                                            const cursus_partition_t *partitions,
                                            size_t count,
                                            int64_t timeout_ms);

/**
 * Return nothing of these partitions until they are resumed, and ask for nothing new.
 *
 * The membership goes on, and so must polling, which returns what other partitions have. All of
 * them are paused, or none. A rebalance forgets it. Fails as `cursus_consumer_seek` does.
 */
cursus_error_t *cursus_consumer_pause(cursus_consumer_t *consumer,
                                      const cursus_partition_t *partitions,
                                      size_t count);

/**
 * End a pause. What isn't paused stays as it is. All of them or none; fails as
 * `cursus_consumer_seek` does.
 */
cursus_error_t *cursus_consumer_resume(cursus_consumer_t *consumer,
                                       const cursus_partition_t *partitions,
                                       size_t count);

/** The partitions that are paused. The list is yours to free. */
cursus_error_t *cursus_consumer_paused(cursus_consumer_t *consumer,
                                       cursus_partitions_t **partitions);

/**
 * Read these partitions, without a group: nobody shares them, and nothing is committed.
 *
 * Each begins at its offset; with `CURSUS_NO_OFFSET` the setting "auto_offset_reset" decides. A
 * later call replaces what was read before, and no poll fails for that. `cursus_consumer_start`
 * waits until it is in place. None at all reads nothing. A partition that the topic doesn't have is
 * waited for, and the statistics say so.
 *
 * Fails with `CURSUS_ERR_INVALID_STATE` for a consumer that has a group: leave out "group_id" to
 * choose partitions yourself.
 */
cursus_error_t *cursus_consumer_assign(cursus_consumer_t *consumer,
                                       const cursus_partition_t *partitions,
                                       size_t count);

/**
 * Read these topics from now on, in a group, and no others. Doesn't wait, and may be called at any
 * time.
 *
 * Once it returns no record is polled of a topic that isn't among them; topics that stay are read
 * on as they were. What was read of one that goes can be committed until
 * `cursus_consumer_on_revoked`'s function has returned, for 10 seconds at most. A topic that
 * doesn't exist is waited for, and the statistics say so; only where it is the one topic that a
 * group can read, `CURSUS_ERR_UNKNOWN_TOPIC` ends the consumer.
 *
 * A group reads one topic where the brokers don't offer subscription groups, and no released one
 * does. So several need the setting "group_template", which says what the group of each is called.
 * Without it the first poll fails with `CURSUS_ERR_GROUP_TOPIC_MISMATCH`, or this with
 * `CURSUS_ERR_INVALID_STATE` once that is known.
 */
cursus_error_t *cursus_consumer_subscribe(cursus_consumer_t *consumer,
                                          const char *const *topics,
                                          size_t count);

/**
 * Prove with this token who the consumer is, from the next connection on.
 *
 * Connections that there are go on with the one before. Where brokers refuse a token that was good,
 * the consumer tries for 30 seconds before it ends with `CURSUS_ERR_AUTHENTICATION`, so that there
 * is time to exchange it on both sides. Fails with `CURSUS_ERR_INVALID_STATE` for a consumer
 * without "principal", and for one with "auth_token_file", which is read again anyway.
 */
cursus_error_t *cursus_consumer_set_auth_token(cursus_consumer_t *consumer,
                                               const char *token);

/**
 * Read all topics whose whole name matches, those that are made later too. Otherwise as
 * `cursus_consumer_subscribe`, and one ends what the other began.
 *
 * The pattern is a regular expression without look-around and back references. It never matches a
 * name that begins with "__". Fails with `CURSUS_ERR_INVALID_ARGUMENT` for what is no pattern.
 */
cursus_error_t *cursus_consumer_subscribe_pattern(cursus_consumer_t *consumer,
                                                  const char *pattern);

/**
 * The topics that this consumer reads: number `i`, from 0; NULL behind the last one. Valid for
 * ever.
 */
const char *cursus_consumer_subscription(cursus_consumer_t *consumer,
                                  size_t i);

/** The partitions that are this consumer's now. The list is yours to free. */
cursus_error_t *cursus_consumer_assignment(cursus_consumer_t *consumer,
                                           cursus_partitions_t **partitions);

/**
 * The next offset to poll of a partition; `CURSUS_NO_OFFSET` where it isn't assigned to this
 * consumer. `topic` may be NULL.
 */
cursus_error_t *cursus_consumer_position(cursus_consumer_t *consumer,
                                         const char *topic,
                                         uint32_t partition,
                                         uint64_t *offset);

/**
 * Ask what the group has committed of a partition: the next offset to read; `CURSUS_NO_OFFSET`
 * where nothing is. May block. `topic` may be NULL.
 */
cursus_error_t *cursus_consumer_committed(cursus_consumer_t *consumer,
                                          const char *topic,
                                          uint32_t partition,
                                          int64_t timeout_ms,
                                          uint64_t *offset);

/**
 * Ask where the logs of these partitions begin: the first offset that is kept. Of those assigned
 * where `partitions` is NULL and `count` 0. May block.
 *
 * A partition that doesn't exist is left out. The list is yours to free.
 */
cursus_error_t *cursus_consumer_begin_offsets(cursus_consumer_t *consumer,
                                              const cursus_partition_t *partitions,
                                              size_t count,
                                              int64_t timeout_ms,
                                              cursus_partitions_t **offsets);

/**
 * Ask where the logs of these partitions end: the offset behind the last record. Of those assigned
 * where `partitions` is NULL and `count` 0. May block.
 *
 * With "read_committed" that is one past the last offset whose fate is known; where it is a control
 * record, no position ever equals it. A partition that doesn't exist is left out. The list is yours
 * to free.
 */
cursus_error_t *cursus_consumer_end_offsets(cursus_consumer_t *consumer,
                                            const cursus_partition_t *partitions,
                                            size_t count,
                                            int64_t timeout_ms,
                                            cursus_partitions_t **offsets);

/**
 * Ask how many offsets each assigned partition has ahead of its position: 0 where nothing is left
 * to read. May block.
 *
 * Where the position is beyond the end of the log, as after a topic was made anew, it is how far
 * the log has to grow before anything is read, and never 0. The list has these numbers as its
 * offsets, and is yours to free.
 */
cursus_error_t *cursus_consumer_lag(cursus_consumer_t *consumer,
                                    int64_t timeout_ms,
                                    cursus_partitions_t **lag);

/**
 * List the partitions of any topic. May block. The list is yours to free. Fails with
 * `CURSUS_ERR_BROKER` if the topic does not exist.
 */
cursus_error_t *cursus_consumer_partitions_for(cursus_consumer_t *consumer,
                                               const char *topic,
                                               int64_t timeout_ms,
                                               cursus_partitions_t **partitions);

/**
 * Who this consumer is in its group now.
 *
 * Where a batch is at hand, `cursus_batch_group_metadata` is safer: it is of the assignment that
 * the records were read under, whatever has happened since. Fails with `CURSUS_ERR_REBALANCING`
 * during a rebalance, and with `CURSUS_ERR_INVALID_STATE` before the first assignment and without a
 * group.
 */
cursus_error_t *cursus_consumer_group_metadata(cursus_consumer_t *consumer,
                                               cursus_group_metadata_t **metadata);

/**
 * Who read these records. The broker refuses it once a rebalance has come, as it refuses a commit.
 *
 * NULL for a batch without records, and for one that was read without a group.
 */
cursus_group_metadata_t *cursus_batch_group_metadata(const cursus_batch_t *batch);

/** The group. NULL for NULL. */
const char *cursus_group_metadata_group(const cursus_group_metadata_t *metadata);

/** The topic that the group reads. NULL for NULL. */
const char *cursus_group_metadata_topic(const cursus_group_metadata_t *metadata);

/** The member's id, as the broker gave it. NULL for NULL. */
const char *cursus_group_metadata_member(const cursus_group_metadata_t *metadata);

/** The group's generation. */
uint64_t cursus_group_metadata_generation(const cursus_group_metadata_t *metadata);

/** Free who read some records. NULL is allowed. */
void cursus_group_metadata_free(cursus_group_metadata_t *metadata);

/**
 * Ask the coordinator and the leaders for the group's members, their partitions and how far it is.
 * May block.
 *
 * Fails with `CURSUS_ERR_INVALID_STATE` without a group.
 */
cursus_error_t *cursus_consumer_describe_group(cursus_consumer_t *consumer,
                                               int64_t timeout_ms,
                                               cursus_group_t **group);

/** "Stable" with members, "Dead" without. NULL for NULL. */
const char *cursus_group_state(const cursus_group_t *group);

/** The group's generation. */
uint64_t cursus_group_generation(const cursus_group_t *group);

/** Its members, and how many. */
const cursus_group_member_t *cursus_group_members(const cursus_group_t *group, size_t *count);

/** Every partition of the topic, those that nobody reads included, and how many. */
const cursus_group_partition_t *cursus_group_partitions(const cursus_group_t *group,
                                                         size_t *count);

/** Free a group's description. NULL is allowed. */
void cursus_group_free(cursus_group_t *group);

/**
 * Have `callback` called whenever partitions were assigned, perhaps none: by poll, dispatch or
 * close, on the thread that calls that, before any record of the new assignment is returned, and
 * behind the other one for what it replaces.
 *
 * So it is the place to seek and to pause. Its time counts for "max_poll_interval_ms". It takes the
 * place of the one before, and hears of what happens from then on; NULL ends it.
 */
cursus_error_t *cursus_consumer_on_assigned(cursus_consumer_t *consumer,
                                            cursus_rebalance_callback_t callback,
                                            void *user_data);

/**
 * Have `callback` called whenever partitions were taken away, by a rebalance, by close or by an
 * error that closed the consumer: as `cursus_consumer_on_assigned`.
 *
 * What was read of them can still be committed where `cursus_consumer_subscribe` has dropped their
 * topic, and in a subscription group. Otherwise it is too late: another member may read them
 * already.
 */
cursus_error_t *cursus_consumer_on_revoked(cursus_consumer_t *consumer,
                                           cursus_rebalance_callback_t callback,
                                           void *user_data);

/**
 * Call what is waiting to be called, on this thread, and take no records. Doesn't wait. Poll and
 * close do it by themselves.
 */
cursus_error_t *cursus_consumer_dispatch(cursus_consumer_t *consumer);

/**
 * Inside of a callback: have the function that calls it return as soon as the callback has, as if
 * there were no records: a poll without any, the step of an iteration with NULL.
 *
 * It is for wrappers in languages whose callbacks can throw: nothing may be thrown through C, and
 * this way nothing is taken that the exception would lose.
 */
void cursus_return_early(void);

/**
 * A file descriptor that is readable while there is something for `cursus_consumer_poll`: records,
 * an error, a callback to call, the end. Wait for it with poll, select, epoll or kqueue beside
 * others. Starts the consumer.
 *
 * Waiting for it may last for ever: "max_poll_interval_ms" runs from when it is readable until you
 * poll. It stays readable until a poll has returned no records. So poll with a timeout of 0
 * whenever it is readable, or until there are none. Don't read it, write to it or close it: it
 * belongs to the consumer, and is closed when that is freed. Any number of calls give the same one.
 */
cursus_error_t *cursus_consumer_event_fd(cursus_consumer_t *consumer,
                                         int32_t *fd);

/** Begin to go through a consumer's records. Nothing is taken yet. It is yours to free. */
cursus_error_t *cursus_iteration_new(cursus_consumer_t *consumer,
                                     cursus_iteration_t **iteration);

/**
 * Wait for the next record. May block, until there is one or the consumer is closed. `record` is
 * valid until the next one is asked for, or the iteration is freed; NULL at the end.
 *
 * Fails with `CURSUS_ERR_TIMED_OUT` where the time is over first: ask again. Fails with
 * `CURSUS_ERR_MAX_POLL_INTERVAL` once after "max_poll_interval_ms" without a step; the next step
 * joins anew.
 */
cursus_error_t *cursus_iteration_next_record(cursus_iteration_t *iteration,
                                             int64_t timeout_ms,
                                             const cursus_record_t **record);

/**
 * The record that was given last, as a batch that can be kept, acknowledged and committed. It is
 * yours to free; without records where none was given.
 */
cursus_error_t *cursus_iteration_last(cursus_iteration_t *iteration,
                                      cursus_batch_t **batch);

/**
 * Wait for the next batch, as `cursus_iteration_next_record` does for a record. It is yours to
 * free; NULL at the end.
 */
cursus_error_t *cursus_iteration_next_batch(cursus_iteration_t *iteration,
                                            int64_t timeout_ms,
                                            cursus_batch_t **batch);

/** End an iteration, also in the middle. NULL is allowed. */
void cursus_iteration_free(cursus_iteration_t *iteration);

/**
 * Have `callback` called with whatever all consumers of this process log from now on that is at
 * least as grave as `level`: "error", "warn", "info" or "debug". It takes the place of the one
 * before; NULL turns the log off. Until this function is called, only two warnings are logged, to
 * stderr: no broker has been usable for 10 seconds, or an unacknowledged record blocks commits.
 *
 * It is called on your threads alone: by poll, by dispatch, and by any function that waits. Up to
 * 1,000 lines are kept until then. Another thread may still be in the one before when this returns,
 * so its `user_data` has to stay.
 */
cursus_error_t *cursus_log(const char *level,
                           cursus_log_callback_t callback,
                           void *user_data);

/**
 * The partitions of a list, and how many. Valid until the list is freed; NULL where there is none.
 */
const cursus_partition_t *cursus_partitions_items(const cursus_partitions_t *partitions,
                                                   size_t *count);

/** Free a list. NULL is allowed. */
void cursus_partitions_free(cursus_partitions_t *partitions);

/** What went wrong, as a number: `CURSUS_ERR_REBALANCING`. `CURSUS_OK` for NULL. */
cursus_code_t cursus_error_code(const cursus_error_t *error);

/** Its stable name, the same in every language: "ERR_REBALANCING". "OK" for NULL. */
const char *cursus_error_name(const cursus_error_t *error);

/** What happened, with what, and what to do about it. Empty for NULL. */
const char *cursus_error_message(const cursus_error_t *error);

/** Whether the same call may work later. */
bool cursus_error_is_retryable(const cursus_error_t *error);

/** Whether the consumer is closed by it. */
bool cursus_error_is_fatal(const cursus_error_t *error);

/**
 * The partitions that are no longer this consumer's, and how many: drop what you still hold of
 * them. For `CURSUS_ERR_REBALANCING` and `CURSUS_ERR_MAX_POLL_INTERVAL`; others have none.
 */
const cursus_partition_t *cursus_error_stale(const cursus_error_t *error,
                                              size_t *count);

/**
 * With `CURSUS_ERR_REBALANCING` from a commit: the partitions that still are this consumer's, and
 * how many.
 */
const cursus_partition_t *cursus_error_owned(const cursus_error_t *error,
                                              size_t *count);

/** The code that a broker sent, where one caused this: "GEN_MISMATCH". Else NULL. */
const char *cursus_error_broker_code(const cursus_error_t *error);

/** The broker's class of the error: "fencing". NULL where it sent none. */
const char *cursus_error_broker_class(const cursus_error_t *error);

/** Whether the broker thinks that trying again may help. False where it didn't say so. */
bool cursus_error_broker_is_retryable(const cursus_error_t *error);

/**
 * What else the broker sent: the name and the value of field `i`, from 0. False behind the last
 * one.
 */
bool cursus_error_broker_field(const cursus_error_t *error,
                               size_t i,
                               const char **name,
                               const char **value);

/**
 * The same error once more, for those who keep what a callback was given. Yours to free; NULL for
 * NULL.
 */
cursus_error_t *cursus_error_copy(const cursus_error_t *error);

/** Free an error. NULL is allowed. */
void cursus_error_free(cursus_error_t *error);

/**
 * Which partition these are of, with its position as the offset. Valid until the statistics are
 * freed.
 */
const cursus_partition_t *cursus_partition_stats_partition(const cursus_partition_stats_t *stats);

/**
 * The name and the value of statistic `i` as text, from 0, for those who show them all; false
 * behind the last one. The value is NULL where it is absent. Partitions have their own. Valid until
 * the statistics are freed.
 */
bool cursus_stats_item(const cursus_stats_t *stats,
                       size_t i,
                       const char **name,
                       const char **value);

/** The same for those of a partition. */
bool cursus_partition_stats_item(const cursus_partition_stats_t *stats,
                                 size_t i,
                                 const char **name,
                                 const char **value);

/** Free statistics. NULL is allowed. */
void cursus_stats_free(cursus_stats_t *stats);

/** The lifecycle state. */
cursus_state_t cursus_stats_state(const cursus_stats_t *stats);

/**
 * The member id, once joined; absent if the consumer is in several groups.
 *
 * NULL where it is absent. Valid until the statistics are freed.
 */
const char *cursus_stats_member(const cursus_stats_t *stats);

/**
 * The group's generation, once joined; absent if the consumer is in several groups.
 *
 * False where it is absent, and then `value` is left as it is.
 */
bool cursus_stats_generation(const cursus_stats_t *stats, uint64_t *value);

/** A local counter that increases with every assignment. */
uint64_t cursus_stats_local_generation(const cursus_stats_t *stats);

/**
 * The coordinator's address, once discovered; absent if the consumer is in several groups.
 *
 * NULL where it is absent. Valid until the statistics are freed.
 */
const char *cursus_stats_coordinator(const cursus_stats_t *stats);

/**
 * How long the coordinator has been unreachable, in seconds; absent while it responds, even with
 * errors.
 *
 * False where it is absent, and then `value` is left as it is.
 */
bool cursus_stats_coordinator_unreachable_seconds(const cursus_stats_t *stats,
                                                  double *value);

/**
 * The statistics of each assigned partition.
 *
 * Number `i` of them, from 0; NULL behind the last one. Valid until the statistics are freed.
 */
const cursus_partition_stats_t *cursus_stats_partition(const cursus_stats_t *stats, size_t i);

/** The number of rebalances, excluding the first assignment. */
uint64_t cursus_stats_rebalances(const cursus_stats_t *stats);

/** The number of connections that were lost or abandoned. */
uint64_t cursus_stats_reconnects(const cursus_stats_t *stats);

/**
 * The number of responses with a wrong checksum, length or encoding. Each closed its connection.
 */
uint64_t cursus_stats_corrupt_frames(const cursus_stats_t *stats);

/** The number of records that poll has returned. */
uint64_t cursus_stats_records(const cursus_stats_t *stats);

/** The number of fetched records that were discarded because they were below the position. */
uint64_t cursus_stats_dropped_records(const cursus_stats_t *stats);

/** The number of offsets skipped because of control records, aborted transactions or compaction. */
uint64_t cursus_stats_skipped_offsets(const cursus_stats_t *stats);

/** The number of commits that the broker accepted. */
uint64_t cursus_stats_commits(const cursus_stats_t *stats);

/**
 * The number of commits treated as successful because the group's offset was already higher. This
 * happens if the previous owner's last commit becomes visible after the assignment starts.
 */
uint64_t cursus_stats_overtaken_commits(const cursus_stats_t *stats);

/** Bytes fetched and not yet returned by poll. */
uint64_t cursus_stats_buffered_bytes(const cursus_stats_t *stats);

/** Bytes of frames that the application still holds through batches and records. */
uint64_t cursus_stats_held_bytes(const cursus_stats_t *stats);

/**
 * The current or most recent error.
 *
 * NULL where it is absent. Valid until the statistics are freed.
 */
const char *cursus_stats_last_error(const cursus_stats_t *stats);

/**
 * How long the current failure has lasted, in seconds; absent after recovery.
 *
 * False where it is absent, and then `value` is left as it is.
 */
bool cursus_stats_failing_seconds(const cursus_stats_t *stats, double *value);

/**
 * The work that close abandoned because of its timeout or a rebalance.
 *
 * Number `i` of them, from 0; NULL behind the last one. Valid until the statistics are freed.
 */
const char *cursus_stats_given_up(const cursus_stats_t *stats, size_t i);

/**
 * The wire protocol version that the brokers speak, 1 or 2; absent until a handshake has succeeded.
 *
 * False where it is absent, and then `value` is left as it is.
 */
bool cursus_stats_wire_version(const cursus_stats_t *stats, uint64_t *value);

/**
 * The age of the oldest record that is delivered but not acknowledged, in seconds; absent if there
 * is none or `ack` is not used.
 *
 * False where it is absent, and then `value` is left as it is.
 */
bool cursus_stats_oldest_unacknowledged_seconds(const cursus_stats_t *stats,
                                                double *value);

/** The next offset that poll will return. */
uint64_t cursus_partition_stats_position(const cursus_partition_stats_t *stats);

/** The next offset to fetch. Records between the position and this offset are buffered. */
uint64_t cursus_partition_stats_fetched(const cursus_partition_stats_t *stats);

/**
 * The last known committed offset; absent if there is none.
 *
 * False where it is absent, and then `value` is left as it is.
 */
bool cursus_partition_stats_committed(const cursus_partition_stats_t *stats, uint64_t *value);

/** Bytes fetched and not yet returned by poll. */
uint64_t cursus_partition_stats_buffered_bytes(const cursus_partition_stats_t *stats);

/**
 * The address of the partition's leader; absent while it is unknown.
 *
 * NULL where it is absent. Valid until the statistics are freed.
 */
const char *cursus_partition_stats_leader(const cursus_partition_stats_t *stats);

/**
 * The oldest offset that is delivered but not acknowledged, at which commits stop; absent if there
 * is none or `ack` is not used.
 *
 * False where it is absent, and then `value` is left as it is.
 */
bool cursus_partition_stats_unacknowledged_offset(const cursus_partition_stats_t *stats,
                                                  uint64_t *value);

#ifdef __cplusplus
}  // extern "C"
#endif  // __cplusplus
