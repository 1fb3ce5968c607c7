/* A Cursus cluster in your process, for tests, and a writer of transactions.
 *
 * Generated from bindings/c/embedded/src by `make generate`: change that instead. */

#pragma once

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/** The version of this header. */
#define CURSUS_EMBEDDED_VERSION "0.1.0"

/** Where a broker is asked for and all are meant. */
#define CURSUS_EMBEDDED_ALL UINT32_MAX

/**
 * What the cluster or a writer couldn't do. A function that can fail returns one, which is yours to
 * free; NULL is success.
 */
typedef struct cursus_embedded_error_t cursus_embedded_error_t;

/**
 * A cluster in this process: brokers on loopback sockets that speak the real protocol, with topics,
 * partition leaders and a coordinator for each group. It keeps everything in memory.
 *
 * Its functions may be called from any thread, but for `cursus_embedded_free`. Some wait until what
 * they do is done.
 */
typedef struct cursus_embedded_t cursus_embedded_t;

/** A text that is yours to free. */
typedef struct cursus_embedded_text_t cursus_embedded_text_t;

/**
 * Writes records, and a group's offsets with them, in transactions: all of one, or nothing. For
 * tests and examples.
 *
 * It works against any brokers. Its calls are carried out one after the other. A writer that starts
 * later with the same transactional id takes over: whatever this one does from then on fails with
 * "ERR_FENCED". What passes by itself is tried again.
 */
typedef struct cursus_embedded_writer_t cursus_embedded_writer_t;

/**
 * How a cluster is set up. What is 0 or NULL has its default, so that `{0}` is right for most
 * tests.
 */
typedef struct {
  /** How many brokers: 1 is a standalone broker, which answers a few commands differently. 3. */
  uint32_t brokers;
  /** The port of broker 0; broker n listens on the one n further. Free ones. */
  uint16_t port;
  /** How long a member may be silent before it expires. 10,000. */
  uint64_t session_timeout_ms;
  /** How often the coordinators look for members to expire. 5,000. */
  uint64_t expiry_check_ms;
  /**
   * Whether the brokers are as slow as real ones: in replacing leaders, in coming back, and in
   * telling each other. `false`. The six times below then have the value in brackets where they are
   * 0.
   */
  bool realistic;
  /** How long nobody replaces a leader that went down. 500 (5,000). */
  uint64_t leader_election_ms;
  /** How long after its OK a commit may stay unseen. 0 (100). */
  uint64_t coordinator_commit_lag_ms;
  /** How long a group's coordinator doesn't know of who joins or leaves. 0 (85). */
  uint64_t rebalance_lag_ms;
  /** How long most brokers don't know a new topic. 0 (100). */
  uint64_t metadata_lag_ms;
  /** How far behind a partition's leader other brokers may be with its end. 0 (100). */
  uint64_t follower_lag_ms;
  /** How long a broker that was restarted denies what there is. 0 (3,000). */
  uint64_t recovery_ms;
  /** After how long without a request a connection is closed. 60,000. */
  uint64_t idle_timeout_ms;
  /** Whether the brokers have subscription groups, which today's real ones don't. `false`. */
  bool subscription_groups;
  /** The host that brokers name to clients. As real brokers do. */
  const char *advertised_host;
} cursus_embedded_options_t;

/** A numeric option of a cluster, by name. */
typedef struct {
  /**
   * "wire_version" (1 by default; 2 for current brokers), "record_version" (3 by default, or 2),
   * "request_timeout_ms", "transaction_timeout_ms", or a duration of `cursus_embedded_options_t`.
   */
  const char *name;
  /** The value. */
  uint64_t value;
} cursus_embedded_option_t;

/** A record to write. The bytes are copied. */
typedef struct {
  /** The key; NULL for none. */
  const uint8_t *key;
  /** How many bytes the key has. */
  size_t key_length;
  /** The value; NULL for an empty one. */
  const uint8_t *value;
  /** How many bytes the value has. */
  size_t value_length;
} cursus_embedded_record_t;

