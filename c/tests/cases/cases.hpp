// Loading of cases, and helpers for their offsets, deadlines and assertions.

#pragma once

#include <algorithm>
#include <chrono>
#include <cstdint>
#include <deque>
#include <map>
#include <optional>
#include <stdexcept>
#include <string>
#include <thread>
#include <vector>

#include <cursus_consumer.hpp>
#include <nlohmann/json.hpp>

using nlohmann::json;
using namespace std::chrono_literals;
using steady_clock = std::chrono::steady_clock;

/** The poll timeout when several consumers are polled round-robin. */
inline constexpr auto poll_timeout = 50ms;

/** A step's expectation was not met. */
struct mismatch : std::runtime_error {
  using runtime_error::runtime_error;
};

json load(const std::string &path);

/** Describes the first row of the table of wrapped errors that gets another verdict. */
std::optional<std::string> wrong_verdict(const json &rows);
const json &defaults();

/** Formats a value as the other languages' runners do in their messages. */
std::string shown(const json &value);

/** Builds a record's expected value: its topic, partition and offset, padded with dots to `size`. */
std::string value(const std::string &topic, std::uint32_t partition, std::uint64_t offset, std::size_t size = 0);

/** Parses a JSON key as a partition number. */
std::uint32_t number(const std::string &key);

/** Returns the sorted partition numbers. */
template <class Partitions>
json numbers(const Partitions &partitions) {
  json numbers = json::array();
  for (const auto &partition : partitions) numbers.push_back(partition.partition);
  std::sort(numbers.begin(), numbers.end());
  return numbers;
}

/** Offsets by the numbers of their partitions. */
json by_number(const cursus::offsets &offsets);

/** An offset, or null. */
json or_null(std::optional<std::uint64_t> offset);

/** Expands each partition's [start, end) pairs to a list of offsets. */
std::map<std::uint32_t, std::deque<std::uint64_t>> ranges(const json &records);

/** Returns a step's time limit, or the default one. */
std::chrono::milliseconds within(const json &step = json::object(), const char *key = "within_ms");

/** Throws a mismatch if the values differ. */
void equal(const std::string &what, const json &found, const json &expected);

/** Returns true if the partitions match the expected list or count. */
bool fits(const json &expected, const json &partitions);

/** Retries a check until it throws no mismatch. */
template <class Probe>
void eventually(std::chrono::milliseconds limit, Probe probe) {
  for (const auto deadline = steady_clock::now() + limit;; std::this_thread::sleep_for(5ms)) {
    try {
      return probe();
    } catch (const mismatch &) {
      if (steady_clock::now() >= deadline) throw;
    }
  }
}
