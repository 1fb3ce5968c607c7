// Tests how the C and C++ libraries treat failed calls in a run with no option, or with only a destination for them.
// The engine's part, such as whole outages, is in tests/simulation/scenes/safe_defaults.rs.

#include <arpa/inet.h>
#include <netinet/in.h>
#include <sys/socket.h>
#include <unistd.h>

#include <atomic>
#include <cerrno>
#include <filesystem>
#include <mutex>
#include <system_error>
#include <thread>

#include "test.hpp"

namespace defaults {

/** Calls `cursus_run_work` on several threads, more than a run without options uses at once. */
static void work_on_threads(cursus_run_t *run) {
  std::vector<std::thread> threads;
  for (int i = 0; i < 4; i++) threads.emplace_back([run] { cursus::check(cursus_run_work(run)); });
  for (auto &thread : threads) thread.join();
  cursus_run_free(run);
}

/** Loads, changes and saves the counter, which loses updates if calls overlap. */
static void increment(std::atomic<int> &counter) {
  const int loaded = counter;
  std::this_thread::sleep_for(100us);
  counter = loaded + 1;
}

/** A port of our own that refuses the first connection. */
class dependency {
public:
  dependency() {
    address_.sin_family = AF_INET;
    address_.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
    socklen_t size = sizeof address_;
    // A connected socket occupies the port and refuses connections, on macOS too.
    sockaddr_in listening = address_;
    CHECK(bind(listener_, reinterpret_cast<sockaddr *>(&listening), size) == 0 && listen(listener_, 1) == 0);
    CHECK(getsockname(listener_, reinterpret_cast<sockaddr *>(&listening), &size) == 0);
    CHECK(bind(occupier_, reinterpret_cast<sockaddr *>(&address_), size) == 0);
    CHECK(connect(occupier_, reinterpret_cast<sockaddr *>(&listening), size) == 0);
    CHECK(getsockname(occupier_, reinterpret_cast<sockaddr *>(&address_), &size) == 0);
  }

  /** Stores records, and returns 0 or an `errno` value. */
  int store(std::size_t count) {
    if (has_refused_.exchange(true)) {
      stored += count;
      return 0;
    }
    const int client = socket(AF_INET, SOCK_STREAM, 0);
    CHECK(connect(client, reinterpret_cast<sockaddr *>(&address_), sizeof address_) != 0);
    const int number = errno;
    close(client);
    EQUAL(number, ECONNREFUSED);
    return number;
  }

  std::atomic<std::size_t> stored = 0;

private:
  int listener_ = socket(AF_INET, SOCK_STREAM, 0);
  int occupier_ = socket(AF_INET, SOCK_STREAM, 0);
  sockaddr_in address_{};
  std::atomic<bool> has_refused_ = false;
};

/** `consume` must store every record. Without retries, a refusal that it does not report as an outage costs a letter. */
static void outlast_refusals(void (*consume)(cursus::consumer &, dependency &)) {
  cluster cluster(1);
  cursus::check(cursus_embedded_create_topic(cluster, "dead", 1));
  cluster.fill(1);
  auto settings = cluster.settings();
  cursus::consumer consumer(settings.set("stop_at_end", true).set("dead_letter_topic", "dead").set("max_retries", 0));
  dependency database;
  consume(consumer, database);
  EQUAL(cursus_stats_dead_letters(consumer.stats().get()), 0u);
  EQUAL(database.stored.load(), 1u);
}

static void store_or_throw(dependency &database, std::size_t count) {
  if (const int number = database.store(count)) throw std::system_error(number, std::generic_category(), "connect");
}

/** Whether a record waits, instead of going to the failure callback, if its first call runs `fail_once`. */
static bool waits_after(const std::function<void(const cursus::call &)> &fail_once, cursus::run_options options = {}) {
  cluster cluster(1);
  cluster.fill(1);
  options.max_retries = 0;
  options.retry_backoff = 1ms;
  int calls = 0;
  const auto handle = [&](const cursus::record &, const cursus::call &call) {
    if (calls++ == 0) fail_once(call);
  };
  cursus::consumer consumer(cluster.settings().set("stop_at_end", true));
  consumer.run(handle, options, [](const cursus::record &, std::exception_ptr) {});
  return calls == 2;
}

template <class Exception>
static auto throwing(Exception exception) {
  return [exception](const cursus::call &) { throw exception; };
}

template <class Outer, class Inner>
static auto wrapping(Outer outer, Inner inner) {
  return [outer, inner](const cursus::call &call) {
    try {
      inner(call);
    } catch (...) {
      std::throw_with_nested(outer);
    }
  };
}

static auto failing_with(int number) { return throwing(std::system_error(number, std::system_category())); }

}  // namespace defaults

