// Forks and process exit with an open consumer.

#include <sys/wait.h>
#include <unistd.h>

#include <thread>

#include "fork.hpp"

TEST(in_a_fork_inherited_consumers_fail_and_new_ones_work) {
  cluster cluster(1);
  cluster.fill(10);
  cursus::settings settings = cluster.settings();
  cursus::consumer consumer(settings);
  const cursus::batch batch = polled(consumer);
  const int code = forked([&] {
    FAILS(CURSUS_ERR_FORKED, "create a new one in the child", (void)consumer.poll(time_limit));
    FAILS(CURSUS_ERR_FORKED, "", consumer.commit(batch));
    FAILS(CURSUS_ERR_FORKED, "", consumer.run([](auto &) {}));
    CHECK(!consumer.stop());
    FAILS(CURSUS_ERR_FORKED, "", consumer.close());
    EQUAL(consumer.state(), CURSUS_STATE_CLOSED);
    EQUAL(batch[0].value().size(), 10u);
    settings.set("group_id", "child");
    cursus::consumer own(settings);
    EQUAL(polled(own)[0].offset(), 0u);
  });
  EQUAL(code, 0);
  consumer.commit(batch, time_limit);
  EQUAL(consumer.committed(0, time_limit).value_or(0), batch.size());
}

/** Reads all ten records and leaves the consumer open. */
static void read(cursus::consumer &consumer) {
  for (std::size_t seen = 0; seen < 10;) {
    const cursus::batch batch = consumer.poll(time_limit);
    seen += batch.size();
    consumer.ack_batch(batch);
  }
}

TEST(a_consumer_that_outlives_main_commits_and_leaves_when_it_is_destroyed) {
  cluster cluster(1);
  cluster.fill(10);
  EQUAL(forked([&] {
          static cursus::consumer consumer(cluster.settings("static"));
          read(consumer);
        }),
        0);
  std::thread([&] {
    thread_local cursus::consumer consumer(cluster.settings("thread"));
    read(consumer);
  }).join();
  for (const char *group : {"static", "thread"}) {
    cursus::check(cursus_embedded_wait_for_members(cluster, group, 0, 1'000));
    EQUAL(cursus::consumer(cluster.settings(group)).committed(0, time_limit).value_or(0), 10u);
  }
}

TEST(the_destructor_of_a_global_can_use_the_whole_library) {
  cluster cluster(1);
  cluster.fill(10);
  struct global {
    cursus::settings settings;
    void use() const {
      const cursus::batch empty, copy(empty);
      CHECK(copy.empty() && empty.next_offsets().empty() && cursus::batch::join({empty, copy}).empty());
      cursus::consumer consumer(settings);
      consumer.on_revoked([](const auto &) { (void)cursus::batch().slice(0, 1); });
      CHECK(polled(consumer)[0].offset() == 0 && cursus_batch_count(empty.get()) == 0);
      consumer.commit(empty, time_limit);
      FAILS(CURSUS_ERR_INVALID_ARGUMENT, "for a batch of 0", consumer.close());
    }
    ~global() { use(); }
  };
  const int code = forked([&] {
    // Constructed before the library's statics, and therefore destroyed after them.
    static const global first{cluster.settings()};
    cursus::log("debug", [](auto, auto) {});
    first.use();
  });
  EQUAL(code, 0);
}

TEST(logging_works_in_a_fork) {
  cluster cluster;
  std::string received;
  cursus::log("info", [&](auto, auto message) { received += message; });
  cursus::consumer consumer(cluster.settings());
  consumer.start(time_limit);
  const int code = forked([&] {
    received.clear();
    cursus::consumer own(cluster.settings("child"));
    own.start(time_limit);
    own.dispatch();
    CHECK(received.find("group=child") != std::string::npos);
  });
  EQUAL(code, 0);
}

TEST(a_process_may_end_in_the_middle_of_anything) {
  cluster cluster;
  cluster.fill(100'000);
  for (const char *mode : {"auto", "polling", "streaming"}) {
    for (const auto after : {0ms, 1ms, 5ms, 20ms}) {
      const int code = forked([&] {
        cursus::settings settings = cluster.settings();
        settings.set("mode", mode);
        auto *consumer = new cursus::consumer(settings);
        std::thread([=] {
          while (true) consumer->commit_async(consumer->poll());
        }).detach();
        std::this_thread::sleep_for(after);
      });
      EQUAL(code, 0);
    }
  }
}

TEST(lost_brokers_do_not_kill_the_process) {
  cluster cluster;
  cluster.fill(100'000);
  for (const char *mode : {"auto", "polling", "streaming"}) {
    cursus::settings settings = cluster.settings(mode);
    settings.set("mode", mode);
    cursus::consumer consumer(settings);
    for (std::uint32_t round = 0; round < 6; round++) {
      consumer.ack_batch(consumer.poll_up_to(1, time_limit));
      cursus::check(cursus_embedded_kill_broker(cluster, round % 3));
      consumer.commit_all_async();
      cursus::check(cursus_embedded_restart_broker(cluster, round % 3));
    }
  }
}
