// Settings and run options from files, from the environment, and by name.

#include <atomic>
#include <thread>

#include "test.hpp"

TEST(the_environment_configures_a_run_and_its_threads) {
  setenv("CURSUS_CONSUMER_CONCURRENCY", "24", 1);
  setenv("CURSUS_CONSUMER_ORDERING", "none", 1);
  setenv("CURSUS_CONSUMER_MAX_RETRIES", "1", 1);
  setenv("CURSUS_CONSUMER_TOPIC", "", 1);
  setenv("CURSUS_CONSUMER_GROUP_ID", "g", 1);
  setenv("CURSUS_CONSUMER_STOP_AT_END", "no", 1);
  setenv("UNRELATED", "\xff", 1);
  cluster cluster(1);
  cluster.fill(24);
  cursus::consumer consumer(cluster.settings("early").load_environment().set("stop_at_end", true));
  CHECK(!consumer.reached_end());
  std::atomic<int> started = 0;
  const auto deadline = std::chrono::steady_clock::now() + time_limit;
  consumer.run([&](const cursus::record &, const cursus::call &call) {
    if (call.attempt() > 1) return;
    for (started++; started < 24; std::this_thread::sleep_for(1ms)) CHECK(std::chrono::steady_clock::now() < deadline);
    throw std::runtime_error("once");
  });
  EQUAL(cluster.committed(), 24u);
  CHECK(consumer.reached_end() && !cursus_consumer_reached_end(nullptr));
}

TEST(an_option_of_the_run_overrides_its_setting) {
  cluster cluster(1);
  cursus::consumer consumer(cluster.settings().set("concurrency", 24).set("max_failure_ratio", 1e-7));
  cursus::run_options options;
  options.concurrency = 3;
  cursus::runner<cursus::record> runner(consumer, [](const cursus::record &) {}, options);
  EQUAL(runner.concurrency(), 3u);
  EQUAL(std::string(cursus::settings::value(1e-7).text()), "1e-07");
}

TEST(an_option_with_its_default_value_overrides_the_environment) {
  setenv("CURSUS_CONSUMER_CONCURRENCY", "24", 1);
  setenv("CURSUS_CONSUMER_ORDERING", "none", 1);
  setenv("CURSUS_CONSUMER_MAX_RETRIES", "2", 1);
  setenv("CURSUS_CONSUMER_SPLIT_ON_FAILURE", "true", 1);
  cluster cluster(1);
  cluster.fill(20);
  const auto job = [&](const char *group) {
    return cursus::consumer(cluster.settings(group).load_environment().set("stop_at_end", true));
  };

  for (const std::size_t count : {1, 16}) {
    cursus::run_options options;
    options.concurrency = count;
    auto consumer = job("sized");
    EQUAL(cursus::runner<cursus::record>(consumer, [](const cursus::record &) {}, options).concurrency(), count);
  }

  cursus::run_options ordered;
  ordered.ordering = cursus::ordering::partition;
  std::atomic<std::uint64_t> finished = 0;
  const auto in_order = [&](const cursus::record &record) {
    EQUAL(record.offset(), finished.load());
    std::this_thread::sleep_for(5ms);
    finished++;
  };
  job("ordered").run(in_order, ordered);
  EQUAL(finished.load(), 20u);

  cursus::run_options once;
  once.max_retries = 0;
  once.split_on_failure = false;
  once.max_failures_per_minute = 20;
  once.max_records = 20;
  once.max_wait = time_limit;
  std::atomic<int> calls = 0;
  std::atomic<std::size_t> given_up = 0;
  const auto reject = [&](const cursus::batch &) {
    calls++;
    throw std::runtime_error("bad");
  };
  job("once").run_batches(reject, once, [&](const cursus::batch &all, std::exception_ptr) { given_up += all.size(); });
  EQUAL(calls.load(), 1);
  EQUAL(given_up.load(), 20u);
}

