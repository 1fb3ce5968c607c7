
#include "cases.hpp"

#include <fstream>

json load(const std::string &path) {
  std::ifstream file(path);
  try {
    return json::parse(file);
  } catch (const json::exception &problem) {
    throw mismatch(path + ": " + problem.what());
  }
}

const json &defaults() {
  static const json all = load(CASES "/defaults.json");
  return all;
}

std::string shown(const json &value) {
  std::string text;
  for (const char letter : value.dump(-1, ' ', false, json::error_handler_t::replace)) {
    text += letter;
    if (letter == ',') text += ' ';
  }
  return text;
}

std::string value(const std::string &topic, std::uint32_t partition, std::uint64_t offset, std::size_t size) {
  std::string place = topic + "-" + std::to_string(partition) + "@" + std::to_string(offset);
  place.resize(std::max(size, place.size()), '.');
  return place;
}

std::uint32_t number(const std::string &key) { return static_cast<std::uint32_t>(std::stoul(key)); }

json by_number(const cursus::offsets &offsets) {
  json found = json::object();
  for (const auto &[partition, offset] : offsets) found[std::to_string(partition.partition)] = offset;
  return found;
}

json or_null(std::optional<std::uint64_t> offset) { return offset ? json(*offset) : json(); }

std::map<std::uint32_t, std::deque<std::uint64_t>> ranges(const json &records) {
  std::map<std::uint32_t, std::deque<std::uint64_t>> all;
  for (const auto &[partition, ends] : records.items()) {
    auto &offsets = all[number(partition)];
    for (std::size_t i = 0; i < ends.size(); i += 2) {
      for (std::uint64_t at = ends[i]; at < ends[i + 1]; at++) offsets.push_back(at);
    }
  }
  return all;
}

std::chrono::milliseconds within(const json &step, const char *key) {
  return std::chrono::milliseconds(step.value(key, defaults()["within_ms"].get<int>()));
}

void equal(const std::string &what, const json &found, const json &expected) {
  if (found != expected) throw mismatch(what + " is " + shown(found) + ", expected " + shown(expected));
}

bool fits(const json &expected, const json &partitions) {
  return expected.contains("count") ? partitions.size() == expected["count"] : partitions == expected["partitions"];
}
