// The rules of `stop_on_signals`.

#include <pthread.h>
#include <signal.h>

#include <atomic>
#include <cerrno>
#include <fstream>
#include <future>
#include <thread>

#include "fork.hpp"

static std::atomic<int> own_handler_calls;

static void own_handler(int) { own_handler_calls++; }

static struct sigaction action_of(int number) {
  struct sigaction action = {};
  CHECK(sigaction(number, nullptr, &action) == 0);
  return action;
}

static void install_with_info(int number, void (*handler)(int, siginfo_t *, void *), int flags = 0) {
  struct sigaction action = {};
  action.sa_sigaction = handler;
  action.sa_flags = SA_SIGINFO | flags;
  CHECK(sigaction(number, &action, nullptr) == 0);
}

static void await_handler(int number, void (*handler)(int)) {
  while (action_of(number).sa_handler != handler) std::this_thread::sleep_for(5ms);
}

static void expect_stopped(cursus::consumer &consumer) {
  FAILS(CURSUS_ERR_CLOSED, "", (void)consumer.poll(time_limit));
}

/** Makes a signal begin a stop that waits for the next poll. Returns when a further signal is no longer a repeat. */
static void begin_hung_stop(cluster &cluster, cursus::consumer &consumer) {
  cluster.fill(1);
  consumer.stop_on_signals(cursus::forever);
  polled(consumer);
  raise(SIGINT);
  std::this_thread::sleep_for(1010ms);
}

TEST(signals_commit_the_current_record_and_deliver_no_other) {
  for (const int number : {SIGINT, SIGTERM}) {
    cluster cluster(1);
    cluster.fill(100);
    cursus::consumer consumer(cluster.settings());
    consumer.stop_on_signals();
    CHECK(action_of(number).sa_flags & SA_RESTART);
    consumer.run([&](const cursus::record &record) {
      if (record.offset() == 4) raise(number);
    });
    EQUAL(cluster.committed(), 5u);
  }
}

TEST(signals_that_no_thread_has_taken_yet_keep_a_failed_call_from_being_given_up) {
  cluster cluster(1);
  cluster.fill(3);
  cursus::consumer consumer(cluster.settings());
  consumer.stop_on_signals();
  std::promise<void> ended;
  std::thread receiver([end = ended.get_future()] { end.wait(); });
  const auto process = [](const cursus::record &record) {
    if (record.offset() != 1) return;
    // The signal stays pending, as if the receiver were waiting for a CPU.
    sigset_t all;
    sigfillset(&all);
    pthread_sigmask(SIG_BLOCK, &all, nullptr);
    raise(SIGTERM);
    throw std::runtime_error("the child process was killed");
  };
  cursus::run_options options;
  options.max_retries = 0;
  consumer.run(process, options,
               [](const cursus::record &, std::exception_ptr) { fail(__FILE__, __LINE__, "given up"); });
  ended.set_value();
  receiver.join();
  EQUAL(consumer.stop_signal(), SIGTERM);
  EQUAL(cluster.committed(), 1u);
}

#ifdef __linux__
TEST(signals_that_the_program_blocks_do_not_stop_it_at_a_failure) {
  cluster cluster(1);
  cluster.fill(3);
  cursus::consumer consumer(cluster.settings().set("stop_at_end", true));
  consumer.stop_on_signals();
  sigset_t postponed;
  sigemptyset(&postponed);
  sigaddset(&postponed, SIGTERM);
  pthread_sigmask(SIG_BLOCK, &postponed, nullptr);
  kill(getpid(), SIGTERM);

  cursus::run_options options;
  options.max_retries = 0;
  int given_up = 0;
  consumer.run([](const cursus::record &) { throw std::runtime_error("a bad record"); }, options,
               [&](const cursus::record &, std::exception_ptr) { given_up++; });
  EQUAL(given_up, 3);
  CHECK(consumer.reached_end());
}
#endif

TEST(signals_stop_every_consumer_that_asked_and_no_other) {
  cluster cluster(1);
  cursus::consumer first(cluster.settings("a")), second(cluster.settings("b"));
  cursus::consumer closed(cluster.settings("c")), other(cluster.settings("d"));
  for (auto *consumer : {&first, &second, &closed}) consumer->stop_on_signals();
  first.start(time_limit);
  closed.close();
  raise(SIGTERM);
  expect_stopped(first);
  expect_stopped(second);
  cluster.fill(1);
  EQUAL(polled(other).size(), 1u);
}

/** Performs the steps of `tests/signals/cases.txt`. */
struct signal_steps {
  cluster &brokers;
  std::map<std::string, cursus::consumer> consumers = {};
  int groups = 0;
  int stops = 0;

  static int number_of(const std::string &name) { return name == "SIGINT" ? SIGINT : SIGTERM; }

