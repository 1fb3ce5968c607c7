// The state of a running case: its cluster, its consumers, and values saved by steps.

#pragma once

#include <functional>
#include <future>
#include <mutex>
#include <set>

#include <cursus_embedded.hpp>

#include "cases.hpp"

/** The saved result of a call: success or an error. */
struct outcome {
  /** The error's name, or empty on success. */
  std::string name;
  std::string message;
  json stale, owned;

  explicit outcome(const cursus_error_t *error);
};

/** A thread-safe map of named values. */
template <class Entry>
class registry {
public:
  explicit registry(const char *kind) : kind_(kind) {}

  void put(const std::string &name, Entry entry) {
    const std::lock_guard lock(mutex_);
    if (!all_.emplace(name, std::move(entry)).second) throw mismatch("there is a " + kind_ + " " + name + " already");
  }
  void replace(const std::string &name, Entry entry) {
    const std::lock_guard lock(mutex_);
    all_.insert_or_assign(name, std::move(entry));
  }
  Entry &at(const std::string &name) {
    const std::lock_guard lock(mutex_);
    return found(name)->second;
  }
  /** Returns the entry, creating it if it is missing. */
  template <class Make>
  Entry &at_or(const std::string &name, Make make) {
    const std::lock_guard lock(mutex_);
    const auto found = all_.find(name);
    return found != all_.end() ? found->second : all_.emplace(name, make()).first->second;
  }
  Entry take(const std::string &name) {
    const std::lock_guard lock(mutex_);
    return std::move(all_.extract(found(name)).mapped());
  }
  /** Returns all entries without locking, so no other thread may be using them. */
  std::map<std::string, Entry> &all() { return all_; }

private:
  auto found(const std::string &name) {
    const auto found = all_.find(name);
    if (found == all_.end()) throw mismatch("there is no " + kind_ + " " + name);
    return found;
  }

  std::string kind_;
  std::mutex mutex_;
  std::map<std::string, Entry> all_;
};

/** The error that the revocation callback throws if its case sets `fails`. */
struct scripted_revocation_error : std::exception {};

/** A consumer with its most recent batches and rebalance events. */
class reader {
  // Declared before the consumer, whose destructor runs callbacks that use them.
  std::mutex mutex_;
  json events_ = json::array();
  bool has_had_revocation_ = false;

public:
  reader(const cursus::settings &settings, std::string topic, std::string group)
      : topic(std::move(topic)), group(std::move(group)), consumer(settings) {}

  /** Records rebalance events, and follows the scripts of a `listen` step, whose nested steps go to `run`. */
  void listen(const json &step, const std::function<void(const json &)> &run);
  /** Replaces the last batch. Concurrent handler calls may do so. */
  void set_last(const cursus::batch &batch);
  /** Returns the name and partitions of each rebalance event so far. */
  json events();
  /** Checks that a record's key and value match its partition and offset. */
  void check_intact(const cursus::record &record) const;
  /** "new", "running" and so on. */
  std::string state() const;
  /** Returns a statistic by name, or null if it is absent or the partition is not assigned. */
  json statistic(const std::string &name, std::optional<std::uint32_t> partition = std::nullopt) const;
  /** The value of the first series that has this label, or null. */
  json metric(const std::string &name, const std::string &label) const;
  /** The last batch with records in it. */
  const cursus::batch &last_batch() const;

  const std::string topic, group;
  cursus::batch last;
  /** The batches from the last `read` step. */
  std::vector<cursus::batch> read;
  cursus::consumer consumer;
};

/** All statistics of a consumer, by name. */
json statistics(const cursus::consumer &consumer);

/** An asynchronous commit in progress. */
struct pending_commit {
  cursus::consumer *consumer;
  std::future<outcome> actual;
};

class context {
public:
  /** Starts the cluster and makes the topics. */
  context(json test_case, std::string mode);

  /** Closes every consumer and stops the cluster. */
  void end();

  /** Runs a control command. */
  json control(const std::string &command, const json &arguments = json::object()) const;
  cursus_embedded_t *cluster() { return *cluster_; }
  /** The comma-separated broker addresses. */
  std::string brokers() const { return cluster_->brokers(); }
  /** Replaces `$addressN` and `$portN` with the address and port of broker N. */
  std::string substitute(std::string text) const;

  /** Returns a consumer by name, creating it on first use. */
  reader &consumer(const std::string &name);

  /** Checks that a call fails with the expected error, or succeeds if none is expected. */
  template <class Call>
  void expect(const json &step, Call call) const {
    try {
      call();
    } catch (const cursus::error &error) {
      return expect_outcome(step, outcome(error.get()));
    }
    expect_outcome(step, outcome(nullptr));
  }
  void expect_outcome(const json &step, const outcome &actual) const;

  /** Throws unless the value satisfies the check. */
  void compare(const std::string &what, const json &found, const json &check);

  /** Describes the consumers and recent requests, for a failure message. */
  std::string describe_state();

  const json test_case;
  const std::string mode;

  using writer = cursus::unique<cursus_embedded_writer_t, cursus_embedded_writer_free>;
  registry<std::uint64_t> holds{"hold"};
  registry<cursus::batch> batches{"batch"};
  registry<json> remembered{"value"};
  registry<std::future<void>> begun{"step"};
  registry<pending_commit> commits{"commit"};
  registry<writer> writers{"writer"};
  /** The group, partition and offset of each record seen by `read_together`. Only one step uses it at a time. */
  std::set<std::string> seen;

private:
  std::optional<cursus::embedded_cluster> cluster_;
  registry<std::unique_ptr<reader>> readers_{"consumer"};
};

/** Step implementations by name. */
using steps = std::map<std::string, std::function<void(context &, const json &)>>;
extern const steps cluster_steps, poll_steps, consumer_steps, handler_steps, query_steps;

/** Runs the steps of a handler call or a callback, on its thread. */
void run_nested(context &context, const json &nested);

/** Replaces each `from` in a text. */
std::string replaced(std::string text, const std::string &from, const std::string &to);
