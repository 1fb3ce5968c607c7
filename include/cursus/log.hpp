// Logging. Part of cursus_consumer.hpp.

#pragma once

#include <functional>
#include <memory>
#include <mutex>
#include <string>
#include <string_view>
#include <utility>

#include "errors.hpp"

namespace [[gnu::visibility("default")]] cursus {

/** A log callback. Exceptions that it throws are ignored. */
using log_function = std::function<void(std::string_view level, std::string_view message)>;

namespace detail {

/** Holds the log callback in a shared pointer, because it may be replaced while another thread runs it. */
class logger {
public:
  static logger &instance() {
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
      // A failing logger must not interrupt a poll.
    }
  }

private:
  std::mutex mutex_;
  std::shared_ptr<const log_function> call_;
};

}  // namespace detail

/** Sets the callback for messages at `level` or above: "error", "warn", "info" or "debug". Null disables logging. */
inline void log(const std::string &level, log_function call) {
  const auto forward = [](const char *severity, const char *message, void *) {
    detail::logger::instance()(severity, message);
  };
  cursus::check(cursus_log(level.c_str(), call ? +forward : nullptr, nullptr));
  detail::logger::instance().set(std::move(call));
}

}  // namespace cursus
