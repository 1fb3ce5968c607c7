// C++'s column of the shared table of wrapped errors.

#include <cerrno>
#include <system_error>

#include <cursus_embedded.hpp>
#include <cursus_service.hpp>

#include "cases.hpp"

namespace {

#ifdef _WIN32
constexpr int connection_refused = 10061;  // WSAECONNREFUSED
#else
constexpr int connection_refused = ECONNREFUSED;
#endif

struct outage_error : std::runtime_error {
  using runtime_error::runtime_error;
};

template <class Exception>
[[noreturn]] void throw_around_current(const Exception &exception) {
  if (std::current_exception()) std::throw_with_nested(exception);
  throw exception;
}

[[noreturn]] void throw_link(const std::string &name) {
  if (name == "outage") throw_around_current(outage_error(name));
  if (name == "bad") throw_around_current(std::invalid_argument(name));
  if (name == "refused") throw_around_current(std::system_error(connection_refused, std::system_category()));
  if (name == "unavailable") throw_around_current(cursus::unavailable_error(name));
  if (name == "permanent") throw_around_current(cursus::permanent_error(name));
  throw_around_current(std::runtime_error(name));
}

[[noreturn]] void throw_chain(const json &chain, std::size_t first = 0) {
  try {
    if (first + 1 < chain.size()) throw_chain(chain, first + 1);
  } catch (...) {
    throw_link(chain[first]);
  }
  throw_link(chain[first]);
}

}  // namespace

std::optional<std::string> wrong_verdict(const json &rows) {
  cursus::embedded_cluster cluster;
  cursus::check(cursus_embedded_create_topic(cluster, "t", 1));
  cursus::check(cursus_embedded_fill(cluster, "t", rows.size(), 10));
  cursus::settings settings{{"brokers", cluster.brokers()}, {"topic", "t"}, {"group_id", "g"}};
  cursus::consumer job(settings.set("stop_at_end", "true").set("handler_retry_backoff_ms", "1"));

  cursus::run_options options;
  options.max_retries = 1;
  options.unavailable_on = [](const std::exception &exception) {
    return cursus::is_network_error(exception) || cursus::is_any_of<outage_error>(exception);
  };
  options.permanent_on = cursus::is_any_of<std::invalid_argument>;
  std::vector<std::string> verdicts(rows.size());
  const auto handle = [&](const cursus::record &record, const cursus::call &call) {
    std::string &verdict = verdicts[record.offset()];
    if (verdict.empty()) {
      verdict = "given up";
      throw_chain(rows[record.offset()]["chain"]);
    }
    verdict = call.attempt() == 1 ? "waits" : "retried";
  };
  job.run(handle, options, [](const cursus::record &, std::exception_ptr) {});

  for (std::size_t i = 0; i < rows.size(); i++) {
    if (rows[i]["cpp"] != verdicts[i]) return "the verdict is '" + verdicts[i] + "' for " + rows[i].dump();
  }
  return std::nullopt;
}
