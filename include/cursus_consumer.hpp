// A C++23 wrapper for cursus_consumer.h, with RAII, exceptions, ranges and std::chrono.
//
// Each method calls the C function of the same name, which has the full documentation. Objects without a wrapper class,
// such as statistics, are read with the C accessors. The guarantees and corner cases that hold in every language are in
// the reference of the Rust crate, to which the manual links.

#pragma once

// MSVC reports its standard in `_MSVC_LANG`, and by default not in `__cplusplus`.
#if __cplusplus <= 202002L && !(defined(_MSVC_LANG) && _MSVC_LANG > 202002L)
#error \
    "cursus_consumer.hpp needs C++23 or later: compile with -std=c++23 or /std:c++latest, or include cursus_consumer.h"
#else

#include <chrono>
#include <cstddef>
#include <cstdint>
#include <exception>
#include <functional>
#include <initializer_list>
#include <iterator>
#include <limits>
#include <locale>
#include <memory>
#include <mutex>
#include <optional>
#include <sstream>
#include <string>
#include <string_view>
#include <type_traits>
#include <utility>
#include <vector>

#include "cursus/handlers.hpp"
#include "cursus/log.hpp"
#include "cursus/records.hpp"
#include "cursus/testing.hpp"

namespace [[gnu::visibility("default")]] cursus {

/** Consumer settings by name, as listed in docs/settings.md and docs/run-options.md. */
class settings {
public:
  /** A setting's value: a string, a number or a boolean. */
  class value {
  public:
    /** A null pointer, as `std::getenv` returns for a missing variable, selects the setting's default. */
    value(const char *text) : text_(text ? text : "") {}
    value(std::string_view text) : text_(text) {}
    value(const std::string &text) : text_(text) {}
    template <class Number>
      requires std::is_arithmetic_v<Number>
    value(Number number) {
      // `std::to_string` would round a ratio to six places, and use the locale's decimal separator.
      std::ostringstream digits;
      digits.imbue(std::locale::classic());
      digits.precision(std::numeric_limits<Number>::digits10);
      digits << +number;
      text_ = digits.str();
    }
    value(bool flag) : text_(flag ? "true" : "false") {}

    const char *text() const { return text_.c_str(); }

  private:
    std::string text_;
  };

  settings() : settings_(cursus_settings_new()) {}
  settings(std::initializer_list<std::pair<const char *, value>> all) : settings() {
    for (const auto &[name, to] : all) set(name, to);
  }

  settings &set(const std::string &name, const value &to) {
    cursus::check(cursus_settings_set(get(), name.c_str(), to.text()));
    return *this;
  }
  /** Applies a table of a TOML file. It overrides earlier values, so call this before `load_environment`. */
  settings &load_file(const std::string &path, const std::string &table = "cursus_consumer") {
    cursus::check(cursus_settings_load_file(get(), path.c_str(), table.c_str()));
    return *this;
  }
  /** Applies the `CURSUS_CONSUMER_*` variables. They override earlier values, and a later `set` overrides them. */
  settings &load_environment() {
    cursus::check(cursus_settings_load_environment(get()));
    return *this;
  }

  cursus_settings_t *get() const { return settings_.get(); }

private:
  unique<cursus_settings_t, cursus_settings_free> settings_;
};

template <class Item>
class iteration;

/**
 * A consumer. The destructor closes it, blocking for at most 10 seconds and ignoring errors. Call `close` to see them.
 *
 * An exception from a callback propagates from the method that ran the callback, and no records are lost.
 */
class consumer {
public:
  explicit consumer(const settings &source)
      : hooks_(std::make_unique<hooks>()),
        consumer_(detail::take_output<handle>([&](auto out) { return cursus_consumer_new(source.get(), out); })) {}
  consumer(consumer &&) = default;
  ~consumer() { close_quietly(); }
  /** Closes the current consumer before taking over `other`. */
  consumer &operator=(consumer &&other) noexcept {
    if (this != &other) {
      close_quietly();
      consumer_.reset();
      hooks_ = std::move(other.hooks_);
      consumer_ = std::move(other.consumer_);
    }
    return *this;
  }

