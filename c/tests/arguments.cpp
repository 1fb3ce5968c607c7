// Invalid arguments return a descriptive error and never crash.

#include <atomic>
#include <cmath>
#include <type_traits>

#include "test.hpp"

/** Calls a function with nothing but NULL and 0. */
template <class Returned, class... Arguments>
void call_with_nulls(const char *name, Returned (*function)(Arguments...)) {
  if constexpr (std::is_same_v<Returned, cursus_error_t *>) {
    const std::unique_ptr<cursus_error_t, void (*)(cursus_error_t *)> error(function(Arguments{}...),
                                                                            cursus_error_free);
    // NULL is a valid argument for these two.
    const std::string what(name);
    if (what == "cursus_log" || what == "cursus_error_copy") return CHECK(!error);
    if (cursus_error_code(error.get()) != CURSUS_ERR_INVALID_ARGUMENT) fail(name, 0, cursus_error_name(error.get()));
    if (std::string(cursus_error_message(error.get())).find(" is NULL") == std::string::npos) {
      fail(name, 0, cursus_error_message(error.get()));
    }
  } else if constexpr (std::is_same_v<Returned, cursus_embedded_error_t *>) {
    cursus_embedded_error_t *error = function(Arguments{}...);
    if (!error) fail(name, 0, "the call should have failed");
    cursus_embedded_error_free(error);
  } else if constexpr (std::is_same_v<Returned, cursus_settings_t *>) {
    cursus_settings_free(function());
  } else if constexpr (std::is_same_v<Returned, cursus_run_options_t *>) {
    cursus_run_options_free(function());
  } else {
    function(Arguments{}...);
  }
}

TEST(every_function_handles_null) {
#define FUNCTION(name) call_with_nulls(#name, name);
#include "functions.inc"
#undef FUNCTION
}

TEST(named_and_typed_setters_report_the_same_errors) {
  FAILS(CURSUS_ERR_INVALID_SETTING, "did you mean max_poll_records?", cursus::settings{{"max_poll_record", 1}});
  FAILS(CURSUS_ERR_INVALID_SETTING, "max_poll_records=\"many\" is not accepted: it must be a whole number from 1",
        cursus::settings{{"max_poll_records", "many"}});
  FAILS(CURSUS_ERR_INVALID_SETTING, "required settings are missing: brokers", cursus::consumer{cursus::settings{}});

  const auto kept = [](void (*set)(cursus_settings_t *)) {
    cursus::settings settings{{"brokers", "127.0.0.1:1"}, {"topic", "t"}};
    set(settings.get());
    // Setting another valid value must not clear the deferred error.
    cursus_settings_set_fetch_wait_ms(settings.get(), 7);
    cursus::consumer consumer(settings);
  };
  FAILS(CURSUS_ERR_INVALID_SETTING, "max_poll_records=0 is not accepted",
        kept([](auto *settings) { cursus_settings_set_max_poll_records(settings, 0); }));
  FAILS(CURSUS_ERR_INVALID_SETTING, "mode=\"fast\" is not accepted: it must be one of auto, polling, streaming",
        kept([](auto *settings) { cursus_settings_set_mode(settings, "fast"); }));
  FAILS(CURSUS_ERR_INVALID_SETTING, "topic is missing",
        kept([](auto *settings) { cursus_settings_set_topic(settings, nullptr); }));
  FAILS(CURSUS_ERR_INVALID_SETTING, "not UTF-8",
        kept([](auto *settings) { cursus_settings_set_topic(settings, "\xff"); }));
}

TEST(valid_value_clears_a_deferred_error) {
  cursus::settings settings{{"brokers", "127.0.0.1:1"}};
  cursus_settings_set_topic(settings.get(), "a b");
  FAILS(CURSUS_ERR_INVALID_SETTING, "topic", cursus::consumer{settings});
  cursus_settings_set_topic(settings.get(), "t");
  EQUAL(cursus::consumer(settings).state(), CURSUS_STATE_NEW);
}

