// Runs a service's handler over the dead letters that its group wrote, and exits with status 0 once they are all done.
// The brokers and the credentials come from the service's environment.
//
//     c++ -std=c++23 -pthread redrive.cpp $(pkg-config --cflags --libs cursus-consumer) -o redrive
//     CURSUS_CONSUMER_BROKERS=127.0.0.1:9000 ./redrive orders.failed billing orders.failed-again

#include <atomic>
#include <cstdint>
#include <iostream>
#include <mutex>
#include <stdexcept>
#include <string>

#include <cursus_consumer.hpp>

/** The service's own handler. If it returns outputs, the lambda below must return them too. */
static void process(const cursus::record &record, const cursus::call &call) {
  if (record.value().empty()) throw cursus::permanent_error("the order is empty");
  const cursus::batch records = call.batch();
  static std::mutex output;
  const std::lock_guard lock(output);
  std::cout.clear();
  std::cout << record.topic_name() << '-' << record.partition() << '@' << record.offset() << ' '
            << records.details(0).metadata.value_or("") << std::endl;
  if (!std::cout) throw cursus::unavailable_error("cannot write to standard output");
}

int main(int count, char **arguments) try {
  if (count != 4) {
    std::cerr << "usage: " << arguments[0] << " DEAD_LETTER_TOPIC GROUP NEXT_DEAD_LETTER_TOPIC\n";
    return 2;
  }
  const std::string group = arguments[2];
  cursus::settings settings;
  settings.load_environment();
  settings.set("topic", arguments[1]).set("group_id", group + "-redrive").set("dead_letter_topic", arguments[3]);
  settings.set("auto_offset_reset", "earliest").set("require_existing_group", false).set("stop_at_end", true);
  // Any share of the letters may still be bad, so retry none, and lift the service's limits.
  settings.set("max_retries", 0).set("max_failures_per_minute", 1'000'000).set("max_consecutive_failures", 0);
  settings.set("assume_outage_for_ms", 0);

  cursus::consumer letters(settings);
  letters.stop_on_signals();
  std::atomic<std::uint64_t> matched{0}, skipped{0};
  letters.run([&](const cursus::record &, const cursus::call &call) {
    const auto letter = call.batch().dead_letter(0);
    if (letter && letter->group == group) {
      matched++;
      // If the handler returns outputs, pass its result to `call.add_output`.
      // `redrive` also gives the handler the original's optional fields.
      process(call.redrive(*letter), call);
    } else {
      skipped++;
    }
  });
  std::cerr << "skipped: " << skipped << ", failed again: " << cursus_stats_dead_letters(letters.stats().get()) << '\n';
  if (!letters.reached_end()) throw std::runtime_error("stopped before the end");
  if (skipped && !matched) {
    throw std::runtime_error("every letter was skipped: check that " + group + " is the service's group");
  }
  return 0;
} catch (const std::exception &error) {
  std::cerr << error.what() << '\n';
  return 1;
}