TEST(a_plain_cpp_run_loses_no_update_of_a_counter) {
  cluster cluster(6);
  cluster.fill(3000);
  std::atomic<int> counter = 0;
  cursus::consumer consumer(cluster.settings().set("stop_at_end", true));
  consumer.run([&](const cursus::record &) { defaults::increment(counter); });
  EQUAL(counter.load(), 3000);
}

TEST(a_plain_c_run_loses_no_update_of_a_counter) {
  cluster cluster(6);
  cluster.fill(3000);
  std::atomic<int> counter = 0;
  cursus::consumer consumer(cluster.settings().set("stop_at_end", true));
  const auto handle = [](const cursus_record_t *, cursus_call_t *, void *data) {
    defaults::increment(*static_cast<std::atomic<int> *>(data));
    return true;
  };
  cursus_run_t *run;
  cursus::check(cursus_run_new(consumer.get(), nullptr, handle, nullptr, &counter, &run));
  EQUAL(cursus_run_concurrency(run), 1u);
  defaults::work_on_threads(run);
  EQUAL(counter.load(), 3000);
}

TEST(any_given_ordering_makes_a_run_concurrent) {
  cluster cluster(1);
  for (const auto ordering : {cursus::ordering::partition, cursus::ordering::key, cursus::ordering::none}) {
    cursus::consumer consumer(cluster.settings());
    cursus::run_options options;
    options.ordering = ordering;
    EQUAL(cursus::runner<cursus::record>(consumer, [](const cursus::record &) {}, options).concurrency(), 16u);
  }
}

TEST(refused_connections_cost_a_cpp_handler_no_letter) {
  defaults::outlast_refusals([](cursus::consumer &consumer, defaults::dependency &database) {
    consumer.run([&](const cursus::record &) { defaults::store_or_throw(database, 1); });
  });
}

TEST(refused_connections_cost_a_cpp_batch_handler_no_letter) {
  defaults::outlast_refusals([](cursus::consumer &consumer, defaults::dependency &database) {
    consumer.run_batches([&](const cursus::batch &records) { defaults::store_or_throw(database, records.size()); });
  });
}

TEST(refused_connections_cost_a_c_handler_no_letter) {
  defaults::outlast_refusals([](cursus::consumer &consumer, defaults::dependency &database) {
    const auto handle = [](const cursus_record_t *, cursus_call_t *call, void *data) {
      const int number = static_cast<defaults::dependency *>(data)->store(1);
      return number == 0 || cursus_call_fail_with_errno(call, number, "connect");
    };
    cursus_run_t *run;
    cursus::check(cursus_run_new(consumer.get(), nullptr, handle, nullptr, &database, &run));
    defaults::work_on_threads(run);
  });
}

TEST(refused_connections_cost_a_c_batch_handler_no_letter) {
  defaults::outlast_refusals([](cursus::consumer &consumer, defaults::dependency &database) {
    const auto handle = [](const cursus_batch_t *records, cursus_call_t *call, void *data) {
      std::size_t count;
      cursus_batch_records(records, &count);
      const int number = static_cast<defaults::dependency *>(data)->store(count);
      return number == 0 || cursus_call_fail_with_errno(call, number, "connect");
    };
    cursus_run_t *run;
    cursus::check(cursus_run_new_batches(consumer.get(), nullptr, handle, nullptr, &database, &run));
    defaults::work_on_threads(run);
  });
}

