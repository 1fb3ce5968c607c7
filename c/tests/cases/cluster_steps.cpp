// Steps that command the cluster, write to it, and wait for what it has seen.

#include "world.hpp"

namespace {

/** Records from the end of a partition on, each with its place as its value. */
json records(const world &world, const std::string &topic, const std::string &partition, std::size_t count,
             std::size_t value_size = 0) {
  const std::uint64_t first = world.tell("end_offsets", {{"topic", topic}}).value(partition, 0);
  json records = json::array();
  for (std::uint64_t at = first; at < first + count; at++) {
    records.push_back({{"key", std::to_string(at)}, {"value", value(topic, number(partition), at, value_size)}});
  }
  return records;
}

void produce(world &world, const json &step) {
  const std::string topic = step.value("topic", "t");
  std::vector<std::string> partitions;
  if (step.contains("partition")) {
    partitions = {step["partition"].dump()};
  } else {
    const json ends = world.tell("end_offsets", {{"topic", topic}});
    for (const auto &[partition, end] : ends.items()) partitions.push_back(partition);
    // A topic that doesn't exist is reported by producing to it.
    if (partitions.empty()) partitions = {"0"};
  }
  for (const auto &to : partitions) {
    const json all = records(world, topic, to, step["count"], step.value("value_size", 0));
    world.tell("produce", {{"topic", topic}, {"partition", number(to)}, {"records", all}});
  }
}

void append_aborted(world &world, const json &step) {
  const std::string topic = step.value("topic", "t");
  const json all = records(world, topic, step["partition"].dump(), step["count"]);
  world.tell("append_aborted", {{"topic", topic}, {"partition", step["partition"]}, {"records", all}});
}

/** Adds what was read to a transaction. */
void send_offsets(cursus_embedded_writer_t *writer, const cursus::batch &batch) {
  const auto metadata = batch.group_metadata();
  if (!metadata) throw mistake("the batch is of no member");
  std::vector<std::uint32_t> partitions;
  std::vector<std::uint64_t> offsets;
  for (const auto &[partition, offset] : batch.next_offsets()) {
    partitions.push_back(partition.partition);
    offsets.push_back(offset);
  }
  const auto *of = metadata.get();
  cursus::check(cursus_embedded_writer_send_offsets(
      writer, cursus_group_metadata_group(of), cursus_group_metadata_topic(of), cursus_group_metadata_member(of),
      cursus_group_metadata_generation(of), partitions.data(), offsets.data(), offsets.size()));
}

void transact(world &world, const json &step) {
  const std::string id = step.value("id", "writer"), topic = step.value("topic", "t");
  const auto make = [&] {
    cursus_embedded_writer_t *made = nullptr;
    cursus::check(cursus_embedded_writer_new(world.brokers().c_str(), id.c_str(), within().count(), &made));
    return world::writer(made);
  };
  cursus_embedded_writer_t *writer = world.writers.at_or(id, make).get();

  cursus::check(cursus_embedded_writer_begin(writer));
  for (const auto &[partition, count] : step["records"].items()) {
    for (const json &record : records(world, topic, partition, count)) {
      const std::string key = record["key"], value = record["value"];
      cursus::check(
          cursus_embedded_writer_publish(writer, topic.c_str(), number(partition), key.c_str(), value.c_str()));
    }
  }
  if (step.value("abort", false)) return cursus::check(cursus_embedded_writer_abort(writer));
  try {
    if (step.contains("offsets_of")) send_offsets(writer, world.batches.at(step["offsets_of"]));
    cursus::check(cursus_embedded_writer_commit(writer));
  } catch (const cursus::embedded_error &error) {
    if (!step.contains("refused")) throw;
    for (const std::string word : step["refused"]) {
      if (std::string(error.what()).find(word) == std::string::npos) {
        throw mistake("the refusal doesn't say " + word + ": " + error.what());
      }
    }
    return cursus::check(cursus_embedded_writer_abort(writer));
  }
  if (step.contains("refused")) throw mistake("it was committed, and should have been refused");
}

void send(world &world, const json &step) {
  std::string text = world.filled_in(step["text"]);
  // From the last one: `$a` is also how `$ab` begins.
  const auto &remembered = world.remembered.all();
  for (auto it = remembered.rbegin(); it != remembered.rend(); ++it) {
    const json &found = it->second;
    text = replaced(text, "$" + it->first, found.is_string() ? found.get<std::string>() : found.dump());
  }
  const std::string reply = world.tell("send", {{"broker", step.value("broker", 0)}, {"text", text}});
  if (reply.find(step["says"]) == std::string::npos) throw mistake("the reply to " + text + " is " + reply);
}

void expire_member(world &world, const json &step) {
  const auto &reader = world.consumer(step["consumer"]);
  const json member = reader.statistic("member");
  if (member.is_null()) throw mistake(std::string(step["consumer"]) + " is no member yet");
  world.tell("expire_member", {{"group", reader.group}, {"member", member}});
}

void group_committed(world &world, const json &step) {
  const std::string group = step.value("group", "g");
  becomes(within(step), [&] {
    const json committed = world.tell("committed", {{"group", group}, {"topic", step.value("topic", "t")}});
    json found;
    for (const auto &[partition, _] : step["offsets"].items()) found[partition] = committed.value(partition, json());
    equal("what group " + group + " has committed", found, step["offsets"]);
  });
}

void group_members(world &world, const json &step) {
  const std::string group = step.value("group", "g");
  becomes(within(step), [&] {
    const json found = world.tell("group", {{"group", group}});
    equal("the count of members of group " + group, found.is_null() ? 0 : found["members"].size(), step["count"]);
  });
}

void requests(world &world, const json &step) {
  const std::string command = step["command"], says = step.value("says", "");
  // A word that is no command's name would never be counted.
  world.tell("fail_next", {{"command", command}, {"times", 0}, {"error", ""}});
  becomes(within(step), [&] {
    const json all = world.tell("requests");
    const auto count = std::count_if(all.begin(), all.end(), [&](const json &request) {
      return request["command"] == command && request["broker"] == step.value("broker", request["broker"]) &&
             std::string(request["text"]).find(says) != std::string::npos;
    });
    world.compare("the count of " + command, count, step["is"]);
  });
}

/** A step that is a command of the cluster's, with what is taken where a case says nothing. */
steps::value_type command(const std::string &name, const json &otherwise = json::object()) {
  return {name, [=](world &world, const json &step) {
            json arguments = otherwise;
            arguments.update(step);
            world.tell(name, arguments);
          }};
}

const json topic = {{"topic", "t"}}, group = {{"group", "g"}};

}  // namespace

