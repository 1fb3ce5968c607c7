// A program written against 0.10.0, with callables that cannot be copied. Do not adapt it to the headers.

#if __has_include(<cxxabi.h>)
// The headers use two of its functions, and must agree with its declarations.
#include <cxxabi.h>
#endif

#include <memory>
#include <stdexcept>
#include <utility>
#include <vector>

#include <cursus_consumer.hpp>
#include <cursus_embedded.hpp>

/** It claims to be copyable, but a copy does not compile. */
using pool = std::vector<std::unique_ptr<int>>;

int main() {
  cursus::embedded_cluster cluster;
  cursus::check(cursus_embedded_create_topic(cluster, "orders", 1));
  cursus::check(cursus_embedded_fill(cluster, "orders", 1, 10));
  const auto job = [&](const char *group) {
    return cursus::consumer(
        {{"brokers", cluster.brokers()}, {"topic", "orders"}, {"group_id", group}, {"stop_at_end", true}});
  };

  cursus::run_options options;
  options.unavailable_on = [calls = std::make_unique<int>()](const std::exception &) mutable { return ++*calls < 0; };
  options.permanent_on = [rules = pool(1)](const std::exception &) { return !rules.empty(); };

  std::size_t handled = 0;
  job("records").run([connections = pool(1)](const cursus::record &) { throw std::invalid_argument("no price"); },
                     options,
                     [&, files = pool(1)](const cursus::record &, std::exception_ptr) { handled += files.size(); });

  auto write = [&, connections = pool(1)](const cursus::batch &) mutable { handled += connections.size(); };
  job("batches").run_batches(std::move(write));

  cursus::consumer own_threads = job("runner");
  cursus::runner<cursus::record>(own_threads, [&, connections = pool(1)](auto &, auto &) {
    handled += connections.size();
  }).work();

  const cursus::handler<cursus::record> stored = [&, step = std::make_unique<std::size_t>(1)](const cursus::record &) {
    handled += *step;
  };
  job("stored").run(stored);
  return handled == 4 ? 0 : 1;
}