TEST(system_errors_of_the_network_and_of_a_full_disk_wait) {
  using namespace defaults;
  for (const int number : {ECONNRESET, ETIMEDOUT, ENOSPC, EDQUOT}) CHECK(waits_after(failing_with(number)));
  const auto full = std::make_error_code(std::errc::no_space_on_device);
  CHECK(waits_after(throwing(std::filesystem::filesystem_error("cannot copy", "orders", full))));
  CHECK(waits_after(wrapping(std::runtime_error("cannot save"), failing_with(ENOSPC))));
  CHECK(waits_after(wrapping(std::system_error(EIO, std::generic_category()), failing_with(ECONNREFUSED))));
  CHECK(waits_after(wrapping(std::system_error(ECONNREFUSED, std::generic_category()), failing_with(EIO))));

  CHECK(!waits_after(failing_with(ENOENT)));
  CHECK(!waits_after(throwing(std::system_error(ENOSPC, std::iostream_category()))));
  CHECK(!waits_after(throwing(std::runtime_error("Connection refused"))));
}

TEST(our_classes_and_permanent_on_override_a_default_outage) {
  using namespace defaults;
  const auto refused = failing_with(ECONNREFUSED);
  const std::runtime_error wrapper("cannot save");
  CHECK(!waits_after(wrapping(cursus::permanent_error("given up"), refused)));
  CHECK(!waits_after(wrapping(cursus::retry_after_error(1ms, "later"), refused)));
  CHECK(!waits_after(wrapping(wrapper, wrapping(cursus::permanent_error("given up"), refused))));

  cursus::run_options options;
  options.permanent_on = cursus::is_any_of<std::system_error>;
  CHECK(!waits_after(refused, options));
  CHECK(!waits_after(wrapping(wrapper, refused), options));
}

TEST(unavailable_on_adds_to_the_default_outages) {
  using namespace defaults;
  cursus::run_options options;
  options.unavailable_on = cursus::is_any_of<std::range_error>;
  CHECK(waits_after(throwing(std::range_error("the pool is exhausted")), options));
  CHECK(waits_after(failing_with(ENOSPC), options));
}

TEST(a_failure_callback_waits_for_a_full_disk) {
  cluster cluster(1);
  cluster.fill(1);
  cursus::consumer consumer(cluster.settings().set("stop_at_end", true));
  int reports = 0;
  const auto report = [&](const cursus::record &, std::exception_ptr) {
    if (reports++ == 0) throw std::system_error(ENOSPC, std::generic_category());
  };
  consumer.run([](const cursus::record &) { throw cursus::permanent_error("bad"); }, {}, report);
  EQUAL(reports, 2);
  EQUAL(cluster.committed(), 1u);
}

TEST(a_run_without_a_destination_ends_at_a_refused_connection) {
  cluster cluster(1);
  cluster.fill(1);
  cursus::consumer consumer(cluster.settings());
  const auto handle = [](const cursus_record_t *, cursus_call_t *call, void *) {
    return cursus_call_fail_with_errno(call, ECONNREFUSED, "cannot connect");
  };
  cursus_run_t *run;
  cursus::check(cursus_run_new(consumer.get(), nullptr, handle, nullptr, nullptr, &run));
  FAILS(CURSUS_ERR_HANDLER_FAILED, "cannot connect: Connection refused", cursus::check(cursus_run_work(run)));
  cursus_run_free(run);
  const auto refuse = [](const cursus::record &, const cursus::call &call) { defaults::failing_with(EPIPE)(call); };
  FAILS(CURSUS_ERR_HANDLER_FAILED, "Broken pipe", consumer.run(refuse));
}

