// Runs with checkpoints. The engine's own tests have the faults of logs and groups.

#include <fstream>

#include <cursus_service.hpp>

#include "test.hpp"

namespace {

/** A destination for one partition. */
struct checkpoint_store {
  std::optional<std::string> checkpoint{};
  std::vector<std::uint64_t> offsets{};
  std::vector<std::string> history{};

  void write(const cursus::batch &records, const cursus::call &call) {
    CHECK(call.previous_checkpoint() == checkpoint);
    checkpoint = call.checkpoint();
    history.push_back(*checkpoint);
    for (const auto &record : records) offsets.push_back(record.offset());
  }

  cursus::run_options options() {
    cursus::run_options result;
    result.load_checkpoint = [this](const cursus::topic_partition &place) {
      CHECK(place.topic == "t" && place.partition == 0);
      return checkpoint;
    };
    return result;
  }

  void run_job(const cluster &source, const cursus::run_options &given) {
    cursus::consumer consumer(source.settings().set("stop_at_end", true));
    consumer.run_batches([this](const cursus::batch &records, const cursus::call &call) { write(records, call); },
                         given);
    CHECK(consumer.reached_end());
  }
};

std::string from_hex(const std::string &text) {
  std::string bytes;
  for (std::size_t i = 0; i + 1 < text.size(); i += 2) {
    bytes += static_cast<char>(std::stoi(text.substr(i, 2), nullptr, 16));
  }
  return bytes;
}

/** Writes the fixture's records, and returns their checkpoints. */
std::vector<std::string> produce_checkpoint_fixture(cluster &target) {
  std::vector<std::string> checkpoints;
  std::ifstream file(CHECKPOINT_FIXTURES "/v1.txt");
  for (std::string line; std::getline(file, line);) {
    if (line[0] == '#') continue;
    std::string key, piece, value;
    int count = 0;
    std::istringstream(line) >> checkpoints.emplace_back() >> key >> piece >> count;
    key = from_hex(key);
    for (int i = 0; i < count; i++) value += from_hex(piece);
    const auto bytes = [](const std::string &text) { return reinterpret_cast<const std::uint8_t *>(text.data()); };
    const cursus_embedded_record_t record{bytes(key), key.size(), bytes(value), value.size()};
    cursus::check(cursus_embedded_produce(target, "t", 0, &record, 1, nullptr));
  }
  return checkpoints;
}

}  // namespace

TEST(the_checkpoints_are_those_of_the_fixture) {
  cluster cluster(1);
  const auto version_1 = produce_checkpoint_fixture(cluster);
  std::vector<std::string> version_2;
  std::ifstream file(CHECKPOINT_FIXTURES "/v2.txt");
  for (std::string line; std::getline(file, line);) {
    if (line[0] != '#') version_2.push_back(line);
  }

  checkpoint_store store;
  auto options = store.options();
  options.max_records = 1;
  store.run_job(cluster, options);
  auto without_digests = store.history;
  for (auto &text : without_digests) text.replace(33, 8, "00000000");
  CHECK(version_2.size() == 5 && without_digests == version_2);

  for (const auto &checkpoint : {version_1[2], version_2[2], store.history[2]}) {
    checkpoint_store restored{checkpoint};
    restored.run_job(cluster, restored.options());
    CHECK((restored.offsets == std::vector<std::uint64_t>{3, 4}));
  }
}

TEST(a_checkpoint_loader_in_c_reports_an_outage_and_follows_a_write_whose_reply_is_lost) {
  struct state {
    std::string checkpoint = "4";
    int loads = 0;
    std::size_t rows = 0;
  } store;
  const auto load = [](const char *topic, std::uint32_t partition, cursus_call_t *call, void *data) {
    auto &self = *static_cast<state *>(data);
    CHECK(std::string(topic) == "t" && partition == 0 && !cursus_call_checkpoint(call));
    if (++self.loads == 1) return cursus_call_fail_unavailable(call, -1, "the database is down");
    return cursus_call_return_checkpoint(call, self.checkpoint.c_str());
  };
  const auto write = [](const cursus_batch_t *records, cursus_call_t *call, void *data) {
    auto &self = *static_cast<state *>(data);
    EQUAL(self.checkpoint, cursus_call_previous_checkpoint(call));
    self.checkpoint = cursus_call_checkpoint(call);
    std::size_t count = 0;
    cursus_batch_records(records, &count);
    self.rows += count;
    return cursus_call_fail(call, "the reply was lost");
  };

  cluster cluster(1);
  cluster.fill(10);
  cursus::consumer consumer(cluster.settings().set("stop_at_end", true));
  cursus_run_options_t *options = cursus_run_options_new();
  cursus_run_options_set_max_records(options, 2);
  cursus_run_options_set_load_checkpoint(options, load);
  cursus_run_t *run = nullptr;
  cursus::check(cursus_run_new_batches(consumer.get(), options, write, nullptr, &store, &run));
  cursus::check(cursus_run_work(run));
  cursus_run_free(run);
  cursus_run_options_free(options);
  CHECK(store.rows == 6 && cluster.committed() == 10 && consumer.reached_end());
}

TEST(the_exceptions_of_a_checkpoint_loader_are_classified_like_those_of_a_handler) {
  cluster cluster(1);
  checkpoint_store store;
  int loads = 0;
  cursus::run_options options;
  options.unavailable_on = cursus::is_any_of<std::range_error>;
  options.load_checkpoint = [&](const cursus::topic_partition &) -> std::optional<std::string> {
    if (++loads == 1) throw std::range_error("down");
    throw cursus::permanent_error("no such table");
  };
  try {
    store.run_job(cluster, options);
    CHECK(false);
  } catch (const cursus::handler_failed_error &error) {
    CONTAINS(error.what(), "loading the checkpoint failed for t-0");
    CHECK(loads == 2 && error.records().empty());
  }
}

TEST(a_log_that_has_lost_unread_records_ends_a_run_with_checkpoints) {
  cluster cluster(1);
  cluster.fill(10);
  cursus::check(cursus_embedded_delete_records(cluster, "t", 0, 6));
  checkpoint_store store{"4"};
  FAILS(CURSUS_ERR_OFFSET_GAP, "store 6 as the checkpoint", store.run_job(cluster, store.options()));
  CHECK(store.offsets.empty());
}

TEST(only_a_batch_handler_with_a_loader_has_checkpoints) {
  cluster cluster(1);
  checkpoint_store store;
  cursus::consumer consumer(cluster.settings());
  FAILS(CURSUS_ERR_INVALID_ARGUMENT, "use run_batches", consumer.run([](const cursus::record &) {}, store.options()));

  const auto records = cursus::test_record("t", 0, 7, {});
  cursus::test_call first(records), plain(records);
  first.set_checkpoints(std::nullopt, "a");
  CHECK(!first.previous_checkpoint() && first.checkpoint() == "a" && !cursus_call_checkpoint(plain.get()));
  FAILS(CURSUS_ERR_INVALID_ARGUMENT, "already has its checkpoints", first.set_checkpoints("a", "b"));
}
