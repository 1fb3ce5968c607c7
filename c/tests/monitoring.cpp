// Histograms, the metrics text and the monitoring server. The shared cases cover health and the metrics' values.

#include <cursus_service.hpp>

#include "fork.hpp"
#include "http.hpp"

static std::size_t occurrences(const std::string &text, const std::string &part) {
  std::size_t count = 0;
  for (auto at = text.find(part); at != std::string::npos; at = text.find(part, at + 1)) count++;
  return count;
}

TEST(consumers_with_the_same_settings_share_one_metrics_text) {
  cluster cluster;
  cursus::consumer first(cluster.settings()), second(cluster.settings());
  const std::string text = cursus::metrics_text({first, second, first});
  EQUAL(occurrences(text, "# TYPE cursus_consumer_live gauge\n"), 1u);
  EQUAL(occurrences(text, "\ncursus_consumer_live{"), 2u);
  EQUAL(cursus::metrics_text({}), "");
  cursus_consumer_t *consumers[] = {first.get(), nullptr};
  cursus_metrics_t *metrics;
  FAILS(CURSUS_ERR_INVALID_ARGUMENT, "consumers[1] is NULL",
        cursus::check(cursus_metrics_collect(consumers, 2, &metrics)));
}

TEST(histogram_accessors_report_a_commit) {
  cluster cluster;
  cluster.fill(2);
  cursus::consumer consumer(cluster.settings());
  consumer.commit(polled(consumer));
  const auto stats = consumer.stats();
  const cursus_histogram_t *histogram = cursus_stats_commit_seconds(stats.get());
  EQUAL(cursus_histogram_count(histogram), 1u);
  CHECK(cursus_histogram_sum(histogram) > 0);
  double bound = 0;
  std::uint64_t count = 0;
  for (std::size_t i = 0; cursus_histogram_bucket(histogram, i, &bound, &count); i++) {
    EQUAL(count, cursus_histogram_sum(histogram) <= bound ? 1u : 0u);
  }
  EQUAL(bound, 300.0);
}

static std::uint16_t port_of(const cursus::monitoring_server &server) {
  const std::string address = server.address();
  return std::stoi(address.substr(address.rfind(':') + 1));
}

static std::string page(const cursus::monitoring_server &server, const char *path) {
  return http_get(port_of(server), path);
}

TEST(monitoring_server_answers_each_route) {
  cluster cluster;
  cluster.fill(2);
  cursus::consumer consumer(cluster.settings());
  const auto server = cursus::serve_monitoring(consumer, "127.0.0.1:0");
  CONTAINS(page(server, "/readyz"), " 503 ");
  CONTAINS(page(server, "/readyz"), consumer.health().reason.c_str());
  polled(consumer);
  CONTAINS(page(server, "/livez"), " 200 OK");
  CONTAINS(page(server, "/readyz?verbose"), " 200 OK");
  CONTAINS(page(server, "/metrics"), "# TYPE cursus_consumer_live gauge\n");
  CONTAINS(page(server, "/stats"), "\"state\":\"running\"");
  CONTAINS(page(server, "/"), "text/html");
  CONTAINS(page(server, "/other"), " 404 ");
}

TEST(monitoring_server_on_loopback_refuses_a_foreign_host) {
  cluster cluster;
  cursus::consumer consumer(cluster.settings());
  const auto server = cursus::serve_monitoring(consumer, "127.0.0.1:0");
  CONTAINS(response_to(port_of(server), "GET /stats HTTP/1.0\r\nHost: localhost:8000\r\n\r\n"), " 200 OK");
  const std::string refusal = response_to(port_of(server), "GET /stats HTTP/1.0\r\nHost: site.test\r\n\r\n");
  CONTAINS(refusal, " 403 ");
  CONTAINS(refusal, "use localhost or an IP address");
}

