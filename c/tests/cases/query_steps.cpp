// Steps for offset and group queries.

#include "context.hpp"

namespace {

/** Builds a step that queries offsets by partition. */
template <class Query>
auto query_step(Query query) {
  return [=](context &context, const json &step) {
    cursus::offsets found;
    context.expect(
        step, [&] { found = query(context.consumer(step["consumer"]).consumer, step, within(step, "timeout_ms")); });
    if (step.contains("is")) equal("it", by_number(found), step["is"]);
  };
}

void committed(context &context, const json &step) {
  const auto &consumer = context.consumer(step["consumer"]).consumer;
  const auto found = consumer.committed(step["partition"].get<std::uint32_t>(), within(step));
  equal("the committed offset", or_null(found), step["is"]);
}

json or_null(std::uint64_t offset) { return offset == CURSUS_NO_OFFSET ? json() : json(offset); }

/** Converts a group description to the JSON that cases expect. */
json described(const cursus_group_t *group) {
  std::size_t count;
  const auto *members = cursus_group_members(group, &count);
  std::vector<cursus_partition_t> read;
  for (std::size_t i = 0; i < count; i++) {
    read.insert(read.end(), members[i].partitions, members[i].partitions + members[i].partition_count);
  }
  json found = {{"state", cursus_group_state(group)}, {"members", count}, {"read", numbers(read)}};

  const auto *partitions = cursus_group_partitions(group, &count);
  json owned = json::array();
  for (std::size_t i = 0; i < count; i++) {
    const auto &[partition, member, lag] = partitions[i];
    if (member) owned.push_back(partition.partition);
    found["committed"][std::to_string(partition.partition)] = or_null(partition.offset);
    found["lag"][std::to_string(partition.partition)] = or_null(lag);
  }
  equal("the set of owned partitions", owned, found["read"]);
  return found;
}

void describe_group(context &context, const json &step) {
  cursus::group group;
  context.expect(
      step, [&] { group = context.consumer(step["consumer"]).consumer.describe_group(within(step, "timeout_ms")); });
  if (!group) return;
  const json found = described(group.get());
  for (const auto &[what, expected] : step["is"].items()) equal("the group's " + what, found[what], expected);
}

void group_metadata(context &context, const json &step) {
  cursus::group_metadata metadata;
  context.expect(step, [&] {
    metadata = step.contains("saved") ? context.batches.at(step["saved"]).group_metadata()
                                      : context.consumer(step["consumer"]).consumer.group_metadata();
  });
  if (step.contains("error")) return;
  if (!metadata) throw mismatch("the batch has no group metadata");
  const auto *of = metadata.get();
  const json found = {
      {"group", cursus_group_metadata_group(of)},
      {"topic", cursus_group_metadata_topic(of)},
      {"member", cursus_group_metadata_member(of)},
      {"generation", cursus_group_metadata_generation(of)},
  };
  for (const auto &[what, check] : step["is"].items()) context.compare("the " + what, found[what], check);
}

std::vector<std::uint32_t> numbers(const json &step) { return step["partitions"]; }

}  // namespace

const steps query_steps = {
    {"committed", committed},
    {"begin_offsets", query_step([](const cursus::consumer &consumer, const json &step, cursus::timeout limit) {
       return step.contains("partitions") ? consumer.begin_offsets(numbers(step), limit)
                                          : consumer.begin_offsets(limit);
     })},
    {"end_offsets", query_step([](const cursus::consumer &consumer, const json &step, cursus::timeout limit) {
       return step.contains("partitions") ? consumer.end_offsets(numbers(step), limit) : consumer.end_offsets(limit);
     })},
    {"lag", query_step([](const cursus::consumer &consumer, const json &, cursus::timeout limit) {
       return consumer.lag(limit);
     })},
    {"describe_group", describe_group},
    {"group_metadata", group_metadata},
};
