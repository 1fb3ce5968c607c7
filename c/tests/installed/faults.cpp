// `example_faults PROGRAM rebalance`: the example keeps consuming after a rebalance.
// `example_faults PROGRAM failure`: the example cannot write its output, and commits nothing.
// `example_faults PROGRAM outage`: the same, but the example backs off until it is stopped.

#include <fcntl.h>
#include <signal.h>
#include <sys/wait.h>
#include <unistd.h>

#include "../test.hpp"
#include "launch.hpp"

static void await_line(int descriptor, const char *text) {
  FILE *lines = fdopen(descriptor, "r");
  char line[2000] = "";
  while (std::string(line).find(text) == std::string::npos) CHECK(std::fgets(line, sizeof line, lines));
}

int main(int, char **arguments) {
  const bool failure = arguments[2] == std::string("failure");
  const bool outage = arguments[2] == std::string("outage");
  int warnings[2];
  CHECK(pipe(warnings) == 0);
  cluster cluster(1);
  cursus::check(cursus_embedded_create_topic(cluster, "dead", 1));
  const std::string brokers = cluster.brokers();
  const pid_t example = fork();
  if (example == 0) {
    alarm(100);
    dup2(open("/dev/null", failure || outage ? O_RDONLY : O_WRONLY), STDOUT_FILENO);
    if (outage) dup2(warnings[1], STDERR_FILENO);
    exec_example(arguments[1], brokers);
  }
  close(warnings[1]);
  cursus::check(cursus_embedded_wait_for_members(cluster, "g", 1, 20'000));
  int status = 0;
  if (failure) {
    cluster.fill(10);
  } else if (outage) {
    cluster.fill(10);
    await_line(warnings[0], "a dependency is unavailable");
    kill(example, SIGTERM);
  } else {
    // Another member joins and leaves. The example can commit only after it has joined the new generation.
    cursus::consumer(cluster.settings()).start(time_limit);
    while (cluster.committed() == 0) {
      CHECK(waitpid(example, &status, WNOHANG) == 0);
      cluster.fill(1);
      usleep(20'000);
    }
    kill(example, SIGTERM);
  }
  CHECK(waitpid(example, &status, 0) == example && WIFEXITED(status));
  EQUAL(WEXITSTATUS(status), failure ? 1 : 0);
  EQUAL(cluster.committed() == 0, failure || outage);
}
