// The consumer's lifecycle: creating, starting and closing it.

#include <atomic>
#include <thread>

#include "test.hpp"

TEST(calls_after_close_fail_but_state_remains_readable) {
  cluster cluster;
  cluster.fill(10);
  cursus::consumer consumer(cluster.settings());
  const cursus::batch batch = polled(consumer);
  consumer.close();
  FAILS(CURSUS_ERR_CLOSED, "create a new one", consumer.start(time_limit));
  FAILS(CURSUS_ERR_CLOSED, "", (void)consumer.poll(time_limit));
  FAILS(CURSUS_ERR_CLOSED, "", consumer.commit(batch));
  FAILS(CURSUS_ERR_CLOSED, "", consumer.commit_all());
  FAILS(CURSUS_ERR_CLOSED, "", consumer.commit_offsets({{0, 1}}));
  FAILS(CURSUS_ERR_CLOSED, "", consumer.commit_async(batch));
  FAILS(CURSUS_ERR_CLOSED, "", (void)consumer.owned(batch));
  FAILS(CURSUS_ERR_CLOSED, "", consumer.seek(0, 1));
  FAILS(CURSUS_ERR_CLOSED, "", consumer.pause({0}));
  FAILS(CURSUS_ERR_CLOSED, "", consumer.resume({0}));
  FAILS(CURSUS_ERR_CLOSED, "", consumer.assign({0}));
  FAILS(CURSUS_ERR_CLOSED, "", consumer.position(0));
  FAILS(CURSUS_ERR_CLOSED, "", consumer.committed(0));
  FAILS(CURSUS_ERR_CLOSED, "", consumer.begin_offsets());
  FAILS(CURSUS_ERR_CLOSED, "", consumer.end_offsets());
  FAILS(CURSUS_ERR_CLOSED, "", consumer.lag());
  FAILS(CURSUS_ERR_CLOSED, "", consumer.group_metadata());
  FAILS(CURSUS_ERR_CLOSED, "", consumer.describe_group());
  FAILS(CURSUS_ERR_CLOSED, "", consumer.on_assigned([](auto &) {}));
  FAILS(CURSUS_ERR_CLOSED, "", consumer.event_fd());
  for (const auto &record : consumer.records()) fail(__FILE__, __LINE__, std::string("a record: ") + record.topic());
  consumer.dispatch();
  consumer.close();
  EQUAL(consumer.state(), CURSUS_STATE_CLOSED);
  CHECK(consumer.assignment().empty() && consumer.paused().empty());
  EQUAL(cursus_stats_records(consumer.stats().get()), batch.size());
  CHECK(cursus_consumer_fatal_error(consumer.get()) == nullptr);
}

TEST(close_ends_a_concurrent_poll_and_is_idempotent) {
  cluster cluster;
  cursus::consumer consumer(cluster.settings());
  consumer.start(time_limit);
  std::thread polling([&] { FAILS(CURSUS_ERR_CLOSED, "", (void)consumer.poll()); });
  std::vector<std::thread> closing;
  for (int i = 0; i < 8; i++) closing.emplace_back([&] { consumer.close(time_limit); });
  for (auto &thread : closing) thread.join();
  polling.join();
}

TEST(close_keeps_its_timeout_if_brokers_do_not_respond) {
  cluster cluster;
  cluster.fill(10);
  cursus::consumer consumer(cluster.settings());
  polled(consumer);
  for (std::uint32_t broker = 0; broker < 3; broker++) cursus::check(cursus_embedded_pause_broker(cluster, broker));
  const auto begun = std::chrono::steady_clock::now();
  consumer.close(300ms);
  CHECK(std::chrono::steady_clock::now() - begun < 5s);
  EQUAL(consumer.state(), CURSUS_STATE_CLOSED);
  CHECK(cursus_stats_given_up(consumer.stats().get(), 0) != nullptr);
}

TEST(free_without_close_is_immediate_and_keeps_batches_valid) {
  cursus::batch batch;
  cursus_error_t *error = nullptr;
  {
    cluster cluster;
    cluster.fill(10);
    cursus_consumer_t *consumer = nullptr;
    cursus::check(cursus_consumer_new(cluster.settings().get(), &consumer));
    cursus_batch_t *found = nullptr;
    cursus::check(cursus_consumer_poll(consumer, CURSUS_WAIT_FOREVER, &found));
    batch = cursus::batch(found);
    error = cursus_consumer_seek(consumer, "other", 9, 0);
    cursus_consumer_free(consumer);
  }
  CHECK(!batch.empty());
  for (const auto &record : batch) EQUAL(record.value().size(), 10u);
  EQUAL(std::string(cursus_error_name(error)), "ERR_INVALID_ARGUMENT");
  cursus_error_free(error);
}