  cursus_state_t state() const { return cursus_consumer_state(get()); }
  /** True if "stop_at_end" stopped the consumer, rather than `stop`, `close` or an error. Final after close. */
  bool reached_end() const { return cursus_consumer_reached_end(get()); }
  /** The first signal that `stop_on_signals` has passed to this consumer: `SIGINT`, `SIGTERM` or 0. */
  int stop_signal() const { return cursus_consumer_stop_signal(get()); }
  /** The fatal error that closed the consumer, if any. */
  std::optional<error> fatal_error() const {
    cursus_error_t *error = cursus_consumer_fatal_error(get());
    return error ? std::optional<cursus::error>(error) : std::nullopt;
  }
  void start(timeout limit = timeout::never()) { cursus::check(cursus_consumer_start(get(), detail::wait_ms(limit))); }

  /** Waits for records. Returns an empty batch on timeout. */
  [[nodiscard]] batch poll(timeout limit = timeout::never()) {
    return poll_up_to((std::numeric_limits<std::size_t>::max)(), limit);
  }
  /** Like `poll`, but returns at most `max_records` records. */
  [[nodiscard]] batch poll_up_to(std::size_t max_records, timeout limit = timeout::never()) {
    cursus_batch_t *found = nullptr;
    cursus_error_t *error = cursus_consumer_poll_up_to(get(), max_records, detail::wait_ms(limit), &found);
    batch polled(found);
    check_with_callbacks(error);
    return polled;
  }

  /**
   * Iterates over records until the consumer is closed. In a group, finish each one before the next:
   *
   *     auto records = consumer.records();
   *     for (const auto &record : records) {
   *       process(record);
   *       records.ack();
   *     }
   */
  [[nodiscard]] iteration<record> records() &;
  iteration<record> records() && = delete;
  /** Iterates over batches until the consumer is closed. Pass each to `ack_batch` or `commit` before the next. */
  [[nodiscard]] iteration<batch> batches() &;
  iteration<batch> batches() && = delete;
  /**
   * Iterates over batches. A batch is returned once it has `max_records` records, or `max_wait` after its first record
   * arrived, or earlier if the consumer's prefetch buffer is full.
   */
  [[nodiscard]] iteration<batch> batches(std::size_t max_records, timeout max_wait = std::chrono::seconds(0)) &;

  /**
   * Calls a handler for each record until the consumer is stopped or closed: see `runner::work`.
   *
   * `process` is anything that a `handler<record>` accepts, and `on_failure` anything that a `failure_callback` does.
   *
   * It starts `concurrency` threads and joins them, so it also waits for a handler that ignores its cancellation.
   */
  void run(detail::handler_argument<record> process, const run_options &options = {},
           detail::failure_argument<record> on_failure = nullptr) {
    runner<record>(*this, std::move(process), options, std::move(on_failure)).work_on_threads();
  }
  /** Like `run`, but the handler receives batches, each with the records of a single partition. */
  void run_batches(detail::handler_argument<batch> process, const run_options &options = {},
                   detail::failure_argument<batch> on_failure = nullptr) {
    runner<batch>(*this, std::move(process), options, std::move(on_failure)).work_on_threads();
  }

  void commit(const batch &target, timeout limit = timeout::never()) {
    cursus::check(cursus_consumer_commit(get(), target.get(), detail::wait_ms(limit)));
  }
  /** Commits the records that are already finished. It finishes none. */
  void commit_all(timeout limit = timeout::never()) {
    cursus::check(cursus_consumer_commit_all(get(), detail::wait_ms(limit)));
  }
  void commit_offsets(const partitions &target, timeout limit = timeout::never()) {
    cursus::check(cursus_consumer_commit_offsets(get(), target.data(), target.size(), detail::wait_ms(limit)));
  }

