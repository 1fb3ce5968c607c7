// The consumer in C++17: what cursus_consumer.h has, with destructors, exceptions, ranges and std::chrono.
//
// A function here calls the one of its name there, whose documentation says more. What has no class here, the statistics for instance, is
// asked by the functions of C.

#pragma once

#include <chrono>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <initializer_list>
#include <iterator>
#include <limits>
#include <memory>
#include <mutex>
#include <optional>
#include <string>
#include <string_view>
#include <type_traits>
#include <utility>
#include <vector>

#include "cursus/log.hpp"
#include "cursus/records.hpp"

namespace [[gnu::visibility("default")]] cursus {

/** A consumer's settings, by their names: docs/settings.md lists them. */
class settings {
public:
  /** A setting's value: text, a whole number, or true and false. */
  class value {
  public:
    /** Null, as `std::getenv` returns it, means not set. */
    value(const char *text) : text_(text ? text : "") {}
    value(std::string_view text) : text_(text) {}
    value(const std::string &text) : text_(text) {}
    template <class Number, class = std::enable_if_t<std::is_arithmetic_v<Number>>>
    value(Number number) : text_(std::to_string(number)) {}
    value(bool truth) : text_(truth ? "true" : "false") {}

    const char *text() const { return text_.c_str(); }

  private:
    std::string text_;
  };

  settings() : settings_(cursus_settings_new()) {}
  settings(std::initializer_list<std::pair<const char *, value>> all) : settings() {
    for (const auto &[name, to] : all) set(name, to);
  }

  settings &set(const std::string &name, const value &to) {
    return check(cursus_settings_set(get(), name.c_str(), to.text())), *this;
  }

  cursus_settings_t *get() const { return settings_.get(); }

private:
  unique<cursus_settings_t, cursus_settings_free> settings_;
};

template <class Item>
class iteration;

/**
 * A consumer of a topic's partitions. Its destructor closes it, for 10 seconds at most: call `close` where you want to know how that went.
 *
 * What a callback throws is thrown by the function that has called it, and loses no record.
 */
class consumer {
public:
  explicit consumer(const settings &of)
      : hooks_(std::make_unique<hooks>()),
        consumer_(detail::given<handle>([&](auto out) { return cursus_consumer_new(of.get(), out); })) {}
  consumer(consumer &&) = default;
  /** Closes the one that was here. */
  consumer &operator=(consumer &&other) noexcept {
    if (this != &other) {
      consumer_.reset();
      hooks_ = std::move(other.hooks_);
      consumer_ = std::move(other.consumer_);
    }
    return *this;
  }

  cursus_state_t state() const { return cursus_consumer_state(get()); }
  /** The error that closed the consumer, if one did. */
  std::optional<error> fatal_error() const {
    cursus_error_t *error = cursus_consumer_fatal_error(get());
    return error ? std::optional<cursus::error>(error) : std::nullopt;
  }
  void start(timeout limit = forever) { check(cursus_consumer_start(get(), limit.milliseconds())); }

  /** The next records; none where the time is over first. */
  batch poll(timeout limit = forever) { return poll_up_to(std::numeric_limits<std::size_t>::max(), limit); }
  /** The next records, at most so many. */
  batch poll_up_to(std::size_t max_records, timeout limit = forever) {
    cursus_batch_t *found = nullptr;
    cursus_error_t *error = cursus_consumer_poll_up_to(get(), max_records, limit.milliseconds(), &found);
    batch polled(found);
    done(error);
    return polled;
  }

  /** Goes through the records one by one, until the consumer is closed: `for (auto record : consumer.records())`. */
  iteration<record> records() &;
  iteration<record> records() && = delete;
  /** Goes through them batch by batch. */
  iteration<batch> batches() &;
  iteration<batch> batches() && = delete;