TEST(monitoring_server_names_an_exception_without_its_message) {
  cluster cluster;
  cluster.fill(1);
  cursus::consumer consumer(cluster.settings());
  const auto server = cursus::serve_monitoring(consumer, "127.0.0.1:0");
  const auto process = [](const cursus::record &) {
    throw std::system_error(7, std::generic_category(), "the token hunter2 was not sent");
  };
  FAILS(CURSUS_ERR_HANDLER_FAILED, "the handler failed", consumer.run(process));
  CONTAINS(consumer.health().reason, "hunter2");
  for (const char *path : {"/readyz", "/stats"}) {
    CONTAINS(page(server, path), "system_error (7)");
    EQUAL(occurrences(page(server, path), "hunter2"), 0u);
  }
}

TEST(monitoring_server_counts_a_freed_consumer_as_closed) {
  cluster cluster;
  cursus::consumer first(cluster.settings("other"));
  first.start(time_limit);
  cursus_consumer_t *consumers[] = {first.get(), nullptr};
  cursus::check(cursus_consumer_new(cluster.settings().get(), &consumers[1]));
  cursus::check(cursus_consumer_start(consumers[1], 20'000));
  cursus_monitoring_server_t *handle;
  cursus::check(cursus_serve_monitoring(consumers, 2, "127.0.0.1:0", &handle));
  const cursus::monitoring_server server(handle);
  CONTAINS(page(server, "/readyz"), " 200 OK");
  cursus_consumer_free(consumers[1]);
  cursus::check(cursus_embedded_wait_for_members(cluster, "g", 0, 20'000));
  CONTAINS(page(server, "/readyz"), " 503 ");
}

TEST(monitoring_server_holds_its_port_until_it_is_closed_or_destroyed) {
  cluster cluster;
  cursus::consumer first(cluster.settings()), second(cluster.settings());
  auto server = cursus::serve_monitoring({first}, "127.0.0.1:0");
  const std::string address = server.address();
  FAILS(CURSUS_ERR_INVALID_ARGUMENT, address.c_str(), (void)cursus::serve_monitoring(first, address));
  FAILS(CURSUS_ERR_INVALID_ARGUMENT, "port", (void)cursus::serve_monitoring(first, "127.0.0.1"));
  FAILS(CURSUS_ERR_INVALID_ARGUMENT, "consumer", (void)cursus::serve_monitoring({}, "127.0.0.1:0"));
  server.close();
  server.close();
  EQUAL(cursus::serve_monitoring(first, address).address(), address);
  server = cursus::serve_monitoring({first, second}, address);
  EQUAL(occurrences(page(server, "/metrics"), "\ncursus_consumer_live{"), 2u);
}

TEST(monitoring_server_takes_the_address_of_one_whose_consumer_has_closed) {
  cluster cluster;
  cursus::consumer first(cluster.settings()), second(cluster.settings());
  auto old = cursus::serve_monitoring(first, "127.0.0.1:0");
  first.close();
  const auto server = cursus::serve_monitoring(second, old.address());
  old.close();
  CONTAINS(page(server, "/livez"), " 200 OK");
}

TEST(monitoring_server_keeps_no_port_in_a_fork) {
  cluster cluster;
  cursus::consumer consumer(cluster.settings());
  auto server = cursus::serve_monitoring(consumer, "127.0.0.1:0");
  EQUAL(forked([&] { server.close(); }), 0);
  CONTAINS(page(server, "/metrics"), " 200 OK");

  // The child says that it is running, and lives until the parent closes its end.
  int ends[2];
  CHECK(socketpair(AF_UNIX, SOCK_STREAM, 0, ends) == 0);
  char byte = 0;
  const pid_t child = fork();
  if (child == 0) {
    close(ends[0]);
    CHECK(write(ends[1], &byte, 1) == 1);
    _exit(read(ends[1], &byte, 1) != 0);
  }
  CHECK(read(ends[0], &byte, 1) == 1);
  server.close();
  CONTAINS(page(cursus::serve_monitoring(consumer, server.address()), "/metrics"), " 200 OK");
  close(ends[0]);
  CHECK(waitpid(child, nullptr, 0) == child);
}

TEST(monitoring_server_that_outlives_main_lets_the_process_exit) {
  const int code = forked([] {
    cluster cluster;
    cursus::consumer consumer(cluster.settings());
    const auto server = cursus::serve_monitoring(consumer, "127.0.0.1:0");
    CONTAINS(page(server, "/metrics"), " 200 OK");
    std::exit(7);
  });
  EQUAL(code, 7);
}
