// Programs that keep copies of records and of their optional fields.

#include <algorithm>
#include <ranges>
#include <thread>

#include "test.hpp"

namespace {

std::string order_text(std::uint64_t offset) { return "the order at offset " + std::to_string(offset); }

/** Writes records whose key, value and metadata name their offset. */
void produce_orders(cluster &target, std::uint64_t count) {
  for (std::uint64_t offset = 0; offset < count; offset++) {
    const std::string text = order_text(offset);
    const std::string fields = R"({"key":")" + text + R"(","metadata":")" + text + R"(","event_type":"placed"})";
    std::uint64_t end;
    cursus::check(cursus_embedded_produce_record(target, "t", 0, text.c_str(), fields.c_str(), &end));
  }
}

void check_order(const cursus::record &record, std::uint64_t offset) {
  EQUAL(record.offset(), offset);
  EQUAL(record.key(), order_text(offset));
  EQUAL(record.value(), order_text(offset));
  EQUAL(record.details().metadata.value(), order_text(offset));
  EQUAL(record.place(), (cursus::topic_partition{"t", 0}));
}

using kept_records = std::vector<cursus::record>;

struct way_to_keep {
  const char *name;
  void (*consume)(cursus::consumer &, kept_records &);
};

const way_to_keep ways_to_keep[] = {
    {"a loop",
     [](cursus::consumer &consumer, kept_records &kept) {
       auto records = consumer.records();
       for (const auto &record : records) {
         kept.push_back(record);
         records.ack();
       }
     }},
    {"a loop over batches",
     [](cursus::consumer &consumer, kept_records &kept) {
       for (const auto &batch : consumer.batches(7)) {
         kept.insert(kept.end(), batch.begin(), batch.end());
         consumer.ack_batch(batch);
       }
     }},
    {"polls",
     [](cursus::consumer &consumer, kept_records &kept) {
       const auto poll_one = [&] {
         const cursus::record record = polled(consumer)[0];
         kept.push_back(record);
         consumer.ack_record(record);
       };
       FAILS(CURSUS_ERR_CLOSED, "", for (;;) poll_one());
     }},
    {"a handler",
     [](cursus::consumer &consumer, kept_records &kept) {
       consumer.run([&](const cursus::record &record) { kept.push_back(record); });
     }},
    {"a batch handler",
     [](cursus::consumer &consumer, kept_records &kept) {
       consumer.run_batches([&](const cursus::batch &batch) { std::ranges::copy(batch, std::back_inserter(kept)); });
     }},
    {"a failure callback",
     [](cursus::consumer &consumer, kept_records &kept) {
       consumer.run([](const cursus::record &) { throw cursus::permanent_error("bad"); },
                    {.max_failures_per_minute = 1000},
                    [&](const cursus::record &record, std::exception_ptr) { kept.push_back(record); });
     }},
};

}  // namespace

TEST(copies_of_records_keep_their_values_after_the_consumer_is_gone) {
  cluster cluster(1);
  produce_orders(cluster, 40);
  int groups = 0;
  for (const auto &[name, consume] : ways_to_keep) {
    current_row = name;
    kept_records kept;
    {
      cursus::settings settings = cluster.settings(("g" + shown(groups++)).c_str());
      if (name == std::string("polls")) settings.set("max_poll_records", 1);
      cursus::consumer consumer(settings.set("stop_at_end", true));
      consume(consumer, kept);
    }
    EQUAL(kept.size(), 40u);
    for (std::uint64_t offset = 0; offset < 40; offset++) check_order(kept[offset], offset);
  }
}

TEST(chunks_of_a_loop_have_distinct_records_and_only_acknowledged_copies_are_committed) {
  cluster cluster(1);
  produce_orders(cluster, 40);
  cursus::consumer consumer(cluster.settings().set("commit_mode", "ack"));
  auto records = consumer.records();
  std::uint64_t next = 0;
  for (auto &&chunk : records | std::views::chunk(10)) {
    for (const auto &record : chunk | std::ranges::to<std::vector>()) {
      check_order(record, next++);
      if (record.offset() != 23) consumer.ack_record(record);
    }
    if (next == 30) break;
  }
  consumer.close();
  EQUAL(cluster.committed(), 23u);
}

TEST(kept_records_are_committed_as_a_batch_unless_their_partition_was_lost) {
  cluster cluster(1);
  produce_orders(cluster, 10);
  cursus::consumer consumer(cluster.settings().set("commit_mode", "manual"));
  auto records = consumer.records();
  const auto kept = records | std::views::take(6) | std::ranges::to<kept_records>();
  consumer.commit(cursus::batch::from_records(std::span(kept).first(4)), time_limit);
  EQUAL(cluster.committed(), 4u);

  cursus::consumer other(cluster.settings("other"));
  FAILS(CURSUS_ERR_INVALID_ARGUMENT, "consumer", other.ack_record(kept[5]));
  const auto member = consumer.group_metadata();
  cursus::check(cursus_embedded_expire_member(cluster, "g", cursus_group_metadata_member(member.get())));
  FAILS(CURSUS_ERR_REBALANCING, "", consumer.commit(cursus::batch::from_records(kept), time_limit));
  EQUAL(cluster.committed(), 4u);
}