  void commit(const batch &what, timeout limit = forever) {
    check(cursus_consumer_commit(get(), what.get(), limit.milliseconds()));
  }
  void commit_all(timeout limit = forever) { check(cursus_consumer_commit_all(get(), limit.milliseconds())); }
  void commit_offsets(const partitions &what, timeout limit = forever) {
    check(cursus_consumer_commit_offsets(get(), what.data(), what.size(), limit.milliseconds()));
  }

  /** What comes of a commit: null, or the error. It is called by poll, dispatch or close. */
  using outcome = std::function<void(const error *)>;
  void commit_async(const batch &what, outcome then = nullptr, timeout limit = forever) {
    handed_over(std::move(then), [&](auto callback, void *data) {
      return cursus_consumer_commit_async(get(), what.get(), limit.milliseconds(), callback, data);
    });
  }
  void commit_all_async(outcome then = nullptr, timeout limit = forever) {
    handed_over(std::move(then), [&](auto callback, void *data) {
      return cursus_consumer_commit_all_async(get(), limit.milliseconds(), callback, data);
    });
  }
  void commit_offsets_async(const partitions &what, outcome then = nullptr, timeout limit = forever) {
    handed_over(std::move(then), [&](auto callback, void *data) {
      return cursus_consumer_commit_offsets_async(get(), what.data(), what.size(), limit.milliseconds(), callback,
                                                  data);
    });
  }

  /** Says that record `i` of a batch is processed. */
  void ack(const batch &of, std::size_t i) { check(cursus_consumer_ack(get(), of.get(), i)); }
  /** Marks every record of a batch as processed. */
  void ack_batch(const batch &all) { check(cursus_consumer_ack_batch(get(), all.get())); }
  /** Redelivers the failed record `i` and all later records of its batch, in every partition. */
  void nack(const batch &of, std::size_t i) { check(cursus_consumer_nack(get(), of.get(), i)); }
  /** Redelivers a whole batch. */
  void nack_batch(const batch &all) { check(cursus_consumer_nack_batch(get(), all.get())); }
  /** The records that may still be committed. */
  batch owned(const batch &of) const {
    return batch::made([&](auto out) { return cursus_consumer_owned(get(), of.get(), out); });
  }

  void seek(const partition &of, std::uint64_t offset) {
    check(cursus_consumer_seek(get(), of.value.topic, of.value.partition, offset));
  }
  /** Moves these partitions, or all assigned ones, to their earliest retained record. */
  void seek_to_beginning(const partitions &these, timeout limit = forever) {
    check(cursus_consumer_seek_to_beginning(get(), these.data(), these.size(), limit.milliseconds()));
  }
  void seek_to_beginning(timeout limit = forever) {
    check(cursus_consumer_seek_to_beginning(get(), nullptr, 0, limit.milliseconds()));
  }
  /** Moves these partitions, or all assigned ones, to their end, so that only new records are delivered. */
  void seek_to_end(const partitions &these, timeout limit = forever) {
    check(cursus_consumer_seek_to_end(get(), these.data(), these.size(), limit.milliseconds()));
  }
  void seek_to_end(timeout limit = forever) {
    check(cursus_consumer_seek_to_end(get(), nullptr, 0, limit.milliseconds()));
  }
  void pause(const partitions &these) { check(cursus_consumer_pause(get(), these.data(), these.size())); }
  void resume(const partitions &these) { check(cursus_consumer_resume(get(), these.data(), these.size())); }
  std::vector<topic_partition> paused() const {
    return detail::partitions_of([&](auto out) { return cursus_consumer_paused(get(), out); });
  }
  /** Reads these, without a group; those without an offset where "auto_offset_reset" says. */
  void assign(const partitions &these) { check(cursus_consumer_assign(get(), these.data(), these.size())); }
  std::vector<topic_partition> assignment() const {
    return detail::partitions_of([&](auto out) { return cursus_consumer_assignment(get(), out); });
  }
  /** Proves with this token who the consumer is, from the next connection on: see `cursus_consumer_set_auth_token`. */
  void set_auth_token(const std::string &token) { check(cursus_consumer_set_auth_token(get(), token.c_str())); }
  /** Reads these topics, in a group, and no others: see `cursus_consumer_subscribe`. */
  void subscribe(const std::vector<std::string> &topics) {
    std::vector<const char *> names;
    for (const auto &topic : topics) names.push_back(topic.c_str());
    check(cursus_consumer_subscribe(get(), names.data(), names.size()));
  }
  /** Reads all topics whose names match, those that are made later too. */
  void subscribe_pattern(const std::string &pattern) {
    check(cursus_consumer_subscribe_pattern(get(), pattern.c_str()));
  }
  std::vector<std::string> subscription() const {
    std::vector<std::string> topics;
    while (const char *topic = cursus_consumer_subscription(get(), topics.size())) topics.push_back(topic);
    return topics;
  }

