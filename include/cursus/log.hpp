// What the library tells of itself. Part of cursus_consumer.hpp.

#pragma once

#include <functional>
#include <memory>
#include <mutex>
#include <string>
#include <string_view>
#include <utility>

#include "errors.hpp"

namespace [[gnu::visibility("default")]] cursus {

/** What is called with a line of the log: how grave it is, and what it says. What it throws is lost. */
using log_function = std::function<void(std::string_view level, std::string_view message)>;

namespace detail {

/** The one that is called; shared, since another thread may be in it while it is replaced. */
class logger {
public:
  static logger &the() {
    static auto *only = new logger;
    return *only;
  }

  void set(log_function call) {
    auto next = std::make_shared<const log_function>(std::move(call));
    const std::lock_guard<std::mutex> lock(mutex_);
    call_.swap(next);
  }

  void operator()(const char *level, const char *message) noexcept {
    std::unique_lock<std::mutex> lock(mutex_);
    const auto call = call_;
    lock.unlock();
    try {
      if (call && *call) (*call)(level, message);
    } catch (...) {
      // A line of a log is worth nobody's records.
    }
  }

private:
  std::mutex mutex_;
  std::shared_ptr<const log_function> call_;
};

}  // namespace detail

/** Has a function called with every line that is logged from now on and as grave as `level`: "error", "warn", "info" or "debug". Null ends it. */
inline void log(const std::string &level, log_function call) {
  const auto tell = [](const char *grave, const char *message, void *) { detail::logger::the()(grave, message); };
  check(cursus_log(level.c_str(), call ? +tell : nullptr, nullptr));
  detail::logger::the().set(std::move(call));
}

}  // namespace cursus