  /** A commit callback. It receives null on success, and runs inside poll, dispatch or close. */
  using outcome = std::function<void(const error *)>;
  void commit_async(const batch &target, outcome on_done = nullptr, timeout limit = timeout::never()) {
    start_commit(std::move(on_done), [&](auto callback, void *data) {
      return cursus_consumer_commit_async(get(), target.get(), detail::wait_ms(limit), callback, data);
    });
  }
  void commit_all_async(outcome on_done = nullptr, timeout limit = timeout::never()) {
    start_commit(std::move(on_done), [&](auto callback, void *data) {
      return cursus_consumer_commit_all_async(get(), detail::wait_ms(limit), callback, data);
    });
  }
  void commit_offsets_async(const partitions &target, outcome on_done = nullptr, timeout limit = timeout::never()) {
    start_commit(std::move(on_done), [&](auto callback, void *data) {
      return cursus_consumer_commit_offsets_async(get(), target.data(), target.size(), detail::wait_ms(limit), callback,
                                                  data);
    });
  }

  /** Finishes a record or a copy of it. For the current record of a loop, `iteration::ack` is faster. */
  void ack_record(const record &done) { cursus::check(cursus_consumer_ack(get(), done.as_batch().get(), 0)); }
  /** Finishes record `i` of a batch. */
  void ack(const batch &source, std::size_t i) { cursus::check(cursus_consumer_ack(get(), source.get(), i)); }
  /** Finishes every record of a batch. */
  void ack_batch(const batch &all) { cursus::check(cursus_consumer_ack_batch(get(), all.get())); }
  /** Redelivers a failed record, which may be a copy, and all later records of its batch, in every partition. */
  void nack_record(const record &failed) { cursus::check(cursus_consumer_nack(get(), failed.as_batch().get(), 0)); }
  /** The same for record `i` of a batch. */
  void nack(const batch &source, std::size_t i) { cursus::check(cursus_consumer_nack(get(), source.get(), i)); }
  /** Redelivers a whole batch. */
  void nack_batch(const batch &all) { cursus::check(cursus_consumer_nack_batch(get(), all.get())); }
  /** The records of `source` that can still be committed, because their partitions have not been revoked. */
  [[nodiscard]] batch owned(const batch &source) const {
    return batch::from_output([&](auto out) { return cursus_consumer_owned(get(), source.get(), out); });
  }

  void seek(const partition &source, std::uint64_t offset) {
    cursus::check(cursus_consumer_seek(get(), source.value.topic, source.value.partition, offset));
  }
  /** Seeks the given partitions, or all assigned ones, to their earliest retained record. */
  void seek_to_beginning(const partitions &list, timeout limit = timeout::never()) {
    cursus::check(cursus_consumer_seek_to_beginning(get(), list.data(), list.size(), detail::wait_ms(limit)));
  }
  void seek_to_beginning(timeout limit = timeout::never()) {
    cursus::check(cursus_consumer_seek_to_beginning(get(), nullptr, 0, detail::wait_ms(limit)));
  }
  /** Seeks the given partitions, or all assigned ones, to their end, so that only new records are delivered. */
  void seek_to_end(const partitions &list, timeout limit = timeout::never()) {
    cursus::check(cursus_consumer_seek_to_end(get(), list.data(), list.size(), detail::wait_ms(limit)));
  }
  void seek_to_end(timeout limit = timeout::never()) {
    cursus::check(cursus_consumer_seek_to_end(get(), nullptr, 0, detail::wait_ms(limit)));
  }
  void pause(const partitions &list) { cursus::check(cursus_consumer_pause(get(), list.data(), list.size())); }
  void resume(const partitions &list) { cursus::check(cursus_consumer_resume(get(), list.data(), list.size())); }
  std::vector<topic_partition> paused() const {
    return detail::partitions_of([&](auto out) { return cursus_consumer_paused(get(), out); });
  }
  /** Assigns partitions manually. Those without an offset start according to "auto_offset_reset". */
  void assign(const partitions &list) { cursus::check(cursus_consumer_assign(get(), list.data(), list.size())); }
  std::vector<topic_partition> assignment() const {
    return detail::partitions_of([&](auto out) { return cursus_consumer_assignment(get(), out); });
  }
  /** Replaces the authentication token for new connections: see `cursus_consumer_set_auth_token`. */
  void set_auth_token(const std::string &token) { cursus::check(cursus_consumer_set_auth_token(get(), token.c_str())); }
  /** Replaces the subscription: see `cursus_consumer_subscribe`. */
  void subscribe(const std::vector<std::string> &topics) {
    std::vector<const char *> names;
    for (const auto &topic : topics) names.push_back(topic.c_str());
    cursus::check(cursus_consumer_subscribe(get(), names.data(), names.size()));
  }
  /** Subscribes to all topics that match the pattern, including topics created later. */
  void subscribe_pattern(const std::string &pattern) {
    cursus::check(cursus_consumer_subscribe_pattern(get(), pattern.c_str()));
  }
  std::vector<std::string> subscription() const {
    std::vector<std::string> topics;
    while (const char *topic = cursus_consumer_subscription(get(), topics.size())) topics.push_back(topic);
    return topics;
  }

