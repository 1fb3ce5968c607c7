// Consumes a topic in a group and commits each batch after processing it, until SIGINT or SIGTERM.
//
//     c++ -std=c++23 poll.cpp $(pkg-config --cflags --libs cursus-consumer) -o poll && ./poll 127.0.0.1:9000 orders billing

#include <cerrno>
#include <cstdio>
#include <print>
#include <system_error>

#include <cursus_consumer.hpp>

/** Returns only after the output is written. If it throws, the next consumer reads the batch again. */
static void process(const cursus::batch &batch) {
  for (const auto &record : batch) std::println("{}@{} {}", record.place(), record.offset(), record.value());
  if (std::fflush(stdout) != 0) throw std::system_error(errno, std::generic_category(), "writing records");
}

/** Polls until the consumer has stopped. */
static void run(cursus::consumer &consumer) {
  for (;;) {
    try {
      const cursus::batch batch = consumer.poll();
      process(batch);
      // A stop waits for the next poll, so this commit also succeeds after a signal.
      consumer.commit(batch, std::chrono::seconds(5));
    } catch (const cursus::retryable_error &error) {
      // After a rebalance, only the revoked partitions, in error.stale(), restart at their last commit, so keep any
      // records that you still hold from the others.
      std::println(stderr, "{}: {}", error.name(), error.what());
    } catch (const cursus::closed_error &) {
      return;
    }
  }
}

int main(int count, char **arguments) try {
  if (count != 4) {
    std::println(stderr, "usage: {} HOST:PORT[,HOST:PORT] TOPIC GROUP", arguments[0]);
    return 2;
  }
  cursus::consumer consumer({{"brokers", arguments[1]}, {"topic", arguments[2]}, {"group_id", arguments[3]}});
  consumer.stop_on_signals();
  run(consumer);
  consumer.close();
  return 0;
} catch (const std::exception &error) {
  std::println(stderr, "{}", error.what());
  return 1;
}
