// Graceful shutdown: on SIGINT or SIGTERM the service finishes the current record and commits its progress.
//
//     c++ -std=c++17 service.cpp $(pkg-config --cflags --libs cursus-consumer) -o service && ./service 127.0.0.1:9000 orders billing
//
// To stop immediately instead, call `consumer.close()` from another thread. The current record is then redelivered.

#include <csignal>
#include <iostream>
#include <stdexcept>

#include <cursus_consumer.hpp>

static volatile std::sig_atomic_t stopping = 0;

static void process(const cursus::record &record) {
  std::cout << record.topic() << '-' << record.partition() << '@' << record.offset() << ' ' << record.value()
            << std::endl;
  if (!std::cout) throw std::runtime_error("cannot write to standard output");
}

static void run(cursus::consumer &consumer) {
  while (!stopping) {
    try {
      const cursus::batch batch = consumer.poll(std::chrono::seconds(1));
      for (std::size_t i = 0; i < batch.size() && !stopping; i++) {
        process(batch[i]);
        consumer.ack(batch, i);  // committed periodically, and when the consumer closes
      }
    } catch (const cursus::rebalancing_error &) {
      // The new owners start at the last commit, so discard any records that you still hold from revoked partitions.
    } catch (const cursus::max_poll_interval_error &) {
      // Processing exceeded max_poll_interval_ms, so the consumer left the group. The next poll rejoins.
    }
  }
}

int main(int count, char **arguments) try {
  if (count != 4) {
    std::cerr << "usage: " << arguments[0] << " HOST:PORT[,HOST:PORT] TOPIC GROUP\n";
    return 2;
  }
  std::signal(SIGINT, [](int) { stopping = 1; });
  std::signal(SIGTERM, [](int) { stopping = 1; });
  cursus::consumer consumer(
      {{"brokers", arguments[1]}, {"topic", arguments[2]}, {"group_id", arguments[3]}, {"commit_mode", "ack"}});
  run(consumer);
  consumer.close();
  return 0;
} catch (const cursus::error &error) {
  std::cerr << error.name() << ": " << error.what() << '\n';
  return 1;
} catch (const std::exception &error) {
  // The consumer's destructor has committed the acknowledged records. The next consumer starts with the failed one.
  std::cerr << error.what() << '\n';
  return 1;
}