TEST(invalid_timeouts_strings_and_offsets_are_rejected) {
  cluster cluster;
  cursus::consumer consumer(cluster.settings());
  FAILS(CURSUS_ERR_INVALID_ARGUMENT, "timeout_ms=-2", cursus::check(cursus_consumer_start(consumer.get(), -2)));
  FAILS(CURSUS_ERR_INVALID_ARGUMENT, "timeout_ms=-2", (void)consumer.poll(std::chrono::duration<double>(std::nan(""))));
  EQUAL(cursus::timeout(1us).milliseconds(), 1);
  EQUAL(cursus::timeout(std::chrono::duration<double>(INFINITY)).milliseconds(), CURSUS_WAIT_FOREVER);
  FAILS(CURSUS_ERR_INVALID_ARGUMENT, "topic is not UTF-8",
        cursus::check(cursus_consumer_seek(consumer.get(), "\xff", 0, 0)));
  // CURSUS_NO_OFFSET, which `committed` can return, is not a valid seek target.
  consumer.start(time_limit);
  FAILS(CURSUS_ERR_INVALID_ARGUMENT, "offset=18446744073709551615 is not accepted", consumer.seek(0, CURSUS_NO_OFFSET));
  FAILS(CURSUS_ERR_INVALID_ARGUMENT, "", consumer.commit_offsets({{0, CURSUS_NO_OFFSET}}));
  FAILS(CURSUS_ERR_INVALID_ARGUMENT, "offset=-2 is negative", consumer.seek(0, -2));
  FAILS(CURSUS_ERR_INVALID_ARGUMENT, "offset=-2 is negative", consumer.assign({cursus::partition(0, -2)}));
  FAILS(CURSUS_ERR_INVALID_ARGUMENT, "offset=-1001 is negative",
        consumer.commit_offsets({cursus::partition(0, -1001)}));
  FAILS(CURSUS_ERR_INVALID_ARGUMENT, "listed more than once", consumer.commit_offsets({{0, 1}, {0, 2}}));
  FAILS(CURSUS_ERR_INVALID_ARGUMENT, "partitions is NULL, but its count is 3",
        cursus::check(cursus_consumer_pause(consumer.get(), nullptr, 3)));
}

TEST(a_call_after_its_deadline_does_not_wait) {
  cluster cluster(1);
  cursus::consumer consumer(cluster.settings());
  consumer.start(time_limit);
  CHECK(consumer.poll(-1ms).empty() && consumer.poll_up_to(1, std::chrono::nanoseconds::min()).empty());

  const cursus::batch none;
  const cursus::timeout late = -1ms;
  const std::function<void()> calls[] = {
      [&] { consumer.start(late); },
      [&] { (void)consumer.batches(10, late); },
      [&] { consumer.commit(none, late); },
      [&] { consumer.commit_all(late); },
      [&] { consumer.commit_offsets({{0, 0}}, late); },
      [&] { consumer.commit_async(none, nullptr, late); },
      [&] { consumer.commit_all_async(nullptr, late); },
      [&] { consumer.commit_offsets_async({{0, 0}}, nullptr, late); },
      [&] { consumer.seek_to_beginning(late); },
      [&] { consumer.seek_to_beginning({0}, late); },
      [&] { consumer.seek_to_end(late); },
      [&] { consumer.seek_to_end({0}, late); },
      [&] { consumer.committed(0, late); },
      [&] { consumer.begin_offsets(late); },
      [&] { consumer.end_offsets(late); },
      [&] { consumer.partitions_for("t", late); },
      [&] { consumer.lag(late); },
      [&] { consumer.describe_group(late); },
  };
  for (const auto &call : calls) {
    try {
      call();
    } catch (const cursus::retryable_error &) {
      // The call has timed out, as it may with a limit of 0.
    }
  }

  CHECK(consumer.stop(late));
  FAILS(CURSUS_ERR_CLOSED, "", (void)consumer.poll(time_limit));
  cursus::consumer other(cluster.settings("other"));
  other.start(time_limit);
  other.close(late);
  EQUAL(other.state(), CURSUS_STATE_CLOSED);
}

TEST(a_timeout_can_be_atomic) {
  static_assert(sizeof(cursus::timeout) == 8);
  std::atomic<cursus::timeout> limit{cursus::forever};
  limit.store(5s);
  EQUAL(limit.load().milliseconds(), 5000);
  limit.store(-5s);
  EQUAL(limit.load().milliseconds(), -2);
}

TEST(a_negative_run_option_is_still_rejected) {
  cluster cluster(1);
  cursus::consumer consumer(cluster.settings());
  cursus::run_options options;
  options.retry_backoff = -1ms;
  FAILS(CURSUS_ERR_INVALID_ARGUMENT, "retry_backoff_ms=-2", consumer.run([](auto &) {}, options));
}

TEST(error_carries_the_broker_response) {
  cluster cluster(1);
  cluster.fill(1);
  cursus::settings settings = cluster.settings();
  settings.set("enable_auto_commit", false);
  cursus::consumer consumer(settings);
  const cursus::batch batch = polled(consumer);
  cursus::check(cursus_embedded_fail_next(cluster, "BATCH_COMMIT", 1, "no_such_luck reason=weather"));
  try {
    consumer.commit(batch, time_limit);
    fail(__FILE__, __LINE__, "the call should have failed");
  } catch (const cursus::broker_response_error &error) {
    EQUAL(std::string(cursus_error_broker_code(error.get())), "no_such_luck");
    const char *name, *value;
    CHECK(cursus_error_broker_field(error.get(), 0, &name, &value));
    EQUAL(std::string(name) + "=" + value, "reason=weather");
    CHECK(!cursus_error_broker_field(error.get(), 1, &name, &value));
  }
}