  std::optional<std::uint64_t> position(const partition &source) const {
    std::uint64_t offset;
    cursus::check(cursus_consumer_position(get(), source.value.topic, source.value.partition, &offset));
    return detail::optional_offset(offset);
  }
  std::optional<std::uint64_t> committed(const partition &source, timeout limit = timeout::never()) const {
    std::uint64_t offset;
    cursus::check(
        cursus_consumer_committed(get(), source.value.topic, source.value.partition, detail::wait_ms(limit), &offset));
    return detail::optional_offset(offset);
  }
  /** Fetches the log start offsets of the given partitions, or of all assigned ones. */
  offsets begin_offsets(timeout limit = timeout::never()) const { return begin_offsets(nullptr, 0, limit); }
  offsets begin_offsets(const partitions &source, timeout limit = timeout::never()) const {
    return begin_offsets(source.data(), source.size(), limit);
  }
  /** Fetches the log end offsets of the given partitions, or of all assigned ones. */
  offsets end_offsets(timeout limit = timeout::never()) const { return end_offsets(nullptr, 0, limit); }
  offsets end_offsets(const partitions &source, timeout limit = timeout::never()) const {
    return end_offsets(source.data(), source.size(), limit);
  }
  /** Lists the partitions of any topic. */
  std::vector<topic_partition> partitions_for(const std::string &topic, timeout limit = timeout::never()) const {
    return detail::partitions_of(
        [&](auto out) { return cursus_consumer_partitions_for(get(), topic.c_str(), detail::wait_ms(limit), out); });
  }
  offsets lag(timeout limit = timeout::never()) const {
    return detail::offsets_of([&](auto out) { return cursus_consumer_lag(get(), detail::wait_ms(limit), out); });
  }

  cursus::group_metadata group_metadata() const {
    return detail::take_output<cursus::group_metadata>(
        [&](auto out) { return cursus_consumer_group_metadata(get(), out); });
  }
  group describe_group(timeout limit = timeout::never()) const {
    return detail::take_output<group>(
        [&](auto out) { return cursus_consumer_describe_group(get(), detail::wait_ms(limit), out); });
  }
  statistics stats() const {
    return detail::take_output<statistics>([&](auto out) { return cursus_consumer_stats(get(), out); });
  }
  health_report health() const {
    const auto found = detail::take_output<unique<cursus_health_t, cursus_health_free>>(
        [&](auto out) { return cursus_consumer_health(get(), out); });
    const char *reason = cursus_health_reason(found.get());
    return {cursus_health_live(found.get()), cursus_health_ready(found.get()), reason ? reason : ""};
  }

  /** A rebalance callback. It runs inside poll, dispatch or close, and must not poll or iterate. */
  using rebalance = std::function<void(const std::vector<topic_partition> &)>;
  void on_assigned(rebalance call) { listen(cursus_consumer_on_assigned, &hooks::assigned, std::move(call)); }
  void on_revoked(rebalance call) { listen(cursus_consumer_on_revoked, &hooks::revoked, std::move(call)); }
  /** Sets the callback for partitions that can no longer be committed. Without one, `on_revoked` receives them. */
  void on_lost(rebalance call) {
    if (call) {
      listen(cursus_consumer_on_lost, &hooks::lost, std::move(call));
    } else {
      cursus::check(cursus_consumer_on_lost(get(), nullptr, nullptr));
    }
  }
  void dispatch() { check_with_callbacks(cursus_consumer_dispatch(get())); }

