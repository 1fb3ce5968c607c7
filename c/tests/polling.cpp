// Records, batches and iterations.

#include <cursus_hash.hpp>
#include <iterator>
#include <ranges>
#include <thread>
#include <unordered_map>
#include <utility>

#include "test.hpp"

static_assert(std::ranges::random_access_range<cursus::batch>);
static_assert(std::ranges::input_range<cursus::iteration<cursus::record>>);

TEST(record_preserves_arbitrary_bytes) {
  cluster cluster(1);
  const std::string key("\0\xff key", 6), value("line\nNUL\0\x80", 10);
  const cursus_embedded_record_t records[] = {
      {reinterpret_cast<const std::uint8_t *>(key.data()), key.size(),
       reinterpret_cast<const std::uint8_t *>(value.data()), value.size()},
      {nullptr, 0, nullptr, 0},
  };
  std::uint64_t end = 0;
  cursus::check(cursus_embedded_produce(cluster, "t", 0, records, 2, &end));
  EQUAL(end, 2u);
  cursus::consumer consumer(cluster.settings());
  const cursus::batch batch = polled(consumer);
  EQUAL(batch.size(), 2u);
  CHECK(batch[0].key() == key && batch[0].value() == value && !batch[0].is_control());
  CHECK(batch[1].key().empty() && batch[1].value().empty() && batch[1].get()->value.data != nullptr);
  EQUAL(batch[1].offset(), 1u);
  EQUAL(std::string(batch[1].topic()), "t");
  EQUAL(batch.next_offsets().at({"t", 0}), 2u);
}

TEST(a_topic_name_compares_by_its_text_and_an_iterator_has_an_arrow) {
  cluster cluster(1);
  cluster.fill(1);
  cursus::consumer consumer(cluster.settings());
  const cursus::batch batch = polled(consumer);
  const char *topic = "t";
  CHECK(batch.begin()->topic_name() == topic);
  CHECK(batch.begin()->topic_name() != "other");
  EQUAL(std::make_reverse_iterator(batch.end())->offset(), 0u);
}

TEST(a_partition_can_be_printed_and_hashed) {
  const cursus::topic_partition place{"orders", 3};
  EQUAL(shown(place), "orders-3");
  const std::unordered_map<cursus::topic_partition, int> totals{{place, 1}, {{"orders", 4}, 2}, {{"refunds", 3}, 3}};
  EQUAL(totals.at({"orders", 3}), 1);
  const auto hash = totals.hash_function();
  CHECK(hash(place) != hash({"orders", 4}) && hash(place) != hash({"refunds", 3}));
}

TEST(copies_slices_and_detached_records_outlive_the_batch_and_commit_like_it) {
  cluster cluster(1);
  cluster.fill(10);
  cursus::settings settings = cluster.settings();
  settings.set("enable_auto_commit", false);
  cursus::consumer consumer(settings);
  cursus::batch all = polled(consumer);
  // The first batches are small.
  while (all.size() < 3) all = polled(consumer);
  const cursus::batch slice = all.slice(1, 3), detached = slice.detach();
  const std::uint64_t first = all[0].offset();
  all = cursus::batch();
  for (const cursus::batch &few : {slice, detached}) {
    EQUAL(few.size(), 2u);
    EQUAL(few[0].offset(), first + 1);
    EQUAL(few[1].value().size(), 10u);
  }
  consumer.commit_offsets({{"t", 0, first + 1}}, time_limit);
  consumer.commit(detached, time_limit);
  EQUAL(consumer.committed(0, time_limit).value_or(0), first + 3);
  FAILS(CURSUS_ERR_INVALID_ARGUMENT, "slice 1 to 9 is out of range", (void)slice.slice(1, 9));
  FAILS(CURSUS_ERR_INVALID_ARGUMENT, "record index 2 is out of range", consumer.ack(slice, 2));
}

TEST(leaving_an_iteration_redelivers_its_last_record) {
  cluster cluster(1);
  cluster.fill(5);
  cursus::consumer consumer(cluster.settings());
  std::string seen;
  auto first = consumer.records();
  for (const auto &record : first) {
    seen += std::to_string(record.offset());
    if (record.offset() == 2) break;
    first.ack();
  }
  auto second = consumer.records();
  for (const auto &record : second) {
    seen += std::to_string(record.offset());
    second.ack();
    if (record.offset() == 4) consumer.close();
  }
  EQUAL(seen, "012234");
}

TEST(an_iteration_ends_with_close_and_may_outlive_its_consumer) {
  cluster cluster;
  cluster.fill(10);
  std::size_t seen = 0;
  std::thread closing;
  {
    cursus::consumer consumer(cluster.settings());
    auto batches = consumer.batches();
    for (const auto &batch : batches) {
      seen += batch.size();
      consumer.ack_batch(batch);
      if (seen == 10) closing = std::thread([&] { consumer.close(); });
    }
    closing.join();
    auto left = std::make_unique<cursus::iteration<cursus::record>>(consumer.records());
    consumer = cursus::consumer(cluster.settings("other"));
    left.reset();
  }
  EQUAL(seen, 10u);
}