  std::optional<std::uint64_t> position(const partition &of) const {
    std::uint64_t offset;
    check(cursus_consumer_position(get(), of.value.topic, of.value.partition, &offset));
    return detail::some(offset);
  }
  std::optional<std::uint64_t> committed(const partition &of, timeout limit = forever) const {
    std::uint64_t offset;
    check(cursus_consumer_committed(get(), of.value.topic, of.value.partition, limit.milliseconds(), &offset));
    return detail::some(offset);
  }
  /** Where the logs begin: of these partitions, or of all that are assigned. */
  offsets begin_offsets(timeout limit = forever) const { return begin_offsets(nullptr, 0, limit); }
  offsets begin_offsets(const partitions &of, timeout limit = forever) const {
    return begin_offsets(of.data(), of.size(), limit);
  }
  /** Where they end. */
  offsets end_offsets(timeout limit = forever) const { return end_offsets(nullptr, 0, limit); }
  offsets end_offsets(const partitions &of, timeout limit = forever) const {
    return end_offsets(of.data(), of.size(), limit);
  }
  /** Lists the partitions of any topic. */
  std::vector<topic_partition> partitions_for(const std::string &topic, timeout limit = forever) const {
    return detail::partitions_of(
        [&](auto out) { return cursus_consumer_partitions_for(get(), topic.c_str(), limit.milliseconds(), out); });
  }
  offsets lag(timeout limit = forever) const {
    return detail::offsets_of([&](auto out) { return cursus_consumer_lag(get(), limit.milliseconds(), out); });
  }

  cursus::group_metadata group_metadata() const {
    return detail::given<cursus::group_metadata>([&](auto out) { return cursus_consumer_group_metadata(get(), out); });
  }
  group describe_group(timeout limit = forever) const {
    return detail::given<group>(
        [&](auto out) { return cursus_consumer_describe_group(get(), limit.milliseconds(), out); });
  }
  statistics stats() const {
    return detail::given<statistics>([&](auto out) { return cursus_consumer_stats(get(), out); });
  }

  /** What is told of a rebalance: the partitions. It is called by poll, dispatch or close, and may call anything but what takes records. */
  using rebalance = std::function<void(const std::vector<topic_partition> &)>;
  void on_assigned(rebalance call) { listen(cursus_consumer_on_assigned, &hooks::assigned, std::move(call)); }
  void on_revoked(rebalance call) { listen(cursus_consumer_on_revoked, &hooks::revoked, std::move(call)); }
  void dispatch() { done(cursus_consumer_dispatch(get())); }

  /** A file descriptor that is readable while there is something to poll for. */
  int event_fd() const {
    int fd;
    check(cursus_consumer_event_fd(get(), &fd));
    return fd;
  }

  void close(timeout limit = std::chrono::seconds(10)) { done(cursus_consumer_close(get(), limit.milliseconds())); }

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
    hook assigned, revoked;
  };

