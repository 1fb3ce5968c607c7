// The records and calls that unit tests construct.

#include <cursus_service.hpp>

#include "test.hpp"

TEST(a_test_call_has_its_record_attempt_and_cancellation) {
  const auto records = cursus::test_record("t", 1, 7, {{"key", "k"}, {"value", "v"}, {"schema_version", "2"}});
  CHECK(records[0].key() == "k" && records[0].value() == "v" && records[0].offset() == 7);
  const cursus::test_call third(records, 3), cancelled(records, 1, true);
  CHECK(third.attempt() == 3 && third.batch().details(0).schema_version == 2u);
  CHECK(!third.wait_for_cancellation(std::chrono::milliseconds(1)) && third.cancellation_reason() == CURSUS_OK);
  CHECK(cancelled.wait_for_cancellation() && cancelled.cancellation_reason() == CURSUS_ERR_TIMED_OUT);
  CHECK(third.waited() == 0ms && cursus::test_call(records, 1, false, 90s).waited() == 90s);

  FAILS(CURSUS_ERR_INVALID_ARGUMENT, "waited_ms=-1", cursus::test_call(records, 1, false, -1ms));
  FAILS(CURSUS_ERR_INVALID_ARGUMENT, "attempt=0", cursus::test_call(records, 0));
  FAILS(CURSUS_ERR_INVALID_ARGUMENT, "event_type", cursus::test_record("t", 0, 0, {{"type", "placed"}}));
  FAILS(CURSUS_ERR_INVALID_ARGUMENT, "sequence=x", cursus::test_record("t", 0, 0, {{"sequence", "x"}}));
}

TEST(a_dead_letter_outlives_its_batch) {
  const char *json = R"({"topic":"t","partition":2,"offset":7,"group":null,"attempts":4,"cause":"bad","time_ms":9})";
  const auto letter = cursus::test_record("dead", 0, 0, {{"value", "v"}, {"metadata", json}}).dead_letter(0).value();
  CHECK(letter.original[0].value() == "v" && !letter.group && letter.time.value().time_since_epoch().count() == 9);
  CHECK(!letter.original.dead_letter(0) && !letter.original.dead_letter(1) && !cursus_record_dead_letter(nullptr, 0));
}

TEST(the_original_of_an_incomplete_dead_letter_cannot_be_processed) {
  const char *json = R"({"topic":"t","partition":2,"offset":7,"group":null,"attempts":4,"cause":"bad",)"
                     R"("base64":["value"],"omitted":["value"],"details":{"metadata":"m"}})";
  const auto records = cursus::test_record("dead", 0, 0, {{"value", "*"}, {"metadata", json}});
  CHECK(!cursus_record_dead_letter(records.get(), 0));

  const auto letter = records.dead_letter(0).value();
  const auto copy = letter;
  CHECK(copy.incomplete && copy.topic == "t" && copy.offset == 7 && copy.cause == "bad" && copy.metadata == "m");
  const char *remedy = "t --from 2:7 --count 1";
  FAILS(CURSUS_ERR_INVALID_STATE, remedy, copy.original[0]);
  FAILS(CURSUS_ERR_INVALID_STATE, remedy, copy.original.begin());
  FAILS(CURSUS_ERR_INVALID_STATE, remedy, (void)cursus::batch::join({letter.original}));
  FAILS(CURSUS_ERR_INVALID_STATE, remedy, cursus::test_call(records).redrive(letter));
}

TEST(network_errors_are_told_from_those_that_a_record_can_cause) {
  for (const int number : {ECONNREFUSED, ECONNRESET, EHOSTUNREACH, EPIPE, ETIMEDOUT}) {
    CHECK(cursus_is_network_error(number));
    CHECK(cursus::is_network_error(std::system_error(number, std::generic_category())));
    CHECK(cursus::is_network_error(std::system_error(number, std::system_category())));
    CHECK(!cursus::is_network_error(std::system_error(number, std::iostream_category())));
  }
  for (const int number : {0, -1, ENOENT, EINVAL, EMSGSIZE}) {
    CHECK(!cursus_is_network_error(number));
    CHECK(!cursus::is_network_error(std::system_error(number, std::system_category())));
  }
  CHECK(!cursus::is_network_error(std::runtime_error("Connection refused")));
}

TEST(the_system_errors_of_standalone_asio_are_classified_by_their_number) {
  static const struct : std::error_category {
    const char *name() const noexcept override { return "asio.system"; }
    std::string message(int) const override { return "failed"; }
  } category{};
  CHECK(cursus::is_network_error(std::system_error(ECONNREFUSED, category)));
  CHECK(!cursus::is_network_error(std::system_error(ENOENT, category)));
}
