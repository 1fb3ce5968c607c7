// The graceful stop, mostly from signal handlers.

#include <pthread.h>
#include <signal.h>
#include <unistd.h>

#include <atomic>
#include <cerrno>
#include <future>
#include <thread>

#include "test.hpp"

static void stop_on_sigterm(cursus::consumer &consumer) {
  static std::atomic<cursus::consumer *> target;
  target = &consumer;
  signal(SIGTERM, [](int) {
    // Each call shortens the timeout, so that none can be skipped.
    static std::atomic<int> timeout_ms = 100'000'000;
    const int before = errno;
    if (!target.load()->stop(std::chrono::milliseconds(--timeout_ms)) || errno != before) _exit(3);
  });
}

TEST(signal_during_a_record_commits_it_and_delivers_no_other) {
  for (const std::string style : {"run", "records", "poll"}) {
    cluster cluster(1);
    cluster.fill(100);
    cursus::consumer consumer(cluster.settings());
    stop_on_sigterm(consumer);
    int handled = 0;
    const auto process = [&](const cursus::record &) {
      if (++handled == 5) raise(SIGTERM);
    };
    if (style == "run") {
      consumer.run(process);
    } else if (style == "records") {
      auto records = consumer.records();
      for (const auto &record : records) {
        process(record);
        records.ack();
      }
    } else {
      const auto poll_one = [&] {
        const cursus::batch batch = consumer.poll_up_to(1);
        process(batch[0]);
        consumer.ack_batch(batch);
      };
      FAILS(CURSUS_ERR_CLOSED, "", for (;;) poll_one());
      consumer.close();
    }
    EQUAL(handled, 5);
    EQUAL(cluster.committed(), 5u);
  }
}

TEST(signal_ends_an_idle_run_or_loop) {
  for (const bool is_run : {true, false}) {
    cluster cluster(1);
    cursus::consumer consumer(cluster.settings());
    stop_on_sigterm(consumer);
    std::thread sender([&] {
      cursus::check(cursus_embedded_wait_for_members(cluster, "g", 1, 20'000));
      consumer.start(time_limit);
      kill(getpid(), SIGTERM);
    });
    if (is_run) consumer.run([](auto &) { CHECK(false); });
    for (const auto &record : consumer.records()) CHECK(!record.get());
    sender.join();
    EQUAL(consumer.state(), CURSUS_STATE_CLOSED);
  }
}

TEST(signals_can_interrupt_calls_that_hold_locks_or_allocate) {
  cluster cluster(1);
  cluster.fill(1);
  cursus::consumer consumer(cluster.settings());
  // The stop waits for the next poll, so the consumer stays open meanwhile.
  const cursus::batch batch = polled(consumer);
  stop_on_sigterm(consumer);
  std::atomic<bool> is_done = false;
  std::thread sender([&, receiver = pthread_self()] {
    for (int i = 0; i < 2'000; i++, usleep(10)) pthread_kill(receiver, SIGTERM);
    is_done = true;
  });
  while (!is_done) EQUAL(cursus_stats_records(consumer.stats().get()), 1u);
  sender.join();
  consumer.ack_batch(batch);
  FAILS(CURSUS_ERR_CLOSED, "", (void)consumer.poll());
  consumer.close();
  EQUAL(cluster.committed(), 1u);
}

TEST(stop_needs_no_further_call_and_a_later_run_ends_normally) {
  cluster cluster(1);
  cluster.fill(1);
  cursus::consumer consumer(cluster.settings());
  consumer.start(time_limit);
  CHECK(!cursus_consumer_stop(consumer.get(), -2) && !cursus_consumer_stop(nullptr, 0));
  CHECK(consumer.stop(cursus::forever));
  cursus::check(cursus_embedded_wait_for_members(cluster, "g", 0, 20'000));
  consumer.run([](auto &) { CHECK(false); });
  EQUAL(consumer.state(), CURSUS_STATE_CLOSED);
}

TEST(close_after_stop_does_not_wait_for_its_own_handler) {
  cluster cluster(1);
  cluster.fill(2);
  cursus::consumer consumer(cluster.settings());
  consumer.run([&](const cursus::record &record) {
    if (record.offset() == 0) return;
    consumer.stop(std::chrono::hours(1));
    consumer.close(std::chrono::hours(1));
  });
  EQUAL(cluster.committed(), 1u);
}

TEST(a_handler_that_stops_and_closes_another_consumer_lets_its_calls_finish) {
  cluster cluster(1);
  cluster.fill(1);
  cursus::consumer other(cluster.settings()), own(cluster.settings("own").set("stop_at_end", true));
  std::promise<void> started, closing;
  std::thread running([&] {
    other.run([&](const cursus::record &, const cursus::call &call) {
      started.set_value();
      closing.get_future().wait();
      CHECK(!call.wait_for_cancellation(300ms));
    });
  });
  started.get_future().wait();
  own.run([&](const cursus::record &) {
    other.stop();
    closing.set_value();
    other.close();
  });
  running.join();
  EQUAL(cluster.committed(), 1u);
}

TEST(a_job_whose_final_flush_throws_has_not_reached_the_end) {
  for (const bool is_run : {false, true}) {
    for (const bool throws : {false, true}) {
      cluster cluster(1);
      cluster.fill(3);
      cursus::consumer job(cluster.settings().set("stop_at_end", true));
      job.on_revoked([throws](const auto &) {
        if (throws) throw std::domain_error("the sink is down");
      });
      try {
        if (is_run) {
          job.run([](const cursus::record &) {});
        } else {
          for (const auto &batch : job.batches()) job.ack_batch(batch);
        }
        CHECK(!throws);
      } catch (const std::domain_error &) {
        job.close();
      }
      EQUAL(job.reached_end(), !throws);
    }
  }
}

TEST(a_broker_error_that_closes_the_consumer_is_fatal) {
  cluster cluster(1);
  cluster.fill(3);
  cursus::check(cursus_embedded_fail_next(cluster, "BATCH_COMMIT", 1000, "coordinator_error"));
  cursus::consumer job(cluster.settings().set("stop_at_end", true));
  bool is_fatal = false;
  try {
    job.run([](const cursus::record &) {});
  } catch (const cursus::error &error) {
    is_fatal = error.code() == CURSUS_ERR_BROKER && error.is_fatal();
  }
  CHECK(is_fatal);
}

TEST(stop_passes_on_a_batch_that_is_filling) {
  cluster cluster(1);
  cluster.fill(6);
  cursus::consumer consumer(cluster.settings());
  std::string sizes;
  std::future<void> stopper;
  for (const auto &batch : consumer.batches(4, 1h)) {
    sizes += shown(batch.size());
    consumer.ack_batch(batch);
    if (stopper.valid()) continue;
    stopper = std::async(std::launch::async, [&] {
      // By then, the loop waits for its next batch.
      std::this_thread::sleep_for(300ms);
      consumer.stop();
    });
  }
  EQUAL(sizes, "42");
  EQUAL(cluster.committed(), 6u);
}
