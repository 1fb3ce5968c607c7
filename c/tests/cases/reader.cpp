// A case's view of a consumer: rebalance events, record checks, and statistics by name.

#include <algorithm>
#include <sstream>
#include <utility>

#include "context.hpp"

namespace {

/** Collects the entries of `cursus_stats_item` or `cursus_partition_stats_item`. */
template <class Of>
json items(bool (*query)(const Of *, std::size_t, const char **, const char **), const Of *of) {
  json all = json::object();
  const char *name, *value;
  for (std::size_t i = 0; query(of, i, &name, &value); i++) {
    all[name] = !value ? json() : json::accept(value) ? json::parse(value) : json(value);
  }
  return all;
}

}  // namespace

void reader::listen(const json &step, const std::function<void(const json &)> &run) {
  const json during = step.value("during", json::array());
  const json seek = step.value("seek", json::object());
  const json script = step.value("on_revoked", json::object());
  const auto note = [this](const char *change, const std::vector<cursus::topic_partition> &partitions) {
    const std::lock_guard lock(mutex_);
    events_.push_back({change, numbers(partitions)});
  };
  consumer.on_assigned([this, note, run, during, seek](const auto &partitions) {
    note("assigned", partitions);
    if (events().size() == 1) run(during);
    for (const std::uint32_t partition : numbers(partitions)) {
      if (const auto offset = seek.find(std::to_string(partition)); offset != seek.end())
        consumer.seek(partition, *offset);
    }
  });
  consumer.on_revoked([this, note, run, script](const auto &partitions) {
    note("revoked", partitions);
    if (std::exchange(has_had_revocation_, true)) return;
    run(script.value("steps", json::array()));
    if (script.value("fails", false)) throw scripted_revocation_error();
  });
}

void reader::set_last(const cursus::batch &batch) {
  const std::lock_guard lock(mutex_);
  last = batch;
}

json reader::events() {
  const std::lock_guard lock(mutex_);
  return events_;
}

void reader::check_intact(const cursus::record &record) const {
  const std::string expected = value(record.topic(), record.partition(), record.offset(), record.value().size());
  const auto topics = consumer.subscription();
  const bool is_read = std::find(topics.begin(), topics.end(), record.topic()) != topics.end();
  if (is_read && record.key() == std::to_string(record.offset()) && record.value() == expected) return;
  throw mismatch(value(record.topic(), record.partition(), record.offset()) + " came with the key " +
                 std::string(record.key()) + " and the value " + std::string(record.value().substr(0, 100)));
}

const cursus::batch &reader::last_batch() const {
  if (last.empty()) throw mismatch("nothing was read yet");
  return last;
}

std::string reader::state() const { return cursus_state_name(consumer.state()); }

json reader::statistic(const std::string &name, std::optional<std::uint32_t> partition) const {
  json all = statistics(consumer);
  if (partition) {
    all = all["partitions"].value(std::to_string(*partition), json());
    if (all.is_null()) return all;
  }
  if (!all.contains(name)) throw mismatch("there is no statistic " + name);
  return all[name].is_object() ? json(all[name].size()) : all[name];
}

json reader::metric(const std::string &name, const std::string &label) const {
  std::istringstream text(cursus::metrics_text({consumer}));
  for (std::string line; std::getline(text, line);) {
    const std::string series = line.substr(0, line.find('{')), wanted = "cursus_consumer_" + name;
    if ((series == wanted || series == wanted + "_count") && line.find(label) != std::string::npos) {
      return std::stoull(line.substr(line.rfind(' ')));
    }
  }
  return nullptr;
}

json statistics(const cursus::consumer &consumer) {
  const auto stats = consumer.stats();
  json all = items(cursus_stats_item, stats.get());
  all["partitions"] = json::object();
  for (std::size_t i = 0; const auto *partition = cursus_stats_partition(stats.get(), i); i++) {
    const auto number = std::to_string(cursus_partition_stats_partition(partition)->partition);
    all["partitions"][number] = items(cursus_partition_stats_item, partition);
  }
  return all;
}
