// The default warnings on stderr, and the messages of a close.

#include <fcntl.h>
#include <poll.h>
#include <sched.h>
#include <sys/wait.h>
#include <unistd.h>

#include <atomic>
#include <filesystem>
#include <future>
#include <thread>

#include "test.hpp"

/** Redirects stderr to a pipe. A failed check cannot be seen meanwhile, so check the results afterwards. */
class stderr_pipe {
public:
  stderr_pipe() : original_(dup(STDERR_FILENO)) {
    CHECK(pipe(ends_) == 0 && fcntl(ends_[0], F_SETFL, O_NONBLOCK) == 0);
    dup2(ends_[1], STDERR_FILENO);
  }
  ~stderr_pipe() {
    dup2(original_, STDERR_FILENO);
    for (const int descriptor : {original_, ends_[0], ends_[1]}) close(descriptor);
  }

  /** Makes the next write block. */
  void fill() {
    fcntl(ends_[1], F_SETFL, O_NONBLOCK);
    while (write(ends_[1], "\n", 1) == 1) continue;
    fcntl(ends_[1], F_SETFL, 0);
  }

  /** Returns what has been written, without waiting. */
  std::string take() {
    std::string text;
    char bytes[4096];
    for (ssize_t length; (length = read(ends_[0], bytes, sizeof bytes)) > 0;) text.append(bytes, length);
    return text;
  }

