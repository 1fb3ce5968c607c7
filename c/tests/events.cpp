// The event file descriptor, callbacks and logs: all on the application's threads.

#ifdef _WIN32
#include <windows.h>
#else
#include <poll.h>
#include <unistd.h>
#endif
#ifdef __linux__
#include <sys/epoll.h>
#endif

#include <stdexcept>
#include <thread>

#include "test.hpp"

#ifdef _WIN32
static HANDLE event_of(const cursus::consumer &consumer) { return consumer.event_handle(); }

static bool readable(HANDLE event, std::chrono::milliseconds within = 0ms) {
  return WaitForSingleObject(event, static_cast<DWORD>(within.count())) == WAIT_OBJECT_0;
}
#else
static int event_of(const cursus::consumer &consumer) { return consumer.event_fd(); }

/** Returns true if the descriptor becomes readable within the time limit. */
static bool readable(int fd, std::chrono::milliseconds within = 0ms) {
  pollfd waiting{fd, POLLIN, 0};
  return ::poll(&waiting, 1, static_cast<int>(within.count())) == 1;
}
#endif

/** Polls without blocking until a batch is empty, and returns the number of records. */
static std::size_t drain(cursus::consumer &consumer) {
  std::size_t count = 0;
  for (cursus::batch batch; !(batch = consumer.poll(0s)).empty();) count += batch.size();
  return count;
}

TEST(event_function_of_another_system_names_the_right_one) {
  cluster cluster;
  cursus::consumer consumer(cluster.settings());
#ifdef _WIN32
  FAILS(CURSUS_ERR_INVALID_STATE, "use cursus_consumer_event_handle", consumer.event_fd());
#else
  FAILS(CURSUS_ERR_INVALID_STATE, "use cursus_consumer_event_fd", consumer.event_handle());
#endif
  EQUAL(consumer.state(), CURSUS_STATE_NEW);
}

TEST(the_event_fd_is_readable_until_a_poll_finds_nothing) {
  cluster cluster;
  cursus::consumer consumer(cluster.settings().set("commit_mode", "auto"));
  const auto fd = event_of(consumer);
  EQUAL(event_of(consumer), fd);
  for (int round = 0; round < 3; round++) {
    std::size_t seen = 0;
    while (round > 0 && seen < 100) {
      CHECK(readable(fd, time_limit));
      seen += drain(consumer);
    }
    EQUAL(seen, round > 0 ? 100u : 0u);
    // Wait for the assignment first, because the state change also signals the descriptor.
    if (round == 0) consumer.start(time_limit);
    while (readable(fd)) drain(consumer);
    cluster.fill(100);
  }
  CHECK(readable(fd, time_limit));
}

