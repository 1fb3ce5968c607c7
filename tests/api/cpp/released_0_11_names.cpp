// A program written against 0.11.0, whose calls must reach its own functions. Do not adapt it to the headers.

#include <string>
#include <string_view>

#include <cursus_consumer.hpp>

using namespace cursus;

struct monitoring_server {};

static bool serve_monitoring(const cursus::consumer &, std::string_view) { return true; }

static bool is_network_error(const std::exception &) { return true; }

int main() {
  cursus::consumer consumer({{"brokers", "127.0.0.1:1"}, {"topic", "orders"}, {"group_id", "shop"}});
  const std::string address = "127.0.0.1:0";
  [[maybe_unused]] const monitoring_server server;
  run_options options;
  options.unavailable_on = is_network_error;
  try {
    cursus::settings().set("no_such_setting", true);
  } catch (const cursus::error &error) {
    return serve_monitoring(consumer, address) && is_network_error(error) ? 0 : 1;
  }
  return 1;
}
