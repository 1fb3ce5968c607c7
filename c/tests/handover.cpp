// Cooperative handovers while the application still has the records, and flushes that fail.

#include <poll.h>

#include "test.hpp"

TEST(a_handover_waits_for_the_acks_of_an_event_loop) {
  cursus::embedded_cluster cluster({}, {{"cooperative_groups", 1}});
  cursus::check(cursus_embedded_create_topic(cluster, "t", 2));
  cursus::check(cursus_embedded_fill(cluster, "t", 100, 10));
  const cursus::settings settings{
      {"brokers", cluster.brokers()},    {"topic", "t"},         {"group_id", "g"},
      {"group_protocol", "cooperative"}, {"commit_mode", "ack"}, {"heartbeat_interval_ms", 50},
      {"revocation_timeout_ms", 60'000}};
  cursus::consumer first(settings), second(settings);
  bool is_revoked = false;
  first.on_revoked([&](auto &) { is_revoked = true; });

  pollfd waiting{first.event_fd(), POLLIN, 0};
  std::vector<cursus::batch> in_progress;
  std::size_t count = 0;
  const auto drain = [&] {
    try {
      for (cursus::batch batch; !(batch = first.poll(0s)).empty(); count += batch.size()) in_progress.push_back(batch);
    } catch (const cursus::rebalancing_error &) {
    }
  };
  const auto loop_until = [&](auto is_done) {
    for (drain(); !is_done(); drain()) CHECK(::poll(&waiting, 1, 20'000) == 1);
  };

  loop_until([&] { return count == 100; });
  second.start(time_limit);
  loop_until([&] { return is_revoked; });
  CHECK(second.poll(300ms).empty());
  CHECK(second.assignment().empty());
  for (const auto &batch : in_progress) first.ack_batch(batch);

  // The acks alone must complete the handover, and the next owner must repeat nothing.
  cursus::check(cursus_embedded_fill(cluster, "t", 2, 10));
  const cursus::batch next = polled(second);
  EQUAL(next.size(), 1u);
  EQUAL(next[0].offset(), 50u);
  first.close();
}

namespace {

/** A cooperative group's topic with ten records in each of two partitions. */
class sink_cluster : public cursus::embedded_cluster {
public:
  sink_cluster() : embedded_cluster({}, {{"cooperative_groups", 1}}) {
    cursus::check(cursus_embedded_create_topic(*this, "t", 2));
    cursus::check(cursus_embedded_fill(*this, "t", 20, 10));
  }

  cursus::settings settings() const {
    return {{"brokers", brokers()},    {"topic", "t"},
            {"group_id", "g"},         {"group_protocol", "cooperative"},
            {"commit_mode", "manual"}, {"heartbeat_interval_ms", 50}};
  }

  std::uint64_t committed() const {
    std::uint64_t total = 0;
    for (unsigned partition : {0u, 1u}) {
      std::uint64_t offset = 0;
      cursus::check(cursus_embedded_committed(*this, "g", "t", partition, &offset));
      total += offset;
    }
    return total;
  }
};

struct failed_write {};

void poll_until_empty(cursus::consumer &sink) {
  for (std::size_t count = 0; count < 20;) count += polled(sink).size();
  CHECK(sink.poll(0s).empty());
}

}  // namespace

TEST(the_records_of_a_failed_handover_are_not_committed) {
  const sink_cluster cluster;
  cursus::consumer sink(cluster.settings()), other(cluster.settings());
  sink.on_revoked([](auto &) { throw failed_write(); });
  // With a descriptor, the failed poll waits for the next event before it throws. That must not count as a poll.
  sink.event_fd();
  poll_until_empty(sink);
  other.start(time_limit);
  try {
    (void)sink.poll(time_limit);
    CHECK(false);
  } catch (const failed_write &) {
  }
  sink.on_revoked(nullptr);
  sink.close();
  EQUAL(cluster.committed(), 0u);
}