#ifdef __linux__
TEST(edge_triggered_loop_is_woken_after_an_error) {
  cluster cluster;
  cursus::consumer consumer(cluster.settings().set("commit_mode", "auto"));
  const int waiting = epoll_create1(0);
  epoll_event event{};
  event.events = EPOLLIN | EPOLLET;
  CHECK(epoll_ctl(waiting, EPOLL_CTL_ADD, consumer.event_fd(), &event) == 0);
  consumer.start(time_limit);
  cursus::consumer other(cluster.settings());
  std::thread joining([&] { other.start(time_limit); });
  std::size_t seen = 0, errors = 0;
  while (seen < 10) {
    CHECK(epoll_wait(waiting, &event, 1, 20'000) == 1);
    try {
      seen += drain(consumer);
    } catch (const cursus::rebalancing_error &) {
      // After an error, the consumer must signal another edge by itself.
      if (errors++ == 0) cluster.fill(20);
    }
  }
  EQUAL(errors, 1u);
  joining.join();
  close(waiting);
}
#endif

TEST(event_fd_signals_callbacks_and_close) {
  cluster cluster(1);
  cluster.fill(1);
  cursus::settings settings = cluster.settings();
  settings.set("enable_auto_commit", false);
  cursus::consumer consumer(settings);
  const auto fd = event_of(consumer);
  int assigned = 0, committed = 0;
  consumer.on_assigned([&](auto &) { assigned++; });
  cursus::batch batch;
  while (batch.empty()) {
    CHECK(readable(fd, time_limit));
    batch = consumer.poll(0s);
  }
  EQUAL(assigned, 1);
  while (readable(fd)) drain(consumer);
  consumer.commit_async(batch, [&](auto *error) { committed += error == nullptr; });
  while (committed == 0) {
    CHECK(readable(fd, time_limit));
    consumer.dispatch();
  }
  CHECK(!readable(fd));
  std::thread closing([&] { consumer.close(); });
  CHECK(readable(fd, time_limit));
  closing.join();
  FAILS(CURSUS_ERR_CLOSED, "", (void)consumer.poll(0s));
}

TEST(rebalance_callbacks_run_in_order_and_poll_fails_once) {
  cluster cluster;
  std::string received;
  cursus::consumer first(cluster.settings());
  first.on_assigned([&](auto &partitions) { received += "+" + std::to_string(partitions.size()); });
  first.on_revoked([&](auto &partitions) { received += "-" + std::to_string(partitions.size()); });
  first.start(time_limit);
  CHECK(first.poll(0s).empty());
  cursus::consumer second(cluster.settings());
  std::thread joining([&] { second.start(time_limit); });
  try {
    while (first.poll(time_limit).empty()) continue;
  } catch (const cursus::rebalancing_error &error) {
    EQUAL(error.stale().size(), 2u);
    CHECK(error.is_retryable() && !error.is_fatal());
  }
  joining.join();
  while (received != "+2-2+1") (void)first.poll(50ms);
  first.close();
  EQUAL(received, "+2-2+1-1");
}

TEST(callback_exception_propagates_and_loses_no_record) {
  cluster cluster(1);
  cluster.fill(10);
  cursus::consumer consumer(cluster.settings());
  consumer.on_assigned([&](auto &) { throw std::logic_error("out of cheese"); });
  try {
    (void)consumer.poll(time_limit);
    fail(__FILE__, __LINE__, "the call should have failed");
  } catch (const std::logic_error &error) {
    EQUAL(std::string(error.what()), "out of cheese");
  }
  consumer.on_assigned([](auto &) {});
  EQUAL(polled(consumer)[0].offset(), 0u);
}

TEST(all_commit_callbacks_run_even_if_one_throws) {
  cluster cluster(1);
  cluster.fill(10);
  cursus::settings settings = cluster.settings();
  settings.set("enable_auto_commit", false);
  cursus::consumer consumer(settings);
  const cursus::batch batch = polled(consumer);
  std::string received;
  consumer.commit_offsets_async({{0, 1}}, [](auto *) { throw std::logic_error("out of cheese"); });
  consumer.commit_async(batch, [&](auto *error) {
    CHECK(!error);
    consumer.seek(0, 0);
    FAILS(CURSUS_ERR_INVALID_STATE, "inside a callback", (void)consumer.poll(0s));
    received = "all";
  });
  try {
    while (true) (void)consumer.poll(time_limit);
  } catch (const std::logic_error &error) {
    EQUAL(std::string(error.what()), "out of cheese");
  }
  // The exception lost no records, and the second callback's changes apply to the poll that ran it.
  cursus::batch next;
  while (received.empty() || next.empty()) next = consumer.poll(10ms);
  EQUAL(next[0].offset(), 0u);
}

/** Holds the broker's handling of the commit that `start` sends, and returns the hold. */
template <class Start>
static std::uint32_t held_commit(const cluster &cluster, Start start) {
  std::uint32_t hold = 0;
  cursus::check(cursus_embedded_hold(cluster, "BATCH_COMMIT", &hold));
  start();
  cursus::check(cursus_embedded_wait_held(cluster, hold, 20'000));
  return hold;
}

TEST(commit_callbacks_run_in_the_order_of_submission) {
  cluster cluster(1);
  cluster.fill(200);
  cursus::consumer consumer(cluster.settings().set("commit_mode", "manual"));
  std::vector<int> order;
  int submitted = 0;
  const auto commit = [&](const cursus::batch &batch) {
    consumer.commit_async(batch, [&order, number = submitted++](auto *error) {
      CHECK(!error);
      order.push_back(number);
    });
  };
  const auto hold = held_commit(cluster, [&] { commit(consumer.poll_up_to(1, time_limit)); });
  // The commit of an empty poll completes at once, and the others complete together.
  commit(cursus::batch());
  for (int count = 1; count < 200; count++) commit(consumer.poll_up_to(1, time_limit));
  cursus::check(cursus_embedded_release(cluster, hold));
  consumer.close();
  EQUAL(order.size(), 201u);
  for (int number = 0; number < submitted; number++) EQUAL(order[number], number);
}

TEST(a_stalled_commit_does_not_delay_the_timeout_of_a_later_one) {
  cluster cluster(1);
  cluster.fill(3);
  cursus::consumer consumer(cluster.settings().set("commit_mode", "manual"));
  std::string order;
  const auto commit = [&](const char *name, cursus::timeout limit) {
    const auto note = [&order, name](auto *error) { order += error ? std::string(name) + " failed," : name; };
    consumer.commit_async(consumer.poll_up_to(1, time_limit), note, limit);
  };
  const auto hold = held_commit(cluster, [&] { commit("a", cursus::forever); });
  commit("b", 50ms);
  commit("c", cursus::forever);
  const auto deadline = std::chrono::steady_clock::now() + time_limit;
  while (order.empty() && std::chrono::steady_clock::now() < deadline) (void)consumer.poll(10ms);
  EQUAL(order, "b failed,");
  cursus::check(cursus_embedded_release(cluster, hold));
  consumer.close();
  EQUAL(order, "b failed,ac");
}

TEST(a_stalled_commit_does_not_delay_the_callbacks_of_another_topic) {
  cluster cluster(1);
  cursus::check(cursus_embedded_create_topic(cluster, "u", 1));
  cursus::check(cursus_embedded_fill(cluster, "u", 1, 10));
  cluster.fill(1);
  cursus::check(cursus_embedded_move_coordinator(cluster, "g.t", 0));
  cursus::check(cursus_embedded_move_coordinator(cluster, "g.u", 1));
  cursus::settings settings = cluster.settings();
  cursus::consumer consumer(settings.set("commit_mode", "manual").set("group_template", "{group}.{topic}"));
  consumer.subscribe({"t", "u"});
  for (std::size_t seen = 0; seen < 2;) seen += polled(consumer).size();
  std::string order;
  const auto commit = [&](const char *topic) {
    consumer.commit_offsets_async({{topic, 0, 1}}, [&order, topic](auto *) { order += topic; });
  };
  const auto hold = held_commit(cluster, [&] { commit("t"); });
  commit("u");
  while (order.empty()) (void)consumer.poll(10ms);
  cursus::check(cursus_embedded_release(cluster, hold));
  consumer.close();
  EQUAL(order, "ut");
}

TEST(callbacks_can_be_replaced_removed_and_moved_with_their_consumer) {
  cluster cluster;
  std::string received;
  cursus::consumer made(cluster.settings());
  made.on_assigned([&](auto &) { received += "a"; });
  made.on_revoked([&](auto &) { received += "r"; });
  cursus::consumer consumer = std::move(made);
  consumer.on_assigned([&](auto &) { received += "b"; });
  consumer.start(time_limit);
  consumer.dispatch();
  consumer.on_revoked(nullptr);
  consumer.close();
  EQUAL(received, "b");
}

TEST(log_callback_runs_on_the_waiting_thread) {
  cluster cluster;
  std::string received;
  const auto here = std::this_thread::get_id();
  FAILS(CURSUS_ERR_INVALID_ARGUMENT, "error, warn, info, debug", cursus::log("loud", [](auto, auto) {}));
  cursus::log("info", [&](auto level, auto message) {
    CHECK(std::this_thread::get_id() == here);
    received += std::string(level) + " " + std::string(message) + "\n";
  });
  for (std::uint32_t broker = 0; broker < 3; broker++) cursus::check(cursus_embedded_kill_broker(cluster, broker));
  cursus::consumer consumer(cluster.settings());
  const auto fd = event_of(consumer);
  CHECK(readable(fd, time_limit));
  // No records arrive, so only log messages signal the descriptor. A non-blocking call delivers them.
  while (received.find("warn ") == std::string::npos) {
    CHECK(readable(fd, time_limit));
    CHECK(consumer.poll(0s).empty());
  }
  CHECK(received.find("group=g") != std::string::npos);
  cursus::log("info", nullptr);
  received.clear();
  consumer.close(100ms);
  EQUAL(received, "");
}
