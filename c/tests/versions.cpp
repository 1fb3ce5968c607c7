// Both wire versions: detection, statistics, the optional record fields, and the outage warning.

#include <unistd.h>

#include "test.hpp"

TEST(the_wire_version_is_detected_or_pinned) {
  for (const unsigned version : {1, 2}) {
    for (const auto &setting : {cursus::settings::value("auto"), cursus::settings::value(version)}) {
      cluster cluster(1, version);
      cluster.fill(1);
      cursus::check(cursus_embedded_corrupt_next(cluster, "CONSUME", 1));
      cursus::consumer consumer(cluster.settings().set("wire_version", setting));
      EQUAL(polled(consumer)[0].key(), "0");
      consumer.close();
      std::uint64_t reported = 0;
      CHECK(cursus_stats_wire_version(consumer.stats().get(), &reported));
      EQUAL(reported, version);
      EQUAL(cursus_stats_corrupt_frames(consumer.stats().get()), 1u);
    }
  }
  FAILS(CURSUS_ERR_INVALID_SETTING, "wire_version", cursus::settings{{"wire_version", 3}});
}

TEST(a_cluster_rejects_unknown_options_and_versions) {
  for (const cursus_embedded_option_t option :
       {cursus_embedded_option_t{"wire_version", 3}, {"wire", 2}, {nullptr, 2}}) {
    cursus_embedded_t *started = nullptr;
    const cursus::embedded_error error(cursus_embedded_new_with(nullptr, &option, 1, &started));
    EQUAL(std::string(error.name()), "ERR_INVALID_ARGUMENT");
  }
}

static void check_details(const cursus::record_details &found, unsigned version) {
  CHECK(found.producer_id == "p" && found.sequence == UINT64_MAX && found.producer_epoch == -3);
  CHECK(found.event_type == "created" && found.schema_version == 4u && found.aggregate_version == 5u);
  CHECK(found.metadata == std::string_view("m\0", 2));
  if (version == 1) return CHECK(!found.timestamp && !found.transactional_id && !found.control_key && !found.event_id);
  CHECK(found.timestamp == -6 && found.transactional_id == "tx" && found.transaction_state == "committed");
  CHECK(found.transaction_marker == "commit" && found.control_type == "transaction" && found.control_version == -7);
  CHECK(found.control_coordinator_epoch == 8 && found.control_key == "" && found.control_value == "cv");
  CHECK(found.event_id == "e" && found.payload_digest == "d");
}

TEST(optional_fields_are_read_from_batches_copies_and_iterations) {
  const char *fields = R"({"key": "k", "producer_id": "p", "sequence": 18446744073709551615, "producer_epoch": -3,
    "event_type": "created", "schema_version": 4, "aggregate_version": 5, "metadata": "m\u0000", "timestamp": -6,
    "transactional_id": "tx", "transaction_state": "committed", "transaction_marker": "commit",
    "control_type": "transaction", "control_version": -7, "control_coordinator_epoch": 8, "control_key": "",
    "control_value": "cv", "event_id": "e", "payload_digest": "d"})";
  for (const unsigned version : {1, 2}) {
    cluster cluster(1, version);
    std::uint64_t end;
    for (const char *given : {fields, "{}"})
      cursus::check(cursus_embedded_produce_record(cluster, "t", 0, "value", given, &end));
    cursus::consumer consumer(cluster.settings().set("read_isolation", "read_uncommitted"));
    const cursus::batch batch = polled(consumer);
    for (const cursus::batch &each : {batch, batch.detach(), batch.slice(0, 1)}) {
      CHECK(each[0].key() == "k" && each[0].value() == "value");
      check_details(each.details(0), version);
    }
    EQUAL(batch.size(), 2u);
    std::uint32_t untouched = 99;
    for (const std::size_t i : {1, 2}) CHECK(!cursus_record_schema_version(batch.get(), i, &untouched));
    EQUAL(untouched, 99u);
    consumer.seek(0, 0);
    auto records = consumer.records();
    records.begin();
    check_details(records.details(), version);
  }
}

/** Runs a healthy and an unreachable consumer until `done` is true or stderr has output. Returns that output. */
static std::string stderr_during_outage(const bool &done) {
  cluster alive, dead;
  for (const unsigned broker : {0, 1, 2}) cursus::check(cursus_embedded_kill_broker(dead, broker));
  // A pipe would never end under a sanitizer, whose symbolizer is a child process that inherits stderr.
  std::FILE *file = std::tmpfile();
  CHECK(file != nullptr);
  const int original = dup(STDERR_FILENO);
  dup2(fileno(file), STDERR_FILENO);
  {
    cursus::consumer healthy(alive.settings("healthy")), unreachable(dead.settings("unreachable"));
    healthy.start(time_limit);
    while (!done && lseek(STDERR_FILENO, 0, SEEK_CUR) == 0) (void)unreachable.poll(50ms);
  }
  dup2(original, STDERR_FILENO);
  close(original);
  std::rewind(file);
  std::string output;
  for (int byte; (byte = std::fgetc(file)) != EOF;) output += static_cast<char>(byte);
  std::fclose(file);
  return output;
}

TEST(an_outage_is_one_line_on_stderr_by_default) {
  const std::string output = stderr_during_outage(false);
  EQUAL(output.find('\n'), output.size() - 1);
  CONTAINS(output, "connection refused");
  CONTAINS(output, "group=unreachable");
}

TEST(an_outage_goes_to_the_log_callback_if_one_is_set) {
  bool logged = false;
  cursus::log("warn", [&](auto, auto message) { logged |= message.find("usable") != std::string_view::npos; });
  EQUAL(stderr_during_outage(logged), "");
}

#if CURSUS_VERSION_MAJOR == 0 && CURSUS_VERSION_MINOR < 14
#error "the preprocessor cannot compare the version"
#endif

TEST(the_numbers_of_the_version_agree_with_the_library) {
  const std::string minor_and_patch = shown(CURSUS_VERSION_MINOR) + "." + shown(CURSUS_VERSION_PATCH);
  EQUAL(shown(CURSUS_VERSION_MAJOR) + "." + minor_and_patch, cursus_version());
}
