// Steps that control the cluster, produce records, and check the cluster's state.

#include "context.hpp"

namespace {

/** Builds the next records of a partition, each with its position as its value. */
json records(const context &context, const std::string &topic, const std::string &partition, std::size_t count,
             std::size_t value_size = 0) {
  const std::uint64_t first = context.control("end_offsets", {{"topic", topic}}).value(partition, 0);
  json records = json::array();
  for (std::uint64_t at = first; at < first + count; at++) {
    records.push_back({{"key", std::to_string(at)}, {"value", value(topic, number(partition), at, value_size)}});
  }
  return records;
}

void produce(context &context, const json &step) {
  const std::string topic = step.value("topic", "t");
  std::vector<std::string> partitions;
  if (step.contains("partition")) {
    partitions = {step["partition"].dump()};
  } else {
    const json ends = context.control("end_offsets", {{"topic", topic}});
    for (const auto &[partition, end] : ends.items()) partitions.push_back(partition);
    // For an unknown topic, still call produce, so that it reports the error.
    if (partitions.empty()) partitions = {"0"};
  }
  for (const auto &to : partitions) {
    json all = records(context, topic, to, step["count"], step.value("value_size", 0));
    for (auto &record : all) record["key"] = step.value("key", record["key"]);
    context.control("produce", {{"topic", topic}, {"partition", number(to)}, {"records", all}});
  }
}

void produce_bytes(context &context, const json &step) {
  const auto key = step["key"].get<std::vector<std::uint8_t>>();
  const auto value = step["value"].get<std::vector<std::uint8_t>>();
  const cursus_embedded_record_t record{key.data(), key.size(), value.data(), value.size()};
  cursus::check(cursus_embedded_produce(context.cluster(), "t", 0, &record, 1, nullptr));
}

void append_aborted(context &context, const json &step) {
  const std::string topic = step.value("topic", "t");
  const json all = records(context, topic, step["partition"].dump(), step["count"]);
  context.control("append_aborted", {{"topic", topic}, {"partition", step["partition"]}, {"records", all}});
}

/** Adds a batch's offsets to a transaction. */
void send_offsets(cursus_embedded_writer_t *writer, const cursus::batch &batch) {
  const auto metadata = batch.group_metadata();
  if (!metadata) throw mismatch("the batch has no group metadata");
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

void transact(context &context, const json &step) {
  const std::string id = step.value("id", "writer"), topic = step.value("topic", "t");
  const auto make = [&] {
    cursus_embedded_writer_t *made = nullptr;
    cursus::check(cursus_embedded_writer_new(context.brokers().c_str(), id.c_str(), within().count(), &made));
    return context::writer(made);
  };
  cursus_embedded_writer_t *writer = context.writers.at_or(id, make).get();

  cursus::check(cursus_embedded_writer_begin(writer));
  for (const auto &[partition, count] : step["records"].items()) {
    for (const json &record : records(context, topic, partition, count)) {
      const std::string key = record["key"], value = record["value"];
      cursus::check(
          cursus_embedded_writer_publish(writer, topic.c_str(), number(partition), key.c_str(), value.c_str()));
    }
  }
  if (step.value("abort", false)) return cursus::check(cursus_embedded_writer_abort(writer));
  try {
    if (step.contains("offsets_of")) send_offsets(writer, context.batches.at(step["offsets_of"]));
    cursus::check(cursus_embedded_writer_commit(writer));
  } catch (const cursus::embedded_error &error) {
    if (!step.contains("refused")) throw;
    for (const std::string word : step["refused"]) {
      if (std::string(error.what()).find(word) == std::string::npos) {
        throw mismatch("the error lacks " + word + ": " + error.what());
      }
    }
    return cursus::check(cursus_embedded_writer_abort(writer));
  }
  if (step.contains("refused")) throw mismatch("the transaction committed but should have failed");
}

void send(context &context, const json &step) {
  std::string text = context.substitute(step["text"]);
  // Substitute in reverse order, because `$a` is a prefix of `$ab`.
  const auto &remembered = context.remembered.all();
  for (auto it = remembered.rbegin(); it != remembered.rend(); ++it) {
    const json &found = it->second;
    text = replaced(text, "$" + it->first, found.is_string() ? found.get<std::string>() : found.dump());
  }
  const std::string reply = context.control("send", {{"broker", step.value("broker", 0)}, {"text", text}});
  if (reply.find(step["says"]) == std::string::npos) throw mismatch("the reply to " + text + " is " + reply);
}

void expire_member(context &context, const json &step) {
  const auto &reader = context.consumer(step["consumer"]);
  const json member = reader.statistic("member");
  if (member.is_null()) throw mismatch(std::string(step["consumer"]) + " has not joined yet");
  context.control("expire_member", {{"group", reader.group}, {"member", member}});
}

void group_committed(context &context, const json &step) {
  const std::string group = step.value("group", "g");
  eventually(within(step), [&] {
    const json committed = context.control("committed", {{"group", group}, {"topic", step.value("topic", "t")}});
    json found;
    for (const auto &[partition, _] : step["offsets"].items()) found[partition] = committed.value(partition, json());
    equal("the committed offset map of " + group, found, step["offsets"]);
  });
}

void group_members(context &context, const json &step) {
  const std::string group = step.value("group", "g");
  eventually(within(step), [&] {
    const json found = context.control("group", {{"group", group}});
    equal("the count of members of group " + group, found.is_null() ? 0 : found["members"].size(), step["count"]);
  });
}

void requests(context &context, const json &step) {
  const std::string command = step["command"], says = step.value("says", "");
  // Validate the command name, because a misspelled one would always have a count of 0.
  context.control("fail_next", {{"command", command}, {"times", 0}, {"error", ""}});
  eventually(within(step), [&] {
    const json all = context.control("requests");
    const auto count = std::count_if(all.begin(), all.end(), [&](const json &request) {
      return request["command"] == command && request["broker"] == step.value("broker", request["broker"]) &&
             std::string(request["text"]).find(says) != std::string::npos;
    });
    context.compare("the count of " + command, count, step["is"]);
  });
}

/** Builds a step that runs a control command, with defaults for omitted arguments. */
steps::value_type command(const std::string &name, const json &otherwise = json::object()) {
  return {name, [=](context &context, const json &step) {
            json arguments = otherwise;
            arguments.update(step);
            context.control(name, arguments);
          }};
}

const json topic = {{"topic", "t"}}, group = {{"group", "g"}};

}  // namespace

const steps cluster_steps = {
    {"create_topic",
     [](context &context, const json &step) {
       context.control("create_topic", {{"name", step["topic"]}, {"partitions", step["partitions"]}});
     }},
    {"delete_topic",
     [](context &context, const json &step) { context.control("delete_topic", {{"name", step["topic"]}}); }},
    {"produce", produce},
    command("delete_records", topic),
    command("lose_tail", topic),
    {"produce_bytes", produce_bytes},
    command("damage_binary_records", topic),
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
     [](context &context, json step) {
       step["error"] = context.substitute(step["error"]);
       context.control("fail_next", step);
     }},
    command("lose_reply"),
    command("corrupt_next"),
    {"hold",
     [](context &context, const json &step) {
       context.holds.put(step["as"], context.control("hold", {{"command", step["command"]}}));
     }},
    {"held",
     [](context &context, const json &step) {
       context.control("wait_held", {{"hold", context.holds.at(step["hold"])}, {"timeout_ms", within(step).count()}});
     }},
    {"release", [](context &context,
                   const json &step) { context.control("release", {{"hold", context.holds.take(step["hold"])}}); }},
    {"expire_member", expire_member},
    command("clear_requests"),
    {"group_committed", group_committed},
    {"group_members", group_members},
    {"requests", requests},
};
