// Histograms and the metrics text. The shared cases cover health and the metrics' values.

#include "test.hpp"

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
