// Ordinary programs that leave records unfinished. None of them may commit a record that it has not processed.

#include <future>

#include "test.hpp"

TEST(a_job_that_collects_its_records_fails_at_the_second_one) {
  cluster cluster(1);
  cluster.fill(2000);
  cursus::consumer consumer(cluster.settings().set("stop_at_end", true));
  std::vector<std::string> values;
  const auto collect = [&] {
    for (const auto &record : consumer.records()) values.emplace_back(record.value());
  };
  FAILS(CURSUS_ERR_INVALID_STATE, "offset 0 of t-0 was unfinished", collect());
  EQUAL(values.size(), 1u);
  CHECK(!consumer.reached_end());
  EQUAL(cluster.committed(), 0u);
}

TEST(a_fast_loop_that_misses_one_ack_commits_only_the_records_before_it) {
  cluster cluster(1);
  cluster.fill(1000);
  cursus::consumer consumer(cluster.settings());
  const auto loop = [&] {
    auto records = consumer.records();
    for (const auto &record : records) {
      if (record.offset() != 700) records.ack();
    }
  };
  FAILS(CURSUS_ERR_INVALID_STATE, "offset 700 of t-0 was unfinished", loop());
  EQUAL(cluster.committed(), 700u);
}

TEST(the_error_about_an_unfinished_record_names_the_calls_of_a_loop) {
  cluster cluster(1);
  cluster.fill(10);
  cursus::consumer consumer(cluster.settings());
  auto records = consumer.records();
  auto it = records.begin();
  FAILS(CURSUS_ERR_INVALID_STATE, "records.ack() and records.nack(), and C has cursus_iteration_ack", *++it);
}

TEST(a_second_loop_over_the_same_range_starts_with_the_record_that_threw) {
  cluster cluster(1);
  cluster.fill(10);
  cursus::consumer consumer(cluster.settings().set("stop_at_end", true));
  auto records = consumer.records();
  try {
    for (const auto &record : records) {
      if (record.offset() == 7) throw std::runtime_error("failed");
      records.ack();
    }
  } catch (const std::runtime_error &) {
    // The second loop retries.
  }

  std::vector<std::uint64_t> offsets;
  for (const auto &record : records) {
    offsets.push_back(record.offset());
    records.ack();
  }
  CHECK((offsets == std::vector<std::uint64_t>{7, 8, 9}));
  EQUAL(cluster.committed(), 10u);
}

TEST(a_loop_receives_its_record_again_after_nack) {
  cluster cluster(1);
  cluster.fill(4);
  cursus::consumer consumer(cluster.settings().set("stop_at_end", true));
  auto records = consumer.records();
  FAILS(CURSUS_ERR_INVALID_STATE, "no current record to nack", records.nack());

  std::vector<std::uint64_t> offsets;
  for (const auto &record : records) {
    offsets.push_back(record.offset());
    if (offsets.size() == 3) {
      records.nack();
    } else {
      records.ack();
    }
  }
  CHECK((offsets == std::vector<std::uint64_t>{0, 1, 2, 2, 3}));
  EQUAL(cluster.committed(), 4u);
}

TEST(a_poll_loop_that_swallows_its_own_error_fails_at_the_next_poll) {
  cluster cluster(1);
  cluster.fill(500);
  cursus::consumer consumer(cluster.settings());
  consumer.commit(consumer.poll_up_to(1, time_limit), time_limit);
  polled(consumer);
  FAILS(CURSUS_ERR_INVALID_STATE, "offset 1 of t-0 was unfinished", (void)consumer.poll(time_limit));
  EQUAL(cluster.committed(), 1u);
}

TEST(commit_all_and_close_after_error_send_only_finished_records) {
  cluster cluster(1);
  cluster.fill(40);
  cursus::consumer consumer(cluster.settings());
  const cursus::batch batch = polled(consumer);
  consumer.ack(batch, 0);
  consumer.commit_all(time_limit);
  EQUAL(cluster.committed(), 1u);
  consumer.ack(batch, 1);
  cursus::check(cursus_consumer_close_after_error(consumer.get(), 10'000));
  EQUAL(cluster.committed(), 2u);
}

TEST(the_poll_after_a_failed_commit_of_a_record_starts_with_the_rest_of_its_batch) {
  cluster cluster(1);
  cluster.fill(10);
  cursus::consumer consumer(cluster.settings());
  const cursus::batch batch = polled(consumer);
  cursus::check(cursus_embedded_lose_reply(cluster, "BATCH_COMMIT", 1'000'000));
  FAILS(CURSUS_ERR_COMMIT_OUTCOME_UNKNOWN, "", consumer.commit(batch.slice(0, 1), 2s));
  cursus::check(cursus_embedded_clear_faults(cluster));
  EQUAL(polled(consumer)[0].offset(), 1u);
}

TEST(a_run_ends_if_the_callback_of_an_earlier_poll_fails) {
  struct failed_seek {};
  cluster cluster(1);
  cluster.fill(10);
  cursus::consumer consumer(cluster.settings());
  std::promise<void> has_begun, may_fail;
  consumer.on_assigned([&](auto &) {
    has_begun.set_value();
    may_fail.get_future().wait();
    throw failed_seek();
  });
  auto poll = std::async(std::launch::async, [&] { (void)consumer.poll(time_limit); });
  has_begun.get_future().wait();

  cursus::runner<cursus::record> run(consumer, [](const cursus::record &) { CHECK(false); });
  may_fail.set_value();
  FAILS(CURSUS_ERR_INVALID_STATE, "aborted", run.work());
  try {
    poll.get();
    CHECK(false);
  } catch (const failed_seek &) {
  }
}
