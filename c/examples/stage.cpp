// A stage of a pipeline: reads JSON orders, and writes the paid ones to another topic with their total. Each is stored
// exactly once, even after a crash. Orders that it cannot read go to a dead-letter topic.
// On a standalone broker, give the output topic min_in_sync_replicas=1.
// CURSUS_CONSUMER_* variables override its settings. It needs nlohmann/json.
//
//     c++ -std=c++23 -pthread stage.cpp $(pkg-config --cflags --libs cursus-consumer) -o stage && ./stage

#include <iostream>
#include <optional>
#include <string>

#include <cursus_consumer.hpp>
#include <nlohmann/json.hpp>

/** The output has the order's key. An empty optional writes nothing. */
static std::optional<std::string> enrich(const cursus::record &record) {
  auto order = nlohmann::json::parse(record.value());
  if (order.at("status") != "paid") return std::nullopt;
  order["total"] = order.at("price").get<double>() * order.at("quantity").get<double>();
  return order.dump();
}

int main() try {
  cursus::settings settings{{"brokers", "127.0.0.1:9000"}, {"topic", "orders"}, {"group_id", "enrich"}};
  settings.set("ordering", "key").set("output_topic", "orders.enriched").set("dead_letter_topic", "orders.failed");
  settings.set("exactly_once", true);
  cursus::consumer consumer(settings.load_environment());
  consumer.stop_on_signals();
  consumer.run(enrich, {.permanent_on = cursus::is_any_of<nlohmann::json::exception>});
  return 0;
} catch (const std::exception &error) {
  std::cerr << error.what() << '\n';
  return 1;
}
