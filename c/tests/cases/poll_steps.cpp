// Steps that poll consumers.

#include "context.hpp"

namespace {

std::chrono::milliseconds until(steady_clock::time_point deadline) {
  return std::max(0ms, std::chrono::ceil<std::chrono::milliseconds>(deadline - steady_clock::now()));
}

std::string place(const cursus::record &record) { return value(record.topic(), record.partition(), record.offset()); }

std::string place(std::uint32_t partition, std::uint64_t offset) {
  return std::to_string(partition) + "@" + std::to_string(offset);
}

mismatch failed(const cursus::error &error, const std::string &when) {
  return mismatch("poll failed " + when + ": " + error.name() + ": " + error.what());
}

/** Polls until exactly the expected offsets have arrived, in order. */
void read(context &context, const json &step) {
  auto &reader = context.consumer(step["consumer"]);
  const json control = step.value("control", json::object());
  const auto deadline = steady_clock::now() + within(step);
  auto missing = ranges(step["records"]);
  const auto next = [&] {
    std::string all;
    for (const auto &[partition, offsets] : missing) {
      if (!offsets.empty()) all += (all.empty() ? "" : ", ") + place(partition, offsets.front());
    }
    return all;
  };
  reader.read.clear();
  while (!next().empty()) {
    cursus::batch batch;
    try {
      batch = reader.consumer.poll(until(deadline));
    } catch (const cursus::error &error) {
      throw failed(error, "before " + next());
    }
    if (batch.empty()) throw mismatch("timed out waiting for " + next());
    for (const auto &record : batch) {
      const json offsets = control.value(std::to_string(record.partition()), json::array());
      const bool is_control = std::count(offsets.begin(), offsets.end(), record.offset()) > 0;
      if (record.is_control() != is_control) {
        throw mismatch(place(record) + " is " + (is_control ? "no" : "a") + " control record");
      }
      if (!is_control) reader.check_intact(record);
      auto &expected = missing[record.partition()];
      if (expected.empty()) throw mismatch(place(record) + " was not expected");
      if (record.offset() != expected.front()) {
        throw mismatch(place(record) + " arrived instead of " + std::to_string(expected.front()));
      }
      expected.pop_front();
    }
    if (step.value("ack", false)) reader.consumer.ack_batch(batch);
    reader.read.push_back(batch);
    reader.last = batch;
  }
}

/** Polls the consumers round-robin, across rebalances, until the group has seen every expected record. */
void read_together(context &context, const json &step) {
  // Each consumer, with the next expected offset per partition.
  std::vector<std::pair<reader &, std::map<std::uint32_t, std::uint64_t>>> all;
  for (const std::string name : step["consumers"]) all.push_back({context.consumer(name), {}});
  const auto name = [&](std::uint32_t partition, std::uint64_t offset) {
    return all.front().first.group + " " + place(partition, offset);
  };
  std::set<std::string> missing;
  for (const auto &[partition, offsets] : ranges(step["records"])) {
    for (const auto offset : offsets) missing.insert(name(partition, offset));
  }
  for (const auto &seen : context.seen) missing.erase(seen);

  const auto deadline = steady_clock::now() + within(step);
  while (!missing.empty()) {
    if (steady_clock::now() >= deadline) {
      throw mismatch(std::to_string(missing.size()) + " records are missing, one is " + *missing.begin());
    }
    for (auto &[reader, next] : all) {
      try {
        const cursus::batch batch = reader.consumer.poll(poll_timeout);
        for (const auto &record : batch) {
          reader.check_intact(record);
          const auto expected = next.emplace(record.partition(), record.offset()).first;
          if (record.offset() != expected->second) {
            throw mismatch(place(record) + " arrived instead of " + std::to_string(expected->second));
          }
          expected->second++;
        }
        if (batch.empty()) continue;
        reader.last = batch;
        if (step.value("commit", false)) reader.consumer.commit(batch, within(step));
        for (const auto &record : batch) {
          context.seen.insert(name(record.partition(), record.offset()));
          missing.erase(name(record.partition(), record.offset()));
        }
      } catch (const cursus::rebalancing_error &) {
        // Uncommitted records are redelivered.
        next.clear();
      } catch (const cursus::error &error) {
        throw failed(error, "while reading or committing");
      }
    }
  }
}

void poll_nothing(context &context, const json &step) {
  const auto begun = steady_clock::now();
  const auto limit = within(step, "timeout_ms");
  const cursus::batch batch = context.consumer(step["consumer"]).consumer.poll(limit);
  const auto took = std::chrono::duration_cast<std::chrono::milliseconds>(steady_clock::now() - begun);
  if (!batch.empty()) throw mismatch("poll returned " + place(batch[0]));
  // Allow for the timer's resolution of one millisecond.
  if (took < limit - 1ms) throw mismatch("poll ended after " + std::to_string(took.count()) + " ms");
}

void poll_until_error(context &context, const json &step) {
  auto &reader = context.consumer(step["consumer"]);
  const auto deadline = steady_clock::now() + within(step);
  while (steady_clock::now() < deadline) {
    try {
      const cursus::batch batch = reader.consumer.poll(until(deadline));
      if (!batch.empty()) reader.last = batch;
    } catch (const cursus::error &error) {
      return context.expect_outcome(step, outcome(error.get()));
    }
  }
  throw mismatch(std::string(step["error"]["code"]) + " did not occur");
}

void poll_until_callback_error(context &context, const json &step) {
  try {
    (void)context.consumer(step["consumer"]).consumer.poll(within(step));
  } catch (const scripted_revocation_error &) {
    return;
  }
  throw mismatch("poll did not report the callback's error");
}

/** Polls until exactly the expected rebalance callbacks have run, in order. */
void events(context &context, const json &step) {
  auto &reader = context.consumer(step["consumer"]);
  const json &expected = step["is"];
  const auto deadline = steady_clock::now() + within(step);
  for (;;) {
    const json events = reader.events();
    const bool right = std::equal(events.begin(), events.end(), expected.begin(), expected.end(),
                                  [](const json &change, const json &expected) {
                                    const std::string name = change[0];
                                    return expected.contains(name) && fits(expected[name], change[1]);
                                  });
    if (right) return;
    if (events.size() >= expected.size() || reader.state() == "closed" || steady_clock::now() >= deadline) {
      throw mismatch("the rebalance events are " + shown(events) + ", expected " + shown(expected));
    }
    try {
      const cursus::batch batch = reader.consumer.poll(poll_timeout);
      if (!batch.empty()) throw mismatch("poll returned " + place(batch[0]));
    } catch (const cursus::rebalancing_error &) {
      // A rebalancing error is expected while waiting for rebalance events.
    } catch (const cursus::error &error) {
      throw failed(error, "while waiting for events");
    }
  }
}

}  // namespace

const steps poll_steps = {
    {"read", read},
    {"read_together", read_together},
    {"poll_nothing", poll_nothing},
    {"poll_until_error", poll_until_error},
    {"poll_until_callback_error", poll_until_callback_error},
    {"told", events},
};
