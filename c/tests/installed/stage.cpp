// Runs the examples of a stage. Each must write the paid orders once although a reply is lost, and commit all orders.

#include <sys/wait.h>

#include "../test.hpp"
#include "launch.hpp"

static std::string values_of(const cluster &cluster, const char *topic) {
  cursus::consumer reader(cluster.settings(topic).set("topic", topic).set("stop_at_end", true));
  std::string values;
  reader.run([&](const cursus::record &record) { values += std::format("{}\n", record.value()); });
  return values;
}

static void run_stage(const cluster &cluster, const char *program, std::initializer_list<const char *> orders) {
  for (const char *order : orders) {
    std::uint64_t stored;
    cursus::check(cursus_embedded_produce_record(cluster, "t", 0, order, "{}", &stored));
  }

  setenv("CURSUS_CONSUMER_STOP_AT_END", "true", 1);
  const std::string brokers = cluster.brokers();
  const pid_t example = fork();
  if (example == 0) exec_example(program, brokers);
  int status = 0;
  CHECK(waitpid(example, &status, 0) == example && WIFEXITED(status) && WEXITSTATUS(status) == 0);
}

int main(int, char **arguments) {
  cluster cluster(1);
  for (const char *topic : {"dead", "orders.enriched", "orders.paid"}) {
    cursus::check(cursus_embedded_create_topic(cluster, topic, 1));
  }
  cursus::check(cursus_embedded_lose_reply(cluster, "BATCH", 1));
  if (std::string_view(arguments[2]) == "c") {
    run_stage(cluster, arguments[1], {"paid 3 apples", "new 1 pear", "paid 2 plums", "paid"});
    EQUAL(values_of(cluster, "orders.paid"), "paid 3 apples\npaid 2 plums\n");
  } else {
    // The bad orders follow in a second run, because a lost reply would repeat a dead letter.
    run_stage(cluster, arguments[1], {R"({"status":"new"})", R"({"status":"paid","price":2.5,"quantity":3})"});
    run_stage(cluster, arguments[1], {"{", R"({"status":"paid"})"});
    EQUAL(values_of(cluster, "orders.enriched"), "{\"price\":2.5,\"quantity\":3,\"status\":\"paid\",\"total\":7.5}\n");
    EQUAL(values_of(cluster, "dead"), "{\n{\"status\":\"paid\"}\n");
  }
  EQUAL(cluster.committed(), 4u);
  return 0;
}
