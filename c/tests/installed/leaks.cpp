// Takes the paths of valgrind and its suppressions, and runs itself under them: as a correct program, as one with
// its own cluster, and with a leak.

#include <sys/wait.h>
#include <unistd.h>

#include "../test.hpp"

static constexpr int has_errors = 9;

/** Valgrind runs one thread at a time, so the default timeouts of a session or a join could cause a rebalance. */
static constexpr std::uint64_t long_timeout_ms = 300'000;

static int consume(const std::string &mode, const char *brokers) {
  cursus::settings settings{{"brokers", brokers}, {"topic", "t"}, {"group_id", mode}};
  settings.set("expected_session_timeout_ms", long_timeout_ms).set("request_timeout_ms", long_timeout_ms);
  cursus::consumer consumer(settings);
  // Valgrind makes the unoptimised library tens of times slower.
  const cursus::batch batch = polled(consumer, 5 * time_limit);
  if (mode == "leak") CHECK(cursus_batch_copy(batch.get()));
  consumer.commit(batch);
  return 0;
}

static pid_t start(char **arguments, const char *mode, const cursus::embedded_cluster &cluster) {
  const std::string suppressions = std::string("--suppressions=") + arguments[2];
  const std::string exit_code = "--error-exitcode=" + shown(has_errors);
  const char *brokers = cluster.brokers();
  const pid_t child = fork();
  if (child != 0) return child;
  execl(arguments[1], arguments[1], "--quiet", "--leak-check=full", exit_code.c_str(), suppressions.c_str(),
        arguments[0], mode, brokers, nullptr);
  _exit(127);
}

static int exit_code_of(pid_t child) {
  int status = -1;
  CHECK(waitpid(child, &status, 0) == child && WIFEXITED(status));
  return WEXITSTATUS(status);
}

int main(int count, char **arguments) {
  CHECK(count == 3);
  const std::string mode = arguments[1];
  if (mode == "correct" || mode == "leak") return consume(mode, arguments[2]);

  const cursus::embedded_cluster cluster({}, {{"session_timeout_ms", long_timeout_ms}});
  cursus::check(cursus_embedded_create_topic(cluster, "t", 1));
  cursus::check(cursus_embedded_fill(cluster, "t", 1, 10));
  if (mode == "own-cluster") return consume(mode, cluster.brokers());

  EQUAL(exit_code_of(start(arguments, "correct", cluster)), 0);
  EQUAL(exit_code_of(start(arguments, "own-cluster", cluster)), 0);
  EQUAL(exit_code_of(start(arguments, "leak", cluster)), has_errors);
  return 0;
}
