// The embedded test cluster: its commands and their errors.

#include "test.hpp"

/** Runs a control command and returns its answer as JSON text. */
static std::string call(cursus_embedded_t *cluster, const char *command, const std::string &arguments) {
  cursus_embedded_text_t *text = nullptr;
  cursus::check(cursus_embedded_call(cluster, command, arguments.c_str(), &text));
  const std::string answer = cursus_embedded_text(text);
  cursus_embedded_text_free(text);
  return answer;
}

static std::string subscription_group(cursus_embedded_t *cluster) {
  return call(cluster, "subscription_group", R"({"group": "g"})");
}

static std::string reply_to(const std::string &line, cursus_embedded_t *cluster, int broker = 0) {
  return call(cluster, "send", R"({"broker": )" + std::to_string(broker) + R"(, "text": ")" + line + R"("})");
}

TEST(subscription_groups_are_opt_in) {
  const auto has_them = [](const cursus::embedded_cluster &cluster) {
    return reply_to("PROTOCOL_INFO", cluster).find("subscription_groups_v1") != std::string::npos;
  };
  cursus_embedded_options_t options{};
  options.brokers = 1;
  const cursus::embedded_cluster today(options, {{"wire_version", 1}});
  CHECK(!has_them(today));
  EQUAL(subscription_group(today), "null");

  options.subscription_groups = true;
  cursus_embedded_t *started = nullptr;
  const cursus::embedded_error refused(cursus_embedded_new(&options, &started));
  CHECK(std::string(refused.what()).contains("use wire_version 1"));
  const cursus::embedded_cluster cluster(options, {{"wire_version", 1}});
  CHECK(has_them(cluster));
  EQUAL(subscription_group(cluster), "null");
  cursus::check(cursus_embedded_create_topic(cluster, "t", 2));
  // The first request joins, and the second gets the assignment.
  for (const std::string heartbeat : {"epoch=0 heartbeat=1", "epoch=1 heartbeat=2"}) {
    reply_to("SUBSCRIBE group=g member=m " + heartbeat + " topics=t owned=-", cluster);
  }
  const std::string group = subscription_group(cluster);
  CHECK(group.find(R"("assigned":{"t":[0,1]})") != std::string::npos);
}

TEST(only_a_realistic_cluster_has_propagation_delays) {
  const auto last_broker_knows = [](const cursus::embedded_cluster &cluster) {
    return reply_to("METADATA topic=new", cluster, 2).rfind("\"OK", 0) == 0;
  };
  const cursus::embedded_cluster quick;
  cursus::check(cursus_embedded_create_topic(quick, "new", 1));
  CHECK(last_broker_knows(quick));

  cursus_embedded_options_t options{};
  options.realistic = true;
  const cursus::embedded_cluster realistic(options);
  const auto began = std::chrono::steady_clock::now();
  cursus::check(cursus_embedded_create_topic(realistic, "new", 1));
  while (!last_broker_knows(realistic)) continue;
  CHECK(std::chrono::steady_clock::now() - began >= 100ms);
}

TEST(embedded_all_selects_all_brokers_or_automatic_partitioning) {
  const cursus::embedded_cluster cluster;
  cursus::check(cursus_embedded_cut_connections(cluster, CURSUS_EMBEDDED_ALL));
  cursus_embedded_error_t *error = cursus_embedded_kill_broker(cluster, CURSUS_EMBEDDED_ALL);
  CHECK(std::string(cursus_embedded_error_message(error)).find("no broker 4294967295; there are 3") == 0);
  cursus_embedded_error_free(error);
  cursus::check(cursus_embedded_create_topic(cluster, "t", 3));
  const auto bytes = [](const char *text) { return reinterpret_cast<const std::uint8_t *>(text); };
  const cursus_embedded_record_t records[] = {{bytes("k"), 1, bytes("a"), 1}, {bytes("k"), 1, bytes("b"), 1}};
  cursus::check(cursus_embedded_produce(cluster, "t", CURSUS_EMBEDDED_ALL, records, 2, nullptr));
  cursus_embedded_text_t *ends = nullptr;
  cursus::check(cursus_embedded_call(cluster, "end_offsets", R"({"topic": "t"})", &ends));
  const std::string text = cursus_embedded_text(ends);
  cursus_embedded_text_free(ends);
  CHECK(text.find(":2") != std::string::npos);
}
