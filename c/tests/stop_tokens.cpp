// `std::stop_token` for a run and for a call, and the C callback behind the latter.

#include <atomic>
#include <condition_variable>
#include <future>
#include <thread>

#include "test.hpp"

/** Waits as a library that takes a token would. Returns true if a stop was requested. */
static bool await_stop_request(const std::stop_token &token) {
  std::mutex mutex;
  std::unique_lock lock(mutex);
  std::condition_variable_any().wait_for(lock, token, time_limit, [] { return false; });
  return token.stop_requested();
}

TEST(a_jthread_stops_its_run_which_commits_the_current_record) {
  cluster cluster(1);
  cluster.fill(100);
  cursus::consumer consumer(cluster.settings());
  std::promise<void> reached_fifth;
  std::uint64_t handled = 0;
  {
    const std::jthread service([&](std::stop_token token) {
      const auto process = [&](const cursus::record &, const cursus::call &call) {
        if (++handled != 5) return;
        reached_fifth.set_value();
        CHECK(await_stop_request(token));
        CHECK(!call.stop_token().stop_requested());
      };
      consumer.run(process, {.stop_token = token});
    });
    reached_fifth.get_future().wait();
  }
  CHECK(handled >= 5);
  EQUAL(cluster.committed(), handled);
  EQUAL(consumer.state(), CURSUS_STATE_CLOSED);
}

TEST(a_run_whose_token_is_already_stopped_handles_nothing) {
  cluster cluster(1);
  cluster.fill(10);
  cursus::consumer consumer(cluster.settings());
  std::stop_source source;
  source.request_stop();
  consumer.run_batches([](const cursus::batch &) { CHECK(false); }, {.stop_token = source.get_token()});
  EQUAL(consumer.state(), CURSUS_STATE_CLOSED);
}

TEST(the_token_of_a_run_that_has_ended_stops_nothing) {
  cluster cluster(1);
  cluster.fill(1);
  cursus::consumer consumer(cluster.settings());
  std::stop_source source;
  const auto reject = [](const cursus::record &) { throw cursus::permanent_error("bad"); };
  FAILS(CURSUS_ERR_HANDLER_FAILED, "bad", consumer.run(reject, {.stop_token = source.get_token()}));
  source.request_stop();
  EQUAL(polled(consumer).size(), 1u);
}

TEST(a_timeout_stops_the_token_of_only_that_call) {
  cluster cluster(1);
  cluster.fill(2);
  cursus::consumer consumer(cluster.settings().set("stop_at_end", true));
  std::vector<std::stop_token> tokens;
  const auto process = [&](const cursus::record &record, const cursus::call &call) {
    tokens.push_back(call.stop_token());
    CHECK(cursus::call(call).stop_token() == tokens.back());
    if (record.offset() == 1 && call.attempt() == 1) CHECK(await_stop_request(tokens.back()) && call.is_cancelled());
  };
  consumer.run(process, {.max_retries = 1, .retry_backoff = 1ms, .handler_timeout = 500ms});
  EQUAL(tokens.size(), 3u);
  CHECK(!tokens[0].stop_requested() && tokens[1].stop_requested() && !tokens[2].stop_requested());
  EQUAL(cluster.committed(), 2u);
}

TEST(an_abort_stops_the_token_even_if_no_thread_is_idle) {
  cluster cluster(1);
  cluster.fill(1);
  cursus::consumer consumer(cluster.settings());
  std::promise<void> waiting;
  cursus::runner<cursus::record> run(consumer, [&](const cursus::record &, const cursus::call &call) {
    const std::stop_token token = call.stop_token();
    waiting.set_value();
    CHECK(await_stop_request(token));
  });
  const std::jthread other([&] {
    waiting.get_future().wait();
    run.abort();
  });
  FAILS(CURSUS_ERR_INVALID_STATE, "abort", run.work());
}

TEST(freeing_a_cancellation_watch_waits_for_its_callback) {
  cluster cluster(1);
  cluster.fill(1);
  cursus::consumer consumer(cluster.settings());
  std::atomic<int> steps = 0;
  const auto slow_callback = [](void *data) {
    auto &count = *static_cast<std::atomic<int> *>(data);
    count++;
    count.notify_one();
    std::this_thread::sleep_for(100ms);
    count++;
  };
  cursus::runner<cursus::record> run(consumer, [&](const cursus::record &, const cursus::call &call) {
    cursus_cancellation_watch_t *freed, *watch;
    cursus::check(cursus_call_watch_cancellation(call.get(), [](void *) { CHECK(false); }, nullptr, &freed));
    cursus::check(cursus_call_watch_cancellation(call.get(), slow_callback, &steps, &watch));
    cursus_cancellation_watch_free(freed);
    run.abort();
    steps.wait(0);
    cursus_cancellation_watch_free(watch);
    EQUAL(steps.load(), 2);
  });
  FAILS(CURSUS_ERR_INVALID_STATE, "abort", run.work());
  EQUAL(steps.load(), 2);
}

TEST(a_test_call_has_a_stop_token) {
  const auto records = cursus::test_record("t", 0, 0, {});
  CHECK(!cursus::test_call(records).stop_token().stop_requested());
  CHECK(cursus::test_call(records, 1, true).stop_token().stop_requested());
}
