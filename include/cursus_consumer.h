/* A consumer for the Cursus message broker, with consumer groups or manual partition assignment.
 *
 * Generated from bindings/c/consumer/src by `make generate`. Do not edit. */

#pragma once

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/** The version of this header. */
#define CURSUS_VERSION "0.18.0"
/** The major version of this header, as a number for `#if`. */
#define CURSUS_VERSION_MAJOR 0
/** The minor version of this header, as a number for `#if`. */
#define CURSUS_VERSION_MINOR 18
/** The patch version of this header, as a number for `#if`. */
#define CURSUS_VERSION_PATCH 0

/** Makes the compiler warn if a function's result is ignored. */
#if defined(__cplusplus) ? __cplusplus >= 201703L : __STDC_VERSION__ > 201710L
#define CURSUS_NODISCARD [[nodiscard]]
#else
#define CURSUS_NODISCARD
#endif

/** The timeout value that blocks indefinitely. */
#define CURSUS_WAIT_FOREVER (-1)

/**
 * The absence of an offset. In a result, it means that there is no committed offset or position. In
 * `cursus_consumer_assign`, it makes the partition start according to "auto_offset_reset".
 */
#define CURSUS_NO_OFFSET UINT64_MAX

/** The lifecycle state of a consumer. */
typedef enum {
  /** Created but not started. Nothing has been sent. */
  CURSUS_STATE_NEW = 0,
  /** The consumer has an assignment, which may be empty. */
  CURSUS_STATE_RUNNING = 1,
  /** The consumer is joining its group or waiting for a new assignment. */
  CURSUS_STATE_REBALANCING = 2,
  /** The consumer is flushing commits and leaving its group. */
  CURSUS_STATE_CLOSING = 3,
  /** The consumer has stopped fetching and committing, and its connections are closed. */
  CURSUS_STATE_CLOSED = 4,
} cursus_state_t;

/** An error code. Values are never reused, and later versions may add more. */
typedef enum {
  /** Success: the code of a NULL error. */
  CURSUS_OK = 0,
  /**
   * A setting is unknown, invalid, missing or in conflict with another, or names a file that cannot
   * be used.
   */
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
   * The call timed out. If it was a commit, the commit was not sent. If it was `start`, the
   * consumer keeps starting in the background.
   */
  CURSUS_ERR_TIMED_OUT = 6,
  /**
   * This commit, or an earlier one of the same offsets, was sent but not confirmed. The broker may
   * have stored all, some or none of the offsets.
   */
  CURSUS_ERR_COMMIT_OUTCOME_UNKNOWN = 7,
  /** An offset is below the committed offset. The commit was rejected. */
  CURSUS_ERR_OFFSET_REGRESSION = 8,
  /** The brokers, or one that the call needs (such as the coordinator), could not be reached. */
  CURSUS_ERR_UNREACHABLE = 9,
  /** Every reachable broker reports that the topic does not exist. */
  CURSUS_ERR_UNKNOWN_TOPIC = 10,
  /**
   * The group does not fit the subscription or the settings. For example, it reads other topics,
   * uses another group protocol, or does not exist although `require_existing_group` is set.
   */
  CURSUS_ERR_GROUP_TOPIC_MISMATCH = 11,
  /**
   * The broker requires credentials or rejected the configured ones, or the client refused to send
   * its token to a remote broker without TLS.
   */
  CURSUS_ERR_AUTHENTICATION = 12,
  /** The principal lacks permission for the operation. */
  CURSUS_ERR_AUTHORIZATION = 13,
  /** A record exceeds the protocol's frame limit and cannot be fetched. */
  CURSUS_ERR_RECORD_TOO_LARGE = 14,
  /** The broker returned an error that has no more specific kind. */
  CURSUS_ERR_BROKER = 15,
  /** The object was created before a fork and belongs to the parent process. */
  CURSUS_ERR_FORKED = 17,
  /**
   * A bug in this library (please report it), or the consumer's runtime was shut down before the
   * consumer was closed.
   */
  CURSUS_ERR_INTERNAL = 18,
  /**
   * The application did not poll within `max_poll_interval_ms`, so the consumer left its group.
   * Raised once; poll again to rejoin.
   */
  CURSUS_ERR_MAX_POLL_INTERVAL = 19,
  /**
   * With `auto_offset_reset=error`: a partition has no committed offset, or its position is not in
   * the log. Retention may have deleted the next record, the position may be past the end, or the
   * topic may have been truncated or recreated. In a run with checkpoints, with any setting: the
   * log does not match a stored checkpoint.
   */
  CURSUS_ERR_OFFSET_GAP = 20,
  /**
   * The TLS handshake failed, for example because a certificate is expired, untrusted or issued for
   * another name, or the two sides share no TLS version. The message gives the cause.
   */
  CURSUS_ERR_TLS = 21,
  /**
   * The brokers lack a feature or compression that the settings require, reject the fetch limits,
   * or send a record format that this client cannot read. Also used if the group needs another
   * group protocol.
   */
  CURSUS_ERR_UNSUPPORTED = 22,
  /**
   * A handler failed on its last attempt, or the failure callback failed. The record was not
   * committed, and the consumer is still open.
   */
  CURSUS_ERR_HANDLER_FAILED = 23,
} cursus_code_t;

/**
 * An immutable list of records, ordered within each partition. It may be empty.
 *
 * The caller must free it. It can be read and freed on any thread.
 */
typedef struct cursus_batch_t cursus_batch_t;

/**
 * The context of one invocation of a handler or failure callback. Any thread may use it until that
 * invocation returns.
 */
typedef struct cursus_call_t cursus_call_t;

/** The registration of a cancellation callback. Free it before the handler returns. */
typedef struct cursus_cancellation_watch_t cursus_cancellation_watch_t;

/**
 * A consumer, either a member of a consumer group or with manually assigned partitions.
 *
 * All functions except `cursus_consumer_free` are thread-safe. Polls must not overlap unless
 * "commit_mode" is "ack" or "manual". The consumer connects on the first call that starts it,
 * polls, assigns partitions or queries a broker.
 *
 * Timeouts are in milliseconds: 0 returns immediately and `CURSUS_WAIT_FOREVER` blocks
 * indefinitely. Functions that may block are documented as such.
 *
 * After close, functions that need an open consumer fail with `CURSUS_ERR_CLOSED`, or with the
 * fatal error that closed it. In a forked child, every function fails with `CURSUS_ERR_FORKED`.
 */
typedef struct cursus_consumer_t cursus_consumer_t;

/**
 * Where a dead letter came from and how it failed. The caller must free it, which also frees its
 * strings.
 *
 * A letter that fails again keeps its first original and group. The attempts, cause, location and
 * time are those of the latest failure.
 */
typedef struct cursus_dead_letter_t cursus_dead_letter_t;

/**
 * An error. Fallible functions return NULL on success, or an error that the caller must free.
 *
 * Pointers returned by the accessors are valid until the error is freed.
 */
typedef struct cursus_error_t cursus_error_t;

/**
 * A consumer's group id, member id and generation, which a transactional offset commit needs. The
 * caller must free it. Strings returned by the accessors are valid until then.
 */
typedef struct cursus_group_metadata_t cursus_group_metadata_t;

/**
 * A description of a consumer group. The caller must free it. Pointers returned by the accessors
 * are valid until then.
 */
typedef struct cursus_group_t cursus_group_t;

/** A snapshot of a consumer's liveness and readiness. The caller must free it. */
typedef struct cursus_health_t cursus_health_t;

/**
 * The distribution of a duration since the consumer was created. Valid until its `cursus_stats_t`
 * is freed.
 */
typedef struct cursus_histogram_t cursus_histogram_t;

/**
 * An iterator over a consumer's records. It continues across rebalances and ends when the consumer
 * is closed.
 *
 * In a group, finish each record with `cursus_iteration_ack`, and each batch with
 * `cursus_consumer_ack_batch` or a commit, before you request the next one. Otherwise the consumer
 * closes, and that request fails with `CURSUS_ERR_INVALID_STATE`. To hold records meanwhile, set
 * "commit_mode" to "ack".
 *
 * If the iteration is freed early, the next iteration or poll starts with the unfinished records,
 * except in the commit mode "manual". Unless the mode is "ack" or "manual", only one iteration can
 * be active: once a newer one is in use, the older one fails with `CURSUS_ERR_INVALID_STATE`.
 *
 * An iteration keeps its consumer alive, even after `cursus_consumer_free`.
 */
typedef struct cursus_iteration_t cursus_iteration_t;

/** A snapshot of the metrics of one or more consumers. The caller must free it. */
typedef struct cursus_metrics_t cursus_metrics_t;

/** An HTTP server for health checks and metrics. It serves until it is closed or freed. */
typedef struct cursus_monitoring_server_t cursus_monitoring_server_t;

/** A record for one of the run's output topics. It belongs to its call, so do not free it. */
typedef struct cursus_output_t cursus_output_t;

/** The statistics of one partition. Valid until its `cursus_stats_t` is freed. */
typedef struct cursus_partition_stats_t cursus_partition_stats_t;

/** An immutable list of partitions. The caller must free it. */
typedef struct cursus_partitions_t cursus_partitions_t;

/**
 * The options for running handlers: concurrency, ordering, retries and timeouts. `cursus_run_new`
 * copies them and reports invalid values. The number of threads in `cursus_run_work` also limits
 * the concurrency.
 */
typedef struct cursus_run_options_t cursus_run_options_t;

/**
 * A run: a processing loop that passes a consumer's records to a handler, retries failures and
 * commits. It starts no threads: each thread that calls `cursus_run_work` executes one handler at a
 * time.
 *
 * A partition is committed up to its first unfinished record. Polls fail until the run has ended. A
 * run keeps its consumer alive, even after `cursus_consumer_free`.
 */
typedef struct cursus_run_t cursus_run_t;

/**
 * A builder for consumer settings. Each setting has a typed setter and can also be set by name.
 *
 * The typed setters defer errors to `cursus_consumer_new`, so there is only one result to check.
 * `cursus_settings_set` reports errors immediately. The same settings can create any number of
 * consumers.
 */
typedef struct cursus_settings_t cursus_settings_t;

/** A snapshot of a consumer's statistics. The caller must free it. */
typedef struct cursus_stats_t cursus_stats_t;

/** A byte string. It is not NUL-terminated. */
typedef struct {
  /** Points to the bytes. Never NULL, even if there are none. */
  const uint8_t *data;
  /** The number of bytes. */
  size_t length;
} cursus_bytes_t;

/** A record. Its pointers are valid until its batch is freed, even after the consumer is freed. */
typedef struct {
  /** The topic name. Valid for the lifetime of the process. */
  const char *topic;
  /** The partition's number. */
  uint32_t partition;
  /** True for a transaction control record. These are delivered only with "read_uncommitted". */
  bool is_control;
  /** The record's offset in its partition. */
  uint64_t offset;
  /** The key. The protocol does not distinguish an empty key from a missing one. */
  cursus_bytes_t key;
  /** The record's value (its payload). */
  cursus_bytes_t value;
} cursus_record_t;

/** A partition with an optional offset. */
typedef struct {
  /**
   * The topic name. In an argument, NULL means the consumer's only topic. In a result, it is valid
   * for the lifetime of the process.
   */
  const char *topic;
  /** The partition's number, from 0. */
  uint32_t partition;
  /**
   * The offset or, in the result of `cursus_consumer_lag`, the lag. Functions that need no offset
   * ignore this field.
   */
  uint64_t offset;
} cursus_partition_t;

/**
 * The completion callback of an asynchronous commit. `error` is NULL on success. Otherwise it is
 * the error that `cursus_consumer_commit` would have returned, and is valid until the callback
 * returns. `user_data` must stay valid until the callback has run.
 *
 * The callback must not poll, iterate or free the consumer. It may call any other function.
 */
typedef void (*cursus_commit_callback_t)(const cursus_error_t *error, void *user_data);

/** A member of a group. Valid until its `cursus_group_t` is freed. */
typedef struct {
  /** The broker-assigned member id. */
  const char *member;
  /** The member's partitions, or NULL if it has none. */
  const cursus_partition_t *partitions;
  /** The length of `partitions`. */
  size_t partition_count;
} cursus_group_member_t;

/** A group's progress in one partition. Valid until its `cursus_group_t` is freed. */
typedef struct {
  /**
   * The partition, with its committed offset in `offset`. That is `CURSUS_NO_OFFSET` if nothing was
   * committed, which the broker does not distinguish from a committed offset of 0.
   */
  cursus_partition_t partition;
  /** The member that owns the partition, or NULL if it is unassigned. */
  const char *member;
  /**
   * The log end minus the committed offset, or `CURSUS_NO_OFFSET` if the leader does not know the
   * partition.
   */
  uint64_t lag;
} cursus_group_partition_t;

/**
 * A rebalance callback. `partitions` has `count` entries and is valid during the call. `user_data`
 * must stay valid until the consumer is freed, because a replaced callback may still be running on
 * another thread.
 *
 * The callback must not poll, iterate or free the consumer. It may call any other function.
 */
typedef void (*cursus_rebalance_callback_t)(const cursus_partition_t *partitions,
                                            size_t count,
                                            void *user_data);

/**
 * A callback that loads a partition's stored checkpoint, and ends with `return
 * cursus_call_return_checkpoint(call, text);`. It runs where the handler does, gets the same
 * `user_data`, and reports a failure or an outage in the same way.
 */
typedef bool (*cursus_checkpoint_loader_t)(const char *topic,
                                           uint32_t partition,
                                           cursus_call_t *call,
                                           void *user_data);

/**
 * A handler for one record, which is valid until the handler returns. Return true if the record was
 * processed. To report a failure, return false or the result of `cursus_call_fail`,
 * `cursus_call_fail_permanently`, `cursus_call_fail_unavailable` or `cursus_call_retry_after`.
 *
 * The handler must not poll, iterate, call `cursus_run_work`, or free the run or the consumer.
 */
typedef bool (*cursus_record_handler_t)(const cursus_record_t *record,
                                        cursus_call_t *call,
                                        void *user_data);

/**
 * A callback for a record or batch on which the handler's last attempt has failed. Return true to
 * commit the records and continue, after writing them to the dead-letter topic if there is one.
 * Return false to end the run. The arguments are valid until the callback returns. Like a handler,
 * it must not poll, iterate, call `cursus_run_work`, or free the run or the consumer.
 *
 * `cause` is `CURSUS_ERR_TIMED_OUT` after a handler timeout, and `CURSUS_ERR_INVALID_ARGUMENT` if
 * the run has refused an output. Otherwise it has the message from `cursus_call_fail`.
 */