  /** A file descriptor that is readable when a poll would make progress. */
  int event_fd() const {
    int fd;
    cursus::check(cursus_consumer_event_fd(get(), &fd));
    return fd;
  }
  /** On Windows, the `HANDLE` of an event that is signalled when a poll would make progress. */
  void *event_handle() const {
    void *event;
    cursus::check(cursus_consumer_event_handle(get(), &event));
    return event;
  }

  /** Starts a graceful stop and returns immediately. It is async-signal-safe: see `cursus_consumer_stop`. */
  bool stop(timeout limit = std::chrono::seconds(10)) noexcept {
    return cursus_consumer_stop(get(), detail::wait_ms(limit));
  }
  /** Makes SIGINT and SIGTERM call `stop(limit)` until the consumer closes: see `cursus_consumer_stop_on_signals`. */
  void stop_on_signals(timeout limit = std::chrono::seconds(10)) {
    cursus::check(cursus_consumer_stop_on_signals(get(), detail::wait_ms(limit)));
  }
  void close(timeout limit = std::chrono::seconds(10)) {
    check_with_callbacks(cursus_consumer_close(get(), detail::wait_ms(limit)));
  }

  cursus_consumer_t *get() const { return consumer_.get(); }

private:
  template <class>
  friend class iteration;

  /** A function that one thread may replace while another calls it. */
  class hook {
  public:
    void set(rebalance call) {
      auto next = std::make_shared<const rebalance>(std::move(call));
      const std::lock_guard lock(mutex_);
      call_.swap(next);
    }
    void operator()(const std::vector<topic_partition> &partitions) {
      std::unique_lock lock(mutex_);
      const auto call = call_;
      lock.unlock();
      if (*call) (*call)(partitions);
    }

  private:
    std::mutex mutex_;
    std::shared_ptr<const rebalance> call_;
  };
  struct hooks {
    hook assigned;
    hook revoked;
    hook lost;
  };

  using handle = unique<cursus_consumer_t, cursus_consumer_free>;

