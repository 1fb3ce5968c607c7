// Runs a redrive example. Its handler must see the originals, and its exit status must say whether it has finished.

#include <signal.h>
#include <sys/wait.h>
#include <unistd.h>

#include "../test.hpp"

struct outcome {
  int status;
  std::string output;
};

/** Runs the example. With `is_stopped`, it gets SIGTERM after its first line. */
static outcome redrive(const char *program, bool is_stopped, const char *group = "g") {
  int ends[2];
  CHECK(pipe(ends) == 0);
  const pid_t example = fork();
  if (example == 0) {
    dup2(ends[1], STDOUT_FILENO);
    execl(program, program, "dead", group, "again", nullptr);
    _exit(127);
  }
  close(ends[1]);
  std::string output;
  char part[4096];
  for (ssize_t length; (length = read(ends[0], part, sizeof part)) > 0;) {
    if (is_stopped && output.empty()) kill(example, SIGTERM);
    output.append(part, length);
  }
  close(ends[0]);
  int status = 0;
  CHECK(waitpid(example, &status, 0) == example && WIFEXITED(status));
  return {WEXITSTATUS(status), output};
}

int main(int, char **arguments) {
  cluster cluster(1);
  for (const char *topic : {"dead", "again"}) cursus::check(cursus_embedded_create_topic(cluster, topic, 1));
  std::string expected;
  for (int offset = 0; offset < 100; offset++) {
    const bool is_bad = offset % 5 == 4;
    const std::string metadata = "trace-" + shown(offset), fields = "{\"metadata\":\"" + metadata + "\"}";
    std::uint64_t stored;
    cursus::check(cursus_embedded_produce_record(cluster, "t", 0, is_bad ? "" : "order", fields.c_str(), &stored));
    if (!is_bad) expected += "t-0@" + shown(offset) + " " + metadata + "\n";
  }
  for (const char *group : {"g", "other"}) {
    auto settings = cluster.settings(group);
    settings.set("stop_at_end", true).set("dead_letter_topic", "dead").set("max_failures_per_minute", 100);
    settings.set("max_retries", 0);
    cursus::consumer(settings).run([](const cursus::record &) { throw std::runtime_error("a bad deploy"); });
  }
  const char *incomplete = R"({"metadata":"{\"topic\":\"t\",\"partition\":0,\"offset\":104,\"group\":\"g\",)"
                           R"(\"attempts\":1,\"cause\":\"bad\",\"omitted\":[\"key\"]}"})";
  std::uint64_t stored;
  cursus::check(cursus_embedded_produce_record(cluster, "dead", 0, "order", incomplete, &stored));
  cursus::check(cursus_embedded_fill(cluster, "dead", 1, 10));

  setenv("CURSUS_CONSUMER_BROKERS", cluster.brokers(), 1);
  setenv("CURSUS_CONSUMER_DEAD_LETTER_TOPIC", "dead", 1);
  setenv("CURSUS_CONSUMER_MAX_FAILURES_PER_MINUTE", "1", 1);
  setenv("CURSUS_CONSUMER_MAX_FAILURE_RATIO", "0.02", 1);
  setenv("CURSUS_CONSUMER_MAX_CALLS_PER_SECOND", "2", 1);
  const outcome stopped = redrive(arguments[1], true);
  unsetenv("CURSUS_CONSUMER_MAX_CALLS_PER_SECOND");
  const outcome finished = redrive(arguments[1], false);
  EQUAL(stopped.status, 1);
  EQUAL(finished.status, 0);
  EQUAL(stopped.output + finished.output, expected);
  EQUAL(redrive(arguments[1], false).status, 0);
  EQUAL(redrive(arguments[1], false, "misspelled").status, 1);

  cursus::consumer again(cluster.settings("audit").set("topic", "again").set("stop_at_end", true));
  std::uint64_t count = 0;
  for (const auto &batch : again.batches(1)) {
    const auto letter = batch.dead_letter(0).value();
    CHECK(letter.topic == "t" && letter.offset == 5 * count++ + 4);
    EQUAL(letter.incomplete, letter.offset == 104);
    CHECK(letter.cause.find(letter.incomplete ? "t --from 0:104" : "the order is empty") != std::string::npos);
    again.ack_batch(batch);
  }
  EQUAL(count, 21u);
  return 0;
}
