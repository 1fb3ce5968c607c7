// Consumer steps other than polling: commit, seek, pause, close and state checks.

#include "context.hpp"

namespace {

/** Parses a list of partition numbers, or an object of start offsets. */
std::vector<cursus::partition> partitions(const json &given) {
  std::vector<cursus::partition> all;
  for (const auto &[key, value] : given.items()) {
    if (given.is_array()) {
      all.emplace_back(value.get<std::uint32_t>());
    } else {
      all.emplace_back(number(key), value.is_null() ? CURSUS_NO_OFFSET : value.get<std::uint64_t>());
    }
  }
  return all;
}

/** Calls the commit function that matches the step's `what`. */
template <class Batch, class Offsets, class All>
void commit_target(context &context, const json &step, Batch batch, Offsets offsets, All all) {
  const json &what = step["what"];
  if (what == "all") return all();
  if (what.contains("offsets")) return offsets(partitions(what["offsets"]));
  batch(what == "last" ? context.consumer(step["consumer"]).last_batch() : context.batches.at(what["saved"]));
}

void commit(context &context, const json &step) {
  auto &consumer = context.consumer(step["consumer"]).consumer;
  const auto limit = within(step, "timeout_ms");
  context.expect(step, [&] {
    commit_target(
        context, step, [&](const cursus::batch &batch) { consumer.commit(batch, limit); },
        [&](const cursus::partitions &offsets) { consumer.commit_offsets(offsets, limit); },
        [&] { consumer.commit_all(limit); });
  });
}

void commit_async(context &context, const json &step) {
  const cursus::timeout limit = step.contains("timeout_ms") ? within(step, "timeout_ms") : cursus::forever;
  auto &consumer = context.consumer(step["consumer"]).consumer;
  context.expect(step, [&] {
    const auto actual = std::make_shared<std::promise<outcome>>();
    const auto then = [actual](const cursus::error *error) {
      actual->set_value(outcome(error ? error->get() : nullptr));
    };
    commit_target(
        context, step, [&](const cursus::batch &batch) { consumer.commit_async(batch, then, limit); },
        [&](const cursus::partitions &offsets) { consumer.commit_offsets_async(offsets, then, limit); },
        [&] { consumer.commit_all_async(then, limit); });
    context.commits.put(step["as"], {&consumer, actual->get_future()});
  });
}

void commit_outcome(context &context, const json &step) {
  auto commit = context.commits.take(step["commit"]);
  eventually(within(step), [&] {
    commit.consumer->dispatch();
    if (commit.actual.wait_for(0s) != std::future_status::ready) throw mismatch("the commit did not complete in time");
  });
  context.expect_outcome(step, commit.actual.get());
}

void ack(context &context, const json &step) {
  auto &reader = context.consumer(step["consumer"]);
  const auto &of = context.consumer(step.value("of", std::string(step["consumer"])));
  if (!step.contains("records")) return context.expect(step, [&] { reader.consumer.ack_batch(of.last_batch()); });
  const auto acknowledge = [&](std::uint32_t partition, std::uint64_t offset) {
    for (const auto &batch : of.read) {
      for (std::size_t i = 0; i < batch.size(); i++) {
        if (batch[i].partition() != partition || batch[i].offset() != offset) continue;
        return context.expect(step, [&] { reader.consumer.ack(batch, i); });
      }
    }
    throw mismatch(std::to_string(partition) + "@" + std::to_string(offset) + " was not in the last read");
  };
  for (const auto &[partition, offsets] : step["records"].items()) {
    for (const std::uint64_t offset : offsets) acknowledge(number(partition), offset);
  }
}

void listen(context &context, const json &step) {
  context.consumer(step["consumer"]).listen(step, [&context](const json &nested) { run_nested(context, nested); });
}

void close(context &context, const json &step) {
  auto &reader = context.consumer(step["consumer"]);
  reader.consumer.close(std::chrono::milliseconds(step.value("timeout_ms", 10'000)));
  if (reader.state() != "closed") throw mismatch("it is " + reader.state());
}

/** Builds a step that waits until a property of the consumer has the expected value. */
template <class Probe>
auto waits(const char *what, Probe probe) {
  return [=](context &context, const json &step) {
    const auto &reader = context.consumer(step["consumer"]);
    eventually(within(step), [&] { equal(what, probe(reader, step), step["is"]); });
  };
}

/** Builds a step that calls the consumer and checks for the expected error. */
template <class Call>
auto calls(Call call) {
  return [=](context &context, const json &step) {
    context.expect(step, [&] { call(context.consumer(step["consumer"]).consumer, step); });
  };
}

}  // namespace

const steps consumer_steps = {
    {"create", calls([](cursus::consumer &, const json &) {})},
    {"start", calls([](cursus::consumer &consumer, const json &step) { consumer.start(within(step, "timeout_ms")); })},
    {"commit", commit},
    {"commit_async", commit_async},
    {"commit_outcome", commit_outcome},
    {"ack", ack},
    {"assign",
     calls([](cursus::consumer &consumer, const json &step) { consumer.assign(partitions(step["partitions"])); })},
    {"subscribe", calls([](cursus::consumer &consumer, const json &step) {
       if (step.contains("pattern")) {
         consumer.subscribe_pattern(step["pattern"]);
       } else {
         consumer.subscribe(step["topics"].get<std::vector<std::string>>());
       }
     })},
    {"subscription", waits("the subscription",
                           [](const reader &reader, const json &) -> json { return reader.consumer.subscription(); })},
    {"seek", calls([](cursus::consumer &consumer, const json &step) {
       consumer.seek(step["partition"].get<std::uint32_t>(), step["offset"]);
     })},
    {"seek_to_end", calls([](cursus::consumer &consumer, const json &step) {
       consumer.seek_to_end(partitions(step["partitions"]), within(step));
     })},
    {"pause",
     calls([](cursus::consumer &consumer, const json &step) { consumer.pause(partitions(step["partitions"])); })},
    {"resume",
     calls([](cursus::consumer &consumer, const json &step) { consumer.resume(partitions(step["partitions"])); })},
    {"listen", listen},
    {"reached_end",
     [](context &context, const json &step) {
       equal("reached_end", context.consumer(step["consumer"]).consumer.reached_end(), step["is"]);
     }},
    {"close", close},
    {"save",
     [](context &context, const json &step) {
       context.batches.replace(step["as"], context.consumer(step["consumer"]).last_batch());
     }},
    {"remember",
     [](context &context, const json &step) {
       context.remembered.replace(step["as"], context.consumer(step["consumer"]).statistic(step["statistic"]));
     }},
    {"state", waits("the state", [](const reader &reader, const json &) { return reader.state(); })},
    {"statistics",
     [](context &context, const json &step) {
       const auto &reader = context.consumer(step["consumer"]);
       eventually(within(step), [&] {
         const json found = step.contains("partition") ? reader.statistic(step["name"], step["partition"])
                                                       : reader.statistic(step["name"]);
         context.compare(step["name"], found, step["is"]);
       });
     }},
    {"metric",
     [](context &context, const json &step) {
       const auto &reader = context.consumer(step["consumer"]);
       const std::string label = step.contains("partition") ? "partition=\"" + step["partition"].dump() + '"' : "";
       eventually(within(step), [&] { context.compare(step["name"], reader.metric(step["name"], label), step["is"]); });
     }},
    {"health",
     [](context &context, const json &step) {
       eventually(within(step), [&] {
         const auto health = context.consumer(step["consumer"]).consumer.health();
         context.compare("the reason", health.reason.empty() ? json() : json(health.reason), step["reason"]);
         context.compare("live", health.live, {{"equal", step["live"]}});
         context.compare("ready", health.ready, {{"equal", step["ready"]}});
       });
     }},
    {"assignment",
     [](context &context, const json &step) {
       const auto &consumer = context.consumer(step["consumer"]).consumer;
       eventually(within(step), [&] {
         const json found = numbers(consumer.assignment());
         const std::string is = shown(step["is"]);
         if (!fits(step["is"], found)) throw mismatch("the assignment is " + shown(found) + ", not " + is);
       });
     }},
    {"position", waits("the position",
                       [](const reader &reader, const json &step) {
                         return or_null(reader.consumer.position(step["partition"].get<std::uint32_t>()));
                       })},
    {"paused",
     waits("the paused set", [](const reader &reader, const json &) { return numbers(reader.consumer.paused()); })},
    {"fatal_error", waits("the fatal error",
                          [](const reader &reader, const json &) {
                            const auto error = reader.consumer.fatal_error();
                            return error ? json(error->name()) : json();
                          })},
};