  void perform(const std::string &step) {
    std::string action, name, signal_name;
    std::istringstream(step) >> action >> name >> signal_name;
    if (action == "register") {
      const std::string group = "g" + std::to_string(groups++);
      consumers.insert_or_assign(name, cursus::consumer(brokers.settings(group.c_str())));
      consumers.at(name).stop_on_signals(600s);
    } else if (action == "hold") {
      polled(consumers.at(name));
    } else if (action == "stop") {
      consumers.at(name).stop(600s);
    } else if (action == "close") {
      consumers.at(name).close();
    } else if (action == "raise") {
      raise(number_of(name));
    } else if (action == "stopped") {
      EQUAL(consumers.at(name).stop_signal(), number_of(signal_name));
      stops++;
    } else if (action == "running") {
      EQUAL(consumers.at(name).stop_signal(), 0);
    } else {
      EQUAL(action, "ends");
      consumers.at(name).run([](const cursus::record &) { fail(__FILE__, __LINE__, "the handler was called"); });
    }
  }
};

TEST(signals_follow_the_shared_cases_of_several_consumers) {
  static std::atomic<int> logged;
  const auto count = [](const char *level, const char *message, void *) {
    if (std::string(message).find("process received SIG") == std::string::npos) return;
    EQUAL(std::string(level), "info");
    logged++;
  };
  cursus::check(cursus_log("info", count, nullptr));
  cluster cluster(1);
  cluster.fill(1);
  signal_steps steps{cluster};
  std::ifstream cases(SIGNAL_CASES);
  for (std::string line; std::getline(cases, line);) {
    if (line.empty() || line[0] == '#') continue;
    current_row = line.c_str();
    std::istringstream row(line);
    for (std::string step; std::getline(row, step, ',');) steps.perform(step);
  }
  current_row = nullptr;
  CHECK(steps.stops > 0);
  EQUAL(logged.load(), steps.stops);
  EQUAL(cursus_consumer_stop_signal(nullptr), 0);
}

TEST(signals_use_the_last_timeout_and_shorten_a_stop_begun_by_a_call) {
  signal(SIGINT, SIG_DFL);
  cluster cluster(1);
  cluster.fill(1);
  cursus::consumer consumer(cluster.settings());
  consumer.stop_on_signals(cursus::forever);
  consumer.stop_on_signals(100ms);
  polled(consumer);
  consumer.stop(cursus::forever);
  raise(SIGINT);
  await_handler(SIGINT, SIG_DFL);
  EQUAL(consumer.state(), CURSUS_STATE_CLOSED);
  EQUAL(cluster.committed(), 0u);
}

TEST(signals_within_a_second_count_as_one_even_after_the_close) {
  for (const int number : {SIGINT, SIGTERM}) signal(number, own_handler);
  cluster cluster(1);
  cursus::consumer consumer(cluster.settings());
  consumer.stop_on_signals();
  raise(SIGINT);
  raise(SIGINT);
  consumer.close();
  raise(SIGINT);
  raise(SIGTERM);
  EQUAL(own_handler_calls.load(), 0);
  for (const int number : {SIGINT, SIGTERM}) await_handler(number, own_handler);
}

TEST(signals_later_reach_the_previous_handler_of_sigint_but_not_of_sigterm) {
  signal(SIGTERM, own_handler);
  const auto handler = [](int, siginfo_t *info, void *) {
    if (info->si_signo == SIGINT) own_handler_calls++;
    errno = EBADF;
  };
  install_with_info(SIGINT, handler, SA_RESETHAND);
  cluster cluster(1);
  cursus::consumer consumer(cluster.settings());
  begin_hung_stop(cluster, consumer);
  raise(SIGTERM);
  EQUAL(own_handler_calls.load(), 0);
  errno = EDOM;
  raise(SIGINT);
  CHECK(errno == EDOM);
  EQUAL(own_handler_calls.load(), 1);
  expect_stopped(consumer);
  consumer.close();
  EQUAL(cluster.committed(), 0u);
  CHECK(action_of(SIGINT).sa_handler == SIG_DFL);
}

TEST(signals_later_end_a_hung_program_unless_sigint_was_ignored_or_handled) {
  const auto status_with = [](void (*previous)(int)) {
    return forked([&] {
      signal(SIGINT, previous);
      cluster cluster(1);
      cursus::consumer consumer(cluster.settings());
      begin_hung_stop(cluster, consumer);
      raise(SIGINT);
      _exit(10 + own_handler_calls);
    });
  };
  EQUAL(status_with(SIG_DFL), -SIGINT);
  EQUAL(status_with(SIG_IGN), 10);
  EQUAL(status_with(own_handler), 11);
}