typedef bool (*cursus_failure_callback_t)(const cursus_batch_t *records,
                                          const cursus_error_t *cause,
                                          cursus_call_t *call,
                                          void *user_data);

/**
 * Like `cursus_record_handler_t`, for a batch of records from a single partition. The batch
 * succeeds or fails as a whole.
 */
typedef bool (*cursus_batch_handler_t)(const cursus_batch_t *batch,
                                       cursus_call_t *call,
                                       void *user_data);

/** A function that frees the `payload` that was passed to `cursus_call_fail_with`. */
typedef void (*cursus_free_payload_t)(void *payload);

/** A callback for the cancellation of a call. It must not free its own watch. */
typedef void (*cursus_cancellation_callback_t)(void *user_data);

/** A field of a record that a test constructs. */
typedef struct {
  /**
   * "key", "value", or the name of an optional field, such as "event_type" for
   * `cursus_record_event_type`.
   */
  const char *name;
  /** The field's bytes, or the decimal digits of a number. */
  const uint8_t *data;
  /** The length of `data` in bytes. */
  size_t length;
} cursus_field_t;

/**
 * A log callback. `level` is "error", "warn", "info" or "debug". Both strings are valid during the
 * call. The callback may call only non-blocking functions.
 */
typedef void (*cursus_log_callback_t)(const char *level, const char *message, void *user_data);

