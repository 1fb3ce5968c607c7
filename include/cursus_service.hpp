// cursus_consumer.hpp, and what a service adds to it: `serve_monitoring` and `is_network_error`.
//
// Programs written for earlier versions may have their own functions with these names. In cursus_consumer.hpp, ours
// would conflict with those or take their calls.

#pragma once

#include <exception>
#include <functional>
#include <memory>
#include <string>
#include <system_error>
#include <vector>

#include "cursus_consumer.hpp"

namespace [[gnu::visibility("default")]] cursus {

/** The server that `serve_monitoring` returns. The destructor closes it. It may outlive its consumers. */
class monitoring_server {
public:
  /** Takes ownership of `server`. */
  explicit monitoring_server(cursus_monitoring_server_t *server) : server_(server) {}

  /** The server's "host:port", with the real port after port 0. It is empty after a move. */
  std::string address() const { return server_ ? cursus_monitoring_server_address(get()) : ""; }
  /** Stops serving, and frees the port. This is idempotent. */
  void close() noexcept { cursus_monitoring_server_close(get()); }

  cursus_monitoring_server_t *get() const { return server_.get(); }

private:
  unique<cursus_monitoring_server_t, cursus_monitoring_server_free> server_;
};

/**
 * Serves health checks, metrics and a status page for as long as the result exists:
 * `auto server = cursus::serve_monitoring({orders, refunds}, "0.0.0.0:8000")`. See `cursus_serve_monitoring`.
 */
[[nodiscard]] inline monitoring_server serve_monitoring(
    const std::vector<std::reference_wrapper<const consumer>> &consumers, const std::string &address) {
  std::vector<cursus_consumer_t *> handles;
  for (const consumer &each : consumers) handles.push_back(each.get());
  cursus_monitoring_server_t *server;
  cursus::check(cursus_serve_monitoring(handles.data(), handles.size(), address.c_str(), &server));
  return monitoring_server(server);
}

/** Serves the health checks, metrics and status page of one consumer, for as long as the result exists. */
[[nodiscard]] inline monitoring_server serve_monitoring(const consumer &source, const std::string &address) {
  return cursus::serve_monitoring(std::vector{std::cref(source)}, address);
}

/**
 * Matches the `std::system_error` of a failed connection or a timeout, also if it is nested in other exceptions. A run
 * with a dead-letter topic or a failure callback waits for these by default. To make any other run wait, set
 * `options.unavailable_on = cursus::is_network_error;`. See `cursus_is_network_error`. Like `is_any_of`, it needs RTTI.
 */
inline constexpr auto is_network_error = [](const auto &exception) {
  // The generic parameter lets a program that never uses this compile without RTTI.
  const auto *outermost = dynamic_cast<const std::system_error *>(std::addressof(exception));
  if (outermost && cursus_is_network_error(detail::error_number(outermost->code()))) return true;

  const auto *wrapper = dynamic_cast<const std::nested_exception *>(std::addressof(exception));
  if (!wrapper) return false;
  for (const auto &link : detail::cause_chain(wrapper->nested_ptr())) {
    if (cursus_is_network_error(detail::error_number(link))) return true;
  }
  return false;
};

}  // namespace cursus
