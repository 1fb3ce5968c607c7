// A complete service: order per key, retries, dead letters, a graceful stop, health checks and metrics.
// CURSUS_CONSUMER_* variables override its settings, and MONITORING_ADDRESS its address.
//
//     c++ -std=c++23 -pthread service.cpp $(pkg-config --cflags --libs cursus-consumer) -o service && ./service

#include <cstdlib>
#include <iostream>
#include <mutex>

#include <cursus_service.hpp>

static void process(const cursus::record &record) {
  if (record.value().empty()) throw cursus::permanent_error("the order is empty");
  static std::mutex output;
  const std::lock_guard lock(output);
  std::cout.clear();
  std::cout << record.topic_name() << '-' << record.partition() << '@' << record.offset() << ' ' << record.value()
            << std::endl;
  // Standard output stands in for a database. The run waits for it, and gives up on no record.
  if (!std::cout) throw cursus::unavailable_error("cannot write to standard output");
}

int main() try {
  cursus::settings settings{{"brokers", "127.0.0.1:9000"}, {"group_id", "billing"}};
  const char *topics = std::getenv("CURSUS_CONSUMER_TOPICS");
  if (!topics || !*topics) settings.set("topic", "orders");
  settings.set("ordering", "key").set("dead_letter_topic", "orders.failed");
  cursus::consumer consumer(settings.load_environment());
  consumer.stop_on_signals();

  const char *address = std::getenv("MONITORING_ADDRESS");
  const auto server = cursus::serve_monitoring(consumer, address && *address ? address : "127.0.0.1:8000");
  std::cout << "listening on http://" << server.address() << std::endl;
  consumer.run(process);
  // Only now is it safe to close what the handler uses.
  return 0;
} catch (const std::exception &error) {
  // The consumer's destructor has committed the finished records. The next consumer starts with the failed one.
  std::cerr << error.what() << '\n';
  return 1;
}
