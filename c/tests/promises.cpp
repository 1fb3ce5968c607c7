// The guarantees that hold for every way to consume.

#include <atomic>

#include "ways.hpp"

namespace shop {

struct disconnected : std::runtime_error {
  disconnected() : runtime_error("no connection") {}
};

struct status {};

}  // namespace shop

/** Returns `outer` with a nested exception. */
template <class Outer>
static std::exception_ptr wrapped(Outer outer, std::exception_ptr inner) try {
  try {
    std::rethrow_exception(inner);
  } catch (...) {
    std::throw_with_nested(outer);
  }
} catch (...) {
  return std::current_exception();
}

/** Returns an exception that is its own cause. */
static std::exception_ptr cycle() {
  struct looped : std::runtime_error, std::nested_exception {
    looped() : runtime_error("again") {}
  };
  try {
    throw looped();
  } catch (std::nested_exception &link) {
    link = std::nested_exception();
    return std::current_exception();
  }
}

/** Frees the result of `cycle`. */
static void unlink_cycle(std::exception_ptr looped) {
  const std::nested_exception no_cause;
  try {
    std::rethrow_exception(looped);
  } catch (std::nested_exception &link) {
    link = no_cause;
  }
}

static void eventually(const std::function<bool()> &condition, const char *what) {
  const auto deadline = std::chrono::steady_clock::now() + time_limit;
  while (!condition()) {
    if (std::chrono::steady_clock::now() > deadline) fail(__FILE__, __LINE__, std::string("never ") + what);
    std::this_thread::sleep_for(10ms);
  }
}

TEST(a_wrapped_outage_costs_no_record) {
  for_each_way({cpp_handlers}, [](const way &row) {
    const auto outage = std::make_exception_ptr(cursus::unavailable_error("down"));
    const auto matched = std::make_exception_ptr(shop::disconnected());
    const std::runtime_error wrapper("not saved");
    const auto looped = cycle();
    // Each record fails once with its exception. Only an outage gets a second call.
    const std::vector<std::exception_ptr> errors = {
        wrapped(wrapper, outage),
        wrapped(wrapper, wrapped(wrapper, matched)),
        wrapped(shop::status(), outage),
        wrapped(wrapper, std::make_exception_ptr(cursus::unavailable_error("busy", 200ms))),
        wrapped(cursus::permanent_error("bad"), outage),
        wrapped(std::invalid_argument("bad"), outage),
        wrapped(cursus::retry_after_error(1ms, "early"), outage),
        wrapped(wrapper, wrapped(cursus::permanent_error("bad"), outage)),
        wrapped(wrapper, wrapped(std::invalid_argument("bad"), matched)),
        std::make_exception_ptr(wrapper),
        looped,
    };
    cluster cluster(1);
    cluster.fill(errors.size());
    cursus::consumer consumer(cluster.settings().set("stop_at_end", true).set("max_poll_records", 1));
    std::map<std::uint64_t, std::chrono::steady_clock::time_point> failed_at;
    std::string handled;
    program app{[&](const cursus::record &record) {
      const auto now = std::chrono::steady_clock::now();
      if (failed_at.emplace(record.offset(), now).second) std::rethrow_exception(errors[record.offset()]);
      if (record.offset() == 3) CHECK(now - failed_at[3] >= 200ms);
      handled += shown(record.offset());
    }};
    app.options.max_retries = 0;
    app.options.retry_backoff = 1ms;
    app.options.unavailable_on = cursus::is_any_of<shop::disconnected>;
    app.options.permanent_on = cursus::is_any_of<std::logic_error>;
    app.on_failure = [](std::exception_ptr) {};
    row.consume(consumer, app);
    EQUAL(handled, "0123");
    unlink_cycle(looped);
  });
}