TEST(iteration_supports_timeouts_and_acks) {
  cluster cluster(1);
  cluster.fill(3);
  cursus::consumer consumer(cluster.settings());
  {
    auto records = consumer.records();
    for (const auto &record : records) {
      (consumer.*&cursus::consumer::ack)(records.last(), 0);  // An overload of ack would break this.
      if (record.offset() == 2) break;
    }
    const cursus::batch last = records.last();
    EQUAL(last[0].offset(), 2u);
  }
  cursus_iteration_t *iteration = nullptr;
  cursus::check(cursus_iteration_new(consumer.get(), &iteration));
  const cursus_record_t *record = nullptr;
  FAILS(CURSUS_ERR_TIMED_OUT, "no record", cursus::check(cursus_iteration_next_record(iteration, 5, &record)));
  FAILS(CURSUS_ERR_INVALID_STATE, "no current record", cursus::check(cursus_iteration_ack(iteration)));
  cluster.fill(1);
  cursus::check(cursus_iteration_next_record(iteration, 20'000, &record));
  EQUAL(record->offset, 3u);
  cursus_iteration_free(iteration);
  consumer.close();
  std::uint64_t committed = 0;
  cursus::check(cursus_embedded_committed(cluster, "g", "t", 0, &committed));
  EQUAL(committed, 3u);
}

TEST(a_counted_loop_reads_each_record_with_last) {
  for (const char *mode : {"", "auto"}) {
    cluster cluster(1);
    cluster.fill(10);
    cursus::consumer consumer(cluster.settings().set("commit_mode", mode));
    auto records = consumer.records();
    std::string seen;
    auto it = records.begin();
    for (int count = 0; count < 4; count++, ++it) {
      seen += shown(std::as_const(records).last()[0].offset());
      if (!*mode) records.ack();
    }
    EQUAL(seen, "0123");
    consumer.commit_all(time_limit);
    EQUAL(cluster.committed(), 4u);
  }
}

TEST(details_and_dead_letter_follow_an_increment) {
  cluster cluster(1);
  cluster.fill(10);
  cursus::consumer consumer(cluster.settings());
  auto records = consumer.records();
  auto it = records.begin();
  EQUAL(it->offset(), 0u);
  records.ack();
  ++it;
  records.details();
  EQUAL(records.last()[0].offset(), 1u);
  EQUAL(it->offset(), 1u);
  records.ack();
  ++it;
  CHECK(!records.dead_letter());
  EQUAL(records.last()[0].offset(), 2u);
}

TEST(last_is_the_record_that_was_read_after_a_loop_like_take) {
  for (const bool dereferences : {true, false}) {
    cluster cluster(1);
    cluster.fill(10);
    cursus::consumer consumer(cluster.settings());
    auto records = consumer.records();
    std::string seen;
    for (std::uint64_t round = 1; round <= 2; round++) {
      auto it = records.begin();
      for (int count = 0; count < 3 && it != records.end(); count++, ++it) {
        seen += shown(dereferences ? it->offset() : records.last()[0].offset());
        records.ack();
      }
      consumer.commit(records.last(), time_limit);
      EQUAL(cluster.committed(), round * 3);
    }
    EQUAL(seen, "012345");
  }
}

TEST(details_and_dead_letter_take_no_record_after_a_loop_like_take) {
  cluster cluster(1);
  cluster.fill(6);
  cursus::consumer consumer(cluster.settings());
  auto records = consumer.records();
  std::string seen;
  for (std::uint64_t round = 1; round <= 2; round++) {
    auto it = records.begin();
    for (int count = 0; count < 3 && it != records.end(); count++, ++it) {
      seen += shown(it->offset());
      records.ack();
    }
    records.details();
    CHECK(!records.dead_letter());
    consumer.commit_all(time_limit);
    EQUAL(cluster.committed(), round * 3);
  }
  EQUAL(seen, "012345");
}

TEST(last_stays_at_a_first_record_that_was_compared_with_end_or_skipped) {
  for (const bool compares : {true, false}) {
    cluster cluster(1);
    cluster.fill(10);
    cursus::consumer consumer(cluster.settings().set("commit_mode", "manual"));
    auto records = consumer.records();
    auto it = records.begin();
    if (compares) CHECK(it != records.end() && records.last().size() == 1);
    ++it;
    EQUAL(records.last()[0].offset(), 0u);
    consumer.commit(records.last(), time_limit);
    EQUAL(cluster.committed(), 1u);
  }
}

TEST(a_loop_that_changes_from_the_iterator_to_last_skips_no_record) {
  cluster cluster(1);
  cluster.fill(10);
  cursus::consumer consumer(cluster.settings());
  auto records = consumer.records();
  auto it = records.begin();
  std::string seen = shown(it->offset());
  records.ack();
  for (int count = 0; count < 3; count++) {
    ++it;
    seen += shown(records.last()[0].offset());
    records.ack();
  }
  EQUAL(seen, "0012");
  ++it;
  consumer.commit_all(time_limit);
  EQUAL(cluster.committed(), 3u);
}

TEST(batch_select_join_and_empty_batches) {
  cluster cluster(1);
  cluster.fill(10);
  cursus::settings settings = cluster.settings();
  settings.set("enable_auto_commit", false);
  cursus::consumer consumer(settings);
  std::vector<cursus::batch> all;
  for (std::size_t seen = 0; seen < 10; seen += all.back().size()) all.push_back(polled(consumer));
  const cursus::batch joined = cursus::batch::join(all), few = joined.select({7, 2});
  EQUAL(joined.size(), 10u);
  EQUAL(few[0].offset(), 7u);
  EQUAL(few[1].offset(), 2u);
  EQUAL(few.next_offsets().at({"t", 0}), 8u);
  FAILS(CURSUS_ERR_INVALID_STATE, "offset 0 of t-0 is unfinished", consumer.commit(joined.select({2, 4})));
  consumer.commit(joined.select({0, 1, 3}), time_limit);
  consumer.commit(joined.select({2, 4}), time_limit);
  EQUAL(consumer.committed(0, time_limit).value_or(0), 5u);
  FAILS(CURSUS_ERR_INVALID_ARGUMENT, "record index 10 is out of range", (void)joined.select({10}));

  const cursus::batch none;
  CHECK(none.empty() && none.next_offsets().empty() && none.slice(0, 0).empty() && none.detach().empty());
  consumer.commit(none, time_limit);
  CHECK(consumer.begin_offsets({0}, time_limit).size() == 1 && consumer.end_offsets(time_limit).size() == 1);
}

TEST(nack_redelivers_and_ack_mode_commits_only_acknowledged_records) {
  cluster cluster(1);
  cluster.fill(10);
  const char *unset = nullptr;
  cursus::consumer consumer(cluster.settings().set("commit_mode", " ACK\n").set("tls", unset));
  consumer.nack_batch(polled(consumer));
  const cursus::batch batch = polled(consumer);
  EQUAL(batch[0].offset(), 0u);
  consumer.ack_batch(batch.slice(0, 3));
  consumer.nack(batch, 3);
  // Leaving a loop without an ack redelivers the record too.
  for (int round = 0; round < 2; round++) EQUAL(consumer.records().begin()->offset(), 3u);
  consumer.commit_all(time_limit);
  EQUAL(consumer.committed(0, time_limit).value_or(0), 3u);
}

TEST(partitions_are_listed_and_moved_to_their_ends) {
  cluster cluster(2);
  cluster.fill(20);
  cursus::check(cursus_embedded_delete_records(cluster, "t", 1, 4));
  cursus::consumer consumer(cluster.settings());
  CHECK((consumer.partitions_for("t", time_limit) == std::vector<cursus::topic_partition>{{"t", 0}, {"t", 1}}));
  consumer.seek_to_end(time_limit);
  consumer.seek_to_beginning({1}, time_limit);
  CHECK(consumer.position(0) == 10u && consumer.position(1) == 4u);
  consumer.seek_to_beginning();
  consumer.seek_to_end({1});
  CHECK(consumer.position(0) == 0u && consumer.position(1) == 10u);
}

TEST(a_wait_for_a_commit_does_not_count_towards_the_poll_interval) {
  cluster cluster(1);
  cluster.fill(1);
  cursus::settings settings = cluster.settings();
  settings.set("commit_mode", "manual").set("max_poll_interval_ms", 3000);
  cursus::consumer consumer(settings);
  cursus::check(cursus_embedded_lose_reply(cluster, "BATCH_COMMIT", 1'000'000));
  FAILS(CURSUS_ERR_COMMIT_OUTCOME_UNKNOWN, "", consumer.commit(polled(consumer), 4s));
  cursus::check(cursus_embedded_clear_faults(cluster));
  CHECK(consumer.poll(0s).empty());
}

TEST(a_batch_splits_into_partitions_that_commit_separately) {
  cluster cluster(2);
  cluster.fill(4);
  cursus::consumer consumer(cluster.settings().set("commit_mode", "manual"));
  cursus::batch whole = polled(consumer);
  while (whole.size() < 4) whole = cursus::batch::join({whole, polled(consumer)});

  const auto parts = whole.select({0, 2, 1, 3}).by_partition();
  EQUAL(parts.size(), 2u);
  for (const auto &[place, part] : parts) {
    EQUAL(part.size(), 2u);
    CHECK(part[0].offset() == 0 && part.next_offsets() == cursus::offsets({{place, 2}}));
  }
  consumer.commit(parts.at({"t", 1}));
  EQUAL(cluster.committed(), 0u);
  consumer.commit(parts.at({"t", 0}));
  EQUAL(cluster.committed(), 2u);
  CHECK(whole.slice(0, 0).by_partition().empty());

  const auto part_of = [&](const char *topic, std::uint32_t partition) {
    cursus_batch_t *part = nullptr;
    cursus::check(cursus_batch_by_partition(whole.get(), topic, partition, &part));
    return cursus::batch(part);
  };
  CHECK(part_of("t", 1).next_offsets() == parts.at({"t", 1}).next_offsets());
  CHECK(part_of("t", 2).empty() && part_of("other", 0).empty());
}
