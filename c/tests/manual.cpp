// Runs the manual's C++ examples, which CMake extracts into manual_cpp.inc.

#include <atomic>
#include <functional>
#include <stdexcept>

#include "test.hpp"

// The application that the examples call.
struct connection_error : std::runtime_error {
  using runtime_error::runtime_error;
};
static std::function<void(const cursus::record &)> on_record;
static void process(const cursus::record &record) { on_record(record); }

#include "manual_cpp.inc"

TEST(handlers_example_retries_and_commits) {
  cluster cluster(1);
  cluster.fill(10);
  cursus::consumer consumer(cluster.settings().set("stop_at_end", "true"));
  std::atomic<int> calls = 0;
  on_record = [&](const cursus::record &) {
    if (calls++ == 0) throw std::runtime_error("the first call fails");
  };
  consume_by_key(consumer);
  EQUAL(calls.load(), 11);
  EQUAL(cluster.committed(), 10u);
}

TEST(failures_example_gives_up_only_the_bad_record) {
  cluster cluster(1);
  cursus::check(cursus_embedded_create_topic(cluster, "orders.failed", 1));
  const cursus_embedded_record_t empty{};
  cursus::check(cursus_embedded_produce(cluster, "t", 0, &empty, 1, nullptr));
  cluster.fill(1);
  cursus::consumer consumer(cluster.settings().set("stop_at_end", "true").set("handler_retry_backoff_ms", "1"));
  std::atomic<int> calls = 0;
  on_record = [&](const cursus::record &record) {
    EQUAL(record.offset(), 1u);
    // The outage outlasts max_retries.
    if (++calls <= 5) throw connection_error("connection refused");
  };
  consume(consumer);
  EQUAL(calls.load(), 6);
  EQUAL(cursus_stats_dead_letters(consumer.stats().get()), 1u);
  EQUAL(cluster.committed(), 2u);
}

TEST(network_example_waits_for_a_refused_connection) {
  cluster cluster(1);
  cluster.fill(1);
  cursus::consumer consumer(cluster.settings().set("stop_at_end", "true").set("handler_retry_backoff_ms", "1"));
  std::atomic<int> calls = 0;
  on_record = [&](const cursus::record &) {
    if (++calls <= 2) throw std::system_error(std::make_error_code(std::errc::connection_refused));
  };
  consume_through_outages(consumer);
  EQUAL(calls.load(), 3);
  EQUAL(cluster.committed(), 1u);
}

TEST(partition_example_commits_each_part) {
  cluster cluster(2);
  cluster.fill(10);
  cursus::consumer consumer(cluster.settings());
  int calls = 0;
  on_record = [&](const cursus::record &) { calls++; };
  while (calls < 10) process_by_partition(consumer, polled(consumer));
  EQUAL(cluster.committed(), 5u);
}
