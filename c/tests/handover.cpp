// A cooperative handover while an event loop still works on the records.

#include <poll.h>

#include "test.hpp"

TEST(a_handover_waits_for_the_acks_of_an_event_loop) {
  cursus::embedded_cluster cluster({}, {{"wire_version", 2}, {"cooperative_groups", 1}});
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