TEST(the_secrets_of_a_url_reach_no_log_letter_or_error) {
  cluster cluster(1);
  cursus::check(cursus_embedded_create_topic(cluster, "dead", 1));
  cluster.fill(1);
  static std::mutex mutex;
  static std::string log;
  cursus::log("warn", [](std::string_view, std::string_view line) {
    const std::lock_guard lock(mutex);
    log += line;
  });
  const auto handle = [](const cursus::record &, const cursus::call &call) {
    const std::runtime_error inner("POST https://user:hunter2@shop.example/orders?api_key=hunter3 failed");
    defaults::wrapping(std::runtime_error("cannot save"), defaults::throwing(inner))(call);
  };
  const auto check_masked = [](const std::string &text) {
    CONTAINS(text, "shop.example/orders");
    EQUAL(text.find("hunter"), std::string::npos);
  };

  std::string message;
  try {
    cursus::consumer(cluster.settings()).run(handle);
  } catch (const cursus::handler_failed_error &error) {
    message = error.what();
  }
  check_masked(message);

  auto settings = cluster.settings();
  settings.set("stop_at_end", true);
  cursus::consumer(settings.set("dead_letter_topic", "dead").set("max_retries", 0)).run(handle);
  cursus::consumer reader(cluster.settings("reader").set("topic", "dead"));
  check_masked(std::string(polled(reader).details(0).metadata.value()));
  const std::lock_guard lock(mutex);
  check_masked(log);
}

TEST(a_cpp_run_repeats_a_failed_on_assigned_and_waits_out_its_outages) {
  cluster cluster(1);
  cluster.fill(10);
  cursus::consumer consumer(cluster.settings().set("stop_at_end", true));
  std::atomic<int> calls = 0;
  consumer.on_assigned([&](const auto &partitions) {
    const int number = ++calls;
    if (number == 1) throw std::out_of_range("a bug");
    if (number == 2) throw cursus::unavailable_error("down");
    if (number == 3) throw std::system_error(ECONNREFUSED, std::generic_category());
    consumer.seek(partitions.at(0), 7);
  });
  std::vector<std::uint64_t> offsets;
  const auto run = [&] {
    consumer.run([&](const cursus::record &record) { offsets.push_back(record.offset()); }, {},
                 [](const cursus::record &, std::exception_ptr) { CHECK(false); });
  };
  try {
    run();
    CHECK(false);
  } catch (const std::out_of_range &) {
    EQUAL(calls.load(), 1);
  }
  run();
  EQUAL(calls.load(), 4);
  CHECK(offsets == std::vector<std::uint64_t>({7, 8, 9}));
}

TEST(a_c_run_repeats_an_on_assigned_that_reports_an_outage) {
  cluster cluster(1);
  cluster.fill(10);
  cursus::consumer consumer(cluster.settings().set("stop_at_end", true));
  struct state {
    cursus_consumer_t *consumer;
    cursus_run_t *run;
    int calls, handled;
  } state{consumer.get(), nullptr, 0, 0};
  const auto assigned = [](const cursus_partition_t *partitions, std::size_t, void *data) {
    auto &own = *static_cast<struct state *>(data);
    if (++own.calls == 3) return cursus::check(cursus_consumer_seek(own.consumer, partitions->topic, 0, 7));
    // Without a destination, an errno alone is no reason to wait.
    CHECK(!cursus_run_repeat_assigned(own.run, ECONNREFUSED, -1, "refused"));
    CHECK(cursus_run_repeat_assigned(own.run, 0, -1, "down"));
  };
  const auto handle = [](const cursus_record_t *, cursus_call_t *, void *data) {
    return ++static_cast<struct state *>(data)->handled > 0;
  };
  cursus::check(cursus_consumer_on_assigned(consumer.get(), assigned, &state));
  cursus::check(cursus_run_new(consumer.get(), nullptr, handle, nullptr, &state, &state.run));
  defaults::work_on_threads(state.run);
  EQUAL(state.calls, 3);
  EQUAL(state.handled, 3);
}

TEST(a_record_that_always_causes_a_network_error_is_given_up_once_others_have_succeeded) {
  cluster cluster(1);
  cluster.fill(3);
  cursus::run_options options;
  options.ordering = cursus::ordering::none;
  options.concurrency = 1;
  const auto handle = [](const cursus::record &record) {
    if (record.offset() == 0) throw std::system_error(EPIPE, std::generic_category());
  };
  std::vector<std::uint64_t> given_up;
  cursus::consumer consumer(cluster.settings().set("stop_at_end", true).set("max_poll_interval_ms", "1000"));
  consumer.run(handle, options,
               [&](const cursus::record &record, std::exception_ptr) { given_up.push_back(record.offset()); });
  CHECK(given_up == std::vector<std::uint64_t>{0});
}
