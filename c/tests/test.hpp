// What the tests share: a test is a function, run by its name in a process of its own; a cluster is there for as long as its object.

#pragma once

#include <cstdio>
#include <cstdlib>
#include <map>
#include <sstream>
#include <string>

#include <cursus_consumer.hpp>
#include <cursus_embedded.hpp>

using namespace std::chrono_literals;

/** Nothing here waits for longer: what takes that long hangs. */
inline constexpr auto soon = 20s;

inline std::map<std::string, void (*)()> &tests() {
  static std::map<std::string, void (*)()> all;
  return all;
}

#define TEST(name)                                                   \
  static void name();                                                \
  static const bool name##_is_known = (tests()[#name] = name, true); \
  static void name()

[[noreturn]] inline void fail(const char *file, int line, const std::string &what) {
  std::fprintf(stderr, "%s:%d: %s\n", file, line, what.c_str());
  std::exit(1);
}

#define CHECK(condition) ((condition) ? (void)0 : fail(__FILE__, __LINE__, "not so: " #condition))

template <class Value>
std::string shown(const Value &value) {
  std::ostringstream text;
  text << value;
  return text.str();
}

template <class Found, class Expected>
void equal(const char *file, int line, const char *what, const Found &found, const Expected &expected) {
  if (found != expected)
    fail(file, line, std::string(what) + " is " + shown(found) + ", and should be " + shown(expected));
}

#define EQUAL(found, expected) equal(__FILE__, __LINE__, #found, found, expected)

/** What a call has to fail with. */
template <class Call>
void fails(const char *file, int line, cursus_code_t code, const char *word, Call call) {
  try {
    call();
  } catch (const cursus::error &error) {
    if (error.code() == code && std::string(error.what()).find(word) != std::string::npos) return;
    fail(file, line, std::string(error.name()) + ": " + error.what());
  }
  fail(file, line, "it goes well");
}

#define FAILS(code, word, ...) fails(__FILE__, __LINE__, code, word, [&] { __VA_ARGS__; })

/** Three brokers, and the topic "t" with some partitions. */
class cluster : public cursus::embedded_cluster {
public:
  explicit cluster(unsigned partitions = 2, std::uint64_t wire_version = 1)
      : embedded_cluster({}, {{"wire_version", wire_version}}) {
    cursus::check(cursus_embedded_create_topic(*this, "t", partitions));
  }

  /** Writes so many records of some bytes, evenly over the partitions. */
  void fill(std::uint64_t count, std::uint32_t value_size = 10) {
    cursus::check(cursus_embedded_fill(*this, "t", count, value_size));
  }

  /** A consumer's settings: members of the group "g" where nothing else is said. */
  cursus::settings settings(const char *group = "g") const {
    return {{"brokers", brokers()}, {"topic", "t"}, {"group_id", group}};
  }
};

/** Polls until there is something. */
inline cursus::batch polled(cursus::consumer &consumer) {
  const auto deadline = std::chrono::steady_clock::now() + soon;
  for (;;) {
    cursus::batch batch = consumer.poll(soon);
    if (!batch.empty()) return batch;
    CHECK(std::chrono::steady_clock::now() < deadline);
  }
}