#ifdef __cplusplus
extern "C" {
#endif // __cplusplus

/** Start a cluster. `options` may be NULL. It is yours to free. */
cursus_embedded_error_t *cursus_embedded_new(const cursus_embedded_options_t *options,
                                             cursus_embedded_t **cluster);

/**
 * Start a cluster like `cursus_embedded_new`, with `count` named options that are applied after
 * `options`.
 */
cursus_embedded_error_t *cursus_embedded_new_with(const cursus_embedded_options_t *options,
                                                  const cursus_embedded_option_t *named,
                                                  size_t count,
                                                  cursus_embedded_t **cluster);

/**
 * Where the brokers listen, for `cursus_settings_set_brokers`: "127.0.0.1:41001,127.0.0.1:41002".
 * Valid until the cluster is freed.
 */
const char *cursus_embedded_brokers(cursus_embedded_t *cluster);

/** End all brokers, and free the cluster. NULL is allowed. */
void cursus_embedded_free(cursus_embedded_t *cluster);

/**
 * Write records, and put the offset behind the last one into `end`, which may be NULL.
 *
 * `partition` may be `CURSUS_EMBEDDED_ALL`: records with a key go where their key always goes,
 * those without one are dealt out in turn, and `end` stays as it is.
 */
cursus_embedded_error_t *cursus_embedded_produce(cursus_embedded_t *cluster,
                                                 const char *topic,
                                                 uint32_t partition,
                                                 const cursus_embedded_record_t *records,
                                                 size_t count,
                                                 uint64_t *end);

/** What a group has committed of a partition: the next offset to read; 0 where nothing is. */
cursus_embedded_error_t *cursus_embedded_committed(cursus_embedded_t *cluster,
                                                   const char *group,
                                                   const char *topic,
                                                   uint32_t partition,
                                                   uint64_t *offset);

/**
 * Carry out any command of the cluster's control port, which docs/embedded.md lists: its name, and
 * its arguments as a JSON object or NULL. The answer is JSON too, and yours to free by
 * `cursus_embedded_text_free`; `answer` may be NULL.
 */
cursus_embedded_error_t *cursus_embedded_call(cursus_embedded_t *cluster,
                                              const char *command,
                                              const char *arguments,
                                              cursus_embedded_text_t **answer);

/** The text itself. Valid until it is freed. */
const char *cursus_embedded_text(const cursus_embedded_text_t *text);

/** Free a text. NULL is allowed. */
void cursus_embedded_text_free(cursus_embedded_text_t *text);

/** Whether a broker exists and is running, paused or not. */
cursus_embedded_error_t *cursus_embedded_is_running(cursus_embedded_t *cluster,
                                                    uint32_t broker,
                                                    bool *answer);

/** Whether a broker is paused. */
cursus_embedded_error_t *cursus_embedded_is_paused(cursus_embedded_t *cluster,
                                                   uint32_t broker,
                                                   bool *answer);

/** How many connections a broker has. */
cursus_embedded_error_t *cursus_embedded_connections(cursus_embedded_t *cluster,
                                                     uint32_t broker,
                                                     uint32_t *answer);

/** Stops a broker as SIGTERM does: requests in progress finish first. */
cursus_embedded_error_t *cursus_embedded_stop_broker(cursus_embedded_t *cluster,
                                                     uint32_t broker);

/** Kills a broker: connections are cut, replies in flight are lost. */
cursus_embedded_error_t *cursus_embedded_kill_broker(cursus_embedded_t *cluster,
                                                     uint32_t broker);

/** Restarts a broker on its previous port. */
cursus_embedded_error_t *cursus_embedded_restart_broker(cursus_embedded_t *cluster,
                                                        uint32_t broker);

/** Pauses a broker as SIGSTOP does: connecting succeeds, but the broker does no work. */
cursus_embedded_error_t *cursus_embedded_pause_broker(cursus_embedded_t *cluster,
                                                      uint32_t broker);

/** Resumes a paused broker. */
cursus_embedded_error_t *cursus_embedded_resume_broker(cursus_embedded_t *cluster,
                                                       uint32_t broker);

/** Advances the brokers' clock. Member expiry and leader elections are complete when it returns. */
cursus_embedded_error_t *cursus_embedded_advance(cursus_embedded_t *cluster, uint64_t by_ms);

/**
 * Delays every reply of one broker, or of all, in order, until set to 0.
 *
 * `broker` may be `CURSUS_EMBEDDED_ALL`: all brokers.
 */
cursus_embedded_error_t *cursus_embedded_delay(cursus_embedded_t *cluster,
                                               uint64_t delay_ms,
                                               uint32_t broker);

/**
 * Cuts all connections of one broker, or of all, at once; new ones are accepted.
 *
 * `broker` may be `CURSUS_EMBEDDED_ALL`: all brokers.
 */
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
cursus_embedded_error_t *cursus_embedded_use_tls(cursus_embedded_t *cluster,
                                                 const char *folder,
                                                 const char *certificate,
                                                 const char *clients);

/**
 * Turns on authentication, and adds a principal or replaces its token.
 *
 * `permissions` may be NULL: all of them.
 */
cursus_embedded_error_t *cursus_embedded_set_user(cursus_embedded_t *cluster,
                                                  const char *principal,
                                                  const char *token,
                                                  const char *permissions);

/** Removes a principal. Its further requests are rejected. */
cursus_embedded_error_t *cursus_embedded_remove_user(cursus_embedded_t *cluster,
                                                     const char *principal);

/** Sets the principals that may read and write a topic; `*` is any authenticated principal. */
cursus_embedded_error_t *cursus_embedded_restrict_topic(cursus_embedded_t *cluster,
                                                        const char *topic,
                                                        const char *readers,
                                                        const char *writers);

/**
 * Requires requests to be compressed with `none`, `gzip`, `snappy` or `lz4`. No effect on Wire v2.
 */
cursus_embedded_error_t *cursus_embedded_use_compression(cursus_embedded_t *cluster,
                                                         const char *compression);

/** Ends all open streams with this reason, such as `timeout`, `stopped` or `error`. */
cursus_embedded_error_t *cursus_embedded_close_streams(cursus_embedded_t *cluster,
                                                       const char *reason);

/**
 * Leaves the existing connections of one broker, or of all, open but unresponsive; new ones work.
 *
 * `broker` may be `CURSUS_EMBEDDED_ALL`: all brokers.
 */
cursus_embedded_error_t *cursus_embedded_freeze_connections(cursus_embedded_t *cluster,
                                                            uint32_t broker);

/**
 * Sets a broker's advertised `host:port`, or resets it to the listen address.
 *
 * `address` may be NULL: where it listens.
 */
cursus_embedded_error_t *cursus_embedded_advertise(cursus_embedded_t *cluster,
                                                   uint32_t broker,
                                                   const char *address);

/** Swaps the listen addresses of two brokers and cuts their connections. */
cursus_embedded_error_t *cursus_embedded_swap_addresses(cursus_embedded_t *cluster,
                                                        uint32_t a,
                                                        uint32_t b);

/** Creates a topic, or adds partitions to an existing one. */
cursus_embedded_error_t *cursus_embedded_create_topic(cursus_embedded_t *cluster,
                                                      const char *name,
                                                      uint32_t partitions);

/** Deletes a topic with its records. Its groups are kept on Wire v1 and deleted on Wire v2. */
cursus_embedded_error_t *cursus_embedded_delete_topic(cursus_embedded_t *cluster, const char *name);

/** Empties a topic and deletes its groups. Offsets restart at 0. */
cursus_embedded_error_t *cursus_embedded_truncate_topic(cursus_embedded_t *cluster,
                                                        const char *name);

/**
 * Appends a record with the key and optional fields in `fields`, a JSON object as text. Returns the
 * end offset.
 */
cursus_embedded_error_t *cursus_embedded_produce_record(cursus_embedded_t *cluster,
                                                        const char *topic,
                                                        uint32_t partition,
                                                        const char *value,
                                                        const char *fields,
                                                        uint64_t *answer);

/** Appends a transaction's control record, which committed readers skip. Returns the end offset. */
cursus_embedded_error_t *cursus_embedded_append_marker(cursus_embedded_t *cluster,
                                                       const char *topic,
                                                       uint32_t partition,
                                                       uint64_t *answer);

/**
 * Appends `count` records of `value_size` bytes, round-robin over all partitions, with keys from
 * `0`.
 */
cursus_embedded_error_t *cursus_embedded_fill(cursus_embedded_t *cluster,
                                              const char *topic,
                                              uint64_t count,
                                              uint32_t value_size);

/** Deletes the records of a partition below `earliest`, as retention does. */
cursus_embedded_error_t *cursus_embedded_delete_records(cursus_embedded_t *cluster,
                                                        const char *topic,
                                                        uint32_t partition,
                                                        uint64_t earliest);

/** Makes another broker a partition's leader, under the next epoch. */
cursus_embedded_error_t *cursus_embedded_move_leader(cursus_embedded_t *cluster,
                                                     const char *topic,
                                                     uint32_t partition,
                                                     uint32_t broker);

/** The broker that leads a partition, running or not. */
cursus_embedded_error_t *cursus_embedded_leader(cursus_embedded_t *cluster,
                                                const char *topic,
                                                uint32_t partition,
                                                uint32_t *answer);

/** Makes another broker a group's coordinator. */
cursus_embedded_error_t *cursus_embedded_move_coordinator(cursus_embedded_t *cluster,
                                                          const char *group,
                                                          uint32_t broker);

/** The broker that coordinates a group, running or not. */
cursus_embedded_error_t *cursus_embedded_coordinator(cursus_embedded_t *cluster,
                                                     const char *group,
                                                     uint32_t *answer);

/** Expires a member now, as if its session had ended. */
cursus_embedded_error_t *cursus_embedded_expire_member(cursus_embedded_t *cluster,
                                                       const char *group,
                                                       const char *member);

/** Answers the next `times` requests of a command with this error, without executing them. */
cursus_embedded_error_t *cursus_embedded_fail_next(cursus_embedded_t *cluster,
                                                   const char *command,
                                                   uint32_t times,
                                                   const char *error);

/** Executes the next `times` requests of a command, but answers with this error. */
cursus_embedded_error_t *cursus_embedded_fail_reply(cursus_embedded_t *cluster,
                                                    const char *command,
                                                    uint32_t times,
                                                    const char *error);

/** Executes the next `times` requests of a command and cuts the connection instead of replying. */
cursus_embedded_error_t *cursus_embedded_lose_reply(cursus_embedded_t *cluster,
                                                    const char *command,
                                                    uint32_t times);

/** Executes the next `times` requests of a command and corrupts the replies. */
cursus_embedded_error_t *cursus_embedded_corrupt_next(cursus_embedded_t *cluster,
                                                      const char *command,
                                                      uint32_t times);

/** Executes the next `times` requests of a command and sends each reply twice. */
cursus_embedded_error_t *cursus_embedded_repeat_reply(cursus_embedded_t *cluster,
                                                      const char *command,
                                                      uint32_t times);

/** Cancels all pending request faults except holds. */
cursus_embedded_error_t *cursus_embedded_clear_faults(cursus_embedded_t *cluster);

/**
 * Holds the next request of a command until `release`. Returns the hold's number on this
 * connection.
 */
cursus_embedded_error_t *cursus_embedded_hold(cursus_embedded_t *cluster,
                                              const char *command,
                                              uint32_t *answer);

/** Releases a held request, or cancels a hold that no request has reached. */
cursus_embedded_error_t *cursus_embedded_release(cursus_embedded_t *cluster, uint64_t hold);

/** Whether a request is held. */
cursus_embedded_error_t *cursus_embedded_is_held(cursus_embedded_t *cluster,
                                                 uint64_t hold,
                                                 bool *answer);

/** Waits until a request is held. */
cursus_embedded_error_t *cursus_embedded_wait_held(cursus_embedded_t *cluster,
                                                   uint64_t hold,
                                                   uint64_t timeout_ms);

/** Clears the request log. */
cursus_embedded_error_t *cursus_embedded_clear_requests(cursus_embedded_t *cluster);

/** Waits until the request log has at least `count` requests of a command. */
cursus_embedded_error_t *cursus_embedded_wait_for_requests(cursus_embedded_t *cluster,
                                                           const char *command,
                                                           uint32_t count,
                                                           uint64_t timeout_ms);

/** Waits until a group has committed at least this offset. */
cursus_embedded_error_t *cursus_embedded_wait_for_committed(cursus_embedded_t *cluster,
                                                            const char *group,
                                                            const char *topic,
                                                            uint32_t partition,
                                                            uint64_t offset,
                                                            uint64_t timeout_ms);

/** Waits until a partition's end is at least at this offset. */
cursus_embedded_error_t *cursus_embedded_wait_for_end_offset(cursus_embedded_t *cluster,
                                                             const char *topic,
                                                             uint32_t partition,
                                                             uint64_t offset,
                                                             uint64_t timeout_ms);

/** Waits until a group has exactly this many members. */
cursus_embedded_error_t *cursus_embedded_wait_for_members(cursus_embedded_t *cluster,
                                                          const char *group,
                                                          uint32_t count,
                                                          uint64_t timeout_ms);

/** Waits until a group is at least at this generation. */
cursus_embedded_error_t *cursus_embedded_wait_for_generation(cursus_embedded_t *cluster,
                                                             const char *group,
                                                             uint64_t generation,
                                                             uint64_t timeout_ms);

/** Waits until this broker leads a partition. */
cursus_embedded_error_t *cursus_embedded_wait_for_leader(cursus_embedded_t *cluster,
                                                         const char *topic,
                                                         uint32_t partition,
                                                         uint32_t broker,
                                                         uint64_t timeout_ms);

/** Waits until a broker has exactly this many connections. */
cursus_embedded_error_t *cursus_embedded_wait_for_connections(cursus_embedded_t *cluster,
                                                              uint32_t broker,
                                                              uint32_t count,
                                                              uint64_t timeout_ms);

/**
 * Make a writer to these brokers, several with commas between. Each of its calls is tried for
 * `timeout_ms`. It is yours to free.
 */
cursus_embedded_error_t *cursus_embedded_writer_new(const char *brokers,
                                                    const char *transactional_id,
                                                    uint64_t timeout_ms,
                                                    cursus_embedded_writer_t **writer);

/** Begin a transaction. */
cursus_embedded_error_t *cursus_embedded_writer_begin(cursus_embedded_writer_t *writer);

/**
 * Add a record to the transaction: text without white space at its ends, and a key that is one word
 * or NULL.
 *
 * With `CURSUS_EMBEDDED_ALL` as the partition it goes where its key always goes, and without one to
 * the next in turn.
 */
cursus_embedded_error_t *cursus_embedded_writer_publish(cursus_embedded_writer_t *writer,
                                                        const char *topic,
                                                        uint32_t partition,
                                                        const char *key,
                                                        const char *value);

/**
 * Add a group's offsets to the transaction: for each partition the next one to read. The group, its
 * topic, the member and its generation are what the functions of `cursus_group_metadata_t` say.
 */
cursus_embedded_error_t *cursus_embedded_writer_send_offsets(cursus_embedded_writer_t *writer,
                                                             const char *group,
                                                             const char *topic,
                                                             const char *member,
                                                             uint64_t generation,
                                                             const uint32_t *partitions,
                                                             const uint64_t *offsets,
                                                             size_t count);

/**
 * Commit the transaction. With "ERR_COMMIT_OUTCOME_UNKNOWN" no answer came: call it again to learn
 * more.
 */
cursus_embedded_error_t *cursus_embedded_writer_commit(cursus_embedded_writer_t *writer);

/** Drop the transaction: nothing of it is written. */
cursus_embedded_error_t *cursus_embedded_writer_abort(cursus_embedded_writer_t *writer);

/** Free a writer. NULL is allowed. */
void cursus_embedded_writer_free(cursus_embedded_writer_t *writer);

/**
 * Its stable name: as `cursus_error_name` has it, and "ERR_FENCED" where another writer has taken
 * over. "OK" for NULL.
 */
const char *cursus_embedded_error_name(const cursus_embedded_error_t *error);

/** What happened, and what would be right. Valid until the error is freed. Empty for NULL. */
const char *cursus_embedded_error_message(const cursus_embedded_error_t *error);

/**
 * The code that a broker sent, where one caused this. Valid until the error is freed. Else NULL.
 */
const char *cursus_embedded_error_broker_code(const cursus_embedded_error_t *error);

/** Free an error. NULL is allowed. */
void cursus_embedded_error_free(cursus_embedded_error_t *error);

#ifdef __cplusplus
}  // extern "C"
#endif  // __cplusplus