  struct closing {
    void operator()(cursus_consumer_t *consumer) const noexcept {
      cursus_error_free(cursus_consumer_close(consumer, 10'000));
      cursus_consumer_free(consumer);
      // There is nobody left to throw it to.
      detail::pending_exception() = nullptr;
    }
  };
  using handle = std::unique_ptr<cursus_consumer_t, closing>;

  static void done(cursus_error_t *error) {
    if (detail::pending_exception()) {
      cursus_error_free(error);
      detail::rethrow();
    }
    check(error);
  }

  template <class Call>
  static void handed_over(outcome then, Call call) {
    if (!then) return check(call(nullptr, nullptr));
    // Another thread may call it before this returns.
    auto *kept = new outcome(std::move(then));
    cursus_error_t *refused = call(
        [](const cursus_error_t *error, void *data) {
          const std::unique_ptr<outcome> call_once(static_cast<outcome *>(data));
          detail::caught([&] {
            if (!error) return (*call_once)(nullptr);
            const cursus::error copy(cursus_error_copy(error));
            (*call_once)(&copy);
          });
        },
        kept);
    if (refused) delete kept;
    check(refused);
  }

  template <class Set>
  void listen(Set set, hook hooks::*which, rebalance call) {
    // One that was moved from has no hooks: C says so.
    if (!hooks_) return check(set(nullptr, nullptr, nullptr));
    hook &place = *hooks_.*which;
    place.set(std::move(call));
    check(set(
        get(),
        [](const cursus_partition_t *all, std::size_t count, void *data) {
          detail::caught([&] { (*static_cast<hook *>(data))(detail::named(all, count)); });
        },
        &place));
  }

  offsets begin_offsets(const cursus_partition_t *of, std::size_t count, timeout limit) const {
    return detail::offsets_of(
        [&](auto out) { return cursus_consumer_begin_offsets(get(), of, count, limit.milliseconds(), out); });
  }
  offsets end_offsets(const cursus_partition_t *of, std::size_t count, timeout limit) const {
    return detail::offsets_of(
        [&](auto out) { return cursus_consumer_end_offsets(get(), of, count, limit.milliseconds(), out); });
  }

  // In this order: closing calls the hooks.
  std::unique_ptr<hooks> hooks_;
  handle consumer_;
};

/** A consumer's records, or its batches, until it is closed: a range to go through once. Leaving it says nothing of its last one. */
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

    explicit iterator(iteration *of) : of_(of) {}

    reference operator*() const { return *of_->item_; }
    pointer operator->() const { return &*of_->item_; }
    iterator &operator++() { return of_->next(), *this; }
    void operator++(int) { of_->next(); }
    friend bool operator==(const iterator &it, end_of_iteration) { return it.is_over(); }
    friend bool operator!=(const iterator &it, end_of_iteration) { return !it.is_over(); }

  private:
    bool is_over() const { return !of_->item_; }

    iteration *of_;
  };

  /** The record that the loop has in hand, as a batch to keep, acknowledge or commit. */
  batch last() const {
    return batch::made([&](auto out) { return cursus_iteration_last(iteration_.get(), out); });
  }

  /** Decodes the optional fields of the current record. Views are valid until the next step. */
  record_details details() const { return last().details(0); }

  iterator begin() { return next(), iterator(this); }
  end_of_iteration end() const { return {}; }

private:
  friend class consumer;

  explicit iteration(cursus_consumer_t *of)
      : iteration_(detail::given<handle>([&](auto out) { return cursus_iteration_new(of, out); })) {}

  void next() {
    item_.reset();
    if constexpr (std::is_same_v<Item, record>) {
      const cursus_record_t *found = nullptr;
      consumer::done(cursus_iteration_next_record(iteration_.get(), CURSUS_WAIT_FOREVER, &found));
      if (found) item_.emplace(found);
    } else {
      cursus_batch_t *found = nullptr;
      consumer::done(cursus_iteration_next_batch(iteration_.get(), CURSUS_WAIT_FOREVER, &found));
      if (found) item_.emplace(found);
    }
  }

  using handle = unique<cursus_iteration_t, cursus_iteration_free>;
  handle iteration_;
  std::optional<Item> item_;
};

inline iteration<record> consumer::records() & { return iteration<record>(get()); }
inline iteration<batch> consumer::batches() & { return iteration<batch>(get()); }

}  // namespace cursus
