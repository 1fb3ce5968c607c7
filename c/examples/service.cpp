// A service that handles records concurrently, in order per key, with retries. Given a dead-letter topic and a
// port, it sends failed records there, and serves /metrics, /livez and /readyz. On SIGINT or SIGTERM it finishes the
// running handlers and commits its progress.
//
//     c++ -std=c++17 -pthread service.cpp $(pkg-config --cflags --libs cursus-consumer) -o service
//     ./service 127.0.0.1:9000 orders billing orders.failed 9464

#include <chrono>
#include <iostream>
#include <mutex>
#include <optional>
#include <stdexcept>

#include <cursus_consumer.hpp>

#include "probes.h"
#include "signals.hpp"

static void process(const cursus::record &record) {
  if (record.value().empty()) throw cursus::permanent_error("the order is empty");
  static std::mutex output;
  const std::lock_guard lock(output);
  std::cout.clear();
  std::cout << record.topic() << '-' << record.partition() << '@' << record.offset() << ' ' << record.value()
            << std::endl;
  // Standard output stands in for a database. The run waits for it, and gives up on no record.
  if (!std::cout) throw cursus::unavailable_error("cannot write to standard output");
}

/** Serves health checks and metrics. Its destructor closes the consumer, which ends the server. */
class probe_server {
public:
  probe_server(cursus::consumer &consumer, const char *port) {
    if (!probes_start(&probes_, consumer.get(), port)) throw std::runtime_error("cannot serve HTTP");
  }
  ~probe_server() {
    failed(cursus_consumer_close(probes_.consumer, 10000));
    probes_join(&probes_);
  }

private:
  probes probes_;
};

int main(int count, char **arguments) try {
  if (count != 4 && count != 6) {
    std::cerr << "usage: " << arguments[0] << " HOST:PORT[,HOST:PORT] TOPIC GROUP [DEAD_LETTER_TOPIC HTTP_PORT]\n";
    return 2;
  }
  cursus::settings settings;
  settings.load_environment().set("brokers", arguments[1]).set("topic", arguments[2]).set("group_id", arguments[3]);
  cursus::consumer consumer(settings);
  const stop_on_signals signals(consumer);
  cursus::run_options options;
  options.ordering = cursus::ordering::key;
  options.max_retries = 3;
  options.handler_timeout = std::chrono::seconds(30);
  options.max_failure_ratio = 0.02;
  std::optional<probe_server> server;
  if (count == 6) {
    options.dead_letter_topic = arguments[4];
    server.emplace(consumer, arguments[5]);
  }
  consumer.run(process, options);
  // Only now is it safe to close what the handler uses.
  return 0;
} catch (const cursus::error &error) {
  // The consumer's destructor has committed the finished records. The next consumer starts with the failed one.
  std::cerr << error.name() << ": " << error.what() << '\n';
  return 1;
} catch (const std::exception &error) {
  std::cerr << error.what() << '\n';
  return 1;
}
