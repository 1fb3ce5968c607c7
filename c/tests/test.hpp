// The test harness. Each test is a function that runs in its own process.

#pragma once

#include <cstdio>
#include <cstdlib>
#include <map>
#include <sstream>
#include <string>

#include <cursus_consumer.hpp>
#include <cursus_embedded.hpp>

using namespace std::chrono_literals;

/** The time limit for any expected event. */
inline constexpr auto time_limit = 20s;

inline std::map<std::string, void (*)()> &tests() {
  static std::map<std::string, void (*)()> all;
  return all;
}

#define TEST(name)                                                   \
  static void name();                                                \
  static const bool name##_is_known = (tests()[#name] = name, true); \
  static void name()

/** The row of a table test that this thread checks, if any. */
inline thread_local const char *current_row = nullptr;

[[noreturn]] inline void fail(const char *file, int line, const std::string &what) {
  if (current_row) std::fprintf(stderr, "in the row for %s:\n", current_row);
  std::fprintf(stderr, "%s:%d: %s\n", file, line, what.c_str());
  std::exit(1);
}

#define CHECK(condition) ((condition) ? (void)0 : fail(__FILE__, __LINE__, "check failed: " #condition))

template <class Value>
std::string shown(const Value &value) {
  std::ostringstream text;
  text << value;
  return text.str();
}

template <class Found, class Expected>
void equal(const char *file, int line, const char *what, const Found &found, const Expected &expected) {
  if (found != expected) fail(file, line, std::string(what) + " is " + shown(found) + ", expected " + shown(expected));
}

#define EQUAL(found, expected) equal(__FILE__, __LINE__, #found, found, expected)

inline void contains(const char *file, int line, const std::string &text, const char *part) {
  if (text.find(part) == std::string::npos) fail(file, line, '"' + text + "\" does not contain \"" + part + '"');
}

#define CONTAINS(text, part) contains(__FILE__, __LINE__, text, part)

/** Checks that a call fails with the given code and message text. */
template <class Call>
void fails(const char *file, int line, cursus_code_t code, const char *word, Call call) {
  try {
    call();
  } catch (const cursus::error &error) {
    EQUAL(dynamic_cast<const cursus::retryable_error *>(&error) != nullptr, error.is_retryable());
    if (error.code() == code && std::string(error.what()).find(word) != std::string::npos) return;
    fail(file, line, std::string(error.name()) + ": " + error.what());
  }
  fail(file, line, "the call should have failed");
}

#define FAILS(code, word, ...) fails(__FILE__, __LINE__, code, word, [&] { __VA_ARGS__; })

/** Three brokers, and the topic "t" with some partitions. */
class cluster : public cursus::embedded_cluster {
public:
  explicit cluster(unsigned partitions = 2, std::uint64_t wire_version = 2)
      : embedded_cluster({}, {{"wire_version", wire_version}}) {
    cursus::check(cursus_embedded_create_topic(*this, "t", partitions));
  }

  /** Produces `count` records, spread evenly over the partitions. */
  void fill(std::uint64_t count, std::uint32_t value_size = 10) {
    cursus::check(cursus_embedded_fill(*this, "t", count, value_size));
  }

  /** Returns the offset that the group "g" has committed for partition 0, or 0. */
  std::uint64_t committed() const {
    std::uint64_t offset = 0;
    cursus::check(cursus_embedded_committed(*this, "g", "t", 0, &offset));
    return offset;
  }

  /** Returns the settings of a consumer of this cluster. */
  cursus::settings settings(const char *group = "g") const {
    return {{"brokers", brokers()}, {"topic", "t"}, {"group_id", group}};
  }
};

/** Polls until a batch has records. */
inline cursus::batch polled(cursus::consumer &consumer, std::chrono::seconds limit = time_limit) {
  const auto deadline = std::chrono::steady_clock::now() + limit;
  for (;;) {
    cursus::batch batch = consumer.poll(time_limit);
    if (!batch.empty()) return batch;
    CHECK(std::chrono::steady_clock::now() < deadline);
  }
}
