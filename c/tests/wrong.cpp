// What is wrong is an error with the words that help, and never a crash.

#include <cmath>
#include <type_traits>

#include "test.hpp"

/** Calls a function with nothing but NULL and 0. */
template <class Returned, class... Arguments>
void with_nothing(const char *name, Returned (*function)(Arguments...)) {
  if constexpr (std::is_same_v<Returned, cursus_error_t *>) {
    const std::unique_ptr<cursus_error_t, void (*)(cursus_error_t *)> error(function(Arguments{}...),
                                                                            cursus_error_free);
    // These two have nothing to do then.
    const std::string what(name);
    if (what == "cursus_log" || what == "cursus_error_copy") return CHECK(!error);
    if (cursus_error_code(error.get()) != CURSUS_ERR_INVALID_ARGUMENT) fail(name, 0, cursus_error_name(error.get()));
    if (std::string(cursus_error_message(error.get())).find(" is NULL") == std::string::npos) {
      fail(name, 0, cursus_error_message(error.get()));
    }
  } else if constexpr (std::is_same_v<Returned, cursus_embedded_error_t *>) {
    cursus_embedded_error_t *error = function(Arguments{}...);
    if (!error) fail(name, 0, "it goes well");
    cursus_embedded_error_free(error);
  } else if constexpr (std::is_same_v<Returned, cursus_settings_t *>) {
    cursus_settings_free(function());
  } else {
    function(Arguments{}...);
  }
}

TEST(null_is_refused_by_every_function_there_is) {
#define FUNCTION(name) with_nothing(#name, name);
#include "functions.inc"
#undef FUNCTION
}

TEST(settings_are_checked_with_the_same_words_however_they_are_set) {
  FAILS(CURSUS_ERR_INVALID_SETTING, "did you mean max_poll_records?", cursus::settings{{"max_poll_record", 1}});
  FAILS(CURSUS_ERR_INVALID_SETTING, "max_poll_records=\"many\" is not accepted: it is a whole number from 1",
        cursus::settings{{"max_poll_records", "many"}});
  FAILS(CURSUS_ERR_INVALID_SETTING, "what must be given is missing: brokers", cursus::consumer{cursus::settings{}});

  const auto kept = [](void (*set)(cursus_settings_t *)) {
    cursus::settings settings{{"brokers", "127.0.0.1:1"}, {"topic", "t"}};
    set(settings.get());
    // What is right elsewhere doesn't hide what is wrong.
    cursus_settings_set_fetch_wait_ms(settings.get(), 7);
    cursus::consumer consumer(settings);
  };
  FAILS(CURSUS_ERR_INVALID_SETTING, "max_poll_records=0 is not accepted",
        kept([](auto *settings) { cursus_settings_set_max_poll_records(settings, 0); }));
  FAILS(CURSUS_ERR_INVALID_SETTING, "mode=\"fast\" is not accepted: it is one of auto, polling, streaming",
        kept([](auto *settings) { cursus_settings_set_mode(settings, "fast"); }));
  FAILS(CURSUS_ERR_INVALID_SETTING, "topic is missing",
        kept([](auto *settings) { cursus_settings_set_topic(settings, nullptr); }));
  FAILS(CURSUS_ERR_INVALID_SETTING, "not UTF-8",
        kept([](auto *settings) { cursus_settings_set_topic(settings, "\xff"); }));
}

TEST(a_right_value_makes_up_for_a_wrong_one) {
  cursus::settings settings{{"brokers", "127.0.0.1:1"}};
  cursus_settings_set_topic(settings.get(), "a b");
  FAILS(CURSUS_ERR_INVALID_SETTING, "topic", cursus::consumer{settings});
  cursus_settings_set_topic(settings.get(), "t");
  EQUAL(cursus::consumer(settings).state(), CURSUS_STATE_NEW);
}

TEST(what_is_no_timeout_or_no_text_is_refused) {
  cluster cluster;
  cursus::consumer consumer(cluster.settings());
  FAILS(CURSUS_ERR_INVALID_ARGUMENT, "timeout_ms=-2", consumer.poll(-1ms));
  FAILS(CURSUS_ERR_INVALID_ARGUMENT, "timeout_ms=-2", consumer.poll(std::chrono::duration<double>(std::nan(""))));
  EQUAL(cursus::timeout(1us).milliseconds(), 1);
  EQUAL(cursus::timeout(std::chrono::duration<double>(INFINITY)).milliseconds(), CURSUS_WAIT_FOREVER);
  FAILS(CURSUS_ERR_INVALID_ARGUMENT, "topic is not UTF-8",
        cursus::check(cursus_consumer_seek(consumer.get(), "\xff", 0, 0)));
  // What `committed` gives where nothing is committed is no place to read from.
  consumer.start(soon);
  FAILS(CURSUS_ERR_INVALID_ARGUMENT, "offset=18446744073709551615 is not accepted", consumer.seek(0, CURSUS_NO_OFFSET));
  FAILS(CURSUS_ERR_INVALID_ARGUMENT, "", consumer.commit_offsets({{0, CURSUS_NO_OFFSET}}));
  FAILS(CURSUS_ERR_INVALID_ARGUMENT, "offset=-2 is negative", consumer.seek(0, -2));
  FAILS(CURSUS_ERR_INVALID_ARGUMENT, "offset=-2 is negative", consumer.assign({cursus::partition(0, -2)}));
  FAILS(CURSUS_ERR_INVALID_ARGUMENT, "offset=-1001 is negative",
        consumer.commit_offsets({cursus::partition(0, -1001)}));
  FAILS(CURSUS_ERR_INVALID_ARGUMENT, "given twice", consumer.commit_offsets({{0, 1}, {0, 2}}));
  FAILS(CURSUS_ERR_INVALID_ARGUMENT, "partitions is NULL, and there are 3",
        cursus::check(cursus_consumer_pause(consumer.get(), nullptr, 3)));
}

TEST(an_error_has_all_that_a_broker_said) {
  cluster cluster(1);
  cluster.fill(1);
  cursus::settings settings = cluster.settings();
  settings.set("enable_auto_commit", false);
  cursus::consumer consumer(settings);
  const cursus::batch batch = polled(consumer);
  cursus::check(cursus_embedded_fail_next(cluster, "BATCH_COMMIT", 1, "no_such_luck reason=weather"));
  try {
    consumer.commit(batch, soon);
    fail(__FILE__, __LINE__, "it goes well");
  } catch (const cursus::broker_response_error &error) {
    EQUAL(std::string(cursus_error_broker_code(error.get())), "no_such_luck");
    const char *name, *value;
    CHECK(cursus_error_broker_field(error.get(), 0, &name, &value));
    EQUAL(std::string(name) + "=" + value, "reason=weather");
    CHECK(!cursus_error_broker_field(error.get(), 1, &name, &value));
  }
}
