// Runs the manual's C++ examples, which CMake extracts into manual_cpp.inc.

#include <atomic>
#include <functional>
#include <system_error>

#include "test.hpp"

// The application that the examples call.
static std::function<void(const cursus::record &)> on_record;
static void process(const cursus::record &record) { on_record(record); }

#include "manual_cpp.inc"

TEST(handlers_example_handles_and_commits) {
  cluster cluster(1);
  cluster.fill(10);
  cursus::consumer consumer(cluster.settings().set("stop_at_end", "true"));
  std::atomic<int> calls = 0;
  on_record = [&](const cursus::record &) { calls++; };
  consume_by_key(consumer);
  EQUAL(calls.load(), 10);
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
    if (++calls <= 5) throw std::system_error(std::make_error_code(std::errc::connection_refused));
  };
  consume(consumer);
  EQUAL(calls.load(), 6);
  EQUAL(cursus_stats_dead_letters(consumer.stats().get()), 1u);
  EQUAL(cluster.committed(), 2u);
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