const steps cluster_steps = {
    {"create_topic",
     [](world &world, const json &step) {
       world.tell("create_topic", {{"name", step["topic"]}, {"partitions", step["partitions"]}});
     }},
    {"delete_topic", [](world &world, const json &step) { world.tell("delete_topic", {{"name", step["topic"]}}); }},
    {"produce", produce},
    command("delete_records", topic),
    command("stop_broker"),
    command("kill_broker"),
    command("restart_broker"),
    command("pause_broker"),
    command("resume_broker"),
    command("advance"),
    command("swap_addresses"),
    command("freeze_connections"),
    command("close_streams"),
    command("cut_connections"),
    command("append_marker", topic),
    {"append_aborted", append_aborted},
    {"transact", transact},
    {"send", send},
    command("move_coordinator", group),
    command("move_leader", topic),
    {"fail_next",
     [](world &world, json step) {
       step["error"] = world.filled_in(step["error"]);
       world.tell("fail_next", step);
     }},
    command("lose_reply"),
    command("corrupt_next"),
    {"hold", [](world &world,
                const json &step) { world.holds.put(step["as"], world.tell("hold", {{"command", step["command"]}})); }},
    {"held",
     [](world &world, const json &step) {
       world.tell("wait_held", {{"hold", world.holds.at(step["hold"])}, {"timeout_ms", within(step).count()}});
     }},
    {"release",
     [](world &world, const json &step) { world.tell("release", {{"hold", world.holds.take(step["hold"])}}); }},
    {"expire_member", expire_member},
    command("clear_requests"),
    {"group_committed", group_committed},
    {"group_members", group_members},
    {"requests", requests},
};