#ifdef __cplusplus
extern "C" {
#endif // __cplusplus

/**
 * Return the version of the loaded library, such as "0.2.0", as a static string. `CURSUS_VERSION`
 * is the version of the header.
 */
const char *cursus_version(void);

/**
 * Create settings with default values. The caller must free them, and may do so once the consumer
 * is created.
 */
CURSUS_NODISCARD
cursus_settings_t *cursus_settings_new(void);

/**
 * Set a setting by name from text, such as "max_poll_records" and "500". Use it for values from a
 * file. NULL or an empty string restores the default.
 *
 * The run options are settings too, such as "handler_timeout_ms". They apply to each run that does
 * not set them itself.
 *
 * Fails with `CURSUS_ERR_INVALID_SETTING` for an unknown name or an invalid value, and then changes
 * nothing. The message gives the remedy.
 */
CURSUS_NODISCARD
cursus_error_t *cursus_settings_set(cursus_settings_t *settings,
                                    const char *name,
                                    const char *value);

/**
 * Apply the `CURSUS_CONSUMER_*` environment variables, including those for run options:
 * `CURSUS_CONSUMER_GROUP_ID` sets "group_id". They override earlier values, and later setters
 * override them. An empty variable counts as unset. No other thread may change the environment
 * during the call.
 *
 * Fails with `CURSUS_ERR_INVALID_SETTING` for an unknown setting or an invalid value, and then
 * changes nothing. The message names the variable.
 */
CURSUS_NODISCARD
cursus_error_t *cursus_settings_load_environment(cursus_settings_t *settings);

/**
 * Apply a table of a TOML file, including its run options. `table` is a name such as
 * "tool.billing.consumer", or NULL for "cursus_consumer". The file overrides earlier values, so
 * load it before the environment. An empty value counts as unset.
 *
 * Fails with `CURSUS_ERR_INVALID_SETTING` if the file cannot be read or is invalid, and then
 * changes nothing. The message names the file, and the setting or the line.
 */
CURSUS_NODISCARD
cursus_error_t *cursus_settings_load_file(cursus_settings_t *settings,
                                          const char *path,
                                          const char *table);

/** Free settings. Consumers created from them are not affected. NULL is allowed. */
void cursus_settings_free(cursus_settings_t *settings);

/**
 * The bootstrap brokers, as one or more `host:port` addresses. The consumer discovers the rest of
 * the cluster.
 *
 * A comma-separated list. Required.
 */
void cursus_settings_set_brokers(cursus_settings_t *settings,
                                 const char *value);

/**
 * The topic to read. Required without `group_id`; a group member may set `topics` or call
 * `subscribe` instead.
 *
 * Not set by default.
 */
void cursus_settings_set_topic(cursus_settings_t *settings,
                               const char *value);

/**
 * The consumer group, whose members share the partitions. A classic group reads one topic. Without
 * a group, the consumer reads the partitions passed to `assign` and cannot commit.
 *
 * Not set by default.
 */
void cursus_settings_set_group_id(cursus_settings_t *settings,
                                  const char *value);

/**
 * The name of each topic's group when reading several topics, such as `{group}.{topic}`. The
 * placeholders stand for `group_id` and the topic. Each group has its own offsets. If it is set,
 * the template is applied even if the consumer reads only one topic.
 *
 * Not set by default.
 */
void cursus_settings_set_group_template(cursus_settings_t *settings,
                                        const char *value);

/**
 * The kind of group. `classic`: one topic, and every rebalance revokes all partitions.
 * `cooperative`: one topic, and only moved partitions are revoked; joining makes the group
 * cooperative permanently. `multi_topic`: a fixed set of topics; joining registers the group
 * permanently, which can block the deletion of its topics. `subscription`: topics that can change;
 * only the embedded test cluster supports it. `auto` joins an existing group of any kind, and never
 * converts or registers one. If the group does not exist, `auto` creates a classic group. The
 * exception is a consumer that calls `subscribe` before it starts: it creates a subscription group,
 * if the brokers support those.
 *
 * One of auto, classic, subscription, cooperative, multi_topic. Default: auto.
 */
void cursus_settings_set_group_protocol(cursus_settings_t *settings,
                                        const char *value);

/**
 * The prefix of the member id. The consumer appends a random suffix, because the suffix that the
 * broker adds can be the same for two members.
 *
 * Default: consumer.
 */
void cursus_settings_set_consumer_id(cursus_settings_t *settings,
                                     const char *value);

/**
 * The fetch mode. `auto` and `polling` both send fetch requests. `streaming` has the broker push
 * records within a millisecond, on one connection per partition. It still polls on a backlog, after
 * a stream fails, and for partitions beyond `max_streams_per_broker`. Deleting or truncating a
 * streamed topic can crash the broker. A broker also checks a stream only when it opens, so for up
 * to `metadata_refresh_ms` records can still arrive after a permission was withdrawn, or from a
 * former leader, whose copy of binary records may be damaged.
 *
 * One of auto, polling, streaming. Default: auto.
 */
void cursus_settings_set_mode(cursus_settings_t *settings,
                              const char *value);

/**
 * Where to start if a partition has no committed offset. `earliest`: the oldest retained record.
 * `latest`: the end of the log, which a new group commits immediately. `error`: close the consumer
 * with an error, unless the log is empty. If a position is not in the log, as after retention,
 * `earliest` and `latest` both continue at the oldest record, and `error` fails unless the
 * committed offset is 0. A partition that the topic gains after its group began always starts at
 * its oldest record.
 *
 * One of earliest, latest, error. Default: earliest.
 */
void cursus_settings_set_auto_offset_reset(cursus_settings_t *settings,
                                           const char *value);

/**
 * The isolation level. `read_committed` hides open and aborted transactions; `read_uncommitted`
 * returns the raw log, which in a cluster can have records that are not replicated yet.
 *
 * One of read_committed, read_uncommitted. Default: read_committed.
 */
void cursus_settings_set_read_isolation(cursus_settings_t *settings,
                                        const char *value);

/**
 * Another way to set `commit_mode`: true means `auto`, and false means `manual`.
 *
 * Not set by default.
 */
void cursus_settings_set_enable_auto_commit(cursus_settings_t *settings, bool value);

/**
 * The interval between automatic commits, in milliseconds. For 30 seconds after a rebalance,
 * commits are up to 50 times as frequent, to limit duplicates if another rebalance follows.
 *
 * From 10 to 3600000. Default: 5000.
 */
void cursus_settings_set_auto_commit_interval_ms(cursus_settings_t *settings,
                                                 uint64_t value);

/**
 * The interval between heartbeats, in milliseconds. For 30 seconds after a rebalance, heartbeats
 * are up to 6 times as frequent, to detect the next rebalance sooner.
 *
 * From 10 to 300000. Default: 3000.
 */
void cursus_settings_set_heartbeat_interval_ms(cursus_settings_t *settings,
                                               uint64_t value);

/**
 * The session timeout configured on the brokers, in milliseconds. It must be at least three
 * heartbeat intervals. The consumer uses it to detect silent connections, and suspends delivery if
 * no heartbeat is confirmed for this long. It does not change when a broker expires a member.
 *
 * From 100 to 3600000. Default: 10000.
 */
void cursus_settings_set_expected_session_timeout_ms(cursus_settings_t *settings,
                                                     uint64_t value);

/**
 * The maximum time between polls, in milliseconds, excluding time spent waiting in a poll or a
 * commit. If it is exceeded, the consumer leaves the group; the next poll raises an error once and
 * rejoins. A record that waits for its handler or acknowledgement for this long causes a warning,
 * and makes the consumer not ready.
 *
 * From 100 to 604800000. Default: 300000.
 */
void cursus_settings_set_max_poll_interval_ms(cursus_settings_t *settings,
                                              uint64_t value);

/**
 * The maximum number of records that one poll returns.
 *
 * From 1 to 1000000. Default: 500.
 */
void cursus_settings_set_max_poll_records(cursus_settings_t *settings, uint64_t value);

/**
 * The maximum number of records per fetch. Fetches of large records shrink automatically. A broker
 * that answers within a millisecond is asked for at most 1,024, which costs it less CPU time.
 * Current brokers cap the value at 8,192.
 *
 * From 1 to 100000. Default: 8192.
 */
void cursus_settings_set_fetch_batch_size(cursus_settings_t *settings,
                                          uint64_t value);

/**
 * The maximum time that a fetch waits for new records (long poll), in milliseconds. It is also the
 * longest interval between the checks that wake partitions without a long poll. A quiet topic is
 * checked twice as often.
 *
 * From 0 to 30000. Default: 500.
 */
void cursus_settings_set_fetch_wait_ms(cursus_settings_t *settings,
                                       uint64_t value);

/**
 * The size of the prefetch buffer for all partitions, in bytes. Fetching stops while it is full
 * (backpressure). One frame may exceed it.
 *
 * From 1 to 1099511627776. Default: 67108864.
 */
void cursus_settings_set_max_buffered_bytes(cursus_settings_t *settings, uint64_t value);

/**
 * The maximum number of fetch connections per broker. Additional partitions share them. The number
 * can double while connections are being replaced, and the long polls of busy partitions can add
 * two.
 *
 * From 1 to 256. Default: 4.
 */
void cursus_settings_set_max_connections_per_broker(cursus_settings_t *settings,
                                                    uint64_t value);

/**
 * The maximum number of streams per broker, each with its own connection. Additional partitions use
 * fetch requests. By default, a broker accepts 1,000 connections in total.
 *
 * From 1 to 1000. Default: 32.
 */
void cursus_settings_set_max_streams_per_broker(cursus_settings_t *settings,
                                                uint64_t value);

/**
 * The timeout for opening a connection, in milliseconds.
 *
 * From 10 to 600000. Default: 5000.
 */
void cursus_settings_set_connect_timeout_ms(cursus_settings_t *settings, uint64_t value);

/**
 * The timeout for a response, in milliseconds, counted from the last byte received.
 *
 * From 10 to 600000. Default: 10000.
 */
void cursus_settings_set_request_timeout_ms(cursus_settings_t *settings, uint64_t value);

/**
 * The delay before the first retry of a request to a broker, in milliseconds. It doubles with each
 * failure, with jitter.
 *
 * From 1 to 60000. Default: 50.
 */
void cursus_settings_set_retry_backoff_ms(cursus_settings_t *settings,
                                          uint64_t value);

/**
 * The maximum delay between retries of a request to a broker, in milliseconds.
 *
 * From 1 to 600000. Default: 2000.
 */
void cursus_settings_set_retry_backoff_max_ms(cursus_settings_t *settings, uint64_t value);

/**
 * The interval between checks for leader changes, truncated logs and unassigned partitions, in
 * milliseconds.
 *
 * From 100 to 3600000. Default: 10000.
 */
void cursus_settings_set_metadata_refresh_ms(cursus_settings_t *settings,
                                             uint64_t value);

/**
 * How long every reachable broker must report a topic as unknown before it counts as missing, in
 * milliseconds. If unset, that is 5 seconds, or longer while the cluster seems to be restarting.
 *
 * From 0 to 3600000. Not set by default.
 */
void cursus_settings_set_topic_missing_timeout_ms(cursus_settings_t *settings,
                                                  uint64_t value);

/**
 * Whether to connect with TLS. The consumer verifies each broker's certificate and host name.
 *
 * Default: false.
 */
void cursus_settings_set_tls(cursus_settings_t *settings, bool value);

/**
 * A PEM file with the CA or self-signed certificates to trust instead of the system's. Each new
 * connection rereads it, and also the client certificate and key.
 *
 * Not set by default.
 */
void cursus_settings_set_tls_ca_file(cursus_settings_t *settings,
                                     const char *value);

/**
 * A PEM file with the client certificate for mutual TLS. Requires `tls_key_file`.
 *
 * Not set by default.
 */
void cursus_settings_set_tls_cert_file(cursus_settings_t *settings, const char *value);

/**
 * A PEM file with the unencrypted private key of the client certificate.
 *
 * Not set by default.
 */
void cursus_settings_set_tls_key_file(cursus_settings_t *settings, const char *value);

/**
 * The host name to verify in the brokers' certificates, if it differs from their address.
 *
 * Not set by default.
 */
void cursus_settings_set_tls_server_name(cursus_settings_t *settings, const char *value);

/**
 * The minimum TLS version.
 *
 * One of 1.2, 1.3. Default: 1.2.
 */
void cursus_settings_set_tls_min_version(cursus_settings_t *settings, const char *value);

/**
 * The user name for authentication. Requires `auth_token` or `auth_token_file`.
 *
 * Not set by default.
 */
void cursus_settings_set_principal(cursus_settings_t *settings, const char *value);

/**
 * The authentication token, sent when a connection opens. `set_auth_token` replaces it for new
 * connections.
 *
 * Not set by default.
 */
void cursus_settings_set_auth_token(cursus_settings_t *settings,
                                    const char *value);

/**
 * A file that contains only the authentication token. Each new connection rereads it.
 *
 * Not set by default.
 */
void cursus_settings_set_auth_token_file(cursus_settings_t *settings, const char *value);

/**
 * Whether to allow sending the token to remote hosts without `tls`, which exposes it to
 * eavesdroppers.
 *
 * Default: false.
 */
void cursus_settings_set_send_token_unencrypted(cursus_settings_t *settings,
                                                bool value);

/**
 * Protocol features that the brokers must support. If one is missing, the consumer closes with an
 * error.
 *
 * A comma-separated list. Not set by default.
 */
void cursus_settings_set_required_features(cursus_settings_t *settings,
                                           const char *value);

/**
 * The compression of network traffic. It applies to requests and responses, and current brokers
 * accept any choice. For older brokers, it must equal their `compression_type`.
 *
 * One of none, gzip, snappy, lz4. Default: none.
 */
void cursus_settings_set_compression(cursus_settings_t *settings,
                                     const char *value);

/**
 * The wire protocol version: `2` for current brokers, `1` for older ones. `auto` detects it with at
 * most one extra connection, and detects it again if the cluster is replaced.
 *
 * One of auto, 1, 2. Default: auto.
 */
void cursus_settings_set_wire_version(cursus_settings_t *settings,
                                      const char *value);

/**
 * How you finish a record, so that it is committed. By default, pass each record to `ack` or
 * `commit` before you ask for more. `ack`: only `ack` does, and you may hold records meanwhile.
 * `manual`: only `commit` does, and the consumer commits nothing by itself. `auto`: asking for more
 * records finishes the earlier ones, processed or not.
 *
 * One of auto, manual, ack. Not set by default.
 */
void cursus_settings_set_commit_mode(cursus_settings_t *settings,
                                     const char *value);

/**
 * The maximum number of bytes that one poll returns, as encoded by the broker. A larger record is
 * returned alone.
 *
 * From 1 to 1099511627776. Default: 4194304.
 */
void cursus_settings_set_max_poll_bytes(cursus_settings_t *settings,
                                        uint64_t value);

/**
 * The topics of a `multi_topic` group as a glob with `*` and `?`, instead of a subscription. The
 * broker expands it once, when the group is registered, so topics created later are not read.
 *
 * Not set by default.
 */
void cursus_settings_set_topic_glob(cursus_settings_t *settings,
                                    const char *value);

/**
 * Fail instead of creating a group that does not exist, so that a mistyped name cannot replay a
 * topic. The group counts as missing after `topic_missing_timeout_ms`. Without this setting, the
 * name `-` is refused, and so is one with an unexpanded variable, such as `billing-$(STAGE)`.
 *
 * Default: false.
 */
void cursus_settings_set_require_existing_group(cursus_settings_t *settings,
                                                bool value);

/**
 * How long the application may take to finish and commit revoked or unsubscribed partitions, in
 * milliseconds. After that they are released anyway, because other members wait for them.
 *
 * From 1 to 3600000. Default: 10000.
 */
void cursus_settings_set_revocation_timeout_ms(cursus_settings_t *settings,
                                               uint64_t value);

/**
 * Where to connect if a broker's advertised address is unreachable, as through a tunnel or a mapped
 * port. Each entry is `advertised=reachable`, such as `broker-1:9000=localhost:19001`, and applies
 * to `brokers` too. TLS verifies the advertised host. A standalone broker needs no entry.
 *
 * A comma-separated list. Not set by default.
 */
void cursus_settings_set_address_map(cursus_settings_t *settings,
                                     const char *value);

/**
 * Whether to stop after the records that existed when the consumer started. Once those are
 * processed, the consumer commits and closes as after `stop`, so loops and runs end. Later records
 * are not delivered.
 *
 * Default: false.
 */
void cursus_settings_set_stop_at_end(cursus_settings_t *settings,
                                     bool value);

/**
 * The topics to read, instead of `topic`. It acts as a call of `subscribe` before the start, and
 * requires `group_id`. Several topics also need a `group_template` or a multi-topic group.
 *
 * A comma-separated list. Not set by default.
 */
void cursus_settings_set_topics(cursus_settings_t *settings,
                                const char *value);

/**
 * Create a consumer, without connecting. The caller must free it.
 *
 * Fails with `CURSUS_ERR_INVALID_SETTING` if the settings are invalid. On failure, `*consumer` is
 * NULL.
 */
CURSUS_NODISCARD
cursus_error_t *cursus_consumer_new(cursus_settings_t *settings,
                                    cursus_consumer_t **consumer);

/** Return the lifecycle state. Returns `CURSUS_STATE_CLOSED` for NULL and in a forked child. */
cursus_state_t cursus_consumer_state(cursus_consumer_t *consumer);

/**
 * Return the name of a state, such as "running", as a static string. Returns NULL for an unknown
 * value.
 */
const char *cursus_state_name(uint32_t state);

/**
 * Return true if "stop_at_end" stopped the consumer, rather than a stop, a close or an error. Call
 * it after `cursus_consumer_close`, for a job's exit status.
 */
bool cursus_consumer_reached_end(cursus_consumer_t *consumer);

/**
 * Return the first signal that `cursus_consumer_stop_on_signals` has passed to the consumer:
 * `SIGINT`, `SIGTERM` or 0. Check it after `cursus_consumer_close`, before you start another
 * consumer.
 */
int cursus_consumer_stop_signal(cursus_consumer_t *consumer);

/** Return the fatal error that closed the consumer, or NULL. The caller must free it. */
CURSUS_NODISCARD
cursus_error_t *cursus_consumer_fatal_error(cursus_consumer_t *consumer);

/**
 * Join the group and wait for the first assignment, which may be empty. May block. Calling this is
 * optional, because the first poll also joins the group.
 *
 * Fails with `CURSUS_ERR_UNREACHABLE` if no broker or coordinator is reached before the timeout.
 * The consumer keeps retrying in the background, and you can call this function again.
 */
CURSUS_NODISCARD
cursus_error_t *cursus_consumer_start(cursus_consumer_t *consumer,
                                      int64_t timeout_ms);

/**
 * Wait for records from the assigned partitions and return them as a batch. May block.
 *
 * The batch has at most "max_poll_records" records and is empty on timeout. The caller must free
 * it, even if it is empty. On failure, `*batch` is NULL.
 *
 * In a group, pass each batch to `cursus_consumer_commit` or `cursus_consumer_ack_batch` before you
 * poll again, or to `cursus_consumer_nack_batch` to receive it again. Otherwise the consumer
 * closes, and the poll fails with `CURSUS_ERR_INVALID_STATE`. After an error of the consumer that
 * is not your program's mistake, the poll starts with the unfinished records instead. The setting
 * "commit_mode" selects other rules.
 *
 * Fails with `CURSUS_ERR_REBALANCING` once after each rebalance, and with
 * `CURSUS_ERR_MAX_POLL_INTERVAL` once if polls were more than "max_poll_interval_ms" apart. Poll
 * again to continue. Unreachable brokers are not an error: the batch is empty, and the statistics
 * report the cause.
 */
CURSUS_NODISCARD
cursus_error_t *cursus_consumer_poll(cursus_consumer_t *consumer,
                                     int64_t timeout_ms,
                                     cursus_batch_t **batch);

/** Like `cursus_consumer_poll`, with an additional limit of `max_records` records. */
CURSUS_NODISCARD
cursus_error_t *cursus_consumer_poll_up_to(cursus_consumer_t *consumer,
                                           size_t max_records,
                                           int64_t timeout_ms,
                                           cursus_batch_t **batch);

/**
 * Start a graceful stop and return immediately. This is the only async-signal-safe function.
 *
 * The consumer delivers no more records. It waits until running handlers return, until the
 * application polls or iterates again if it still has records, and in the commit mode "ack" until
 * outstanding acknowledgements arrive. Then it commits, leaves the group and closes:
 * `cursus_run_work` and iterations end normally, and a poll fails with `CURSUS_ERR_CLOSED`. After
 * that, call `cursus_consumer_close` to wait until the consumer is closed.
 *
 * Work that is unfinished after three quarters of `timeout_ms` is cancelled and not committed. A
 * later call can only shorten the timeout. Returns false, and does nothing, for NULL, for an
 * invalid timeout and in a forked child.
 */
bool cursus_consumer_stop(cursus_consumer_t *consumer,
                          int64_t timeout_ms);

/**
 * Make SIGINT and SIGTERM call `cursus_consumer_stop` with `timeout_ms`; 10,000 is a good value. A
 * repeated call replaces the timeout. Closing or freeing the consumer needs no extra step.
 *
 * A signal stops every open consumer that made this call. Signals within a second of the first
 * count as the same one, even if the consumers have closed by then. A later SIGINT does what it did
 * before this call, so a second Ctrl-C ends a hung program. A later SIGTERM leaves a stop in
 * progress alone. Once those consumers are closed or freed, and in a forked child, both signals do
 * what they did before.
 *
 * If a signal has stopped another consumer that is still open, this one stops at once.
 * `cursus_consumer_stop_signal` names the signal.
 *
 * The handler has `SA_RESTART`. A handler that the program installs later replaces it, and stays
 * installed. On Windows, Ctrl-C and Ctrl-Break count as SIGINT, and closing the console or shutting
 * down counts as SIGTERM.
 *
 * Fails with `CURSUS_ERR_INVALID_STATE` if the calling thread blocks both signals.
 */
CURSUS_NODISCARD
cursus_error_t *cursus_consumer_stop_on_signals(cursus_consumer_t *consumer,
                                                int64_t timeout_ms);

/**
 * Flush pending commits, commit finished records, leave the group and stop all background work.
 * Blocks for at most `timeout_ms`; 10,000 is a good value.
 *
 * This is idempotent and thread-safe: every call returns once the consumer is closed. Work
 * abandoned at the timeout is listed in the statistic "given_up". A poll in progress fails with
 * `CURSUS_ERR_CLOSED`. Pending callbacks run before the function returns. In a cooperative group,
 * the revocation callback runs first and can still commit.
 *
 * Queued log messages are delivered before it returns. It waits up to half a second for stderr, or
 * for a log callback that another thread is running. A full stderr does not keep it past
 * `timeout_ms`.
 *
 * After `cursus_consumer_stop` during a run, it first lets that stop finish, within the shorter of
 * the two timeouts, or 10 seconds if both are unlimited. Inside a handler or another callback of
 * the run, it closes at once.
 */
CURSUS_NODISCARD
cursus_error_t *cursus_consumer_close(cursus_consumer_t *consumer,
                                      int64_t timeout_ms);

/** The same as `cursus_consumer_close`. */
CURSUS_NODISCARD
cursus_error_t *cursus_consumer_close_after_error(cursus_consumer_t *consumer,
                                                  int64_t timeout_ms);

/**
 * Free a consumer. No other thread may be using it. NULL is allowed.
 *
 * A consumer that is still open stops immediately, without committing or running pending callbacks.
 * Its batches and errors remain valid.
 */
void cursus_consumer_free(cursus_consumer_t *consumer);

/**
 * Return the array of records and store its length in `count`. Returns NULL for an empty batch. The
 * array is valid until the batch is freed.
 */
const cursus_record_t *cursus_batch_records(const cursus_batch_t *batch,
                                             size_t *count);

/** Return the number of records in a batch. */
size_t cursus_batch_count(const cursus_batch_t *batch);

/**
 * Get the offsets that committing this batch would commit: the last offset plus one, per partition.
 * The caller must free the list.
 */
CURSUS_NODISCARD
cursus_error_t *cursus_batch_next_offsets(const cursus_batch_t *batch,
                                          cursus_partitions_t **offsets);

/**
 * Create a batch of the records from `begin` (inclusive) to `end` (exclusive). It can be committed
 * separately and may outlive the original. The caller must free it.
 *
 * Fails with `CURSUS_ERR_INVALID_ARGUMENT` if the range is out of bounds.
 */
CURSUS_NODISCARD
cursus_error_t *cursus_batch_slice(const cursus_batch_t *batch,
                                   size_t begin,
                                   size_t end,
                                   cursus_batch_t **slice);

/**
 * Create a batch of the records at the given indices, in that order. A commit of the new batch
 * cannot pass an unfinished record that was left out. The caller must free the new batch. Fails
 * with `CURSUS_ERR_INVALID_ARGUMENT` if an index is out of range.
 */
CURSUS_NODISCARD
cursus_error_t *cursus_batch_select(const cursus_batch_t *batch,
                                    const size_t *places,
                                    size_t count,
                                    cursus_batch_t **selected);

/**
 * Create a batch of one partition's records, which is empty if there are none. The caller must free
 * it. To split a batch by partition, call this for each entry of `cursus_batch_next_offsets`.
 */
CURSUS_NODISCARD
cursus_error_t *cursus_batch_by_partition(const cursus_batch_t *batch,
                                          const char *topic,
                                          uint32_t partition,
                                          cursus_batch_t **selected);

/**
 * Concatenate `count` batches of the same consumer into one that can be committed. A `count` of 0
 * yields an empty batch. The caller must free it.
 */
CURSUS_NODISCARD
cursus_error_t *cursus_batch_join(const cursus_batch_t *const *batches,
                                  size_t count,
                                  cursus_batch_t **joined);

/**
 * Copy a batch's records into newly allocated memory. The copy can be committed like the original.
 * The caller must free the copy.
 *
 * Use this to retain a few records for a long time, because a batch keeps whole fetch responses in
 * memory.
 */
CURSUS_NODISCARD
cursus_error_t *cursus_batch_detach(const cursus_batch_t *batch,
                                    cursus_batch_t **detached);

/**
 * Create another handle to the same records, for example for another thread. No record data is
 * copied. The caller must free it.
 */
CURSUS_NODISCARD
cursus_batch_t *cursus_batch_copy(const cursus_batch_t *batch);

/**
 * Free a batch. The record data is released when the last batch that shares it is freed. NULL is
 * allowed.
 */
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
 * Return the origin and the failure of record `i`, or NULL if that record does not exist or is not
 * a dead letter. The result may outlive the batch. The caller must free it.
 *
 * For an incomplete letter, whose original was too large for it, this logs a warning and returns
 * NULL. To read those letters too, use `cursus_record_any_dead_letter`.
 */
CURSUS_NODISCARD
cursus_dead_letter_t *cursus_record_dead_letter(const cursus_batch_t *batch,
                                                size_t i);

/**
 * Like `cursus_record_dead_letter`, but also returns an incomplete letter. Call
 * `cursus_dead_letter_check` before you process its original.
 */
CURSUS_NODISCARD
cursus_dead_letter_t *cursus_record_any_dead_letter(const cursus_batch_t *batch,
                                                    size_t i);

/**
 * Fail with `CURSUS_ERR_INVALID_STATE` if the letter is incomplete, because the original's key or
 * value was too large for it. The message says how to read the record. The original of such a
 * letter has its position and its optional fields, and an empty key and value.
 */
CURSUS_NODISCARD
cursus_error_t *cursus_dead_letter_check(const cursus_dead_letter_t *letter);

/**
 * Return a batch with one record: the original, with its topic, partition, offset, metadata and
 * other optional fields. The batch cannot be committed, and is valid until the letter is freed.
 */
const cursus_batch_t *cursus_dead_letter_original(const cursus_dead_letter_t *letter);

/** Return the "group_id" of the consumer that gave up on the original, or NULL if it had none. */
const char *cursus_dead_letter_group(const cursus_dead_letter_t *letter);

/** Return the number of attempts that were made. */
uint32_t cursus_dead_letter_attempts(const cursus_dead_letter_t *letter);

/** Return the handler's error. */
const char *cursus_dead_letter_cause(const cursus_dead_letter_t *letter);

/** Return where the handler raised the error, or NULL if that is unknown. */
const char *cursus_dead_letter_location(const cursus_dead_letter_t *letter);

/**
 * Get when the letter was written, in milliseconds since the Unix epoch. Returns false, and leaves
 * `value` unchanged, for a letter without a time, such as one from version 0.2.0.
 */
bool cursus_dead_letter_time_ms(const cursus_dead_letter_t *letter,
                                int64_t *value);

/**
 * Return true if the original's metadata, producer and transaction fields were too large for the
 * letter.
 */
bool cursus_dead_letter_details_omitted(const cursus_dead_letter_t *letter);

/** Free the result of `cursus_record_dead_letter`. NULL is allowed. */
void cursus_dead_letter_free(cursus_dead_letter_t *letter);

/**
 * Finish the records of a batch, and commit their offsets. Blocks until the coordinator
 * acknowledges the commit.
 *
 * If the commit fails, the consumer neither delivers its records again nor commits them by itself.
 * Your next commit or acknowledgement in their partition covers them, so call
 * `cursus_consumer_nack_batch` if you roll back. In the commit mode "ack" and during a run, a
 * commit finishes no record, and stops before the first unfinished one.
 *
 * A commit is atomic for up to 1,024 partitions of one topic, or 64 in a cooperative group.
 *
 * Fails with `CURSUS_ERR_REBALANCING`, without sending anything, if a partition was revoked after
 * its records were read; `CURSUS_ERR_OFFSET_REGRESSION` for an offset below the committed one;
 * `CURSUS_ERR_INVALID_ARGUMENT` for a batch of another consumer; `CURSUS_ERR_TIMED_OUT` if the
 * commit timed out before it was sent; `CURSUS_ERR_COMMIT_OUTCOME_UNKNOWN` if it timed out after it
 * was sent; `CURSUS_ERR_INVALID_STATE` if an earlier record of a partition is unfinished.
 */
CURSUS_NODISCARD
cursus_error_t *cursus_consumer_commit(cursus_consumer_t *consumer,
                                       const cursus_batch_t *batch,
                                       int64_t timeout_ms);

/**
 * Commit the records that are already finished. It finishes none, so in the commit mode "manual" it
 * fails with `CURSUS_ERR_INVALID_ARGUMENT`. May block. Otherwise it fails like
 * `cursus_consumer_commit`.
 */
CURSUS_NODISCARD
cursus_error_t *cursus_consumer_commit_all(cursus_consumer_t *consumer,
                                           int64_t timeout_ms);

/**
 * Commit the given offsets. Each is the next offset to read from its partition, and finishes all
 * earlier records. May block. Fails like `cursus_consumer_commit`, and also for an offset beyond
 * the records that this consumer has read.
 */
CURSUS_NODISCARD
cursus_error_t *cursus_consumer_commit_offsets(cursus_consumer_t *consumer,
                                               const cursus_partition_t *partitions,
                                               size_t count,
                                               int64_t timeout_ms);

/**
 * Start committing a batch without blocking. The batch may be freed immediately. A commit that
 * cannot be sent within `timeout_ms` is cancelled, and close waits for commits in flight.
 *
 * Poll, dispatch or close calls `callback` once with the result. `callback` may be NULL. Errors
 * that are detected locally, such as a revoked partition or a batch of another consumer, are
 * returned immediately, and `callback` is then not called. The callbacks of one topic's commits run
 * in the order in which the commits were started, except that a callback does not wait for earlier
 * ones beyond its own `timeout_ms`.
 */
CURSUS_NODISCARD
cursus_error_t *cursus_consumer_commit_async(cursus_consumer_t *consumer,
                                             const cursus_batch_t *batch,
                                             int64_t timeout_ms,
                                             cursus_commit_callback_t callback,
                                             void *user_data);

/**
 * Like `cursus_consumer_commit_all`, but without blocking. Otherwise like
 * `cursus_consumer_commit_async`.
 */
CURSUS_NODISCARD
cursus_error_t *cursus_consumer_commit_all_async(cursus_consumer_t *consumer,
                                                 int64_t timeout_ms,
                                                 cursus_commit_callback_t callback,
                                                 void *user_data);

/**
 * Start committing the given offsets without blocking. Otherwise like
 * `cursus_consumer_commit_async`.
 */
CURSUS_NODISCARD
cursus_error_t *cursus_consumer_commit_offsets_async(cursus_consumer_t *consumer,
                                                     const cursus_partition_t *partitions,
                                                     size_t count,
                                                     int64_t timeout_ms,
                                                     cursus_commit_callback_t callback,
                                                     void *user_data);

/**
 * Create a batch of those records of `batch` that can still be committed, because their partitions
 * have not been revoked. The caller must free it.
 */
CURSUS_NODISCARD
cursus_error_t *cursus_consumer_owned(cursus_consumer_t *consumer,
                                      const cursus_batch_t *batch,
                                      cursus_batch_t **owned);

/**
 * Finish record `i` of a batch. Records can be acknowledged in any order.
 *
 * Each partition is committed up to its first unfinished record, every "auto_commit_interval_ms"
 * and on close, so several workers can share a batch. To request more records before you have
 * acknowledged the earlier ones, set "commit_mode" to "ack".
 *
 * It does nothing if the partition was revoked or the consumer is closed, because the record is
 * then delivered again. During a run it has no effect. After `CURSUS_ERR_HANDLER_FAILED`, it skips
 * a record of `cursus_error_records`, in any mode. Without a group it commits nothing, but the
 * iteration after a freed one does not repeat the record.
 *
 * Fails with `CURSUS_ERR_INVALID_STATE` in a group with the commit mode "auto" or "manual";
 * `CURSUS_ERR_INVALID_ARGUMENT` for a record of another consumer.
 */
CURSUS_NODISCARD
cursus_error_t *cursus_consumer_ack(cursus_consumer_t *consumer,
                                    const cursus_batch_t *batch,
                                    size_t i);

/**
 * Acknowledge every record of a batch, as `cursus_consumer_ack` does for one. If this fails, no
 * record is acknowledged.
 */
CURSUS_NODISCARD
cursus_error_t *cursus_consumer_ack_batch(cursus_consumer_t *consumer,
                                          const cursus_batch_t *batch);

/**
 * Redeliver the failed record `i` and all later records of the batch that it was polled in, in
 * every partition.
 *
 * Stop processing the batch afterwards. This function works in every commit mode. It has no effect
 * on a revoked partition, and cannot undo a commit.
 */
CURSUS_NODISCARD
cursus_error_t *cursus_consumer_nack(cursus_consumer_t *consumer,
                                     const cursus_batch_t *batch,
                                     size_t i);

/**
 * Redeliver a whole batch: each partition is rewound to its first record in the batch. Otherwise
 * like `cursus_consumer_nack`.
 */
CURSUS_NODISCARD
cursus_error_t *cursus_consumer_nack_batch(cursus_consumer_t *consumer,
                                           const cursus_batch_t *batch);

/**
 * Set a partition's position. The next record delivered is the first with this offset or a higher
 * one. `topic` may be NULL if the consumer has one topic.
 *
 * Prefetched records are discarded. After a seek below the committed offset, automatic commits
 * resume once the position passes the committed offset. A rebalance resets the position. Fails with
 * `CURSUS_ERR_INVALID_STATE` if the partition is not assigned, and with `CURSUS_ERR_REBALANCING` if
 * it was just revoked.
 */
CURSUS_NODISCARD
cursus_error_t *cursus_consumer_seek(cursus_consumer_t *consumer,
                                     const char *topic,
                                     uint32_t partition,
                                     uint64_t offset);

/**
 * Seek partitions to their earliest retained record. NULL with `count` 0 means all assigned
 * partitions. May block.
 *
 * Waits for the first assignment if necessary, then fetches the offsets from the leaders.
 */
CURSUS_NODISCARD
cursus_error_t *cursus_consumer_seek_to_beginning(cursus_consumer_t *consumer,
                                                  const cursus_partition_t *partitions,
                                                  size_t count,
                                                  int64_t timeout_ms);

/**
 * Seek partitions to their end, so that only new records are delivered. NULL with `count` 0 means
 * all assigned partitions. May block.
 *
 * Waits for the first assignment if necessary, then fetches the offsets from the leaders.
 */
CURSUS_NODISCARD
cursus_error_t *cursus_consumer_seek_to_end(cursus_consumer_t *consumer,
                                            const cursus_partition_t *partitions,
                                            size_t count,
                                            int64_t timeout_ms);

/**
 * Stop fetching and delivering records from the partitions until they are resumed.
 *
 * Keep polling to stay in the group. A pause ends when its partition is revoked. Fails for the same
 * reasons as `cursus_consumer_seek`, in which case no partition is paused.
 */
CURSUS_NODISCARD
cursus_error_t *cursus_consumer_pause(cursus_consumer_t *consumer,
                                      const cursus_partition_t *partitions,
                                      size_t count);

/**
 * Resume paused partitions, ignoring those that are not paused. Fails for the same reasons as
 * `cursus_consumer_seek`, in which case no partition is resumed.
 */
CURSUS_NODISCARD
cursus_error_t *cursus_consumer_resume(cursus_consumer_t *consumer,
                                       const cursus_partition_t *partitions,
                                       size_t count);

/** Get the paused partitions. The caller must free the list. */
CURSUS_NODISCARD
cursus_error_t *cursus_consumer_paused(cursus_consumer_t *consumer,
                                       cursus_partitions_t **partitions);

/**
 * Assign partitions manually, without a group. Offsets are not committed.
 *
 * Each partition starts at its `offset`, or according to "auto_offset_reset" if that is
 * `CURSUS_NO_OFFSET`. Each call replaces the previous assignment, without a rebalancing error, and
 * an empty assignment stops reading. `cursus_consumer_start` waits until the assignment takes
 * effect. If a partition does not exist, the consumer waits for it and reports this in the
 * statistics.
 *
 * Fails with `CURSUS_ERR_INVALID_STATE` if "group_id" is set.
 */
CURSUS_NODISCARD
cursus_error_t *cursus_consumer_assign(cursus_consumer_t *consumer,
                                       const cursus_partition_t *partitions,
                                       size_t count);

/**
 * Replace the subscription with the given topics. Requires a group. Does not block.
 *
 * After this returns, no records of removed topics are delivered. Topics that stay subscribed are
 * not interrupted. Records of a removed topic can be committed until the revocation callback
 * returns, for at most "revocation_timeout_ms". If a topic does not exist, the consumer waits for
 * it and reports this in the statistics. In a single-topic group, a missing topic is a fatal
 * `CURSUS_ERR_UNKNOWN_TOPIC` instead.
 *
 * A group that uses the "multi_topic" protocol accepts only the topics that it was registered with.
 * A "classic" or "cooperative" group reads one topic, so to subscribe to several, set
 * "group_template", which names one group per topic. Without a template, the first poll fails with
 * `CURSUS_ERR_GROUP_TOPIC_MISMATCH`. If the consumer already knows that its group reads only one
 * topic, this function fails with `CURSUS_ERR_INVALID_STATE` instead.
 */
CURSUS_NODISCARD
cursus_error_t *cursus_consumer_subscribe(cursus_consumer_t *consumer,
                                          const char *const *topics,
                                          size_t count);

/**
 * Replace the authentication token for new connections.
 *
 * Existing connections are not affected. If brokers reject a previously valid token, the consumer
 * retries for 30 seconds before it fails with `CURSUS_ERR_AUTHENTICATION`, which leaves time to
 * rotate the token on the brokers and in the application. Fails with `CURSUS_ERR_INVALID_STATE` if
 * "principal" is not set, or if "auth_token_file" is set, because that file is reloaded
 * automatically.
 */
CURSUS_NODISCARD
cursus_error_t *cursus_consumer_set_auth_token(cursus_consumer_t *consumer,
                                               const char *token);

/**
 * Subscribe to all topics whose full name matches a pattern, including topics created later. In
 * other respects this behaves like `cursus_consumer_subscribe`. A call of either function replaces
 * the current subscription.
 *
 * The pattern is a regular expression without lookaround or backreferences. It never matches names
 * that start with "__". Fails with `CURSUS_ERR_INVALID_ARGUMENT` for an invalid pattern.
 */
CURSUS_NODISCARD
cursus_error_t *cursus_consumer_subscribe_pattern(cursus_consumer_t *consumer,
                                                  const char *pattern);

/**
 * Return subscribed topic `i`, or NULL if `i` is out of range. The string is valid for the lifetime
 * of the process.
 */
const char *cursus_consumer_subscription(cursus_consumer_t *consumer,
                                  size_t i);

/**
 * Get the currently assigned partitions. The caller must free the list.
 *
 * After `cursus_consumer_assign`, they are complete once `cursus_consumer_start` has returned.
 */
CURSUS_NODISCARD
cursus_error_t *cursus_consumer_assignment(cursus_consumer_t *consumer,
                                           cursus_partitions_t **partitions);

/**
 * Get the next offset to be polled from a partition, or `CURSUS_NO_OFFSET` if the partition is not
 * assigned. `topic` may be NULL if the consumer has one topic.
 *
 * After `cursus_consumer_assign`, it is known once `cursus_consumer_start` has returned.
 */
CURSUS_NODISCARD
cursus_error_t *cursus_consumer_position(cursus_consumer_t *consumer,
                                         const char *topic,
                                         uint32_t partition,
                                         uint64_t *offset);

/**
 * Fetch the group's committed offset for a partition, or `CURSUS_NO_OFFSET` if there is none. May
 * block. `topic` may be NULL if the consumer has one topic.
 */
CURSUS_NODISCARD
cursus_error_t *cursus_consumer_committed(cursus_consumer_t *consumer,
                                          const char *topic,
                                          uint32_t partition,
                                          int64_t timeout_ms,
                                          uint64_t *offset);

/**
 * Fetch the earliest retained offset of each partition. NULL with `count` 0 means all assigned
 * partitions. May block.
 *
 * Partitions that do not exist are omitted. The caller must free the list.
 */
CURSUS_NODISCARD
cursus_error_t *cursus_consumer_begin_offsets(cursus_consumer_t *consumer,
                                              const cursus_partition_t *partitions,
                                              size_t count,
                                              int64_t timeout_ms,
                                              cursus_partitions_t **offsets);

/**
 * Fetch the end offset (the last offset plus one) of each partition. NULL with `count` 0 means all
 * assigned partitions. May block.
 *
 * With "read_committed", this is the last stable offset. If the log ends in a transaction control
 * record, the consumer's position never reaches the end offset. Partitions that do not exist are
 * omitted. The caller must free the list.
 */
CURSUS_NODISCARD
cursus_error_t *cursus_consumer_end_offsets(cursus_consumer_t *consumer,
                                            const cursus_partition_t *partitions,
                                            size_t count,
                                            int64_t timeout_ms,
                                            cursus_partitions_t **offsets);

/**
 * Fetch the lag of each assigned partition: the number of offsets between its position and the log
 * end. The lag is in each entry's `offset` field. May block. The caller must free the list.
 *
 * If the position is past the log end, for example after a topic was recreated, the lag is never 0.
 * It is then the number of offsets by which the log must grow before a record is delivered.
 */
CURSUS_NODISCARD
cursus_error_t *cursus_consumer_lag(cursus_consumer_t *consumer,
                                    int64_t timeout_ms,
                                    cursus_partitions_t **lag);

/**
 * List the partitions of any topic. May block. The caller must free the list. Fails with
 * `CURSUS_ERR_BROKER` if the topic does not exist.
 */
CURSUS_NODISCARD
cursus_error_t *cursus_consumer_partitions_for(cursus_consumer_t *consumer,
                                               const char *topic,
                                               int64_t timeout_ms,
                                               cursus_partitions_t **partitions);

/**
 * Get the consumer's current group membership.
 *
 * Prefer `cursus_batch_get_group_metadata`, which identifies the generation in which the records
 * were read. Fails with `CURSUS_ERR_REBALANCING` during a rebalance, and with
 * `CURSUS_ERR_INVALID_STATE` before the first assignment or without a group.
 */
CURSUS_NODISCARD
cursus_error_t *cursus_consumer_group_metadata(cursus_consumer_t *consumer,
                                               cursus_group_metadata_t **metadata);

/**
 * Get the group membership under which a batch was read. After a rebalance, the broker rejects a
 * transactional offset commit that uses this membership.
 *
 * `*metadata` becomes NULL if the batch is empty or was read without a group. For a batch of
 * several topics, its topic is empty. Fails with `CURSUS_ERR_INVALID_STATE` if one transaction
 * cannot cover those topics. Commit each partition's records in their own transaction then.
 */
CURSUS_NODISCARD
cursus_error_t *cursus_batch_get_group_metadata(const cursus_batch_t *batch,
                                                cursus_group_metadata_t **metadata);

/**
 * Like `cursus_batch_get_group_metadata`, which you should prefer, because this function cannot
 * report an error.
 *
 * Where that function fails, this one returns metadata with an empty group and member, which every
 * broker refuses. NULL would look like an empty batch, and a program that skipped the batch would
 * lose its records.
 */
CURSUS_NODISCARD
cursus_group_metadata_t *cursus_batch_group_metadata(const cursus_batch_t *batch);

/** Return the group id, or NULL if `metadata` is NULL. */
const char *cursus_group_metadata_group(const cursus_group_metadata_t *metadata);

/**
 * Return the group's topic, or NULL if `metadata` is NULL. It is empty for a batch of several
 * topics.
 */
const char *cursus_group_metadata_topic(const cursus_group_metadata_t *metadata);

/** Return the broker-assigned member id, or NULL if `metadata` is NULL. */
const char *cursus_group_metadata_member(const cursus_group_metadata_t *metadata);

/** Return the group's generation. */
uint64_t cursus_group_metadata_generation(const cursus_group_metadata_t *metadata);

/**
 * Return the tokens that prove that this member of a cooperative group owns its partitions. A
 * transactional offset commit must include them. Returns NULL in other kinds of group.
 */
const char *cursus_group_metadata_ownership(const cursus_group_metadata_t *metadata);

/** Free group metadata. NULL is allowed. */
void cursus_group_metadata_free(cursus_group_metadata_t *metadata);

/**
 * Fetch the group's members, their assignments, and the committed offset and lag of each partition.
 * May block.
 *
 * Fails with `CURSUS_ERR_INVALID_STATE` without a group.
 */
CURSUS_NODISCARD
cursus_error_t *cursus_consumer_describe_group(cursus_consumer_t *consumer,
                                               int64_t timeout_ms,
                                               cursus_group_t **group);

/** Return "Stable" if the group has members, "Dead" if not, or NULL if `group` is NULL. */
const char *cursus_group_state(const cursus_group_t *group);

/** Return the group's generation. */
uint64_t cursus_group_generation(const cursus_group_t *group);

/** Return the group's members and store their number in `count`. */
const cursus_group_member_t *cursus_group_members(const cursus_group_t *group, size_t *count);

/**
 * Return all partitions of the topic, including unassigned ones, and store their number in `count`.
 */
const cursus_group_partition_t *cursus_group_partitions(const cursus_group_t *group,
                                                         size_t *count);

/** Free a group's description. NULL is allowed. */
void cursus_group_free(cursus_group_t *group);

/**
 * Register a callback for new assignments, which may be empty. It runs inside poll, dispatch or
 * close, on the calling thread, after the revocation callback and before any record of the new
 * assignment is returned.
 *
 * Use the callback to seek or pause. The time that it takes counts against "max_poll_interval_ms".
 * It replaces the previous callback and receives the assignments that occur after this call. The
 * first callback also receives the current assignment, if no record has been delivered yet. NULL
 * removes the callback.
 */
CURSUS_NODISCARD
cursus_error_t *cursus_consumer_on_assigned(cursus_consumer_t *consumer,
                                            cursus_rebalance_callback_t callback,
                                            void *user_data);

/**
 * Register a callback for partitions revoked by a rebalance, by close or by a fatal error. It runs
 * inside poll, dispatch or close, on the calling thread.
 *
 * The callback can still commit offsets of these partitions in four cases:
 * `cursus_consumer_subscribe` removed their topic; `cursus_consumer_stop` is in progress; a
 * rebalance under the "cooperative" or "subscription" group protocol moves them; or the consumer is
 * closing in a "cooperative" group. Otherwise another member may already own them, and a commit
 * fails.
 */
CURSUS_NODISCARD
cursus_error_t *cursus_consumer_on_revoked(cursus_consumer_t *consumer,
                                           cursus_rebalance_callback_t callback,
                                           void *user_data);

/**
 * Register a callback for lost partitions. If there is none, the revocation callback receives the
 * lost partitions.
 *
 * Partitions are lost if they are taken away without a chance to commit: in every rebalance of a
 * classic or multi-topic group, and otherwise after an expired session or a timeout.
 */
CURSUS_NODISCARD
cursus_error_t *cursus_consumer_on_lost(cursus_consumer_t *consumer,
                                        cursus_rebalance_callback_t callback,
                                        void *user_data);

/**
 * Run pending log, commit and rebalance callbacks on this thread, without blocking or dequeuing
 * records. Poll and close also run them.
 */
CURSUS_NODISCARD
cursus_error_t *cursus_consumer_dispatch(cursus_consumer_t *consumer);

/**
 * Get a file descriptor for poll, select, epoll or kqueue. It is readable when
 * `cursus_consumer_poll` has records, an error or a callback to deliver, or the consumer is closed.
 * Starts the consumer.
 *
 * You can wait on the descriptor indefinitely, because "max_poll_interval_ms" counts only from when
 * it becomes readable. It stays readable until a poll returns no records. Poll with a timeout of 0
 * whenever it is readable or, if edge-triggered, until the batch is empty. Do not read, write or
 * close it: the consumer closes it when freed. Every call returns the same descriptor. On Windows
 * this function fails: use `cursus_consumer_event_handle`.
 */
CURSUS_NODISCARD
cursus_error_t *cursus_consumer_event_fd(cursus_consumer_t *consumer,
                                         int32_t *fd);

/**
 * Get the Windows equivalent of `cursus_consumer_event_fd`: the `HANDLE` of a manual-reset event,
 * for `WaitForMultipleObjects` or `RegisterWaitForSingleObject`. It is signalled whenever that
 * descriptor would be readable. Starts the consumer.
 *
 * Do not set, reset or close the event: the consumer closes it when freed. On other systems this
 * function fails.
 */
CURSUS_NODISCARD
cursus_error_t *cursus_consumer_event_handle(cursus_consumer_t *consumer,
                                             void **handle);

/**
 * From inside a callback, make the enclosing poll or `cursus_iteration_next_*` call return without
 * records as soon as the callback returns. If a commit callback calls this inside
 * `cursus_run_work`, or a rebalance callback calls it on any thread during a run, the run is
 * aborted.
 *
 * This is for wrappers in languages with exceptions, which must not propagate through C. The
 * wrapper catches the exception, calls this function, and rethrows after the poll, so no records
 * are lost.
 */
void cursus_return_early(void);

/**
 * Create an iterator over the consumer's records, without dequeuing any yet. The caller must free
 * it.
 */
CURSUS_NODISCARD
cursus_error_t *cursus_iteration_new(cursus_consumer_t *consumer,
                                     cursus_iteration_t **iteration);

/**
 * Like `cursus_iteration_new`, but for batches that are limited by size and time.
 * `cursus_iteration_next_batch` returns a batch when it has `max_records` records, or `max_wait_ms`
 * after its first record arrived, or earlier if the consumer's prefetch buffer is full.
 */
CURSUS_NODISCARD
cursus_error_t *cursus_iteration_new_batches(cursus_consumer_t *consumer,
                                             size_t max_records,
                                             int64_t max_wait_ms,
                                             cursus_iteration_t **iteration);

/**
 * Wait for the next record. May block. `*record` is NULL once the consumer is closed. Otherwise it
 * is valid until the next call, or until the iteration is freed.
 *
 * Fails with `CURSUS_ERR_TIMED_OUT` on timeout, and can then be called again. Fails with
 * `CURSUS_ERR_MAX_POLL_INTERVAL` once if calls were more than "max_poll_interval_ms" apart; the
 * next call rejoins the group.
 */
CURSUS_NODISCARD
cursus_error_t *cursus_iteration_next_record(cursus_iteration_t *iteration,
                                             int64_t timeout_ms,
                                             const cursus_record_t **record);

/**
 * Finish the record that `cursus_iteration_next_record` returned last. Call it after you have
 * processed the record, and before you request the next one. It does not block.
 *
 * Otherwise like `cursus_consumer_ack`. It also fails with `CURSUS_ERR_INVALID_STATE` if there is
 * no current record.
 */
CURSUS_NODISCARD
cursus_error_t *cursus_iteration_ack(cursus_iteration_t *iteration);

/**
 * Report that the record which `cursus_iteration_next_record` returned last has failed, so that it
 * is delivered again. It does not block.
 *
 * Otherwise like `cursus_consumer_nack`. It also fails with `CURSUS_ERR_INVALID_STATE` if there is
 * no current record.
 */
CURSUS_NODISCARD
cursus_error_t *cursus_iteration_nack(cursus_iteration_t *iteration);

/**
 * Report that the program has left its loop over this iteration, and begins another. Without a
 * "commit_mode", the next request then starts with the unfinished records instead of closing the
 * consumer. Does nothing in the other commit modes, or for NULL. It does not block.
 */
void cursus_iteration_restart(cursus_iteration_t *iteration);

/**
 * Get the current record as a batch that can be kept, acknowledged or committed. The batch is empty
 * if there is no current record. The caller must free it.
 */
CURSUS_NODISCARD
cursus_error_t *cursus_iteration_last(cursus_iteration_t *iteration,
                                      cursus_batch_t **batch);

/**
 * Wait for the next batch, like `cursus_iteration_next_record`. `*batch` is NULL once the consumer
 * is closed. The caller must free the batch.
 */
CURSUS_NODISCARD
cursus_error_t *cursus_iteration_next_batch(cursus_iteration_t *iteration,
                                            int64_t timeout_ms,
                                            cursus_batch_t **batch);

/**
 * With "commit_mode" set to "auto", or without a group, finish the current record or batch without
 * dequeuing the next. Does nothing in the other commit modes, or for NULL. It does not block.
 */
void cursus_iteration_advance(cursus_iteration_t *iteration);

/** End an iteration and free it. NULL is allowed. */
void cursus_iteration_free(cursus_iteration_t *iteration);

/**
 * Create options. Each one that is not set comes from the consumer's settings, or has its default.
 * The caller must free them.
 */
CURSUS_NODISCARD
cursus_run_options_t *cursus_run_options_new(void);

/** Limit the size of a batch in `cursus_run_new_batches`; the default is "max_poll_records". */
void cursus_run_options_set_max_records(cursus_run_options_t *options, size_t value);

/**
 * Set how long `cursus_run_new_batches` waits for a batch to fill after its first record; the
 * default is 0.
 */
void cursus_run_options_set_max_wait_ms(cursus_run_options_t *options,
                                        int64_t value);

/**
 * Make the writes of `cursus_run_new_batches` exactly once. In one transaction, the handler stores
 * its batch and replaces `cursus_call_previous_checkpoint` with `cursus_call_checkpoint`. It fails
 * if another is stored.
 *
 * The run calls `loader` when it gets a partition, after a failed call, before a job ends, and once
 * in each `max_poll_interval_ms` while the partition is idle. It continues exactly there. If the
 * checkpoint has moved, the failed call spends no attempt. A log that does not match the checkpoint
 * ends the run with `CURSUS_ERR_OFFSET_GAP`. Such a run needs partition ordering, and refuses a
 * dead-letter topic, a failure callback and seeks. NULL removes the loader.
 */
void cursus_run_options_set_load_checkpoint(cursus_run_options_t *options,
                                            cursus_checkpoint_loader_t loader);

/** Free options. NULL is allowed. */
void cursus_run_options_free(cursus_run_options_t *options);

/**
 * The maximum number of handler calls that run at the same time. Each running call occupies one
 * slot.
 *
 * Default: 1, or 16 if `ordering` is given.
 */
void cursus_run_options_set_concurrency(cursus_run_options_t *options,
                                        size_t value);

/**
 * Which records are handled one at a time and in offset order. `partition`: all records of a
 * partition. `key`: the records of a partition that have the same key, where records without a key
 * count as one key. `none`: any records may be handled concurrently. The order holds within an
 * assignment.
 *
 * NULL selects the default. Default: `partition`.
 */
void cursus_run_options_set_ordering(cursus_run_options_t *options,
                                     const char *value);

/**
 * How many times a failed handler call is retried. A retry delays only its own key or partition.
 *
 * Default: 0, or 3 with a dead-letter topic or a failure callback.
 */
void cursus_run_options_set_max_retries(cursus_run_options_t *options, uint32_t value);

/**
 * The delay before the first retry of a handler call. It doubles with each retry, and jitter
 * shortens it by up to half.
 *
 * `CURSUS_WAIT_FOREVER` means no limit. Default: 100 ms.
 */
void cursus_run_options_set_retry_backoff_ms(cursus_run_options_t *options,
                                             int64_t value);

/**
 * The longest delay before the retry of a handler call.
 *
 * `CURSUS_WAIT_FOREVER` means no limit. Default: 10 s, or the first delay if that is longer.
 */
void cursus_run_options_set_max_retry_backoff_ms(cursus_run_options_t *options,
                                                 int64_t value);

/**
 * The time after which a handler call is cancelled and counts as failed. It must be shorter than
 * `max_poll_interval_ms`. A thread or a promise is not interrupted, so the handler must check for
 * cancellation. In asyncio and Node, the timer pauses while the event loop is blocked. If other
 * calls keep finishing, a call is still cancelled within twice this time.
 *
 * `CURSUS_WAIT_FOREVER` means no limit. Default: no timeout.
 */
void cursus_run_options_set_handler_timeout_ms(cursus_run_options_t *options,
                                               int64_t value);

/**
 * How many records handlers may run ahead in a partition, counted from its first unfinished record.
 * Later records that have finished count too. If that record is stuck, the partition's delivery
 * stops at this limit.
 *
 * At most 4,000,000. Default: 1,000 with partition ordering and no output topic, and 10,000
 * otherwise, or more if the batch size or the concurrency needs it.
 */
void cursus_run_options_set_max_pending(cursus_run_options_t *options,
                                        size_t value);

/**
 * The topic that receives a record after its last failed attempt, so that the run continues. The
 * record is committed once the brokers have stored that copy. A failure callback is called before
 * the write. The topic must exist, and the consumer must be allowed to read and write it, but must
 * not subscribe to it.
 *
 * NULL selects the default. Default: none.
 */
void cursus_run_options_set_dead_letter_topic(cursus_run_options_t *options,
                                              const char *value);

/**
 * How many adjacent records or batches of a partition may go to the dead-letter topic or the
 * failure callback. The next one ends the run. 0 means no limit. It replaces the default of
 * `max_failure_ratio`.
 *
 * Default: none.
 */
void cursus_run_options_set_max_consecutive_failures(cursus_run_options_t *options,
                                                     uint32_t value);

/**
 * Whether to halve a batch after its last failed attempt, and each half that fails, until the bad
 * records are alone. The handler then receives good records more than once. A batch with more
 * records than `max_failures_per_minute` allows is split anyway. This also halves a batch that has
 * waited for `max_poll_interval_ms` after a default outage. It has no effect on a handler for
 * single records.
 *
 * Default: false, or true with a dead-letter topic or a failure callback.
 */
void cursus_run_options_set_split_on_failure(cursus_run_options_t *options,
                                             bool value);

/**
 * How many records the run may give up within any minute, besides those that `max_failure_ratio`
 * allows. Beyond this limit, a failed record waits and is retried. Without a dead-letter topic and
 * a failure callback, the limit is 0. It replaces the default of `max_failure_ratio`. Without a
 * ratio, it does not count permanent failures.
 *
 * Default: 10 with a failure ratio, and otherwise no limit.
 */
void cursus_run_options_set_max_failures_per_minute(cursus_run_options_t *options,
                                                    uint32_t value);

/**
 * How many handler calls the whole run may start per second, retries included. The calls are evenly
 * spaced. A batch counts as one call.
 *
 * Default: no limit.
 */
void cursus_run_options_set_max_calls_per_second(cursus_run_options_t *options,
                                                 double value);

/**
 * How many records the run may give up for each one that it handles. The run saves unused allowance
 * for up to 20 records, and starts with that much. A topic cannot use what another has earned.
 * Beyond it, `max_failures_per_minute` applies.
 *
 * At most 1. Default: 0.25 with a dead-letter topic or a failure callback, unless
 * `max_failures_per_minute` or `max_consecutive_failures` is given.
 */
void cursus_run_options_set_max_failure_ratio(cursus_run_options_t *options,
                                              double value);

/**
 * How long the run may assume an outage that no error is classified as, such as 300 s. 0 turns this
 * off. It assumes one once six of a topic's records have had an unclassified error or a timeout
 * with few successes between them, until the topic handles ten records in a row. Meanwhile a record
 * that has failed its last attempt waits and is retried, unless its failure is permanent. If both
 * the argument and the setting are given, the shorter applies.
 *
 * `CURSUS_WAIT_FOREVER` means no limit. Default: no outage is assumed.
 */
void cursus_run_options_set_assume_outage_for_ms(cursus_run_options_t *options,
                                                 int64_t value);

/**
 * The topic that receives the handler's results. A record is committed once the brokers have stored
 * its outputs. Several topics are separated by commas, and the first is the default. Each must
 * exist, and the consumer must be allowed to read and write it, but must not subscribe to it.
 *
 * NULL selects the default. Default: none.
 */
void cursus_run_options_set_output_topic(cursus_run_options_t *options,
                                         const char *value);

/**
 * Whether an output that a cluster's replication would damage fails its record, such as one that is
 * not UTF-8. Turn it off only for brokers whose replication has been repaired. It has no effect on
 * a standalone broker.
 *
 * Default: true.
 */
void cursus_run_options_set_output_replication_check(cursus_run_options_t *options,
                                                     bool value);

/**
 * Whether the brokers deduplicate the outputs, so that each is stored once even after a crash. The
 * same input must give the same topics and keys. It needs `output_topic`, a group, Wire v2 and a
 * handler for single records, and refuses seeks.
 *
 * Default: false.
 */
void cursus_run_options_set_exactly_once(cursus_run_options_t *options,
                                         bool value);

/**
 * Create a run that passes each record to `handler`, and start the consumer. Call `cursus_run_work`
 * to execute it. The caller must free the run.
 *
 * `options` and `on_failure` may be NULL. Both callbacks receive `user_data`, on several threads at
 * once. Fails with `CURSUS_ERR_INVALID_ARGUMENT` if an option is invalid.
 */
CURSUS_NODISCARD
cursus_error_t *cursus_run_new(cursus_consumer_t *consumer,
                               cursus_run_options_t *options,
                               cursus_record_handler_t handler,
                               cursus_failure_callback_t on_failure,
                               void *user_data,
                               cursus_run_t **run);

/**
 * Like `cursus_run_new`, with a handler for batches. The options "max_records" and "max_wait_ms"
 * limit a batch's size and how long it waits to fill.
 */
CURSUS_NODISCARD
cursus_error_t *cursus_run_new_batches(cursus_consumer_t *consumer,
                                       cursus_run_options_t *options,
                                       cursus_batch_handler_t handler,
                                       cursus_failure_callback_t on_failure,
                                       void *user_data,
                                       cursus_run_t **run);

/**
 * Return the run's "concurrency", from its options or else the consumer's settings. To reach it and
 * keep a thread free for callbacks, call `cursus_run_work` on one thread more than that.
 */
size_t cursus_run_concurrency(cursus_run_t *run);

/**
 * Execute handlers and the consumer's callbacks on this thread until the run ends. Blocks. Any
 * number of threads may call it, and all get the same result. Do not call it from a callback.
 *
 * Returns NULL once the consumer has been stopped or closed. Fails with `CURSUS_ERR_HANDLER_FAILED`
 * if a record's last attempt failed and neither `on_failure` nor a dead-letter topic took it; see
 * `cursus_error_records`. The consumer then stays open, and the next run or poll delivers that
 * record again.
 *
 * A handler that ignores its cancellation blocks only its own thread. The other threads keep
 * working, and return from this function without waiting for that handler. If every thread is
 * blocked for "max_poll_interval_ms", the consumer is not live and stays out of its group until one
 * is free.
 */
CURSUS_NODISCARD
cursus_error_t *cursus_run_work(cursus_run_t *run);

/**
 * From inside the assignment callback of a run, report that a dependency is unavailable, and then
 * return. The run calls the callback again after `delay_ms`, or with -1 after a backoff, and reads
 * none of its partitions until then.
 *
 * If `error_number` is not 0, this applies only where `cursus_call_fail_with_errno` would make a
 * record wait. Returns whether the callback will be repeated. `message` is logged.
 */
bool cursus_run_repeat_assigned(cursus_run_t *run,
                                int error_number,
                                int64_t delay_ms,
                                const char *message);

/**
 * End a run immediately and cancel the handler calls in progress. `cursus_run_work` then fails with
 * `CURSUS_ERR_INVALID_STATE`. The consumer stays open, and the next run or poll starts at the first
 * unfinished records. To let the handlers finish instead, use `cursus_consumer_stop`.
 */
void cursus_run_abort(cursus_run_t *run);

/**
 * Free a run, and abort it if it has not ended. Every call of `cursus_run_work` must have returned.
 * NULL is allowed.
 */
void cursus_run_free(cursus_run_t *run);

/**
 * Return the number of this attempt to handle the record or batch, starting at 1. In a failure
 * callback, this is the number of attempts that were made.
 */
uint32_t cursus_call_attempt(cursus_call_t *call);

/**
 * Return the milliseconds since the record first had to wait for an unavailable dependency or the
 * failure budget, or 0. Waiting spends no attempt. To give up on a record that has waited too long,
 * use `cursus_call_fail_permanently`.
 */
uint64_t cursus_call_waited_ms(cursus_call_t *call);

/**
 * Return true if the handler should return as soon as possible: the call has timed out, its
 * partition was lost, the run was aborted, or the consumer is closing. A cancelled call never
 * counts as a success.
 */
bool cursus_call_is_cancelled(cursus_call_t *call);

/**
 * Return why the call was cancelled: `CURSUS_ERR_TIMED_OUT` for the handler timeout,
 * `CURSUS_ERR_REBALANCING` for a lost partition, `CURSUS_ERR_CLOSED` if the consumer is closing, or
 * `CURSUS_ERR_INVALID_STATE` for an aborted run. Returns `CURSUS_OK` if it was not cancelled.
 */
cursus_code_t cursus_call_cancellation_reason(cursus_call_t *call);

/**
 * Block until the call is cancelled or the timeout has passed, and return
 * `cursus_call_is_cancelled`. Use it instead of sleeping. An invalid timeout counts as 0.
 */
bool cursus_call_wait_for_cancellation(cursus_call_t *call,
                                       int64_t timeout_ms);

/**
 * Get the records that are being handled as a batch, to keep them after the handler returns or to
 * read their optional fields. The caller must free the batch. It has group metadata only if the run
 * was created with `cursus_run_new_batches`.
 */
CURSUS_NODISCARD
cursus_error_t *cursus_call_batch(cursus_call_t *call,
                                  cursus_batch_t **batch);

/**
 * Like `cursus_call_batch`, but gives the letter that the run delivered even after
 * `cursus_call_redrive`.
 */
CURSUS_NODISCARD
cursus_error_t *cursus_call_delivered_batch(cursus_call_t *call,
                                            cursus_batch_t **batch);

/**
 * Pass a dead letter's original to the service's own handler: `return
 * process(cursus_call_redrive(call, cursus_dead_letter_original(letter)), call, user_data);`.
 *
 * Until the handler returns, `cursus_call_batch` gives `original` instead of the letter, so that
 * the optional fields are the original's too, as is the default key of an output. The call's result
 * still applies to the letter. Returns the first record of `original`, which is valid as long as
 * that batch is. Returns NULL, and changes nothing, if an argument is NULL or the batch is empty.
 */
const cursus_record_t *cursus_call_redrive(cursus_call_t *call,
                                           const cursus_batch_t *original);

/**
 * Set the cause of this call's failure, and return false: `return cursus_call_fail(call, "no such
 * account");`. The message is copied.
 */
CURSUS_NODISCARD
bool cursus_call_fail(cursus_call_t *call,
                      const char *message);

/**
 * Like `cursus_call_fail`, for a failure that no retry can fix: the remaining retries are skipped.
 * To attach a payload too, cast the result to `void`, and return that of `cursus_call_fail_with`.
 */
CURSUS_NODISCARD
bool cursus_call_fail_permanently(cursus_call_t *call,
                                  const char *message);

/**
 * Like `cursus_call_fail`, but retry after `delay_ms` instead of the backoff. The retry counts
 * towards "max_retries". A negative delay selects the backoff. A payload is attached as after
 * `cursus_call_fail_permanently`.
 */
CURSUS_NODISCARD
bool cursus_call_retry_after(cursus_call_t *call,
                             int64_t delay_ms,
                             const char *message);

/**
 * Like `cursus_call_fail`, if a dependency is down and the record is fine. The record waits, and is
 * retried with backoff. It spends no attempt and is not given up, however long that takes. Records
 * that need not follow it continue, unless so many wait that their partitions back off.
 *
 * `delay_ms` holds every call of its topic for that long; a negative value selects the backoff. A
 * failure callback may use this function too.
 */
CURSUS_NODISCARD
bool cursus_call_fail_unavailable(cursus_call_t *call,
                                  int64_t delay_ms,
                                  const char *message);

/**
 * Like `cursus_call_fail`, for a failed system call: `return cursus_call_fail_with_errno(call,
 * errno, "cannot save");`. The cause is `message`, which may be NULL, followed by the system's
 * description of the error.
 *
 * If the run has a dead-letter topic or a failure callback, and the error is a full disk or quota
 * or one that `cursus_is_network_error` accepts, the record waits as after
 * `cursus_call_fail_unavailable`. On Windows, pass the value of `GetLastError` or `WSAGetLastError`
 * instead.
 */
CURSUS_NODISCARD
bool cursus_call_fail_with_errno(cursus_call_t *call,
                                 int error_number,
                                 const char *message);

/**
 * Say where this call failed, for the log and the dead letter: `cursus_call_set_location(call,
 * __FILE__, __LINE__, __func__);`. It has no effect if the call succeeds.
 *
 * The texts are copied, without the file's directory. `function` may be NULL. If `file` is NULL,
 * the place is unknown.
 */
void cursus_call_set_location(cursus_call_t *call,
                              const char *file,
                              uint32_t line,
                              const char *function);

/**
 * Name the type and the code of this call's error, which the monitoring server shows instead of its
 * message: `cursus_call_set_error_type(call, "PostgreSQL", sqlstate);`. It has no effect if the
 * call succeeds.
 *
 * The texts are copied, and either may be NULL. A code is shown only if it has at most 64 capital
 * letters, digits, underscores and hyphens.
 */
void cursus_call_set_error_type(cursus_call_t *call,
                                const char *name,
                                const char *code);

/**
 * Like `cursus_call_fail`, but also attach your own error object as `payload`. To get it back, call
 * `cursus_error_payload` on the cause that the failure callback receives or that
 * `cursus_error_cause` returns.
 *
 * Unless `free_payload` is NULL, it is called once, on one of your threads, when the last copy of
 * the cause is freed.
 */
CURSUS_NODISCARD
bool cursus_call_fail_with(cursus_call_t *call,
                           const char *message,
                           void *payload,
                           cursus_free_payload_t free_payload);

/**
 * Call `callback` once if the call is cancelled, for example to interrupt a request that blocks the
 * handler. The caller must free the watch.
 *
 * The callback runs on a thread that the library starts for it. If the call is already cancelled,
 * it runs on this thread before this function returns.
 */
CURSUS_NODISCARD
cursus_error_t *cursus_call_watch_cancellation(cursus_call_t *call,
                                               cursus_cancellation_callback_t callback,
                                               void *user_data,
                                               cursus_cancellation_watch_t **watch);

/**
 * Free a watch. If its callback is running, this waits for it to return. It is not called
 * afterwards. NULL is allowed.
 */
void cursus_cancellation_watch_free(cursus_cancellation_watch_t *watch);

/**
 * Return the text to store together with the batch, which is valid until the handler returns. It is
 * safe in a file name, and a partition's checkpoints sort by their offsets. Returns NULL without
 * `cursus_run_options_set_load_checkpoint`.
 */
const char *cursus_call_checkpoint(cursus_call_t *call);

/**
 * Return the text that `cursus_call_checkpoint` replaces, or NULL for the partition's first. If the
 * destination has another, the handler must store nothing, and fail.
 */
const char *cursus_call_previous_checkpoint(cursus_call_t *call);

/**
 * Set the result of a checkpoint loader, and return true. `checkpoint` is copied. It is the stored
 * text, the decimal digits of a plain offset, or NULL to start at the partition's oldest record.
 */
bool cursus_call_return_checkpoint(cursus_call_t *call,
                                   const char *checkpoint);

/**
 * Give a context from `cursus_test_call_new` copies of its checkpoints, before they are read.
 * `previous` may be NULL.
 */
CURSUS_NODISCARD
cursus_error_t *cursus_test_call_set_checkpoints(cursus_call_t *call,
                                                 const char *previous,
                                                 const char *checkpoint);

/**
 * Create a batch of one record with copies of `count` fields, to test a handler. It cannot be
 * committed. The caller must free it.
 */
CURSUS_NODISCARD
cursus_error_t *cursus_test_record_new(const char *topic,
                                       uint32_t partition,
                                       uint64_t offset,
                                       const cursus_field_t *fields,
                                       size_t count,
                                       cursus_batch_t **batch);

/**
 * Create the context of a call for the records in `batch`, to test a handler. `attempt` starts at
 * 1. A cancelled call has the reason `CURSUS_ERR_TIMED_OUT`. The caller must free the context with
 * `cursus_test_call_free`.
 */
CURSUS_NODISCARD
cursus_error_t *cursus_test_call_new(const cursus_batch_t *batch,
                                     uint32_t attempt,
                                     bool is_cancelled,
                                     cursus_call_t **call);

/**
 * Set what `cursus_call_waited_ms` returns for a context from `cursus_test_call_new`. It is 0 at
 * first.
 */
CURSUS_NODISCARD
cursus_error_t *cursus_test_call_set_waited_ms(cursus_call_t *call,
                                               int64_t value);

/**
 * Free the result of `cursus_test_call_new`. Never pass the context that a run gave to a handler.
 * NULL is allowed.
 */
void cursus_test_call_free(cursus_call_t *call);

/**
 * Add a record with a copy of `value` to a handler's outputs: `cursus_call_add_output(call, text,
 * strlen(text));`. If the handler then returns true, the run writes its outputs in order, and
 * commits the input once the brokers have stored them. A call that fails, times out or is cancelled
 * writes nothing.
 *
 * The output goes to the first topic of `cursus_run_options_set_output_topic`. It has its input's
 * key, or none if the input is a batch. To change that, pass the result to the `cursus_output_set_`
 * functions before the handler returns. The result is NULL only if `call` is, and those functions
 * accept NULL.
 *
 * An output that a broker would refuse or damage fails its record permanently, with a cause whose
 * code is `CURSUS_ERR_INVALID_ARGUMENT`. The run itself fails with that code if it has no output
 * topic, or if an argument of these functions is NULL but has a length. A failure callback or a
 * checkpoint loader that adds an output fails.
 */
cursus_output_t *cursus_call_add_output(cursus_call_t *call,
                                               const void *value,
                                               size_t length);

/**
 * Give an output a copy of `key`, which chooses its partition. With a length of 0 it has no key,
 * and follows its input's partition.
 */
void cursus_output_set_key(cursus_output_t *output,
                           const void *key,
                           size_t length);

/** Choose one of the run's output topics. Any other name ends the run. NULL selects the first. */
void cursus_output_set_topic(cursus_output_t *output, const char *topic);

/**
 * Give an output a copy of `event_type`. A broker's retention stops at the first segment that has
 * one.
 */
void cursus_output_set_event_type(cursus_output_t *output,
                                  const void *event_type,
                                  size_t length);

/** Give an output a copy of `metadata`. */
void cursus_output_set_metadata(cursus_output_t *output,
                                const void *metadata,
                                size_t length);

/**
 * Get the number of outputs that were added to a context from `cursus_test_call_new`. Fails if one
 * of them has had an invalid argument.
 */
CURSUS_NODISCARD
cursus_error_t *cursus_test_call_output_count(cursus_call_t *call,
                                              size_t *count);

/**
 * Get the "value", "key", "topic", "event_type" or "metadata" of a test's output number `index`.
 * The bytes are valid until that field is set again or the context is freed. Returns false if the
 * key or the topic is the default, or if there is no such output or name.
 */
bool cursus_test_call_output_field(cursus_call_t *call,
                                   size_t index,
                                   const char *name,
                                   cursus_bytes_t *field);

/**
 * Set the log callback for all consumers in the process. It receives messages at `level` or above:
 * "error", "warn", "info" or "debug". It replaces the previous callback, and NULL disables logging.
 * Until this function is called, the warnings about handlers, broker outages and stalled or
 * unfinished work go to stderr. They include a handler's error messages, which may quote a record.
 *
 * The callback runs only on application threads, inside poll, dispatch or any blocking function,
 * and inside `cursus_consumer_health` if a run has no thread left. Up to 1,000 messages are queued
 * between such calls, and further ones are dropped. The previous callback may still be running on
 * another thread when this returns, so keep its `user_data` valid.
 */
CURSUS_NODISCARD
cursus_error_t *cursus_log(const char *level,
                           cursus_log_callback_t callback,
                           void *user_data);

/**
 * Return the list's entries and store their number in `count`. Returns NULL for an empty list. The
 * array is valid until the list is freed.
 */
const cursus_partition_t *cursus_partitions_items(const cursus_partitions_t *partitions,
                                                   size_t *count);

/** Free a list. NULL is allowed. */
void cursus_partitions_free(cursus_partitions_t *partitions);

/** Return the error's code, such as `CURSUS_ERR_REBALANCING`. Returns `CURSUS_OK` for NULL. */
cursus_code_t cursus_error_code(const cursus_error_t *error);

/**
 * Return the error's stable name, such as "ERR_REBALANCING", which is the same in every language.
 * Returns "OK" for NULL.
 */
const char *cursus_error_name(const cursus_error_t *error);

/** Return the human-readable message. Returns an empty string for NULL. */
const char *cursus_error_message(const cursus_error_t *error);

/** Return true if retrying the call may succeed. */
bool cursus_error_is_retryable(const cursus_error_t *error);

/** Return true if the error closed the consumer. */
bool cursus_error_is_fatal(const cursus_error_t *error);

/**
 * Return the revoked partitions and store their number in `count`. Discard any unprocessed records
 * from them. The list is empty for errors other than `CURSUS_ERR_REBALANCING` and
 * `CURSUS_ERR_MAX_POLL_INTERVAL`.
 */
const cursus_partition_t *cursus_error_stale(const cursus_error_t *error,
                                              size_t *count);

/**
 * For `CURSUS_ERR_REBALANCING`, return partitions that were not revoked and store their number in
 * `count`: for a poll, all of them, and for a call such as a commit, those that it named. The list
 * may be empty even if some remain.
 */
const cursus_partition_t *cursus_error_owned(const cursus_error_t *error,
                                              size_t *count);

/**
 * Return the broker's error code, such as "GEN_MISMATCH", or NULL if the error did not come from a
 * broker.
 */
const char *cursus_error_broker_code(const cursus_error_t *error);

/**
 * Return the category that the broker gave its error, such as "fencing", or NULL if the broker sent
 * none.
 */
const char *cursus_error_broker_class(const cursus_error_t *error);

/** Return true if the broker marked the error as retryable. */
bool cursus_error_broker_is_retryable(const cursus_error_t *error);

/**
 * Get the name and value of additional field `i` of the broker's error response. Returns false if
 * `i` is out of range.
 */
bool cursus_error_broker_field(const cursus_error_t *error,
                               size_t i,
                               const char **name,
                               const char **value);

/**
 * For `CURSUS_ERR_HANDLER_FAILED` from `cursus_run_work`, return the failed batch, or the failed
 * record as a batch. It is empty if loading a checkpoint failed. Otherwise return NULL.
 */
const cursus_batch_t *cursus_error_records(const cursus_error_t *error);

/**
 * For `CURSUS_ERR_HANDLER_FAILED` from `cursus_run_work`, return how many times the handler was
 * called with the failed record or batch. Otherwise return 0.
 */
uint32_t cursus_error_attempts(const cursus_error_t *error);

/**
 * For `CURSUS_ERR_HANDLER_FAILED` from `cursus_run_work`, return the error of the last handler
 * attempt or of the failure callback; see `cursus_failure_callback_t`. Otherwise return NULL. Do
 * not free the result, which belongs to `error`.
 */
const cursus_error_t *cursus_error_cause(const cursus_error_t *error);

/**
 * Like `cursus_error_cause`, but return the error of the last handler attempt even if the failure
 * callback failed too.
 */
const cursus_error_t *cursus_error_handler_cause(const cursus_error_t *error);

/**
 * Return the application's error object that `cursus_call_fail_with` attached, or NULL. `cause` is
 * the result of `cursus_error_cause`, or the error that a failure callback receives.
 */
void *cursus_error_payload(const cursus_error_t *cause);

/**
 * Copy an error, for example to keep one passed to a callback. The caller must free the copy.
 * Returns NULL for NULL.
 */
CURSUS_NODISCARD
cursus_error_t *cursus_error_copy(const cursus_error_t *error);

/** Free an error. NULL is allowed. */
void cursus_error_free(cursus_error_t *error);

/**
 * Return true if an `errno` value means a refused, reset or broken connection, an unreachable host
 * or a timeout. On Windows, pass the value of `WSAGetLastError` instead.
 * `cursus_call_fail_with_errno` makes this check for a handler.
 */
bool cursus_is_network_error(int error_number);

/**
 * Return the partition that these statistics describe, with the consumer's position in its `offset`
 * field. Valid until the statistics are freed.
 */
const cursus_partition_t *cursus_partition_stats_partition(const cursus_partition_stats_t *stats);

/**
 * Get the name and formatted value of statistic `i`, to enumerate all statistics except the
 * per-partition ones. Returns false if `i` is out of range. An absent value is NULL, and a
 * histogram is a JSON object with its count and sum. The strings are valid until the statistics are
 * freed.
 */
bool cursus_stats_item(const cursus_stats_t *stats,
                       size_t i,
                       const char **name,
                       const char **value);

/** Like `cursus_stats_item`, for the statistics of a partition. */
bool cursus_partition_stats_item(const cursus_partition_stats_t *stats,
                                 size_t i,
                                 const char **name,
                                 const char **value);

/** Free statistics. NULL is allowed. */
void cursus_stats_free(cursus_stats_t *stats);

/**
 * Take a snapshot of the consumer's statistics. Also works after close. The caller must free the
 * snapshot.
 */
CURSUS_NODISCARD
cursus_error_t *cursus_consumer_stats(cursus_consumer_t *consumer,
                                      cursus_stats_t **stats);

/** The lifecycle state. */
cursus_state_t cursus_stats_state(const cursus_stats_t *stats);

/**
 * The member id, once joined; absent if the consumer is in several groups.
 *
 * Returns NULL if absent. Valid until the statistics are freed.
 */
const char *cursus_stats_member(const cursus_stats_t *stats);

/**
 * The group's generation, once joined; absent if the consumer is in several groups.
 *
 * Returns false, and leaves `value` unchanged, if absent.
 */
bool cursus_stats_generation(const cursus_stats_t *stats, uint64_t *value);

/**
 * A counter that increases whenever this consumer receives an assignment. Unlike `generation`, it
 * is kept by the client.
 */
uint64_t cursus_stats_local_generation(const cursus_stats_t *stats);

/**
 * The coordinator's address, once discovered; absent if the consumer is in several groups.
 *
 * Returns NULL if absent. Valid until the statistics are freed.
 */
const char *cursus_stats_coordinator(const cursus_stats_t *stats);

/**
 * How long the coordinator has been unreachable, in seconds; absent while it responds, even with
 * errors.
 *
 * Returns false, and leaves `value` unchanged, if absent.
 */
bool cursus_stats_coordinator_unreachable_seconds(const cursus_stats_t *stats,
                                                  double *value);

/**
 * The statistics of each assigned partition.
 *
 * Returns entry `i`, or NULL if `i` is out of range. Valid until the statistics are freed.
 */
const cursus_partition_stats_t *cursus_stats_partition(const cursus_stats_t *stats, size_t i);

/** The number of rebalances, excluding the first assignment. */
uint64_t cursus_stats_rebalances(const cursus_stats_t *stats);

/**
 * The number of connections that could not be opened, failed while in use or returned a malformed
 * response.
 */
uint64_t cursus_stats_reconnects(const cursus_stats_t *stats);

/**
 * The number of responses with a wrong checksum, length or encoding. Each closed its connection.
 */
uint64_t cursus_stats_corrupt_frames(const cursus_stats_t *stats);

/** The number of records delivered to polls, loops and handlers. */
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

/**
 * Bytes of fetch responses that stay in memory because the application still holds batches or
 * records from them.
 */
uint64_t cursus_stats_held_bytes(const cursus_stats_t *stats);

/**
 * The current or most recent error.
 *
 * Returns NULL if absent. Valid until the statistics are freed.
 */
const char *cursus_stats_last_error(const cursus_stats_t *stats);

/**
 * How long the oldest ongoing failure has lasted, in seconds; absent while nothing is failing.
 * Failures of handlers do not count.
 *
 * Returns false, and leaves `value` unchanged, if absent.
 */
bool cursus_stats_failing_seconds(const cursus_stats_t *stats,
                                  double *value);

/**
 * The commits and group leave requests that close could not complete, for example because of its
 * timeout or a rebalance, and the last 1,000 partitions in which a stop or graceful revocation left
 * work to be repeated.
 *
 * Returns entry `i`, or NULL if `i` is out of range. Valid until the statistics are freed.
 */
const char *cursus_stats_given_up(const cursus_stats_t *stats,
                           size_t i);

/**
 * The wire protocol version that the brokers speak, 1 or 2; absent until a handshake has succeeded.
 *
 * Returns false, and leaves `value` unchanged, if absent.
 */
bool cursus_stats_wire_version(const cursus_stats_t *stats, uint64_t *value);

/**
 * The age of the oldest delivered record that waits for its acknowledgement or handler, in seconds;
 * absent if there is none, or neither `ack` nor handlers are used.
 *
 * Returns false, and leaves `value` unchanged, if absent.
 */
bool cursus_stats_oldest_unacknowledged_seconds(const cursus_stats_t *stats,
                                                double *value);

/** Bytes of fetched record batches, after decompression, including those that were discarded. */
uint64_t cursus_stats_bytes(const cursus_stats_t *stats);

/** The number of commit requests that failed, including those that were retried. */
uint64_t cursus_stats_commit_failures(const cursus_stats_t *stats);

/**
 * The number of offset resets that skipped unread records: after retention, or with `latest` in a
 * topic that a pattern has found.
 */
uint64_t cursus_stats_offset_gaps(const cursus_stats_t *stats);

/** The number of offsets skipped by the resets in `offset_gaps`. */
uint64_t cursus_stats_lost_records(const cursus_stats_t *stats);

/** The number of handler calls that repeated a failed call. */
uint64_t cursus_stats_handler_retries(const cursus_stats_t *stats);

/**
 * The duration of successful fetch requests, including the broker's wait for records. Streams are
 * not timed.
 *
 * Valid until the statistics are freed.
 */
const cursus_histogram_t *cursus_stats_fetch_seconds(const cursus_stats_t *stats);

/**
 * The duration of commit requests, including failed ones.
 *
 * Valid until the statistics are freed.
 */
const cursus_histogram_t *cursus_stats_commit_seconds(const cursus_stats_t *stats);

/**
 * The duration of handler calls. While calls take less than a millisecond, up to 257 are timed
 * together, and each is recorded as their mean duration.
 *
 * Valid until the statistics are freed.
 */
const cursus_histogram_t *cursus_stats_handler_seconds(const cursus_stats_t *stats);

/**
 * The duration of each period in the state `rebalancing`, excluding the first assignment.
 *
 * Valid until the statistics are freed.
 */
const cursus_histogram_t *cursus_stats_rebalance_seconds(const cursus_stats_t *stats);

/** The number of handler calls that failed or timed out, including those that were retried. */
uint64_t cursus_stats_handler_failures(const cursus_stats_t *stats);

/** The number of handler calls that exceeded the handler timeout. */
uint64_t cursus_stats_handler_timeouts(const cursus_stats_t *stats);

/**
 * The number of failed records that were finished by the dead-letter topic or the failure callback.
 */
uint64_t cursus_stats_dead_letters(const cursus_stats_t *stats);

/** The number of calls of the handler or the failure callback that are running. */
uint64_t cursus_stats_handlers_in_flight(const cursus_stats_t *stats);

/** How often a position was moved back because the broker had lost the end of a partition's log. */
uint64_t cursus_stats_log_truncations(const cursus_stats_t *stats);

/**
 * How long the oldest waiting record has waited for an unavailable dependency or the failure
 * budget, in seconds; absent if none has waited for 3 s.
 *
 * Returns false, and leaves `value` unchanged, if absent.
 */
bool cursus_stats_handler_backoff_seconds(const cursus_stats_t *stats,
                                          double *value);

/**
 * How long the oldest record that the application has not received has been known to exist, in
 * seconds; absent if there is none. Brokers send no timestamps, so the record may be older. It is
 * updated once a second.
 *
 * Returns false, and leaves `value` unchanged, if absent.
 */
bool cursus_stats_backlog_seconds(const cursus_stats_t *stats,
                                  double *value);

/**
 * Why the consumer is behind: `waiting`, `stuck`, `paused`, `fetching`, `cpu`, `event_loop`,
 * `rate_limit`, `concurrency`, `retries`, `ordering`, `outputs`, `application` or `unknown`; absent
 * while it keeps up.
 *
 * Returns NULL if absent. Valid until the statistics are freed.
 */
const char *cursus_stats_bottleneck(const cursus_stats_t *stats);

/**
 * The evidence for `bottleneck`, and the remedy. It never has a key, a value or an error's message.
 *
 * Returns NULL if absent. Valid until the statistics are freed.
 */
const char *cursus_stats_bottleneck_detail(const cursus_stats_t *stats);

/** The number of outputs that the brokers have acknowledged. */
uint64_t cursus_stats_outputs(const cursus_stats_t *stats);

/**
 * The memory of the outputs that the brokers have not acknowledged. No call starts while it is half
 * of `max_buffered_bytes` or more.
 */
uint64_t cursus_stats_pending_output_bytes(const cursus_stats_t *stats);

/**
 * For how long a partition of an output topic has acknowledged none of the outputs that wait for
 * it, in seconds; absent below 3 s.
 *
 * Returns false, and leaves `value` unchanged, if absent.
 */
bool cursus_stats_output_wait_seconds(const cursus_stats_t *stats,
                                      double *value);

/**
 * With `exactly_once`, the number of outputs that were not written, because the log already had
 * them.
 */
uint64_t cursus_stats_skipped_outputs(const cursus_stats_t *stats);

/**
 * With `exactly_once`, the number of `outputs` that were written without deduplication, and so may
 * be duplicates.
 */
uint64_t cursus_stats_repeated_outputs(const cursus_stats_t *stats);

/** The first offset that the application has not received from a poll or loop, or in a handler. */
uint64_t cursus_partition_stats_position(const cursus_partition_stats_t *stats);

/**
 * The next offset to fetch. Records between the position and this offset are buffered or queued for
 * handlers.
 */
uint64_t cursus_partition_stats_fetched(const cursus_partition_stats_t *stats);

/**
 * The last known committed offset; absent if there is none.
 *
 * Returns false, and leaves `value` unchanged, if absent.
 */
bool cursus_partition_stats_committed(const cursus_partition_stats_t *stats, uint64_t *value);

/** Bytes fetched and not yet returned by poll. */
uint64_t cursus_partition_stats_buffered_bytes(const cursus_partition_stats_t *stats);

/**
 * The address of the partition's leader; absent while it is unknown.
 *
 * Returns NULL if absent. Valid until the statistics are freed.
 */
const char *cursus_partition_stats_leader(const cursus_partition_stats_t *stats);

/**
 * The offset of the oldest delivered record that waits for its acknowledgement or handler, which
 * commits cannot pass; absent if there is none, or neither `ack` nor handlers are used.
 *
 * Returns false, and leaves `value` unchanged, if absent.
 */
bool cursus_partition_stats_unacknowledged_offset(const cursus_partition_stats_t *stats,
                                                  uint64_t *value);

/**
 * The last known end of the log. It is requested every `metadata_refresh_ms`, and fetched records
 * raise it. This offset and the lag are absent until the first response, and while the position is
 * past the end.
 *
 * Returns false, and leaves `value` unchanged, if absent.
 */
bool cursus_partition_stats_end_offset(const cursus_partition_stats_t *stats,
                                       uint64_t *value);

/**
 * The number of retained offsets between the position and `end_offset`. Control records and aborted
 * records at the end of the log stop counting once a fetch has found no record there.
 *
 * Returns false, and leaves `value` unchanged, if absent.
 */
bool cursus_partition_stats_lag(const cursus_partition_stats_t *stats,
                                uint64_t *value);

/**
 * Like `lag`, but counted from the committed offset, or from the start offset or the last seek if
 * nothing is committed. Offsets committed by a producer's transaction are reflected only if commits
 * are manual and the application reads or exports `metrics`.
 *
 * Returns false, and leaves `value` unchanged, if absent.
 */
bool cursus_partition_stats_committed_lag(const cursus_partition_stats_t *stats,
                                          uint64_t *value);

/**
 * The time since the last successful request for `end_offset`, in seconds.
 *
 * Returns false, and leaves `value` unchanged, if absent.
 */
bool cursus_partition_stats_lag_age_seconds(const cursus_partition_stats_t *stats, double *value);

/** Return the number of observations. */
uint64_t cursus_histogram_count(const cursus_histogram_t *histogram);

/** Return the sum of all observations, in seconds. */
double cursus_histogram_sum(const cursus_histogram_t *histogram);

/**
 * Get the upper bound of bucket `i` in seconds, and the number of observations at or below it.
 * Returns false if `i` is out of range. All bounds are finite.
 */
bool cursus_histogram_bucket(const cursus_histogram_t *histogram,
                             size_t i,
                             double *bound,
                             uint64_t *count);

/**
 * Check the consumer's health. Sends no request, and also works after close. The caller must free
 * the result.
 *
 * While every thread of a run is in an abandoned call, this also delivers the queued messages to
 * the log callback.
 */
CURSUS_NODISCARD
cursus_error_t *cursus_consumer_health(cursus_consumer_t *consumer,
                                       cursus_health_t **health);

/**
 * Return whether the consumer is live. It is not after a fatal error or close, or while the
 * application has neither polled nor finished a handler call for longer than
 * `max_poll_interval_ms`.
 */
bool cursus_health_live(const cursus_health_t *health);

/**
 * Return true if the consumer is live, has had its first assignment, is not stopping, and can use
 * its brokers. Return false while a record has waited for its handler or acknowledgement for longer
 * than "max_poll_interval_ms".
 */
bool cursus_health_ready(const cursus_health_t *health);

/**
 * Return why the consumer is not ready, or NULL if it is ready. The string is valid until the
 * snapshot is freed.
 */
const char *cursus_health_reason(const cursus_health_t *health);

/** Free a health snapshot. NULL is allowed. */
void cursus_health_free(cursus_health_t *health);

/**
 * Take a snapshot of the metrics of `count` consumers. Sends no request, and also works after
 * close. The caller must free it.
 */
CURSUS_NODISCARD
cursus_error_t *cursus_metrics_collect(cursus_consumer_t *const *consumers,
                                       size_t count,
                                       cursus_metrics_t **metrics);

/**
 * Return the metrics in the Prometheus text format, to serve as `text/plain; version=0.0.4`. The
 * string is valid until `metrics` is freed.
 */
const char *cursus_metrics_text(const cursus_metrics_t *metrics);

/** Free metrics. NULL is allowed. */
void cursus_metrics_free(cursus_metrics_t *metrics);

/**
 * Serve /livez, /readyz, /metrics, /stats and a status page at / for `count` consumers, in the
 * background. The caller must free the server.
 *
 * `address` is "host:port", such as "127.0.0.1:8000", or "0.0.0.0:8000" for every interface. Port 0
 * selects a free port. A consumer may be freed before the server, and then counts as closed. A
 * forked child does not keep the port. If a server of this process has the address, and all its
 * consumers have closed, this call closes that server.
 *
 * Fails with `CURSUS_ERR_INVALID_ARGUMENT` if the address is invalid or taken, or if `count` is 0.
 * On failure, `*server` is NULL.
 */
CURSUS_NODISCARD
cursus_error_t *cursus_serve_monitoring(cursus_consumer_t *const *consumers,
                                        size_t count,
                                        const char *address,
                                        cursus_monitoring_server_t **server);

/**
 * Return the server's "host:port", with the real port after port 0. The string is valid until
 * `server` is freed.
 */
const char *cursus_monitoring_server_address(const cursus_monitoring_server_t *server);

/**
 * Stop serving, and block briefly until the port is free. This is idempotent and thread-safe. It
 * does nothing for NULL and in a forked child.
 */
void cursus_monitoring_server_close(const cursus_monitoring_server_t *server);

/** Close and free a server. NULL is allowed. */
void cursus_monitoring_server_free(cursus_monitoring_server_t *server);

#ifdef __cplusplus
}  // extern "C"
#endif  // __cplusplus