  /**
   * Closes the consumer and ignores errors. Call it before resetting `consumer_`, because the revocation callback may
   * commit through this object.
   */
  void close_quietly() noexcept {
    if (!consumer_) return;
    cursus_error_free(cursus_consumer_close(get(), 10'000));
    // A destructor cannot throw, so discard any exception from a callback.
    detail::pending_exception() = nullptr;
  }

  static void check_with_callbacks(cursus_error_t *error) {
    if (detail::pending_exception()) {
      cursus_error_free(error);
      detail::rethrow();
    }
    cursus::check(error);
  }

  template <class Call>
  static void start_commit(outcome on_done, Call call) {
    if (!on_done) {
      cursus::check(call(nullptr, nullptr));
      return;
    }

    const auto complete = [](const cursus_error_t *error, void *data) {
      const std::unique_ptr<outcome> call_once(static_cast<outcome *>(data));
      detail::catch_exception([&] {
        if (error) {
          const cursus::error copy(cursus_error_copy(error));
          (*call_once)(&copy);
        } else {
          (*call_once)(nullptr);
        }
      });
    };

    // `complete` frees `stored`, possibly on another thread before `call` returns. After `call`, use `stored` only if
    // the commit failed to start.
    auto *stored = new outcome(std::move(on_done));
    cursus_error_t *failure = call(complete, stored);
    if (failure) delete stored;
    cursus::check(failure);
  }

  template <class Set>
  void listen(Set set, hook hooks::*which, rebalance call) {
    // A moved-from consumer has no callback storage. Call the C function with null, so that it reports the error.
    if (!hooks_) {
      cursus::check(set(nullptr, nullptr, nullptr));
      return;
    }

    hook &place = *hooks_.*which;
    place.set(std::move(call));
    const auto forward = [](const cursus_partition_t *all, std::size_t count, void *data) {
      hook &target = *static_cast<hook *>(data);
      detail::catch_exception([&] {
        try {
          target(detail::to_partitions(all, count));
        } catch (...) {
          if (!detail::waits_out_callback()) throw;
        }
      });
    };
    cursus::check(set(get(), forward, &place));
  }

  offsets begin_offsets(const cursus_partition_t *source, std::size_t count, timeout limit) const {
    return detail::offsets_of(
        [&](auto out) { return cursus_consumer_begin_offsets(get(), source, count, detail::wait_ms(limit), out); });
  }
  offsets end_offsets(const cursus_partition_t *source, std::size_t count, timeout limit) const {
    return detail::offsets_of(
        [&](auto out) { return cursus_consumer_end_offsets(get(), source, count, detail::wait_ms(limit), out); });
  }

  // Declared before `consumer_`, so that the rebalance callbacks are destroyed after the C consumer that calls them.
  std::unique_ptr<hooks> hooks_;
  handle consumer_;
};

/**
 * A single-pass range over records or batches that ends when the consumer is closed. Leaving the loop does not finish the
 * current record or batch, and the next loop starts with the unfinished records. If you set a "commit_mode", another loop
 * over the same range continues after the last item that was read instead, unless you `nack` that item.
 */
template <class Item>
class iteration {
public:
  struct end_of_iteration {};

  class iterator {
  public:
    using iterator_category = std::input_iterator_tag;
    using value_type = Item;
    using difference_type = std::ptrdiff_t;
    using pointer = const Item *;
    using reference = const Item &;

    explicit iterator(iteration *source) : source_(source) {}

    reference operator*() const { return source_->read(); }
    pointer operator->() const { return &source_->read(); }
    iterator &operator++() {
      source_->increment();
      return *this;
    }
    void operator++(int) { source_->increment(); }
    friend bool operator==(const iterator &it, end_of_iteration) { return it.at_end(); }

  private:
    bool at_end() const { return source_->at_end(); }

    iteration *source_;
  };

  /** Finishes the record that the loop dequeued last, and never waits for another: see `cursus_iteration_ack`. */
  void ack() {
    static_assert(std::is_same_v<Item, record>, "pass a loop's batch to consumer::ack_batch");
    cursus::check(cursus_iteration_ack(iteration_.get()));
    is_unread_ = false;
  }

  /** Redelivers the record that the loop dequeued last, because it has failed: see `cursus_iteration_nack`. */
  void nack() {
    static_assert(std::is_same_v<Item, record>, "pass a loop's batch to consumer::nack_batch");
    cursus::check(cursus_iteration_nack(iteration_.get()));
    is_unread_ = false;
  }

  /**
   * The current record, as a batch that can be kept, acknowledged or committed.
   *
   * After an increment it waits for the next record only in a loop that reads its records with `last` alone. Otherwise it
   * returns the previous one, so that `commit(last())` after `std::views::take` covers only what was read.
   */
  batch last() const {
    const bool was_read_with_last = !is_unread_ && !was_dereferenced_ && !was_compared_;
    if (was_read_with_last && !was_repeated_) catch_up();
    was_repeated_ = is_behind_;
    is_unread_ = false;
    return batch::from_output([&](auto out) { return cursus_iteration_last(iteration_.get(), out); });
  }

  /**
   * Decodes the optional fields of the current record.
   *
   * After an increment it waits for the next record, unless the loop compares with `end`, as `std::views::take` does.
   */
  record_details details() const { return current().details(0); }
  /** The origin and the failure of the current record, if it is a dead letter. It waits as `details` does. */
  std::optional<cursus::dead_letter> dead_letter() const { return current().dead_letter(0); }

  iterator begin() {
    // A comparison with `end` may have dequeued an item. Advancing again would skip it.
    if (is_behind_ || !is_unread_) {
      if (item_) cursus_iteration_restart(iteration_.get());
      next();
    }
    return iterator(this);
  }
  end_of_iteration end() const { return {}; }

private:
  friend class consumer;

  explicit iteration(cursus_consumer_t *source)
      : iteration_(detail::take_output<handle>([&](auto out) { return cursus_iteration_new(source, out); })) {}
  iteration(cursus_consumer_t *source, std::size_t max_records, timeout max_wait)
      : iteration_(detail::take_output<handle>([&](auto out) {
          return cursus_iteration_new_batches(source, max_records, detail::wait_ms(max_wait), out);
        })) {}

  /**
   * `std::views::take` increments once more than it reads, and every dequeued record must be finished. The next item is
   * therefore dequeued only when the program asks for it.
   */
  void increment() {
    if (was_repeated_) {
      // The program has taken the previous record for the current one, so advancing would skip a record unseen.
      was_repeated_ = false;
      was_dereferenced_ = false;
      was_compared_ = false;
      return;
    }
    catch_up();
    cursus_iteration_advance(iteration_.get());
    is_behind_ = true;
  }

  void catch_up() const {
    if (is_behind_) next();
  }

  /** A loop that compares with `end` catches up by that comparison. If it is still behind, the loop is over. */
  batch current() const {
    if (!was_compared_) catch_up();
    return last();
  }

  bool at_end() {
    catch_up();
    was_compared_ = true;
    return !item_;
  }

  const Item &read() {
    catch_up();
    is_unread_ = false;
    was_dereferenced_ = true;
    return *item_;
  }

  void next() const {
    item_ = {};
    is_behind_ = false;
    is_unread_ = false;
    was_dereferenced_ = false;
    was_compared_ = false;
    was_repeated_ = false;
    if constexpr (std::is_same_v<Item, record>) {
      const cursus_record_t *found = nullptr;
      consumer::check_with_callbacks(cursus_iteration_next_record(iteration_.get(), CURSUS_WAIT_FOREVER, &found));
      item_ = lender_->lend(found);
    } else {
      cursus_batch_t *found = nullptr;
      consumer::check_with_callbacks(cursus_iteration_next_batch(iteration_.get(), CURSUS_WAIT_FOREVER, &found));
      if (found) item_.emplace(found);
    }
    is_unread_ = static_cast<bool>(item_);
  }

  using handle = unique<cursus_iteration_t, cursus_iteration_free>;

  handle iteration_;
  /** On the heap, so that the iteration can be moved. */
  std::unique_ptr<detail::loop_lender> lender_ = std::make_unique<detail::loop_lender>(iteration_.get());
  /** The iterator was incremented, but `item_` is still the previous item. */
  mutable bool is_behind_ = false;
  mutable std::conditional_t<std::is_same_v<Item, record>, const record *, std::optional<Item>> item_{};
  /** The program has not looked at `item_` yet. */
  mutable bool is_unread_ = false;
  /** The program has read `item_` through the iterator. */
  mutable bool was_dereferenced_ = false;
  /** The program has compared the iterator with `end` at `item_`. */
  mutable bool was_compared_ = false;
  /** `last` has returned the previous record since the increment. */
  mutable bool was_repeated_ = false;
};

/** Returns the consumers' metrics in the Prometheus text format: `cursus::metrics_text({orders, refunds})`. */
inline std::string metrics_text(const std::vector<std::reference_wrapper<const consumer>> &consumers) {
  std::vector<cursus_consumer_t *> handles;
  for (const consumer &each : consumers) handles.push_back(each.get());
  const auto metrics = detail::take_output<unique<cursus_metrics_t, cursus_metrics_free>>(
      [&](auto out) { return cursus_metrics_collect(handles.data(), handles.size(), out); });
  return cursus_metrics_text(metrics.get());
}

inline iteration<record> consumer::records() & { return iteration<record>(get()); }
inline iteration<batch> consumer::batches() & { return iteration<batch>(get()); }
inline iteration<batch> consumer::batches(std::size_t max_records, timeout max_wait) & {
  return iteration<batch>(get(), max_records, max_wait);
}

template <class Item>
runner<Item>::runner(consumer &source, detail::handler_argument<Item> handle, const run_options &options,
                     detail::failure_argument<Item> on_failure)
    : handle_(std::move(handle.function)), on_failure_(std::move(on_failure.function)) {
  start(source.get(), options);
}

}  // namespace cursus

#endif