TEST(an_invalid_variable_is_named_and_changes_nothing) {
  cursus::settings settings{{"topic", "t"}};
  setenv("CURSUS_CONSUMER_BROKERS", "127.0.0.1:1", 1);
  for (const char *text : {"0", "\xff"}) {
    setenv("CURSUS_CONSUMER_CONCURRENCY", text, 1);
    FAILS(CURSUS_ERR_INVALID_SETTING, "variable CURSUS_CONSUMER_CONCURRENCY: ", settings.load_environment());
  }
  FAILS(CURSUS_ERR_INVALID_SETTING, "missing: brokers", cursus::consumer{settings});
  FAILS(CURSUS_ERR_INVALID_SETTING, "did you mean handler_timeout_ms", settings.set("handler_timeout", 1));
  FAILS(CURSUS_ERR_INVALID_ARGUMENT, "settings", cursus::check(cursus_settings_load_environment(nullptr)));
}

static std::string shared_settings(const std::string &name) { return SETTINGS_FOLDER "/" + name + ".toml"; }

TEST(topics_come_from_a_file_a_variable_or_their_setter) {
  using names = std::vector<std::string>;
  cursus::settings settings{{"brokers", "127.0.0.1:1"}};
  CHECK(cursus::consumer(settings.load_file(shared_settings("topics"))).subscription() == names({"orders", "refunds"}));
  setenv("CURSUS_CONSUMER_TOPICS", "a, b", 1);
  CHECK(cursus::consumer(settings.load_environment()).subscription() == names({"a", "b"}));
  cursus_settings_set_topics(settings.get(), "c,d");
  CHECK(cursus::consumer(settings).subscription() == names({"c", "d"}));
  FAILS(CURSUS_ERR_INVALID_SETTING, "are both given", cursus::consumer{settings.set("topic", "t")});
}

TEST(the_shared_settings_files_load_below_the_environment) {
  cluster cluster(1);
  setenv("CURSUS_CONSUMER_TOPIC", "t", 1);
  for (const char *name : {"service", "service-utf-8-bom", "service-utf-16-le", "service-utf-16-be"}) {
    cursus::settings settings{{"concurrency", 3}, {"dead_letter_topic", "dead"}};
    cursus::check(cursus_settings_load_file(settings.get(), shared_settings(name).c_str(), nullptr));
    EQUAL(cursus::consumer(settings).subscription().at(0), "orders");
    cursus::consumer consumer(settings.load_environment().set("brokers", cluster.brokers()));
    CHECK(cursus::metrics_text({consumer}).find("group=\"caf\xc3\xa9\",topic=\"t\"") != std::string::npos);
    cursus::runner<cursus::record> runner(consumer, [](const cursus::record &) {}, cursus::run_options());
    EQUAL(runner.concurrency(), 24u);
  }
  cursus::consumer nested(cluster.settings().load_file(shared_settings("service"), "tool.billing"));
  EQUAL(nested.subscription().at(0), "bills");
}

TEST(an_invalid_settings_file_is_named) {
  cursus::settings settings;
  FAILS(CURSUS_ERR_INVALID_SETTING, "(at line 3)", settings.load_file(shared_settings("unquoted-token")));
  FAILS(CURSUS_ERR_INVALID_SETTING, "missing.toml", settings.load_file(shared_settings("missing")));
  FAILS(CURSUS_ERR_INVALID_ARGUMENT, "path",
        cursus::check(cursus_settings_load_file(settings.get(), nullptr, nullptr)));
}

TEST(a_byte_order_mark_does_not_hide_a_variable) {
  setenv("\357\273\277CURSUS_CONSUMER_GROUP_ID", "g", 1);
  cluster cluster(1);
  cluster.fill(2);
  cursus::consumer consumer(cluster.settings("default").load_environment().set("stop_at_end", true));
  consumer.run([](const cursus::record &) {});
  EQUAL(cluster.committed(), 2u);
}
