// The run options. Part of cursus_consumer.hpp.
// Generated from the core's tables by `make generate`. Do not edit.

#pragma once

#include <cstddef>
#include <cstdint>
#include <exception>
#include <functional>
#include <optional>
#include <stop_token>
#include <string>

#include "types.hpp"

namespace [[gnu::visibility("default")]] cursus {

/**
 * Which records are handled one at a time and in offset order. `partition`: all records of a partition. `key`: the
 * records of a partition that have the same key, where records without a key count as one key. `none`: any records may
 * be handled concurrently. The order holds within an assignment.
 */
enum class ordering { partition, key, none };

/** The options of `consumer::run` and `runner`. An empty field comes from the settings, or has its default. */
struct run_options {
  /**
   * The maximum number of handler calls that run at the same time. Each running call occupies one slot. Default: 1, or
   * 16 if `ordering` is given.
   */
  std::optional<std::size_t> concurrency{};
  /**
   * Which records are handled one at a time and in offset order. `partition`: all records of a partition. `key`: the
   * records of a partition that have the same key, where records without a key count as one key. `none`: any records
   * may be handled concurrently. The order holds within an assignment. Default: `partition`.
   */
  std::optional<cursus::ordering> ordering{};
  /**
   * How many times a failed handler call is retried. A retry delays only its own key or partition. Default: 0, or 3
   * with a dead-letter topic or a failure callback.
   */
  std::optional<std::uint32_t> max_retries{};
  /**
   * The delay before the first retry of a handler call. It doubles with each retry, and jitter shortens it by up to
   * half. Default: 100 ms.
   */
  std::optional<timeout> retry_backoff{};
  /** The longest delay before the retry of a handler call. Default: 10 s, or the first delay if that is longer. */
  std::optional<timeout> max_retry_backoff{};
  /**
   * The time after which a handler call is cancelled and counts as failed. It must be shorter than
   * `max_poll_interval_ms`. A thread or a promise is not interrupted, so the handler must check for cancellation. In
   * asyncio and Node, the timer pauses while the event loop is blocked. If other calls keep finishing, a call is still
   * cancelled within twice this time. Default: no timeout.
   */
  std::optional<timeout> handler_timeout{};
  /**
   * How many records handlers may run ahead in a partition, counted from its first unfinished record. Later records
   * that have finished count too. If that record is stuck, the partition's delivery stops at this limit. At most
   * 4,000,000. Default: 1,000 with partition ordering and no output topic, and 10,000 otherwise, or more if the batch
   * size or the concurrency needs it.
   */
  std::optional<std::size_t> max_pending{};
  /** The maximum number of records in a batch. Only for batch handlers. */
  std::optional<std::size_t> max_records{};
  /** How long a batch waits to fill after its first record. Only for batch handlers. */
  std::optional<timeout> max_wait{};
  /**
   * The topic that receives a record after its last failed attempt, so that the run continues. The record is committed
   * once the brokers have stored that copy. A failure callback is called before the write. The topic must exist, and
   * the consumer must be allowed to read and write it, but must not subscribe to it. Default: none.
   */
  std::optional<std::string> dead_letter_topic{};
  /**
   * How many adjacent records or batches of a partition may go to the dead-letter topic or the failure callback. The
   * next one ends the run. 0 means no limit. It replaces the default of `max_failure_ratio`. Default: none.
   */
  std::optional<std::uint32_t> max_consecutive_failures{};
  /**
   * Whether to halve a batch after its last failed attempt, and each half that fails, until the bad records are alone.
   * The handler then receives good records more than once. A batch with more records than `max_failures_per_minute`
   * allows is split anyway. This also halves a batch that has waited for `max_poll_interval_ms` after a default outage.
   * It has no effect on a handler for single records. Default: false, or true with a dead-letter topic or a failure
   * callback.
   */
  std::optional<bool> split_on_failure{};
  /**
   * How many records the run may give up within any minute, besides those that `max_failure_ratio` allows. Beyond this
   * limit, a failed record waits and is retried. Without a dead-letter topic and a failure callback, the limit is 0. It
   * replaces the default of `max_failure_ratio`. Without a ratio, it does not count permanent failures. Default: 10
   * with a failure ratio, and otherwise no limit.
   */
  std::optional<std::uint32_t> max_failures_per_minute{};
  /**
   * How many handler calls the whole run may start per second, retries included. The calls are evenly spaced. A batch
   * counts as one call. Default: no limit.
   */
  std::optional<double> max_calls_per_second{};
  /**
   * Returns true for an exception of the handler or the failure callback to treat like `unavailable_error`. To match
   * types, use `is_any_of`. It runs on several threads at once, and is not asked about an `unavailable_error`, a
   * `permanent_error` or a `retry_after_error`. If it throws, the run is aborted and that exception is rethrown.
   * If an exception is not classified, this also sees its nested causes, up to the first one that is. A throw on a
   * nested cause counts as no match.
   *
   * With a dead-letter topic or a failure callback, an unclassified `std::system_error` of the network or of a full
   * disk is an outage without this option, also if it is nested. See `cursus_call_fail_with_errno`.
   */
  mutable detail::predicate unavailable_on{};
  /** Like `unavailable_on`, which is asked first, for exceptions to treat like `permanent_error`. */
  mutable detail::predicate permanent_on{};
  /**
   * How many records the run may give up for each one that it handles. The run saves unused allowance for up to 20
   * records, and starts with that much. A topic cannot use what another has earned. Beyond it,
   * `max_failures_per_minute` applies. At most 1. Default: 0.25 with a dead-letter topic or a failure callback, unless
   * `max_failures_per_minute` or `max_consecutive_failures` is given.
   */
  std::optional<double> max_failure_ratio{};
  /**
   * How long the run may assume an outage that no error is classified as, such as 300 s. 0 turns this off. It assumes
   * one once six of a topic's records have had an unclassified error or a timeout with few successes between them,
   * until the topic handles ten records in a row. Meanwhile a record that has failed its last attempt waits and is
   * retried, unless its failure is permanent. If both the argument and the setting are given, the shorter applies.
   * Default: no outage is assumed.
   */
  std::optional<timeout> assume_outage_for{};
  /**
   * Makes the writes of `run_batches` exactly once: see `cursus_run_options_set_load_checkpoint`. It returns a
   * partition's stored checkpoint, the digits of a plain offset, or nothing to start at the oldest record. It runs on the
   * handler's threads, and its exceptions are classified and retried like the handler's.
   */
  std::function<std::optional<std::string>(const topic_partition &)> load_checkpoint{};
  /**
   * A stop request on this token, such as that of a `std::jthread`, calls `consumer::stop` with its default timeout. The
   * run then finishes its calls, commits and returns, and the consumer is closed.
   */
  std::stop_token stop_token{};
  /**
   * The topic that receives the handler's results. A record is committed once the brokers have stored its outputs.
   * Several topics are separated by commas, and the first is the default. Each must exist, and the consumer must be
   * allowed to read and write it, but must not subscribe to it. Default: none.
   */
  std::optional<std::string> output_topic{};
  /**
   * Whether an output that a cluster's replication would damage fails its record, such as one that is not UTF-8. Turn
   * it off only for brokers whose replication has been repaired. It has no effect on a standalone broker. Default:
   * true.
   */
  std::optional<bool> output_replication_check{};
  /**
   * Whether the brokers deduplicate the outputs, so that each is stored once even after a crash. The same input must
   * give the same topics and keys. It needs `output_topic`, a group, Wire v2 and a handler for single records, and
   * refuses seeks. Default: false.
   */
  std::optional<bool> exactly_once{};
};

namespace detail {

inline auto to_c(const run_options &source) {
  unique<cursus_run_options_t, cursus_run_options_free> owner(cursus_run_options_new());
  auto *options = owner.get();
  if (source.concurrency) cursus_run_options_set_concurrency(options, *source.concurrency);
  if (source.ordering == cursus::ordering::partition) cursus_run_options_set_ordering(options, "partition");
  if (source.ordering == cursus::ordering::key) cursus_run_options_set_ordering(options, "key");
  if (source.ordering == cursus::ordering::none) cursus_run_options_set_ordering(options, "none");
  if (source.max_retries) cursus_run_options_set_max_retries(options, *source.max_retries);
  if (source.retry_backoff) cursus_run_options_set_retry_backoff_ms(options, source.retry_backoff->milliseconds());
  if (source.max_retry_backoff) {
    cursus_run_options_set_max_retry_backoff_ms(options, source.max_retry_backoff->milliseconds());
  }
  if (source.handler_timeout) {
    cursus_run_options_set_handler_timeout_ms(options, source.handler_timeout->milliseconds());
  }
  if (source.max_pending) cursus_run_options_set_max_pending(options, *source.max_pending);
  if (source.dead_letter_topic) cursus_run_options_set_dead_letter_topic(options, source.dead_letter_topic->c_str());
  if (source.max_consecutive_failures) {
    cursus_run_options_set_max_consecutive_failures(options, *source.max_consecutive_failures);
  }
  if (source.split_on_failure) cursus_run_options_set_split_on_failure(options, *source.split_on_failure);
  if (source.max_failures_per_minute) {
    cursus_run_options_set_max_failures_per_minute(options, *source.max_failures_per_minute);
  }
  if (source.max_calls_per_second) cursus_run_options_set_max_calls_per_second(options, *source.max_calls_per_second);
  if (source.max_failure_ratio) cursus_run_options_set_max_failure_ratio(options, *source.max_failure_ratio);
  if (source.assume_outage_for) {
    cursus_run_options_set_assume_outage_for_ms(options, source.assume_outage_for->milliseconds());
  }
  if (source.output_topic) cursus_run_options_set_output_topic(options, source.output_topic->c_str());
  if (source.output_replication_check) {
    cursus_run_options_set_output_replication_check(options, *source.output_replication_check);
  }
  if (source.exactly_once) cursus_run_options_set_exactly_once(options, *source.exactly_once);
  if (source.max_records) cursus_run_options_set_max_records(options, *source.max_records);
  if (source.max_wait) cursus_run_options_set_max_wait_ms(options, source.max_wait->milliseconds());
  return owner;
}

}  // namespace detail

}  // namespace cursus