TEST(callback_may_close_and_close_calls_on_revoked) {
  cluster cluster;
  cursus::consumer consumer(cluster.settings());
  std::string received;
  consumer.on_assigned([&](auto &partitions) {
    received += "+" + std::to_string(partitions.size());
    FAILS(CURSUS_ERR_INVALID_STATE, "callback", (void)consumer.poll(0s));
    consumer.close();
  });
  consumer.on_revoked([&](auto &partitions) { received += "-" + std::to_string(partitions.size()); });
  FAILS(CURSUS_ERR_CLOSED, "", (void)consumer.poll(time_limit));
  consumer.close();
  EQUAL(received, "+2-2");
}

TEST(close_flushes_async_commits_and_runs_their_callbacks) {
  cluster cluster(1);
  cluster.fill(10);
  std::string received;
  {
    cursus::settings settings = cluster.settings();
    settings.set("enable_auto_commit", false).set("max_poll_records", 4);
    cursus::consumer consumer(settings);
    const cursus::batch batch = polled(consumer);
    consumer.commit_async(batch.slice(0, 2), [&](auto *error) { received += error ? error->name() : "OK"; });
    consumer.commit_offsets_async({{0, 3}}, [&](auto *error) { received += error ? error->name() : "OK"; });
    consumer.commit_async(batch);
  }
  EQUAL(received, "OKOK");
  cursus::consumer next(cluster.settings());
  EQUAL(next.committed(0, time_limit).value_or(0), 4u);
}

TEST(close_runs_every_commit_callback_even_with_a_short_timeout) {
  cluster cluster(1);
  cluster.fill(1);
  std::atomic<int> received{0};
  std::atomic<int> next_round{0};
  const auto run_rounds = [&] {
    for (int round = next_round++; round < 200; round = next_round++) {
      cursus::settings settings = cluster.settings();
      settings.set("enable_auto_commit", false).set("group_id", "g" + std::to_string(round));
      cursus::consumer consumer(settings);
      const cursus::batch batch = polled(consumer);
      for (int i = 0; i < 3; i++) consumer.commit_async(batch, [&](auto *) { received++; });
      consumer.close(0s);
    }
  };
  // On a busy machine, a round mostly waits for its round trips.
  std::vector<std::thread> threads;
  for (int i = 0; i < 8; i++) threads.emplace_back(run_rounds);
  for (auto &thread : threads) thread.join();
  EQUAL(received.load(), 600);
}

TEST(fifty_members_close_at_once) {
  cluster cluster(50);
  std::vector<cursus::consumer> members;
  for (int i = 0; i < 50; i++) members.emplace_back(cluster.settings());
  std::vector<std::thread> threads;
  std::atomic<int> closed{0};
  for (auto &member : members) {
    threads.emplace_back([&] {
      try {
        (void)member.poll(100ms);
      } catch (const cursus::rebalancing_error &) {
      }
      member.close(time_limit);
      closed += member.state() == CURSUS_STATE_CLOSED;
    });
  }
  for (auto &thread : threads) thread.join();
  EQUAL(closed.load(), 50);
  cursus::check(cursus_embedded_wait_for_members(cluster, "g", 0, 10'000));
}

TEST(concurrent_polls_commits_and_closes) {
  cluster cluster;
  cluster.fill(20'000);
  for (int round = 0; round < 5; round++) {
    cursus::settings settings = cluster.settings(std::to_string(round).c_str());
    settings.set("commit_mode", "ack").set("max_poll_records", 50);
    cursus::consumer consumer(settings);
    polled(consumer);
    const auto until_closed = [&](auto call) {
      return [&, call] {
        try {
          while (true) call();
        } catch (const cursus::closed_error &) {
        }
      };
    };
    std::vector<std::thread> threads;
    for (int i = 0; i < 3; i++) {
      threads.emplace_back(until_closed([&] {
        const cursus::batch batch = consumer.poll(time_limit);
        if (!batch.empty()) consumer.ack(batch, 0);
        consumer.commit_async(batch, [](auto *) {});
      }));
    }
    threads.emplace_back(until_closed([&] { consumer.commit_all(time_limit); }));
    threads.emplace_back(until_closed([&] {
      consumer.pause({1});
      consumer.seek(1, 0);
      consumer.resume({1});
      consumer.stats();
    }));
    while (cursus_stats_records(consumer.stats().get()) < 2'000) std::this_thread::sleep_for(1ms);
    consumer.close(time_limit);
    for (auto &thread : threads) thread.join();
  }
}

TEST(states_and_partitions_can_be_formatted) {
  cluster cluster(2);
  cursus::consumer consumer(cluster.settings());
  EQUAL(std::format("{}", consumer.state()), "new");
  consumer.start(time_limit);
  EQUAL(std::format("{:>8} {}", consumer.state(), consumer.assignment()), " running [t-0, t-1]");
  EQUAL(std::format("{}", consumer.end_offsets(time_limit)), "{t-0: 0, t-1: 0}");
  EQUAL(std::format("{:.<10}", cursus::topic_partition{"orders", 3}), "orders-3..");
}