  /** Reads until `part` has been written, or nothing more arrives. */
  std::string take_until(const std::string &part) {
    std::string text;
    pollfd waiting{ends_[0], POLLIN, 0};
    while (text.find(part) == std::string::npos && ::poll(&waiting, 1, 20'000) == 1) text += take();
    return text;
  }

private:
  int original_;
  int ends_[2];
};

/** Makes a consumer log `text` in a default warning. Its topic must have a record. */
static void warn_with(cursus::consumer &consumer, const std::string &text) {
  cursus::run_options options;
  options.concurrency = 1;
  options.max_retries = 1;
  options.retry_backoff = 1ms;
  FAILS(CURSUS_ERR_HANDLER_FAILED, "", consumer.run([&](auto &) { throw std::runtime_error(text); }, options));
}

/** Returns the number of the process's threads, or 0 where the system does not list them. */
static std::ptrdiff_t thread_count() {
  std::error_code ignored;
  return std::distance(std::filesystem::directory_iterator("/proc/self/task", ignored), {});
}

/** Returns true once the process has at most this many threads, or false at the time limit. */
static bool threads_drop_to(std::ptrdiff_t count) {
  const auto deadline = std::chrono::steady_clock::now() + time_limit;
  while (thread_count() > count && std::chrono::steady_clock::now() < deadline) std::this_thread::sleep_for(1ms);
  return thread_count() <= count;
}

/** Returns consumers that have lost their brokers, so that each one's shutdown will be incomplete. */
static std::vector<cursus::consumer> stranded(cluster &cluster, int count) {
  std::vector<cursus::consumer> consumers;
  for (int number = 0; number < count; number++) {
    consumers.emplace_back(cluster.settings(("g" + shown(number)).c_str()));
    consumers.back().start(time_limit);
  }
  for (std::uint32_t broker = 0; broker < 3; broker++) cursus::check(cursus_embedded_kill_broker(cluster, broker));
  return consumers;
}

/** On one CPU, a close usually finishes before another thread gets to its warning. Call it before threads start. */
static void use_one_cpu() {
#ifdef __linux__
  cpu_set_t one;
  CPU_ZERO(&one);
  CPU_SET(sched_getcpu(), &one);
  sched_setaffinity(0, sizeof one, &one);
#endif
}

TEST(warnings_behind_a_full_pipe_keep_their_order_and_share_one_thread) {
  cluster cluster(1);
  cluster.fill(1);
  cursus::consumer consumer(cluster.settings());
  consumer.start(time_limit);
  const auto threads_before = thread_count();
  std::string log;
  bool has_one_writer = false;
  {
    stderr_pipe pipe;
    pipe.fill();
    for (int number = 0; number < 20; number++) warn_with(consumer, "warning " + shown(number) + ".");
    has_one_writer = threads_drop_to(threads_before + 1);
    log = pipe.take_until("warning 19.");
    consumer.close();
  }
  CHECK(has_one_writer);
  std::size_t previous = 0;
  for (int number = 0; number < 20; number++) {
    const std::size_t place = log.find("warning " + shown(number) + ".");
    CHECK(place != std::string::npos && place > previous);
    previous = place;
  }
  CHECK(threads_drop_to(threads_before));
}

TEST(a_full_pipe_blocks_neither_close_nor_the_warnings_of_a_fork) {
  cluster cluster(1);
  cluster.fill(1);
  cursus::consumer consumer(cluster.settings());
  int status = -1;
  {
    stderr_pipe pipe;
    pipe.fill();
    warn_with(consumer, "in the parent");
    consumer.close(cursus::forever);
    const pid_t child = fork();
    if (child == 0) {
      alarm(20);
      stderr_pipe own_pipe;
      cursus::consumer own(cluster.settings("child"));
      warn_with(own, "in the child");
      own.close();
      const std::string log = own_pipe.take();
      const bool is_own_log = log.find("in the child") != log.npos && log.find("in the parent") == log.npos;
      // Exit while the writer is blocked.
      own_pipe.fill();
      cursus::consumer last(cluster.settings("last"));
      warn_with(last, "never read");
      std::exit(is_own_log ? 0 : 1);
    }
    waitpid(child, &status, 0);
    pipe.take_until("in the parent");
  }
  EQUAL(status, 0);
}

TEST(close_writes_its_warning_before_it_returns) {
  use_one_cpu();
  cluster cluster(1);
  for (auto &consumer : stranded(cluster, 20)) {
    std::string log;
    {
      stderr_pipe pipe;
      consumer.stop(20ms);
      consumer.close(20ms);
      log = pipe.take();
    }
    CONTAINS(log, "the shutdown was incomplete");
  }
}

TEST(close_passes_its_warning_to_the_log_callback_before_it_returns) {
  use_one_cpu();
  cluster cluster(1);
  static std::string log;
  cursus::log("warn", [](auto, auto message) { log += message; });
  for (auto &consumer : stranded(cluster, 20)) {
    log.clear();
    consumer.stop(20ms);
    consumer.close(20ms);
    CONTAINS(log, "the shutdown was incomplete");
  }
}

TEST(close_waits_for_a_log_callback_on_another_thread) {
  cluster cluster(1);
  auto consumers = stranded(cluster, 2);
  std::promise<void> entered;
  std::atomic<bool> has_warned = false;
  std::once_flag first;
  cursus::log("warn", [&](auto, std::string_view message) {
    if (message.find("the shutdown was incomplete") != message.npos) has_warned = true;
    std::call_once(first, [&] {
      entered.set_value();
      while (consumers[0].state() != CURSUS_STATE_CLOSED) std::this_thread::sleep_for(1ms);
      std::this_thread::sleep_for(20ms);
    });
  });
  std::thread polling([&] {
    while (!has_warned) consumers[1].dispatch();
  });
  entered.get_future().wait();
  consumers[0].stop(20ms);
  consumers[0].close(20ms);
  CHECK(has_warned);
  polling.join();
  cursus::log("warn", nullptr);
  consumers[1].close(0s);
}

TEST(close_inside_the_log_callback_returns) {
  cluster cluster(1);
  cursus::consumer consumer(cluster.settings());
  cursus::log("info", [&](auto, auto) { consumer.close(); });
  FAILS(CURSUS_ERR_CLOSED, "", for (;;)(void) consumer.poll(time_limit));
  cursus::log("info", nullptr);
}
