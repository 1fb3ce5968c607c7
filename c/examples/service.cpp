// A service that handles records concurrently, in order per key, with retries. On SIGINT or SIGTERM it finishes the running
// handlers and commits its progress.
//
//     c++ -std=c++17 -pthread service.cpp $(pkg-config --cflags --libs cursus-consumer) -o service
//     ./service 127.0.0.1:9000 orders billing

#include <csignal>
#include <iostream>
#include <mutex>
#include <stdexcept>

#include <cursus_consumer.hpp>

static void process(const cursus::record &record) {
  static std::mutex output;
  const std::lock_guard lock(output);
  std::cout << record.topic() << '-' << record.partition() << '@' << record.offset() << ' ' << record.value()
            << std::endl;
  if (!std::cout) throw std::runtime_error("cannot write to standard output");
}

/** Stops a consumer on SIGINT and SIGTERM. Declare it after the consumer, so that the handlers are removed first. */
class stop_on_signals {
public:
  explicit stop_on_signals(cursus::consumer &consumer) {
    consumer_ = &consumer;
    for (const int number : {SIGINT, SIGTERM}) std::signal(number, [](int) { consumer_->stop(); });
  }
  ~stop_on_signals() {
    for (const int number : {SIGINT, SIGTERM}) std::signal(number, SIG_DFL);
  }

private:
  static inline cursus::consumer *consumer_;
};

int main(int count, char **arguments) try {
  if (count != 4) {
    std::cerr << "usage: " << arguments[0] << " HOST:PORT[,HOST:PORT] TOPIC GROUP\n";
    return 2;
  }
  cursus::consumer consumer({{"brokers", arguments[1]}, {"topic", arguments[2]}, {"group_id", arguments[3]}});
  const stop_on_signals signals(consumer);
  cursus::run_options options;
  options.concurrency = 8;
  options.ordering = cursus::ordering::key;
  options.max_retries = 3;
  consumer.run(process, options);
  return 0;
} catch (const cursus::error &error) {
  // The consumer's destructor has committed the finished records. The next consumer starts with the failed one.
  std::cerr << error.name() << ": " << error.what() << '\n';
  return 1;
}
