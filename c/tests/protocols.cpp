// Cooperative and multi-topic groups.

#include "test.hpp"

/** Has the topics "t" and "u", each with two partitions of five records. */
struct group_cluster : cursus::embedded_cluster {
  group_cluster() : embedded_cluster({}, {{"cooperative_groups", 1}}) {
    for (const char *topic : {"t", "u"}) {
      cursus::check(cursus_embedded_create_topic(*this, topic, 2));
      cursus::check(cursus_embedded_fill(*this, topic, 10, 10));
    }
  }

  cursus::consumer member(const char *protocol = "cooperative", const char *topic = "t") const {
    return cursus::consumer({{"brokers", brokers()},
                             {"topic", topic},
                             {"group_id", "g"},
                             {"group_protocol", protocol},
                             {"commit_mode", "manual"},
                             {"heartbeat_interval_ms", 50}});
  }

  std::uint64_t committed(const char *topic, std::uint32_t partition) const {
    std::uint64_t offset = 0;
    cursus::check(cursus_embedded_committed(*this, "g", topic, partition, &offset));
    return offset;
  }
};

/** Polls across rebalances until `done` accepts the number of records so far. */
static void poll_until(cursus::consumer &consumer, const std::function<bool(std::size_t)> &done) {
  const auto deadline = std::chrono::steady_clock::now() + time_limit;
  for (std::size_t count = 0; !done(count);) {
    CHECK(std::chrono::steady_clock::now() < deadline);
    try {
      count += consumer.poll(50ms).size();
    } catch (const cursus::rebalancing_error &) {
    }
  }
}

TEST(cooperative_new_owner_starts_at_the_commit_from_on_revoked) {
  group_cluster cluster;
  auto first = cluster.member(), second = cluster.member();
  first.on_lost([](auto &) {});
  first.on_revoked(
      [&](auto &partitions) { first.commit_offsets({cursus::partition(partitions.at(0), 3)}, time_limit); });
  poll_until(first, [](auto count) { return count == 10; });
  second.start(time_limit);
  poll_until(first, [&](auto) { return !second.assignment().empty(); });
  first.on_revoked(nullptr);
  EQUAL(polled(second)[0].offset(), 3u);
}

TEST(cooperative_close_lets_on_revoked_commit_and_survives_its_exception) {
  for (const std::string ending : {"close", "exception", "destructor"}) {
    group_cluster cluster;
    int calls = 0;
    {
      auto consumer = cluster.member();
      consumer.on_revoked([&](auto &) {
        calls++;
        consumer.commit_offsets({{"t", 0, 5}, {"t", 1, 5}}, time_limit);
        if (ending == "exception") (void)consumer.poll(0s);
      });
      poll_until(consumer, [](auto count) { return count == 10; });
      if (ending == "close") consumer.close();
      if (ending == "exception") FAILS(CURSUS_ERR_INVALID_STATE, "inside a callback", consumer.close());
      EQUAL(consumer.state() == CURSUS_STATE_CLOSED, ending != "destructor");
    }
    EQUAL(calls, 1);
    for (const auto partition : {0u, 1u}) EQUAL(cluster.committed("t", partition), 5u);
  }
}

TEST(cooperative_loss_goes_to_on_lost_or_else_on_revoked) {
  for (const std::string expected : {"lost", "revoked"}) {
    group_cluster cluster;
    std::string events;
    auto consumer = cluster.member();
    consumer.on_revoked([&](auto &) { events += "revoked"; });
    consumer.on_lost([&](auto &) { events += "lost"; });
    if (expected == "revoked") consumer.on_lost(nullptr);
    const auto metadata = polled(consumer).group_metadata();
    cursus::check(cursus_embedded_expire_member(cluster, "g", cursus_group_metadata_member(metadata.get())));
    poll_until(consumer, [&](auto) { return !events.empty(); });
    EQUAL(events, expected);
  }
}

TEST(cooperative_transaction_commits_with_ownership_tokens) {
  group_cluster cluster;
  auto consumer = cluster.member();
  const auto batch = polled(consumer);
  const auto metadata = batch.group_metadata();
  const char *ownership = cursus_group_metadata_ownership(metadata.get());
  CHECK(ownership);
  const std::uint32_t partition = batch[0].partition();
  const std::uint64_t next = 1;
  cursus_embedded_writer_t *writer = nullptr;
  cursus::check(cursus_embedded_writer_new(cluster.brokers(), "writer", 20'000, &writer));
  cursus::check(cursus_embedded_writer_begin(writer));
  cursus::check(cursus_embedded_writer_send_offsets_with_ownership(
      writer, "g", "t", cursus_group_metadata_member(metadata.get()), cursus_group_metadata_generation(metadata.get()),
      ownership, &partition, &next, 1));
  cursus::check(cursus_embedded_writer_commit(writer));
  cursus_embedded_writer_free(writer);
  EQUAL(cluster.committed("t", partition), next);
}

TEST(multi_topic_group_commits_every_topic) {
  group_cluster cluster;
  auto consumer = cluster.member("multi_topic", nullptr);
  consumer.subscribe({"t", "u"});
  poll_until(consumer, [](auto count) { return count == 20; });
  consumer.commit_offsets({{"t", 0, 5}, {"t", 1, 5}, {"u", 0, 5}, {"u", 1, 5}}, time_limit);
  for (const char *topic : {"t", "u"}) EQUAL(cluster.committed(topic, 0) + cluster.committed(topic, 1), 10u);
}

/** Polls a batch that has records of all four partitions. */
static cursus::batch mixed_batch(cursus::consumer &consumer) {
  consumer.subscribe({"t", "u"});
  consumer.start(time_limit);
  const auto deadline = std::chrono::steady_clock::now() + time_limit;
  for (std::size_t i = 0; i < 4;) {
    CHECK(std::chrono::steady_clock::now() < deadline);
    const auto stats = consumer.stats();
    const auto *partition = cursus_stats_partition(stats.get(), i);
    if (partition && cursus_partition_stats_buffered_bytes(partition) > 0) {
      i++;
    } else {
      std::this_thread::sleep_for(5ms);
    }
  }
  return polled(consumer);
}

TEST(batch_of_a_multi_topic_group_has_metadata_without_a_topic) {
  group_cluster cluster;
  auto consumer = cluster.member("multi_topic", nullptr);
  const auto metadata = mixed_batch(consumer).group_metadata();
  EQUAL(std::string(cursus_group_metadata_group(metadata.get())), "g");
  EQUAL(std::string(cursus_group_metadata_topic(metadata.get())), "");
}

TEST(batch_of_several_groups_never_looks_empty) {
  group_cluster cluster;
  cursus::consumer consumer({{"brokers", cluster.brokers()}, {"group_id", "g"}, {"group_template", "{group}.{topic}"}});
  const auto batch = mixed_batch(consumer);
  FAILS(CURSUS_ERR_INVALID_STATE, "split the batch", batch.group_metadata());
  const cursus::group_metadata unusable(cursus_batch_group_metadata(batch.get()));
  CHECK(unusable);
  EQUAL(std::string(cursus_group_metadata_group(unusable.get())), "");
  for (const auto &[partition, part] : batch.by_partition()) CHECK(part.group_metadata());
}