TEST(a_nack_of_a_copy_redelivers_from_that_record) {
  cluster cluster(1);
  produce_orders(cluster, 10);
  cursus::consumer consumer(cluster.settings().set("commit_mode", "ack"));
  kept_records kept;
  while (kept.size() < 10) std::ranges::copy(polled(consumer), std::back_inserter(kept));
  for (std::size_t i = 0; i < 6; i++) consumer.ack_record(kept[i]);
  consumer.nack_record(kept[6]);
  check_order(polled(consumer)[0], 6);
  consumer.close();
  EQUAL(cluster.committed(), 6u);
}

TEST(copies_of_records_and_details_keep_no_fetch_response_in_memory) {
  cluster cluster(1);
  cluster.fill(2000, 1000);
  cursus::consumer consumer(cluster.settings().set("stop_at_end", true));
  kept_records kept;
  std::vector<cursus::record_details> details;
  for (const auto &batch : consumer.batches(100)) {
    kept.push_back(batch[0]);
    kept.push_back(batch.slice(0, 1)[0]);
    details.push_back(batch.details(0));
    consumer.ack_batch(batch);
  }
  const auto held = cursus_stats_held_bytes(consumer.stats().get());
  CHECK(kept.size() >= 40 && held >= kept.size() * 1000 && held < kept.size() * 1500);
}

TEST(the_details_of_a_loop_outlive_their_records) {
  cluster cluster(1);
  produce_orders(cluster, 20);
  std::vector<cursus::record_details> kept;
  {
    cursus::consumer consumer(cluster.settings().set("stop_at_end", true));
    auto records = consumer.records();
    for (const auto &record : records) {
      kept.push_back(record.offset() % 2 ? record.details() : records.details());
      records.ack();
    }
  }
  EQUAL(kept.size(), 20u);
  for (std::uint64_t offset = 0; offset < 20; offset++) {
    EQUAL(kept[offset].metadata.value(), order_text(offset));
    CHECK(kept[offset].event_type == "placed" && !kept[offset].transactional_id);
  }

  const auto details = cursus::test_record("t", 0, 0, {{"metadata", order_text(0)}}).details(0);
  EQUAL(details.metadata.value(), order_text(0));
}

TEST(a_view_of_a_copy_is_valid_as_long_as_the_batch) {
  cluster cluster(1);
  produce_orders(cluster, 20);
  cursus::consumer consumer(cluster.settings());
  const cursus::batch batch = *consumer.batches(20, time_limit).begin();
  EQUAL(batch.size(), 20u);
  const auto read = [&] {
    std::vector<std::string_view> values;
    for (auto record : batch) values.push_back(record.value());
    for (std::uint64_t offset = 0; offset < 20; offset++) EQUAL(values[offset], order_text(offset));
  };
  const std::jthread other(read);
  read();
}

TEST(kept_records_can_be_assigned_and_sorted) {
  static_assert(std::ranges::contiguous_range<cursus::batch>);
  kept_records kept;
  for (const std::uint64_t offset : {2, 0, 1}) {
    const std::string text = order_text(offset);
    auto record = cursus::test_record("t", 0, offset, {{"key", text}, {"value", text}, {"metadata", text}})[0];
    check_order(record, offset);
    kept.push_back(std::move(record));
  }
  std::ranges::sort(kept, {}, &cursus::record::key);
  for (std::uint64_t offset = 0; offset < 3; offset++) check_order(kept[offset], offset);
}

TEST(a_redrive_can_keep_both_the_letter_and_its_original) {
  cluster cluster(1);
  cursus::check(cursus_embedded_create_topic(cluster, "dead", 1));
  produce_orders(cluster, 1);
  const auto reject = [](const cursus::record &) { throw cursus::permanent_error("a bad deploy"); };
  cursus::consumer(cluster.settings().set("stop_at_end", true).set("dead_letter_topic", "dead")).run(reject);

  kept_records kept;
  const auto redrive = [&](const cursus::record &record, const cursus::call &call) {
    const auto letter = record.dead_letter().value();
    kept.push_back(call.redrive(letter));
    kept.push_back(record);
  };
  cursus::consumer(cluster.settings("redrive").set("stop_at_end", true).set("topic", "dead")).run(redrive);
  check_order(kept.at(0), 0);
  EQUAL(kept.at(1).topic_name(), "dead");
  CONTAINS(kept[1].dead_letter().value().cause, "a bad deploy");
}
