/* An in-process Cursus cluster and a transactional writer, for tests.
 *
 * Generated from bindings/c/embedded/src by `make generate`. Do not edit. */

#pragma once

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/** The version of this header. */
#define CURSUS_EMBEDDED_VERSION "0.18.0"
/** The major version of this header, as a number for `#if`. */
#define CURSUS_EMBEDDED_VERSION_MAJOR 0
/** The minor version of this header, as a number for `#if`. */
#define CURSUS_EMBEDDED_VERSION_MINOR 18
/** The patch version of this header, as a number for `#if`. */
#define CURSUS_EMBEDDED_VERSION_PATCH 0

/** Makes the compiler warn if a function's result is ignored. */
#if defined(__cplusplus) ? __cplusplus >= 201703L : __STDC_VERSION__ > 201710L
#define CURSUS_NODISCARD [[nodiscard]]
#else
#define CURSUS_NODISCARD
#endif

/**
 * As a broker argument, selects all brokers. As a partition argument, lets the key or round-robin
 * choose the partition. Only functions that mention this value accept it.
 */
#define CURSUS_EMBEDDED_ALL UINT32_MAX

/**
 * An error of the cluster or a writer. Fallible functions return NULL on success, or an error that
 * the caller must free.
 */
typedef struct cursus_embedded_error_t cursus_embedded_error_t;

/**
 * An in-process, in-memory cluster. Its brokers listen on loopback sockets and speak the real
 * protocol, with topics, partition leaders and group coordinators.
 *
 * All functions except `cursus_embedded_free` are thread-safe. Some block until their effect is
 * complete.
 */
typedef struct cursus_embedded_t cursus_embedded_t;

/** A string that the caller must free. */
typedef struct cursus_embedded_text_t cursus_embedded_text_t;

/**
 * A producer for tests and examples that writes records and group offsets in atomic transactions.
 *
 * It works with embedded and real brokers. Concurrent calls are serialized, and transient errors
 * are retried. A newer writer with the same transactional id fences this one, whose calls then fail
 * with "ERR_FENCED".
 */
typedef struct cursus_embedded_writer_t cursus_embedded_writer_t;

/**
 * The options of a cluster. A field that is 0 or NULL takes its default, so `{0}` suits most tests.
 */
typedef struct {
  /**
   * The number of brokers. A single broker runs standalone and responds differently to a few
   * commands. Default: 3.
   */
  uint32_t brokers;
  /** The port of broker 0. Broker n listens on `port + n`. Default: any free ports. */
  uint16_t port;
  /** The time without a heartbeat after which a member expires. Default: 10,000. */
  uint64_t session_timeout_ms;
  /** The interval at which coordinators check for expired members. Default: 5,000. */
  uint64_t expiry_check_ms;
  /**
   * Use the delays of real brokers as the defaults of the fields from `leader_election_ms` to
   * `recovery_ms`. Default: false.
   */
  bool realistic;
  /** The time until a failed leader is replaced. Default: 500 (realistic: 5,000). */
  uint64_t leader_election_ms;
  /**
   * With "wire_version" 1, the time until an acknowledged commit is visible. Default: 0 (realistic:
   * 100).
   */
  uint64_t coordinator_commit_lag_ms;
  /** The time until the coordinator sees a join or leave. Default: 0 (realistic: 85). */
  uint64_t rebalance_lag_ms;
  /** The time until all brokers know a new topic. Default: 0 (realistic: 100). */
  uint64_t metadata_lag_ms;
  /** The time by which followers lag the leader's log end. Default: 0 (realistic: 100). */
  uint64_t follower_lag_ms;
  /**
   * The time for which a restarted broker responds as if it had no data. Default: 0 (realistic:
   * 3,000).
   */
  uint64_t recovery_ms;
  /** The idle time after which a connection is closed. Default: 60,000. */
  uint64_t idle_timeout_ms;
  /**
   * Enable the "subscription" group protocol, in which members can change their topics. No released
   * broker supports it, and it needs "wire_version" 1. Default: false.
   */
  bool subscription_groups;
  /**
   * The host that brokers advertise to clients. Default: the listening address, or "localhost" if
   * there is only one broker.
   */
  const char *advertised_host;
} cursus_embedded_options_t;

