// A program written against 0.9.0, which passes functions around in the usual ways. Do not adapt it to the headers.

#include <atomic>
#include <functional>
#include <stdexcept>
#include <thread>

#include <cursus_consumer.hpp>
#include <cursus_embedded.hpp>

using classifier = std::function<bool(const std::exception &)>;

static std::atomic<int> handled = 0;

static const auto handle_order = [](const cursus::record &) { handled++; };
static const auto handle_orders = [](const cursus::batch &orders, const cursus::call &) {
  handled += int(orders.size());
};
static const auto report = [](const cursus::record &, std::exception_ptr) {};

static bool is_outage(const std::exception &) { return true; }

static classifier choose(classifier custom, const cursus::run_options &options) {
  return custom ? custom : options.unavailable_on;
}

struct service {
  operator cursus::handler<cursus::record>() const { return handle_order; }
};

int main() {
  cursus::embedded_cluster cluster;
  cursus::check(cursus_embedded_create_topic(cluster, "orders", 1));
  cursus::check(cursus_embedded_fill(cluster, "orders", 1, 10));
  const auto job = [&](const char *group) {
    return cursus::consumer(
        {{"brokers", cluster.brokers()}, {"topic", "orders"}, {"group_id", group}, {"stop_at_end", true}});
  };

  cursus::run_options options;
  options.unavailable_on = is_outage;
  options.permanent_on = choose(nullptr, options);
  classifier &permanent_on = options.permanent_on;
  if (!permanent_on(std::runtime_error("down"))) return 1;
  permanent_on = nullptr;

  job("function").run(handle_order, options, report);
  job("batches").run_batches(handle_orders, {}, {});
  job("conversion").run(service());

  const cursus::handler<cursus::record> stored = handle_order;
  cursus::consumer threaded = job("thread");
  std::thread(&cursus::consumer::run, &threaded, stored, options, nullptr).join();

  cursus::consumer own_threads = job("runner");
  cursus::runner deduced(own_threads, stored, {});
  deduced.work();
  return handled == 5 ? 0 : 1;
}
