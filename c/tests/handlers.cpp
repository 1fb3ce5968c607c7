// Record and batch handlers: ordering, failures and cancellation.

#include <atomic>
#include <cstring>
#include <future>

#include "test.hpp"

struct rejected : std::runtime_error {
  using runtime_error::runtime_error;
};

/** Returns the exception of the given type that a call must throw. */
template <class Exception>
static Exception thrown(const std::function<void()> &body) {
  try {
    body();
  } catch (const Exception &exception) {
    return exception;
  }
  fail(__FILE__, __LINE__, "the call should have failed");
}

template <class Exception>
static Exception thrown(std::exception_ptr cause) {
  return thrown<Exception>([&] { std::rethrow_exception(cause); });
}

static cursus::run_options with_retries(std::uint32_t count) {
  cursus::run_options options;
  options.max_retries = count;
  options.retry_backoff = 1ms;
  return options;
}

static cursus_code_t awaited_cancellation(const cursus::call &call) {
  CHECK(call.wait_for_cancellation(time_limit));
  return call.cancellation_reason();
}

using writer = cursus::unique<cursus_embedded_writer_t, cursus_embedded_writer_free>;

static writer new_writer(const cluster &cluster) {
  cursus_embedded_writer_t *created = nullptr;
  cursus::check(cursus_embedded_writer_new(cluster.brokers(), "writer", 20'000, &created));
  return writer(created);
}

static void send(const writer &to, const char *topic, std::string_view key, std::string_view value) {
  const auto bytes = [](std::string_view text) { return reinterpret_cast<const std::uint8_t *>(text.data()); };
  cursus::check(cursus_embedded_writer_send(to.get(), topic, CURSUS_EMBEDDED_ALL, bytes(key), key.size(), bytes(value),
                                            value.size()));
}

TEST(blocked_key_holds_up_only_its_own_records) {
  cluster cluster(1);
  const auto producer = new_writer(cluster);
  for (const char *key : {"a", "a", "b", "b"}) send(producer, "t", key, "value");
  cursus::consumer consumer(cluster.settings());
  cursus::run_options options;
  options.ordering = cursus::ordering::key;
  std::promise<void> other_key_done;
  std::string order;
  consumer.run(
      [&](const cursus::record &record) {
        if (record.offset() == 0) other_key_done.get_future().wait();
        order += shown(record.offset());
        if (record.offset() == 3) other_key_done.set_value();
        if (record.offset() == 1) consumer.stop();
      },
      options);
  EQUAL(order, "2301");
  EQUAL(cluster.committed(), 4u);
}

TEST(last_failure_carries_the_record_and_the_exception) {
  cluster cluster(1);
  cluster.fill(5);
  cursus::consumer consumer(cluster.settings());
  const auto handle = [](const cursus::record &record, const cursus::call &call) {
    EQUAL(call.batch()[0].offset(), record.offset());
    if (record.offset() == 2) throw rejected("attempt " + shown(call.attempt()));
  };
  const auto error = thrown<cursus::handler_failed_error>([&] { consumer.run(handle, with_retries(2)); });
  EQUAL(error.records()[0].offset(), 2u);
  EQUAL(error.attempts(), 3u);
  EQUAL(shown(thrown<rejected>(error.cause()).what()), "attempt 3");
  CHECK(std::strstr(error.what(), "attempt 3"));
  const auto second = thrown<cursus::handler_failed_error>(
      [&] { consumer.run(handle, with_retries(0), [](auto &, auto) { throw 7; }); });
  EQUAL(thrown<int>(second.cause()), 7);
  EQUAL(shown(thrown<rejected>(second.handler_cause()).what()), "attempt 1");
  CONTAINS(second.what(), "The handler's error: rejected: attempt 1");
  CHECK(error.handler_cause() == error.cause());
  EQUAL(polled(consumer)[0].offset(), 2u);
  consumer.close();
  EQUAL(cluster.committed(), 2u);
}

TEST(failure_callback_sends_a_binary_record_to_a_dead_letter_topic) {
  for (const auto version : {1, 2}) {
    cluster cluster(1, version);
    cursus::check(cursus_embedded_create_topic(cluster, "dead", 1));
    const std::string binary(" \0\xff\n", 4);
    const auto producer = new_writer(cluster);
    send(producer, "t", "key", binary);
    cursus::consumer consumer(cluster.settings());
    consumer.run([](auto &) { throw rejected("not JSON"); }, with_retries(1),
                 [&](const cursus::record &record, std::exception_ptr cause, const cursus::call &call) {
                   EQUAL(thrown<rejected>(cause).what() + shown(call.attempt()), "not JSON2");
                   send(producer, "dead", record.key(), record.value());
                   consumer.stop();
                 });
    EQUAL(cluster.committed(), 1u);
    cursus::consumer dead(cluster.settings("other").set("topic", "dead"));
    EQUAL(polled(dead)[0].value(), binary);
  }
}

TEST(a_classification_applies_only_to_its_own_call) {
  cluster cluster(1);
  cluster.fill(2);
  cursus::consumer consumer(cluster.settings());
  std::string attempts;
  consumer.run(
      [](const cursus::record &record) {
        if (record.offset() == 0) throw cursus::permanent_error("malformed");
        throw rejected("busy");
      },
      with_retries(2),
      [&](const cursus::record &record, std::exception_ptr cause, const cursus::call &call) {
        attempts += thrown<std::runtime_error>(cause).what() + shown(call.attempt());
        if (record.offset() == 1) consumer.stop();
      });
  EQUAL(attempts, "malformed1busy3");
}

TEST(exceptions_wait_for_their_turn_and_are_freed_when_the_run_ends) {
  struct counted {
    std::uint64_t offset;
    std::shared_ptr<int> count;
  };
  cluster cluster(1);
  cluster.fill(100);
  cursus::consumer consumer(cluster.settings());
  auto options = with_retries(1);
  options.ordering = cursus::ordering::none;
  options.max_consecutive_failures = 50;
  const auto count = std::make_shared<int>();
  std::uint64_t reported = 0;
  cursus::runner<cursus::record> runner(
      consumer,
      [&](const cursus::record &record, const cursus::call &call) {
        if (record.offset() == 0 && call.attempt() == 1) throw cursus::retry_after_error(100ms, "later");
        throw counted{record.offset(), count};
      },
      options,
      [&](const cursus::record &, std::exception_ptr cause) { EQUAL(thrown<counted>(cause).offset, reported++); });
  const auto error = thrown<cursus::handler_failed_error>([&] { runner.work(); });
  EQUAL(thrown<counted>(error.cause()).offset, 50u);
  EQUAL(reported, 50u);
  EQUAL(count.use_count(), 2);
}

TEST(an_unusable_delay_selects_the_backoff) {
  using limits = std::numeric_limits<double>;
  const double delays[] = {-5, limits::quiet_NaN(), limits::infinity()};
  cluster cluster(1);
  cluster.fill(6);
  cursus::consumer consumer(cluster.settings().set("stop_at_end", true));
  auto options = with_retries(1);
  options.retry_backoff = 40ms;
  std::map<std::uint64_t, std::chrono::steady_clock::time_point> failed_at;
  consumer.run(
      [&](const cursus::record &record, const cursus::call &call) {
        const auto now = std::chrono::steady_clock::now();
        const bool is_outage = record.offset() < 3;
        if (failed_at.emplace(record.offset(), now).second) {
          const std::chrono::duration<double> delay(delays[record.offset() % 3]);
          if (is_outage) throw cursus::unavailable_error("busy", delay);
          throw cursus::retry_after_error(delay, "early");
        }
        CHECK(now - failed_at[record.offset()] >= 20ms);
        EQUAL(call.attempt(), is_outage ? 1u : 2u);
        EQUAL(call.waited() > 0ms, is_outage);
      },
      options);
  EQUAL(failed_at.size(), 6u);
}

TEST(predicates_match_exception_types) {
  cluster cluster(1);
  cluster.fill(1);
  cursus::consumer consumer(cluster.settings());
  auto options = with_retries(5);
  options.unavailable_on = cursus::is_any_of<std::bad_alloc, rejected>;
  options.permanent_on = cursus::is_any_of<std::logic_error>;
  std::string attempts;
  const auto handle = [&](const cursus::record &, const cursus::call &call) {
    attempts += shown(call.attempt());
    if (attempts.size() == 1) throw rejected("down");
    if (attempts.size() == 2) throw cursus::retry_after_error(-1ms, "early");
    if (attempts.size() == 3) throw std::runtime_error("busy");
    throw std::invalid_argument("malformed");
  };
  FAILS(CURSUS_ERR_HANDLER_FAILED, "malformed", consumer.run(handle, options));
  EQUAL(attempts, "1123");
}

TEST(predicate_exception_ends_the_run_and_gives_up_on_nothing) {
  cluster cluster(1);
  cluster.fill(1);
  cursus::consumer consumer(cluster.settings());
  cursus::run_options options;
  options.unavailable_on = [](const std::exception &) -> bool { throw rejected("cannot classify"); };
  thrown<rejected>([&] {
    consumer.run([](const cursus::record &) { throw std::runtime_error("down"); }, options,
                 [](const cursus::record &, std::exception_ptr) { CHECK(false); });
  });
  EQUAL(polled(consumer)[0].offset(), 0u);
}

TEST(predicate_exception_on_a_nested_cause_is_no_match) {
  cluster cluster(1);
  cluster.fill(1);
  cursus::consumer consumer(cluster.settings());
  auto options = with_retries(1);
  options.unavailable_on = [](const std::exception &error) {
    return *dynamic_cast<const rejected &>(error).what() == 0;
  };
  options.permanent_on = options.unavailable_on;
  std::string attempts;
  const auto handle = [&](const cursus::record &, const cursus::call &call) {
    attempts += shown(call.attempt());
    if (attempts.size() == 3) return CHECK(consumer.stop());
    try {
      try {
        if (attempts.size() == 2) throw cursus::unavailable_error("down");
        throw std::invalid_argument("stoi");
      } catch (...) {
        std::throw_with_nested(std::logic_error("unexpected"));
      }
    } catch (...) {
      std::throw_with_nested(rejected("not saved"));
    }
  };
  consumer.run(handle, options);
  // The search went on past the unexpected cause and found the outage, so the second call spent no attempt.
  EQUAL(attempts, "122");
}

static void fail_in_three_ways(const cursus::record &record, const cursus::call &call) {
  if (record.offset() == 0) throw cursus::permanent_error("malformed");
  if (record.offset() == 1) cursus_call_set_location(call.get(), "src/orders.c", 12, nullptr);
  throw rejected("busy");
}

TEST(each_kind_of_failure_is_logged_with_its_location) {
  cluster cluster(1);
  cluster.fill(6);
  static std::string log;
  cursus::log("warn", [](auto, auto message) { log += std::string(message) + "|"; });
  cursus::consumer consumer(cluster.settings());
  cursus::runner<cursus::record>(consumer, fail_in_three_ways, with_retries(0),
                                 [&](const cursus::record &record, std::exception_ptr) {
                                   if (record.offset() == 5) consumer.stop();
                                 })
      .work();
  consumer.close();
  CONTAINS(log, "malformed\n    handlers.cpp:");
  CONTAINS(log, " in fail_in_three_ways|");
  CONTAINS(log, "busy\n    orders.c:12|");
  CONTAINS(log, "offset 2 of t-0, on attempt 1: rejected: busy|");
  CONTAINS(log, "unlogged failed calls in the last 10s: 3");
}

TEST(handler_timeout_cancels_the_call_and_is_the_cause) {
  cluster cluster(1);
  cluster.fill(1);
  cursus::consumer consumer(cluster.settings());
  auto options = with_retries(1);
  options.handler_timeout = 50ms;
  // The only thread is inside the handler when the timeout expires.
  cursus::runner<cursus::record> runner(
      consumer, [](auto &, auto &call) { EQUAL(awaited_cancellation(call), CURSUS_ERR_TIMED_OUT); }, options);
  const auto error = thrown<cursus::handler_failed_error>([&] { runner.work(); });
  EQUAL(error.attempts(), 2u);
  CHECK(std::strstr(thrown<cursus::timed_out_error>(error.cause()).what(), "handler_timeout"));
}

TEST(lost_partition_cancels_its_handler_and_is_handled_again) {
  cluster cluster(1);
  cluster.fill(1);
  cursus::consumer consumer(cluster.settings().set("heartbeat_interval_ms", 50));
  std::atomic<int> calls = 0;
  consumer.run([&](auto &, const cursus::call &call) {
    CHECK(!call.wait_for_cancellation(0s) && call.cancellation_reason() == CURSUS_OK);
    if (++calls == 2) return CHECK(consumer.stop());
    cursus::check(
        cursus_embedded_expire_member(cluster, "g", cursus_group_metadata_member(consumer.group_metadata().get())));
    EQUAL(awaited_cancellation(call), CURSUS_ERR_REBALANCING);
  });
  EQUAL(calls.load(), 2);
  EQUAL(cluster.committed(), 1u);
}

TEST(other_threads_return_without_a_stuck_handler) {
  cluster cluster(1);
  cluster.fill(1);
  cursus::consumer consumer(cluster.settings());
  std::promise<void> entered, released;
  cursus::runner<cursus::record> runner(consumer, [&](auto &, auto &call) {
    entered.set_value();
    released.get_future().wait();
    CHECK(call.is_cancelled());
    EQUAL(call.cancellation_reason(), CURSUS_ERR_CLOSED);
  });
  std::thread stuck([&] { runner.work(); });
  entered.get_future().wait();
  consumer.stop(100ms);
  runner.work();
  released.set_value();
  stuck.join();
  EQUAL(cluster.committed(), 0u);
}

TEST(one_busy_thread_serves_every_partition_and_the_callbacks) {
  cluster cluster(2);
  cluster.fill(100'000);
  cursus::check(cursus_embedded_create_topic(cluster, "u", 1));
  cursus::consumer consumer(cluster.settings().set("group_template", "{group}.{topic}"));
  int handled[2] = {};
  bool is_subscribed = false;
  consumer.on_assigned([&](auto &partitions) {
    if (partitions.at(0).topic == "u") consumer.stop();
  });
  cursus::runner<cursus::record>(consumer, [&](const cursus::record &record, auto &call) {
    CHECK(++handled[record.partition()] < 20'000);
    call.wait_for_cancellation(1ms);
    if (handled[0] && handled[1] && !std::exchange(is_subscribed, true)) consumer.subscribe({"t", "u"});
  }).work();
  CHECK(is_subscribed);
}

TEST(callback_exception_or_abort_ends_the_run_and_loses_no_record) {
  cluster cluster(1);
  cluster.fill(3);
  cursus::consumer consumer(cluster.settings());
  consumer.on_assigned([](auto &) { throw rejected("no database"); });
  thrown<rejected>([&] { consumer.run([](auto &) { CHECK(false); }); });
  consumer.on_assigned([](auto &) {});
  cursus::runner<cursus::record> runner(consumer, [&](const cursus::record &record) {
    if (record.offset() == 1) runner.abort();
  });
  FAILS(CURSUS_ERR_INVALID_STATE, "", (void)consumer.poll(0s));
  FAILS(CURSUS_ERR_INVALID_STATE, "", runner.work());
  EQUAL(polled(consumer)[0].offset(), 1u);
}

TEST(batches_are_limited_by_size_or_time) {
  cluster cluster(1);
  cluster.fill(10);
  cursus::consumer handling(cluster.settings()), looping(cluster.settings("other"));
  std::string sizes;
  const auto count = [&](cursus::consumer &consumer, const cursus::batch &batch) {
    sizes += shown(batch.size());
    if (batch[batch.size() - 1].offset() == 9) consumer.stop();
  };
  auto options = with_retries(0);
  options.split_on_failure = false;
  options.max_records = 4;
  options.max_wait = 1s;
  handling.run_batches([](auto &) { throw rejected("batch"); }, options,
                       [&](auto &batch, auto) { count(handling, batch); });
  for (const auto &batch : looping.batches(3, 1s)) {
    count(looping, batch);
    looping.ack_batch(batch);
  }
  EQUAL(sizes, "4423331");
  EQUAL(cluster.committed(), 10u);
}

TEST(c_handler_failure_reaches_every_thread_and_frees_each_payload_once) {
  cluster cluster(1);
  cluster.fill(1);
  cursus::consumer consumer(cluster.settings());
  std::atomic<int> freed = 0;
  const auto handle = [](const cursus_record_t *, cursus_call_t *call, void *counter) {
    return cursus_call_fail_with(call, "bad \xff", counter,
                                 [](void *payload) { ++*static_cast<std::atomic<int> *>(payload); });
  };
  cursus_run_options_t *options = cursus_run_options_new();
  cursus_run_options_set_max_retries(options, 1);
  cursus_run_t *run = nullptr;
  cursus::check(cursus_run_new(consumer.get(), options, handle, nullptr, &freed, &run));
  cursus_run_options_free(options);
  auto other = std::async(std::launch::async, cursus_run_work, run);
  cursus_error_t *errors[] = {cursus_run_work(run), other.get(), nullptr};
  errors[2] = cursus_error_copy(errors[0]);
  cursus_run_free(run);
  for (auto *error : errors) {
    EQUAL(freed.load(), 1);
    EQUAL(cursus_batch_count(cursus_error_records(error)), 1u);
    CHECK(cursus_error_payload(cursus_error_cause(error)) == &freed);
    const auto cause = thrown<cursus::handler_failed_error>([&] { cursus::check(error); }).cause();
    EQUAL(shown(thrown<cursus::error>(cause).what()), "bad \xef\xbf\xbd");
  }
  EQUAL(freed.load(), 2);
}

TEST(a_later_setter_replaces_an_invalid_run_option) {
  cluster cluster(1);
  cursus::consumer consumer(cluster.settings());
  const cursus::unique<cursus_run_options_t, cursus_run_options_free> options(cursus_run_options_new());
  cursus_run_options_set_ordering(options.get(), "keys");
  cursus_run_options_set_ordering(options.get(), nullptr);
  cursus_run_options_set_handler_timeout_ms(options.get(), -2);
  cursus_run_options_set_handler_timeout_ms(options.get(), CURSUS_WAIT_FOREVER);
  const auto handle = [](const cursus_batch_t *, cursus_call_t *, void *) { return true; };
  cursus_run_t *run;
  cursus::check(cursus_run_new_batches(consumer.get(), options.get(), handle, nullptr, nullptr, &run));
  CHECK(run);
  cursus_run_free(run);
}

TEST(invalid_run_options_are_rejected_by_name) {
  cluster cluster(1);
  cursus::consumer consumer(cluster.settings());
  const auto rejects = [&](const char *message, auto set, auto value) {
    const cursus::unique<cursus_run_options_t, cursus_run_options_free> options(cursus_run_options_new());
    set(options.get(), value);
    const auto handle = [](const cursus_batch_t *, cursus_call_t *, void *) { return true; };
    cursus_run_t *run;
    FAILS(CURSUS_ERR_INVALID_ARGUMENT, message,
          cursus::check(cursus_run_new_batches(consumer.get(), options.get(), handle, nullptr, nullptr, &run)));
    CHECK(!run);
  };
  rejects("concurrency=0", cursus_run_options_set_concurrency, 0);
  rejects("ordering=\"keys\"", cursus_run_options_set_ordering, "keys");
  rejects(" retry_backoff_ms=-2", cursus_run_options_set_retry_backoff_ms, -2);
  rejects("max_retry_backoff_ms=-2", cursus_run_options_set_max_retry_backoff_ms, -2);
  rejects("handler_timeout", cursus_run_options_set_handler_timeout_ms, 0);
  rejects("max_pending=0", cursus_run_options_set_max_pending, 0);
  rejects("dead_letter_topic is not accepted", cursus_run_options_set_dead_letter_topic, "dead letters");
  rejects("wildcard", cursus_run_options_set_dead_letter_topic, "dead.*");
  rejects("1 or more", cursus_run_options_set_max_records, 0);
  rejects("max_wait_ms=-2", cursus_run_options_set_max_wait_ms, -2);
  FAILS(CURSUS_ERR_INVALID_ARGUMENT, "handler is NULL", consumer.run(nullptr));
  FAILS(CURSUS_ERR_INVALID_ARGUMENT, "1 or more", (void)consumer.batches(0));
}

TEST(move_only_callables_are_accepted) {
  cluster cluster(1);
  cluster.fill(1);
  cursus::consumer consumer(cluster.settings());
  cursus::run_options options;
  options.unavailable_on = [calls = std::make_unique<int>()](const std::exception &) { return ++*calls == 1; };
  options.permanent_on = std::function<bool(const std::exception &)>();
  CHECK(!options.permanent_on);
  options.permanent_on = [answers = std::vector<std::unique_ptr<bool>>(1)](auto &) { return !answers.empty(); };
  consumer.run(
      [calls = std::make_unique<int>()](const cursus::record &) mutable { throw rejected(shown(++*calls)); }, options,
      [&, expected = std::make_unique<std::string>("2")](auto &, std::exception_ptr cause, const cursus::call &) {
        EQUAL(thrown<rejected>(cause).what(), *expected);
        consumer.stop();
      });
  EQUAL(cluster.committed(), 1u);
}

/** A callable for every kind of handler, which numbers its own calls and then fails. */
struct counter {
  std::string *numbers;
  int calls = 0;

  void operator()(const cursus::record &) { count(); }
  void operator()(const cursus::batch &) { count(); }
  void operator()(const cursus::record &, std::exception_ptr, const cursus::call &) { count(); }

  void count() {
    *numbers += shown(++calls);
    throw rejected("counted");
  }
};

TEST(copies_of_a_handler_or_failure_callback_are_independent) {
  cluster cluster(1);
  cluster.fill(1);
  cursus::consumer consumer(cluster.settings());
  std::string numbers;
  const cursus::handler<cursus::record> for_records = counter{&numbers};
  const cursus::handler<cursus::batch> for_batches = counter{&numbers};
  const cursus::failure_callback<cursus::record> on_failure = counter{&numbers};
  const std::function<void()> runs[] = {
      [&] { consumer.run(for_records); },
      [&] { consumer.run_batches(for_batches); },
      [&] { consumer.run([](auto &) { throw rejected("bad"); }, {}, on_failure); },
      [&] { cursus::runner<cursus::record>(consumer, for_records).work(); },
  };
  for (const auto &run : runs) {
    FAILS(CURSUS_ERR_HANDLER_FAILED, "counted", run());
    FAILS(CURSUS_ERR_HANDLER_FAILED, "counted", run());
  }
  EQUAL(numbers, "11111111");
}

TEST(copies_of_a_mutable_predicate_are_independent) {
  cursus::run_options first;
  first.unavailable_on = [calls = 0](const std::exception &) mutable { return ++calls == 1; };
  const cursus::run_options second = first;
  CHECK(first.unavailable_on(rejected("down")));
  CHECK(second.unavailable_on(rejected("down")));
}

TEST(a_run_accepts_callables_that_only_claim_to_be_copyable) {
  cluster cluster(1);
  cluster.fill(1);
  cursus::consumer consumer(cluster.settings());
  const auto failing = [](const char *name) {
    return [name, pool = std::vector<std::unique_ptr<int>>(2)](auto &, auto) mutable {
      throw rejected(name + shown(pool.size()));
    };
  };
  FAILS(CURSUS_ERR_HANDLER_FAILED, "report2", consumer.run(failing("handle"), {}, failing("report")));
  FAILS(CURSUS_ERR_HANDLER_FAILED, "report2", consumer.run_batches(failing("handle"), {}, failing("report")));
  cursus::runner<cursus::record> runner(consumer, failing("handle"), {}, failing("report"));
  FAILS(CURSUS_ERR_HANDLER_FAILED, "handle2", runner.work());
}

TEST(a_run_converts_the_callers_own_object_to_a_handler) {
  struct service {
    std::unique_ptr<int> handled = std::make_unique<int>();
    operator cursus::handler<cursus::record>() {
      return [this](const cursus::record &) { ++*handled; };
    }
  };
  cluster cluster(1);
  cluster.fill(3);
  cursus::consumer consumer(cluster.settings().set("stop_at_end", true));
  service own;
  consumer.run(own);
  EQUAL(*own.handled, 3);
}

TEST(a_null_function_stays_null) {
  cluster cluster(1);
  cluster.fill(1);
  cursus::consumer consumer(cluster.settings());
  void (*const no_function)(const cursus::record &) = nullptr;
  FAILS(CURSUS_ERR_INVALID_ARGUMENT, "handler is NULL", consumer.run(no_function));
  FAILS(CURSUS_ERR_INVALID_ARGUMENT, "handler is NULL", consumer.run(cursus::handler<cursus::record>()));
  const auto handle = [](const cursus::record &) { throw rejected("bad"); };
  const std::function<void(const cursus::record &, std::exception_ptr)> no_callback;
  FAILS(CURSUS_ERR_HANDLER_FAILED, "bad", consumer.run(handle, {}, no_callback));
  FAILS(CURSUS_ERR_HANDLER_FAILED, "bad", consumer.run(handle, {}, cursus::failure_callback<cursus::record>()));
  FAILS(CURSUS_ERR_HANDLER_FAILED, "bad", consumer.run(handle, {}, {}));
}