/** A numeric option of a cluster, by name. */
typedef struct {
  /**
   * The option's name: "wire_version" (the protocol version: 2 by default, or 1 for older brokers),
   * "record_version" (3 by default, or 2), "min_in_sync_replicas" (2 by default, as on real
   * brokers), "request_timeout_ms", "transaction_timeout_ms", or the name of any `_ms` field of
   * `cursus_embedded_options_t`. Setting "cooperative_groups" to 1 enables cooperative groups,
   * which Wire v1 lacks. With "strict_cooperative_groups" at 1, adding partitions disables such a
   * group, as on older brokers.
   */
  const char *name;
  /** The option's value. */
  uint64_t value;
} cursus_embedded_option_t;

/** A record to write. The bytes are copied. */
typedef struct {
  /** The key; NULL for none. */
  const uint8_t *key;
  /** The length of the key in bytes. */
  size_t key_length;
  /** The value; NULL for an empty one. */
  const uint8_t *value;
  /** The length of the value in bytes. */
  size_t value_length;
} cursus_embedded_record_t;

#ifdef __cplusplus
extern "C" {
#endif // __cplusplus

/** Start a cluster. `options` may be NULL. The caller must free the cluster. */
CURSUS_NODISCARD
cursus_embedded_error_t *cursus_embedded_new(const cursus_embedded_options_t *options,
                                             cursus_embedded_t **cluster);

/**
 * Start a cluster like `cursus_embedded_new`, with `count` named options that are applied after
 * `options`.
 */
CURSUS_NODISCARD
cursus_embedded_error_t *cursus_embedded_new_with(const cursus_embedded_options_t *options,
                                                  const cursus_embedded_option_t *named,
                                                  size_t count,
                                                  cursus_embedded_t **cluster);

/**
 * Return the broker addresses for `cursus_settings_set_brokers`, such as
 * "127.0.0.1:41001,127.0.0.1:41002". Valid until the cluster is freed.
 */
const char *cursus_embedded_brokers(cursus_embedded_t *cluster);

/** Stop all brokers and free the cluster. NULL is allowed. */
void cursus_embedded_free(cursus_embedded_t *cluster);

/**
 * Append records and store the new end offset in `end`, which may be NULL.
 *
 * If `partition` is `CURSUS_EMBEDDED_ALL`, records with a key are partitioned by its hash and the
 * others round-robin, and `end` is left unchanged.
 */
CURSUS_NODISCARD
cursus_embedded_error_t *cursus_embedded_produce(cursus_embedded_t *cluster,
                                                 const char *topic,
                                                 uint32_t partition,
                                                 const cursus_embedded_record_t *records,
                                                 size_t count,
                                                 uint64_t *end);

/** Get a group's committed offset for a partition, or 0 if there is none. */
CURSUS_NODISCARD
cursus_embedded_error_t *cursus_embedded_committed(cursus_embedded_t *cluster,
                                                   const char *group,
                                                   const char *topic,
                                                   uint32_t partition,
                                                   uint64_t *offset);

/**
 * Run any control command. The command "commands" lists them. `arguments` is a JSON object or NULL.
 * The JSON result is stored in `answer`, which may be NULL. Free the result with
 * `cursus_embedded_text_free`.
 */
CURSUS_NODISCARD
cursus_embedded_error_t *cursus_embedded_call(cursus_embedded_t *cluster,
                                              const char *command,
                                              const char *arguments,
                                              cursus_embedded_text_t **answer);

/** Return the string's contents. Valid until it is freed. */
const char *cursus_embedded_text(const cursus_embedded_text_t *text);

/** Free a string. NULL is allowed. */
void cursus_embedded_text_free(cursus_embedded_text_t *text);

/** Whether a broker exists and is running, paused or not. */
CURSUS_NODISCARD
cursus_embedded_error_t *cursus_embedded_is_running(cursus_embedded_t *cluster,
                                                    uint32_t broker,
                                                    bool *answer);

/** Whether a broker is paused. */
CURSUS_NODISCARD
cursus_embedded_error_t *cursus_embedded_is_paused(cursus_embedded_t *cluster,
                                                   uint32_t broker,
                                                   bool *answer);

/** How often a Wire v2 leader has asked another broker for a committed offset. */
CURSUS_NODISCARD
cursus_embedded_error_t *cursus_embedded_remote_offset_lookups(cursus_embedded_t *cluster,
                                                               uint32_t *answer);

/** How many connections a broker has. */
CURSUS_NODISCARD
cursus_embedded_error_t *cursus_embedded_connections(cursus_embedded_t *cluster,
                                                     uint32_t broker,
                                                     uint32_t *answer);

/** Stops a broker as SIGTERM does: requests in progress finish first. */
CURSUS_NODISCARD
cursus_embedded_error_t *cursus_embedded_stop_broker(cursus_embedded_t *cluster,
                                                     uint32_t broker);

/** Kills a broker: connections are cut, replies in flight are lost. */
CURSUS_NODISCARD
cursus_embedded_error_t *cursus_embedded_kill_broker(cursus_embedded_t *cluster,
                                                     uint32_t broker);

/** Restarts a broker on its previous port. */
CURSUS_NODISCARD
cursus_embedded_error_t *cursus_embedded_restart_broker(cursus_embedded_t *cluster,
                                                        uint32_t broker);

/** Pauses a broker as SIGSTOP does: connecting succeeds, but the broker does no work. */
CURSUS_NODISCARD
cursus_embedded_error_t *cursus_embedded_pause_broker(cursus_embedded_t *cluster,
                                                      uint32_t broker);

/** Resumes a paused broker. */
CURSUS_NODISCARD
cursus_embedded_error_t *cursus_embedded_resume_broker(cursus_embedded_t *cluster,
                                                       uint32_t broker);

/**
 * Cuts a broker of a Wire v2 cluster off from its peers, but not from clients, until it restarts.
 */
CURSUS_NODISCARD
cursus_embedded_error_t *cursus_embedded_cut_off_broker(cursus_embedded_t *cluster,
                                                        uint32_t broker);

/** Advances the brokers' clock. Member expiry and leader elections are complete when it returns. */
CURSUS_NODISCARD
cursus_embedded_error_t *cursus_embedded_advance(cursus_embedded_t *cluster, uint64_t by_ms);

/**
 * Delays every reply of one broker, or of all, keeping their order. A delay of 0 turns this off.
 *
 * `broker` may be `CURSUS_EMBEDDED_ALL`: all brokers.
 */
CURSUS_NODISCARD
cursus_embedded_error_t *cursus_embedded_delay(cursus_embedded_t *cluster,
                                               uint64_t delay_ms,
                                               uint32_t broker);

/**
 * Makes streams wait after each frame of records; real brokers wait up to 100 ms. 0 turns this off.
 */
CURSUS_NODISCARD
cursus_embedded_error_t *cursus_embedded_pace_streams(cursus_embedded_t *cluster,
                                                      uint64_t interval_ms);

/**
 * Cuts all connections of one broker, or of all, at once; new ones are accepted.
 *
 * `broker` may be `CURSUS_EMBEDDED_ALL`: all brokers.
 */
CURSUS_NODISCARD
cursus_embedded_error_t *cursus_embedded_cut_connections(cursus_embedded_t *cluster,
                                                         uint32_t broker);

/**
 * Requires TLS on new connections, and writes `ca.pem`, `client.pem` and `client.key` to the
 * folder.
 *
 * `certificate` may be NULL: valid.
 *
 * `clients` may be NULL: anyone.
 */
CURSUS_NODISCARD
cursus_embedded_error_t *cursus_embedded_use_tls(cursus_embedded_t *cluster,
                                                 const char *folder,
                                                 const char *certificate,
                                                 const char *clients);

/**
 * Turns on authentication, and adds a principal or replaces its token.
 *
 * `permissions` may be NULL: all of them.
 */
CURSUS_NODISCARD
cursus_embedded_error_t *cursus_embedded_set_user(cursus_embedded_t *cluster,
                                                  const char *principal,
                                                  const char *token,
                                                  const char *permissions);

/** Removes a principal. Its further requests are rejected. */
CURSUS_NODISCARD
cursus_embedded_error_t *cursus_embedded_remove_user(cursus_embedded_t *cluster,
                                                     const char *principal);

/** Sets the comma-separated readers and writers of a topic; `*` is any authenticated principal. */
CURSUS_NODISCARD
cursus_embedded_error_t *cursus_embedded_restrict_topic(cursus_embedded_t *cluster,
                                                        const char *topic,
                                                        const char *readers,
                                                        const char *writers);

/**
 * Requires requests to be compressed with `none`, `gzip`, `snappy` or `lz4`. No effect on Wire v2.
 */
CURSUS_NODISCARD
cursus_embedded_error_t *cursus_embedded_use_compression(cursus_embedded_t *cluster,
                                                         const char *compression);

/** Ends all open streams with this reason, such as `timeout`, `stopped` or `error`. */
CURSUS_NODISCARD
cursus_embedded_error_t *cursus_embedded_close_streams(cursus_embedded_t *cluster,
                                                       const char *reason);

/**
 * Leaves the existing connections of one broker, or of all, open but unresponsive; new ones work.
 *
 * `broker` may be `CURSUS_EMBEDDED_ALL`: all brokers.
 */
CURSUS_NODISCARD
cursus_embedded_error_t *cursus_embedded_freeze_connections(cursus_embedded_t *cluster,
                                                            uint32_t broker);

/**
 * Sets a broker's advertised `host:port`, or resets it to the listen address.
 *
 * `address` may be NULL: where it listens.
 */
CURSUS_NODISCARD
cursus_embedded_error_t *cursus_embedded_advertise(cursus_embedded_t *cluster,
                                                   uint32_t broker,
                                                   const char *address);

/** Swaps the listen addresses of two brokers and cuts their connections. */
CURSUS_NODISCARD
cursus_embedded_error_t *cursus_embedded_swap_addresses(cursus_embedded_t *cluster,
                                                        uint32_t a,
                                                        uint32_t b);

/** Creates a topic, or adds partitions to an existing one. */
CURSUS_NODISCARD
cursus_embedded_error_t *cursus_embedded_create_topic(cursus_embedded_t *cluster,
                                                      const char *name,
                                                      uint32_t partitions);

/** Deletes a topic with its records. Its groups are kept on Wire v1 and deleted on Wire v2. */
CURSUS_NODISCARD
cursus_embedded_error_t *cursus_embedded_delete_topic(cursus_embedded_t *cluster, const char *name);

/** Empties a topic and deletes its groups. Offsets restart at 0. */
CURSUS_NODISCARD
cursus_embedded_error_t *cursus_embedded_truncate_topic(cursus_embedded_t *cluster,
                                                        const char *name);

/**
 * Appends a record with the key and optional fields in `fields`, a JSON object as text. Returns the
 * end offset.
 */
CURSUS_NODISCARD
cursus_embedded_error_t *cursus_embedded_produce_record(cursus_embedded_t *cluster,
                                                        const char *topic,
                                                        uint32_t partition,
                                                        const char *value,
                                                        const char *fields,
                                                        uint64_t *answer);

/**
 * Appends a transaction's control record, which `read_committed` consumers skip. Returns the end
 * offset.
 */
CURSUS_NODISCARD
cursus_embedded_error_t *cursus_embedded_append_marker(cursus_embedded_t *cluster,
                                                       const char *topic,
                                                       uint32_t partition,
                                                       uint64_t *answer);

/**
 * Appends `count` records of `value_size` bytes, round-robin over the partitions, with keys from
 * `0` up.
 */
CURSUS_NODISCARD
cursus_embedded_error_t *cursus_embedded_fill(cursus_embedded_t *cluster,
                                              const char *topic,
                                              uint64_t count,
                                              uint32_t value_size);

/** Deletes the records of a partition below `earliest`, as retention does. */
CURSUS_NODISCARD
cursus_embedded_error_t *cursus_embedded_delete_records(cursus_embedded_t *cluster,
                                                        const char *topic,
                                                        uint32_t partition,
                                                        uint64_t earliest);

/** Removes each of a partition's records whose key a later record has, as compaction does. */
CURSUS_NODISCARD
cursus_embedded_error_t *cursus_embedded_compact(cursus_embedded_t *cluster,
                                                 const char *topic,
                                                 uint32_t partition);

/**
 * Replaces each byte of a partition's records that is not UTF-8 with U+FFFD, as real followers do.
 */
CURSUS_NODISCARD
cursus_embedded_error_t *cursus_embedded_damage_binary_records(cursus_embedded_t *cluster,
                                                               const char *topic,
                                                               uint32_t partition);

/** Keeps a partition's high watermark from passing `offset`, until another call raises that. */
CURSUS_NODISCARD
cursus_embedded_error_t *cursus_embedded_hold_watermark(cursus_embedded_t *cluster,
                                                        const char *topic,
                                                        uint32_t partition,
                                                        uint64_t offset);

/** Removes a partition's records from offset `end` on and cuts all connections, as a crash does. */
CURSUS_NODISCARD
cursus_embedded_error_t *cursus_embedded_lose_tail(cursus_embedded_t *cluster,
                                                   const char *topic,
                                                   uint32_t partition,
                                                   uint64_t end);

/** Makes another broker a partition's leader and increments the leader epoch. */
CURSUS_NODISCARD
cursus_embedded_error_t *cursus_embedded_move_leader(cursus_embedded_t *cluster,
                                                     const char *topic,
                                                     uint32_t partition,
                                                     uint32_t broker);

/** The broker that leads a partition, running or not. */
CURSUS_NODISCARD
cursus_embedded_error_t *cursus_embedded_leader(cursus_embedded_t *cluster,
                                                const char *topic,
                                                uint32_t partition,
                                                uint32_t *answer);

/** Makes another broker a group's coordinator. */
CURSUS_NODISCARD
cursus_embedded_error_t *cursus_embedded_move_coordinator(cursus_embedded_t *cluster,
                                                          const char *group,
                                                          uint32_t broker);

/** The broker that coordinates a group, running or not. */
CURSUS_NODISCARD
cursus_embedded_error_t *cursus_embedded_coordinator(cursus_embedded_t *cluster,
                                                     const char *group,
                                                     uint32_t *answer);

/** Expires a member now, as if its session had ended. */
CURSUS_NODISCARD
cursus_embedded_error_t *cursus_embedded_expire_member(cursus_embedded_t *cluster,
                                                       const char *group,
                                                       const char *member);

/**
 * Fails the write of a cooperative group's next membership change. `outcome` says whether the
 * change is `lost` or `stored` despite the error.
 *
 * `outcome` may be NULL: lost.
 */
CURSUS_NODISCARD
cursus_embedded_error_t *cursus_embedded_fail_membership_write(cursus_embedded_t *cluster,
                                                               const char *group,
                                                               const char *outcome);

/** Answers the next `times` requests of a command with this error, without executing them. */
CURSUS_NODISCARD
cursus_embedded_error_t *cursus_embedded_fail_next(cursus_embedded_t *cluster,
                                                   const char *command,
                                                   uint32_t times,
                                                   const char *error);

/** Executes the next `times` requests of a command, but answers with this error. */
CURSUS_NODISCARD
cursus_embedded_error_t *cursus_embedded_fail_reply(cursus_embedded_t *cluster,
                                                    const char *command,
                                                    uint32_t times,
                                                    const char *error);

/** Executes the next `times` requests of a command and cuts the connection instead of replying. */
CURSUS_NODISCARD
cursus_embedded_error_t *cursus_embedded_lose_reply(cursus_embedded_t *cluster,
                                                    const char *command,
                                                    uint32_t times);

/** Executes the next `times` requests of a command and corrupts the replies. */
CURSUS_NODISCARD
cursus_embedded_error_t *cursus_embedded_corrupt_next(cursus_embedded_t *cluster,
                                                      const char *command,
                                                      uint32_t times);

/** Executes the next `times` requests of a command and sends each reply twice. */
CURSUS_NODISCARD
cursus_embedded_error_t *cursus_embedded_repeat_reply(cursus_embedded_t *cluster,
                                                      const char *command,
                                                      uint32_t times);

/** Cancels all injected request and write faults that are still pending. Does not undo `hold`. */
CURSUS_NODISCARD
cursus_embedded_error_t *cursus_embedded_clear_faults(cursus_embedded_t *cluster);

/**
 * Blocks the next request of a command until `release`. Returns an id for this hold, valid on this
 * control connection.
 */
CURSUS_NODISCARD
cursus_embedded_error_t *cursus_embedded_hold(cursus_embedded_t *cluster,
                                              const char *command,
                                              uint32_t *answer);

/**
 * Lets the request that a `hold` has blocked continue, or cancels the hold if it has blocked none
 * yet.
 */
CURSUS_NODISCARD
cursus_embedded_error_t *cursus_embedded_release(cursus_embedded_t *cluster,
                                                 uint64_t hold);

/** Whether this hold has blocked a request yet. */
CURSUS_NODISCARD
cursus_embedded_error_t *cursus_embedded_is_held(cursus_embedded_t *cluster,
                                                 uint64_t hold,
                                                 bool *answer);

/** Waits until this hold has blocked a request. */
CURSUS_NODISCARD
cursus_embedded_error_t *cursus_embedded_wait_held(cursus_embedded_t *cluster,
                                                   uint64_t hold,
                                                   uint64_t timeout_ms);

/** Clears the request log. */
CURSUS_NODISCARD
cursus_embedded_error_t *cursus_embedded_clear_requests(cursus_embedded_t *cluster);

/** Waits until the request log has at least `count` requests of a command. */
CURSUS_NODISCARD
cursus_embedded_error_t *cursus_embedded_wait_for_requests(cursus_embedded_t *cluster,
                                                           const char *command,
                                                           uint32_t count,
                                                           uint64_t timeout_ms);

/** Waits until a group has committed at least this offset. */
CURSUS_NODISCARD
cursus_embedded_error_t *cursus_embedded_wait_for_committed(cursus_embedded_t *cluster,
                                                            const char *group,
                                                            const char *topic,
                                                            uint32_t partition,
                                                            uint64_t offset,
                                                            uint64_t timeout_ms);

/** Waits until a partition's end is at least at this offset. */
CURSUS_NODISCARD
cursus_embedded_error_t *cursus_embedded_wait_for_end_offset(cursus_embedded_t *cluster,
                                                             const char *topic,
                                                             uint32_t partition,
                                                             uint64_t offset,
                                                             uint64_t timeout_ms);

/** Waits until a group has exactly this many members. */
CURSUS_NODISCARD
cursus_embedded_error_t *cursus_embedded_wait_for_members(cursus_embedded_t *cluster,
                                                          const char *group,
                                                          uint32_t count,
                                                          uint64_t timeout_ms);

/** Waits until a group is at least at this generation. */
CURSUS_NODISCARD
cursus_embedded_error_t *cursus_embedded_wait_for_generation(cursus_embedded_t *cluster,
                                                             const char *group,
                                                             uint64_t generation,
                                                             uint64_t timeout_ms);

/** Waits until this broker leads a partition. */
CURSUS_NODISCARD
cursus_embedded_error_t *cursus_embedded_wait_for_leader(cursus_embedded_t *cluster,
                                                         const char *topic,
                                                         uint32_t partition,
                                                         uint32_t broker,
                                                         uint64_t timeout_ms);

/** Waits until a broker has exactly this many connections. */
CURSUS_NODISCARD
cursus_embedded_error_t *cursus_embedded_wait_for_connections(cursus_embedded_t *cluster,
                                                              uint32_t broker,
                                                              uint32_t count,
                                                              uint64_t timeout_ms);

/**
 * Create a writer for a comma-separated list of brokers. Each later call on the writer retries
 * transient errors for up to `timeout_ms`. The caller must free the writer.
 */
CURSUS_NODISCARD
cursus_embedded_error_t *cursus_embedded_writer_new(const char *brokers,
                                                    const char *transactional_id,
                                                    uint64_t timeout_ms,
                                                    cursus_embedded_writer_t **writer);

/** Begin a transaction. */
CURSUS_NODISCARD
cursus_embedded_error_t *cursus_embedded_writer_begin(cursus_embedded_writer_t *writer);

/**
 * Add a record to the transaction. The value must have no leading or trailing whitespace. The key
 * may be NULL and must not contain whitespace.
 *
 * If `partition` is `CURSUS_EMBEDDED_ALL`, a record with a key is partitioned by its hash, and
 * others round-robin.
 */
CURSUS_NODISCARD
cursus_embedded_error_t *cursus_embedded_writer_publish(cursus_embedded_writer_t *writer,
                                                        const char *topic,
                                                        uint32_t partition,
                                                        const char *key,
                                                        const char *value);

/**
 * Write one record immediately, outside any transaction. The key and the value may be binary, and
 * NULL if their length is 0. `partition` is as for `cursus_embedded_writer_publish`. The record may
 * be written twice if a reply is lost.
 */
CURSUS_NODISCARD
cursus_embedded_error_t *cursus_embedded_writer_send(cursus_embedded_writer_t *writer,
                                                     const char *topic,
                                                     uint32_t partition,
                                                     const uint8_t *key,
                                                     size_t key_length,
                                                     const uint8_t *value,
                                                     size_t value_length);

/**
 * Add a group's offsets to the transaction: the next offset to read from each partition. Take
 * `group`, `topic`, `member` and `generation` from a `cursus_group_metadata_t`.
 */
CURSUS_NODISCARD
cursus_embedded_error_t *cursus_embedded_writer_send_offsets(cursus_embedded_writer_t *writer,
                                                             const char *group,
                                                             const char *topic,
                                                             const char *member,
                                                             uint64_t generation,
                                                             const uint32_t *partitions,
                                                             const uint64_t *offsets,
                                                             size_t count);

/**
 * Like `cursus_embedded_writer_send_offsets`, but also works for a cooperative group, which
 * requires proof of partition ownership. `ownership` is the result of
 * `cursus_group_metadata_ownership`, and may be NULL.
 */
CURSUS_NODISCARD
cursus_embedded_error_t *cursus_embedded_writer_send_offsets_with_ownership(cursus_embedded_writer_t *writer,
                                                                            const char *group,
                                                                            const char *topic,
                                                                            const char *member,
                                                                            uint64_t generation,
                                                                            const char *ownership,
                                                                            const uint32_t *partitions,
                                                                            const uint64_t *offsets,
                                                                            size_t count);

/**
 * Commit the transaction. "ERR_COMMIT_OUTCOME_UNKNOWN" means that no response arrived: call this
 * function again to find out the result.
 */
CURSUS_NODISCARD
cursus_embedded_error_t *cursus_embedded_writer_commit(cursus_embedded_writer_t *writer);

/** Abort the transaction, discarding its records and offsets. */
CURSUS_NODISCARD
cursus_embedded_error_t *cursus_embedded_writer_abort(cursus_embedded_writer_t *writer);

/** Free a writer. NULL is allowed. */
void cursus_embedded_writer_free(cursus_embedded_writer_t *writer);

/**
 * Return the error's stable name, like `cursus_error_name`. It is "ERR_FENCED" if a newer writer
 * has the same transactional id, and "OK" for NULL.
 */
const char *cursus_embedded_error_name(const cursus_embedded_error_t *error);

/**
 * Return the human-readable message, or an empty string for NULL. Valid until the error is freed.
 */
const char *cursus_embedded_error_message(const cursus_embedded_error_t *error);

/**
 * Return the broker's error code, or NULL if the error did not come from a broker. Valid until the
 * error is freed.
 */
const char *cursus_embedded_error_broker_code(const cursus_embedded_error_t *error);

/** Free an error. NULL is allowed. */
void cursus_embedded_error_free(cursus_embedded_error_t *error);

#ifdef __cplusplus
}  // extern "C"
#endif  // __cplusplus