TEST(a_wrapped_outage_of_the_failure_callback_does_not_end_the_run) {
  for_each_way({cpp_handlers}, [](const way &row) {
    cluster cluster(1);
    cluster.fill(1);
    cursus::consumer consumer(cluster.settings());
    const auto outage = std::make_exception_ptr(cursus::unavailable_error("down"));
    const std::exception_ptr errors[] = {
        wrapped(std::runtime_error("not reported"), outage),
        wrapped(std::runtime_error("not reported"), std::make_exception_ptr(shop::disconnected())),
        wrapped(cursus::permanent_error("refused"), outage),
    };
    int reports = 0;
    program app{[](const cursus::record &) { throw cursus::permanent_error("bad"); }};
    app.options.retry_backoff = 1ms;
    app.options.unavailable_on = cursus::is_any_of<shop::disconnected>;
    app.on_failure = [&](std::exception_ptr) { std::rethrow_exception(errors[reports++]); };
    FAILS(CURSUS_ERR_HANDLER_FAILED, "refused", row.consume(consumer, app));
    EQUAL(reports, 3);
  });
}

/** A consumer whose program runs in the background, with a handler timeout. */
class service {
public:
  /** Each of the first `slow_calls` calls takes `call_time`, or until `release`, and ignores its cancellation. */
  service(const way &row, std::chrono::milliseconds call_time, int slow_calls = 1'000)
      : consumer(brokers.settings().set("max_poll_interval_ms", 2'000).set("max_poll_records", 1)) {
    brokers.fill(6);
    app_.process = [this, call_time, slow_calls, released = release_.get_future().share()](const cursus::record &) {
      if (started++ < slow_calls) released.wait_for(call_time);
      returned++;
    };
    app_.options.concurrency = 1;
    app_.options.handler_timeout = 100ms;
    app_.options.max_retries = 1'000;
    app_.options.retry_backoff = 1ms;
    running_ = std::async(std::launch::async, [this, row] { row.consume(consumer, app_); });
  }
  ~service() {
    consumer.stop();
    running_.get();
  }

  void release() { release_.set_value(); }

  cluster brokers;
  cursus::consumer consumer;
  std::atomic<int> started = 0;
  std::atomic<int> returned = 0;

private:
  program app_;
  std::promise<void> release_;
  std::future<void> running_;
};

TEST(a_stuck_program_is_not_live_and_gives_up_its_partitions_until_it_recovers) {
  for_each_way({loops, cpp_handlers, c_handlers}, [](const way &row) {
    service stuck(row, 1h);
    const auto is_dead = [&] {
      const auto health = stuck.consumer.health();
      CHECK(health.reason.find("set a handler timeout") == std::string::npos);
      return !health.live;
    };
    eventually(is_dead, "stopped being live");
    eventually([&] { return stuck.consumer.assignment().empty(); }, "left the group");
    {
      cursus::consumer successor(stuck.brokers.settings());
      polled(successor);
      EQUAL(successor.assignment().size(), 2u);
    }
    CHECK(is_dead() && stuck.consumer.assignment().empty());
    stuck.release();
    eventually([&] { return stuck.returned >= 6 && stuck.consumer.health().ready; }, "recovered");
  });
}

static void stays_live(service &slow, std::chrono::milliseconds time) {
  eventually([&] { return slow.started > 0; }, "started");
  const auto end = std::chrono::steady_clock::now() + time;
  while (std::chrono::steady_clock::now() < end) {
    CHECK(slow.consumer.health().live);
    std::this_thread::sleep_for(10ms);
  }
  slow.release();
}

TEST(a_slow_program_stays_live) {
  for_each_way({loops, cpp_handlers, c_handlers}, [](const way &row) {
    // Long enough for a handler call to be abandoned.
    service slow(row, 1'200ms);
    stays_live(slow, 3'500ms);
  });
}

TEST(an_idle_run_with_an_abandoned_call_and_a_free_thread_stays_live) {
  service partly_stuck({"run", by_run}, 1h, 1);
  stays_live(partly_stuck, 3'500ms);
}

/** Runs a program whose calls hang, and calls `meanwhile` until the log callback reports that. */
static void logs_that_it_is_stuck(const way &row, void (*meanwhile)(const cursus::consumer &)) {
  static std::atomic<bool> is_reported = false;
  cursus::log("warn", [](auto, std::string_view message) {
    CHECK(message.find("set a handler timeout") == message.npos);
    if (message.find("no handler returned") != message.npos) is_reported = true;
  });
  service stuck(row, 1h);
  const auto is_logged = [&] {
    meanwhile(stuck.consumer);
    return is_reported.load();
  };
  eventually(is_logged, "logged");
  stuck.release();
}

TEST(a_run_logs_that_its_threads_are_stuck) {
  logs_that_it_is_stuck({"run", by_run}, [](const cursus::consumer &) {});
}

TEST(a_health_check_logs_that_the_callers_threads_are_stuck) {
  logs_that_it_is_stuck(c_handlers[0], [](const cursus::consumer &consumer) { consumer.health(); });
}

/** Reads a range like `std::views::take(3)`, which also increments the iterator after the last item. */
template <class Range>
static void take_three(Range &range, const program &app) {
  auto item = range.begin();
  for (int count = 0; count < 3 && item != range.end(); count++) {
    app(*item);
    ++item;
  }
}

template <class Range>
static void break_after_three(Range &range, const program &app) {
  int count = 0;
  for (const auto &item : range) {
    app(item);
    if (++count == 3) break;
  }
}

template <class Range>
static void peek_then_take_three(Range &range, const program &app) {
  if (range.begin() != range.end()) take_three(range, app);
}

template <void (*read)(cursus::iteration<cursus::record> &, const program &)>
static void by_one_record_range(cursus::consumer &consumer, const program &app) {
  auto records = consumer.records();
  const program acknowledging{[&](const cursus::record &record) {
    app(record);
    records.ack();
  }};
  until_closed(consumer, [&] { read(records, acknowledging); });
}

template <void (*read)(cursus::iteration<cursus::batch> &, const program &)>
static void by_one_batch_range(cursus::consumer &consumer, const program &app) {
  auto batches = consumer.batches();
  cursus::batch latest;
  program acknowledging{[&](const cursus::record &record) {
    app(record);
    consumer.ack(latest, record.offset() - latest[0].offset());
  }};
  acknowledging.latest = &latest;
  until_closed(consumer, [&] { read(batches, acknowledging); });
}

TEST(no_unseen_record_is_committed) {
  const ways resumed_ranges = {
      {"records, take", by_one_record_range<take_three>},
      {"records, break", by_one_record_range<break_after_three>},
      {"records, peek", by_one_record_range<peek_then_take_three>},
      {"batches, take", by_one_batch_range<take_three>},
      {"batches, break", by_one_batch_range<break_after_three>},
      {"batches, peek", by_one_batch_range<peek_then_take_three>},
  };
  for_each_way({loops, resumed_ranges, cpp_handlers, c_handlers}, [](const way &row) {
    cluster cluster(1);
    cluster.fill(40);
    cursus::consumer consumer(cluster.settings().set("max_poll_records", 2));
    std::uint64_t seen = 0;
    row.consume(consumer, {[&](const cursus::record &record) {
                  EQUAL(record.offset(), seen++);
                  if (seen == 20) consumer.stop();
                }});
    EQUAL(cluster.committed(), seen);
  });
}

TEST(a_commit_after_take_covers_no_unseen_record) {
  for (const char *mode : {"auto", "ack"}) {
    for (const bool keeps_range : {true, false}) {
      cluster cluster(1);
      cluster.fill(20);
      cursus::consumer consumer(cluster.settings().set("commit_mode", mode));
      std::uint64_t seen = 0;
      auto kept = consumer.records();
      for (int round = 0; round < 3; round++) {
        auto fresh = consumer.records();
        auto &records = keeps_range ? kept : fresh;
        const program app{[&](const cursus::record &record) {
          EQUAL(record.offset(), seen++);
          if (mode == std::string("ack")) records.ack();
        }};
        take_three(records, app);
        if (round == 0) continue;
        consumer.commit_all();
        EQUAL(cluster.committed(), seen);
      }
    }
  }
}

/** Returns the cause in the dead letter of a record whose handler throws each of the errors in turn. */
static std::vector<std::string> causes_of(const way &row, const std::string &value,
                                          const std::vector<std::exception_ptr> &errors) {
  cluster cluster(1);
  cursus::check(cursus_embedded_create_topic(cluster, "dead", 1));
  const cursus_embedded_record_t record{nullptr, 0, reinterpret_cast<const std::uint8_t *>(value.data()), value.size()};
  const std::vector records(errors.size(), record);
  std::uint64_t end = 0;
  cursus::check(cursus_embedded_produce(cluster, "t", 0, records.data(), records.size(), &end));
  cursus::consumer consumer(cluster.settings().set("stop_at_end", true).set("max_poll_records", 1));
  program app{[&](const cursus::record &failing) { std::rethrow_exception(errors[failing.offset()]); }};
  app.options.dead_letter_topic = "dead";
  app.options.max_retries = 0;
  row.consume(consumer, app);
  cursus::consumer dead(cluster.settings("other").set("topic", "dead").set("stop_at_end", true));
  std::vector<std::string> causes;
  for (const auto &batch : dead.batches(1)) {
    causes.push_back(batch.dead_letter(0)->cause);
    dead.ack_batch(batch);
  }
  EQUAL(causes.size(), errors.size());
  return causes;
}

TEST(a_dead_letter_says_why_without_the_value) {
  for_each_way({cpp_handlers}, [](const way &row) {
    const auto parsing = std::make_exception_ptr(std::invalid_argument("stoi"));
    const auto causes = causes_of(row, "card 4111",
                                  {
                                      parsing,
                                      std::make_exception_ptr<const char *>("no card 4111"),
                                      std::make_exception_ptr(std::string("no customer")),
                                      wrapped(cursus::permanent_error("not saved"), wrapped(shop::status(), parsing)),
                                      wrapped(shop::disconnected(), std::make_exception_ptr(std::string("card 4111"))),
                                  });
    EQUAL(causes[0], "std::invalid_argument: stoi");
    EQUAL(causes[1], "no <value>");
    EQUAL(causes[2], "no customer");
    CONTAINS(causes[3], "not saved; caused by ");
    CONTAINS(causes[3], "; caused by std::invalid_argument: stoi");
#ifndef _MSC_VER
    EQUAL(causes[3], "not saved; caused by an exception of type shop::status; caused by std::invalid_argument: stoi");
#endif
    EQUAL(causes[4], "shop::disconnected: no connection; caused by <value>");
  });
  for_each_way({c_handlers}, [](const way &row) {
    const auto causes = causes_of(row, "card 4111", {std::make_exception_ptr(std::runtime_error("no card 4111"))});
    EQUAL(causes[0], "no <value>");
  });
}

TEST(a_job_is_complete_only_if_its_last_record_succeeded) {
  for_each_way({loops, cpp_handlers, c_handlers}, [](const way &row) {
    cluster cluster(1);
    cluster.fill(5);
    cursus::consumer failing(cluster.settings().set("stop_at_end", true));
    try {
      row.consume(failing, {[](const cursus::record &record) {
                    if (record.offset() == 4) throw shop::disconnected();
                  }});
    } catch (const std::runtime_error &error) {
      CONTAINS(error.what(), "no connection");
    }
    failing.close();
    CHECK(!failing.reached_end() && cluster.committed() < 5);
    cursus::consumer repaired(cluster.settings().set("stop_at_end", true));
    row.consume(repaired, {[](const cursus::record &) {}});
    CHECK(repaired.reached_end() && cluster.committed() == 5);
  });
}

TEST(a_job_is_not_complete_if_its_final_flush_nacks) {
  for_each_way({loops}, [](const way &row) {
    cluster cluster(1);
    cluster.fill(5);
    cursus::batch unwritten;
    cursus::consumer consumer(cluster.settings().set("stop_at_end", true).set("commit_mode", "manual"));
    consumer.on_revoked([&](auto &) { consumer.nack_batch(unwritten); });
    program app{[](const cursus::record &) {}};
    app.latest = &unwritten;
    app.acknowledges = false;
    row.consume(consumer, app);
    CHECK(!consumer.reached_end());
  });
}

TEST(a_long_wrapper_does_not_cut_off_its_cause) {
  for_each_way({cpp_handlers}, [](const way &row) {
    std::string statement;
    while (statement.size() < 10'000) statement += "insert card 4111 ";
    const auto reason = std::make_exception_ptr(shop::disconnected());
    const auto causes = causes_of(row, "card 4111", {wrapped(std::runtime_error(statement), reason)});
    CONTAINS(causes[0], "; caused by shop::disconnected: no connection");
    CHECK(causes[0].find("car") == std::string::npos);
  });
}