TEST(signals_are_restored_by_a_close_a_free_and_a_finished_stop) {
  signal(SIGINT, SIG_IGN);
  signal(SIGTERM, own_handler);
  cluster cluster(1);
  for (const std::string ending : {"close", "free", "stop"}) {
    cursus_consumer_t *consumer;
    cursus::check(cursus_consumer_new(cluster.settings().get(), &consumer));
    cursus::check(cursus_consumer_start(consumer, 20'000));
    CHECK(action_of(SIGTERM).sa_handler == own_handler);
    cursus::check(cursus_consumer_stop_on_signals(consumer, 10'000));
    CHECK(action_of(SIGTERM).sa_handler != own_handler);
    if (ending == "close") {
      cursus::check(cursus_consumer_close(consumer, 10'000));
    } else if (ending == "free") {
      cursus_consumer_free(consumer);
      consumer = nullptr;
    } else {
      cursus_consumer_stop(consumer, 10'000);
      await_handler(SIGTERM, own_handler);
    }
    CHECK(action_of(SIGINT).sa_handler == SIG_IGN);
    CHECK(action_of(SIGTERM).sa_handler == own_handler);
    cursus::check(cursus_embedded_wait_for_members(cluster, "g", 0, 20'000));
    cursus_consumer_free(consumer);
  }
}

TEST(signals_keep_a_later_handler_which_may_chain_to_the_librarys) {
  signal(SIGINT, SIG_DFL);
  cluster cluster(1);
  cursus::consumer first(cluster.settings()), second(cluster.settings());
  first.stop_on_signals();
  static const auto replaced = action_of(SIGINT).sa_sigaction;
  install_with_info(SIGINT, [](int number, siginfo_t *info, void *context) {
    own_handler_calls++;
    replaced(number, info, context);
  });
  first.close();
  raise(SIGINT);
  EQUAL(own_handler_calls.load(), 1);

  // Now each handler is the other's predecessor.
  begin_hung_stop(cluster, second);
  raise(SIGINT);
  EQUAL(own_handler_calls.load(), 2);
  second.close();
  raise(SIGINT);
  EQUAL(own_handler_calls.load(), 3);
}

TEST(signals_in_a_fork_do_what_they_did_before) {
  signal(SIGINT, SIG_IGN);
  cluster cluster(1);
  const cursus::settings settings = cluster.settings();
  cursus::consumer consumer(settings);
  consumer.stop_on_signals();
  EQUAL(forked([] { raise(SIGTERM); }), -SIGTERM);
  const int code = forked([&] {
    CHECK(action_of(SIGINT).sa_handler == SIG_IGN);
    FAILS(CURSUS_ERR_FORKED, "", consumer.stop_on_signals());
    consumer = cursus::consumer(settings);
    consumer.stop_on_signals();
    raise(SIGTERM);
    expect_stopped(consumer);
  });
  EQUAL(code, 0);
  cluster.fill(1);
  EQUAL(polled(consumer).size(), 1u);
}

TEST(signals_may_arrive_while_other_threads_register_and_free_consumers) {
  signal(SIGTERM, SIG_IGN);
  cluster cluster(1);
  std::atomic<int> running = 2;
  const auto churn = [&] {
    for (int round = 0; round < 50; round++) {
      cursus_consumer_t *freed;
      cursus::check(cursus_consumer_new(cluster.settings().get(), &freed));
      cursus::check(cursus_consumer_stop_on_signals(freed, 10'000));
      cursus_consumer_free(freed);
      cursus::consumer consumer(cluster.settings());
      consumer.stop_on_signals();
      while (consumer.state() != CURSUS_STATE_CLOSED) std::this_thread::sleep_for(1ms);
    }
    running--;
  };
  std::thread first(churn), second(churn);
  while (running > 0) {
    pthread_kill(first.native_handle(), SIGTERM);
    raise(SIGTERM);
    std::this_thread::sleep_for(100us);
  }
  first.join();
  second.join();
  await_handler(SIGTERM, SIG_IGN);
}

TEST(signals_need_a_valid_timeout_an_open_consumer_and_a_thread_that_receives_them) {
  cluster cluster(1);
  cursus::consumer consumer(cluster.settings());
  FAILS(CURSUS_ERR_INVALID_ARGUMENT, "timeout_ms=-2",
        cursus::check(cursus_consumer_stop_on_signals(consumer.get(), -2)));
  sigset_t all;
  sigfillset(&all);
  pthread_sigmask(SIG_BLOCK, &all, nullptr);
  FAILS(CURSUS_ERR_INVALID_STATE, "this thread blocks", consumer.stop_on_signals());
  consumer.close();
  FAILS(CURSUS_ERR_CLOSED, "", consumer.stop_on_signals());
  CHECK(action_of(SIGTERM).sa_handler == SIG_DFL);
}
