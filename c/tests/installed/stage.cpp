// Runs the example of a stage. It must write the paid orders, give up the bad ones, and commit all of them.

#include <sys/wait.h>

#include "../test.hpp"
#include "launch.hpp"

static std::string values_of(const cluster &cluster, const char *topic) {
  cursus::consumer reader(cluster.settings(topic).set("topic", topic).set("stop_at_end", true));
  std::string values;
  reader.run([&](const cursus::record &record) { values += std::format("{}\n", record.value()); });
  return values;
}

int main(int, char **arguments) {
  cluster cluster(1);
  for (const char *topic : {"dead", "orders.enriched"}) cursus::check(cursus_embedded_create_topic(cluster, topic, 1));
  for (const char *order :
       {R"({"status":"new"})", "{", R"({"status":"paid"})", R"({"status":"paid","price":2.5,"quantity":3})"}) {
    std::uint64_t stored;
    cursus::check(cursus_embedded_produce_record(cluster, "t", 0, order, "{}", &stored));
  }

  setenv("CURSUS_CONSUMER_STOP_AT_END", "true", 1);
  const std::string brokers = cluster.brokers();
  const pid_t example = fork();
  if (example == 0) exec_example(arguments[1], brokers);
  int status = 0;
  CHECK(waitpid(example, &status, 0) == example && WIFEXITED(status) && WEXITSTATUS(status) == 0);

  EQUAL(values_of(cluster, "orders.enriched"), "{\"price\":2.5,\"quantity\":3,\"status\":\"paid\",\"total\":7.5}\n");
  EQUAL(values_of(cluster, "dead"), "{\n{\"status\":\"paid\"}\n");
  EQUAL(cluster.committed(), 4u);
  return 0;
}
