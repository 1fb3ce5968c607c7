// A handler's outputs. The engine's tests cover their order, outages and stops.

#include <array>
#include <ranges>
#include <span>

#include "test.hpp"

namespace {

/** The inputs "a" and "b" in "t", with the keys "ka" and "kb", and the empty topics "out", "other" and "dead". */
class stage_cluster : public cluster {
public:
  stage_cluster() : cluster(1) {
    for (const char *topic : {"out", "other", "dead"}) cursus::check(cursus_embedded_create_topic(*this, topic, 1));
    cursus_embedded_writer_t *writer = nullptr;
    cursus::check(cursus_embedded_writer_new(brokers(), "writer", 20'000, &writer));
    for (const char *key : {"ka", "kb"}) {
      const auto *bytes = reinterpret_cast<const std::uint8_t *>(key);
      cursus::check(cursus_embedded_writer_send(writer, "t", 0, bytes, 2, bytes + 1, 1));
    }
    cursus_embedded_writer_free(writer);
  }

  cursus::consumer job(const char *topic = "t", const char *group = "g") const {
    return cursus::consumer(settings(group).set("topic", topic).set("stop_at_end", true));
  }

  std::vector<cursus::record> read(const char *topic) {
    std::vector<cursus::record> all;
    job(topic, std::format("reader-{}", readers_++).c_str()).run([&](auto &record) { all.push_back(record); });
    return all;
  }

  /** A topic's records as "key=value ". */
  std::string pairs(const char *topic) {
    std::string text;
    for (const auto &record : read(topic)) text += std::format("{}={} ", record.key(), record.value());
    return text;
  }

private:
  int readers_ = 0;
};

/** The outputs of a handler for a record with the value "v". */
std::string outputs_of(const cursus::handler<cursus::record> &handle) {
  const auto records = cursus::test_record("t", 0, 0, {{"value", "v"}});
  const cursus::test_call call(records);
  handle(records[0], call);
  std::string text;
  for (const auto &each : call.outputs()) text += std::format("<{}>", each.value);
  return text;
}

template <class Result>
std::string outputs_for(Result result) {
  return outputs_of([&](const cursus::record &) { return result; });
}

cursus::output oversized_output(const cursus::record &record) {
  return {.value = record.value(), .key = std::string(record.value() == "a" ? 70'000 : 1, 'k')};
}

}  // namespace

/** Like a JSON object, whose conversion to a string throws unless it holds one. */
struct document {
  operator std::string() const;
};
static_assert(!std::convertible_to<document, cursus::output::bytes> &&
              !std::constructible_from<cursus::output::bytes, document>);

TEST(each_form_of_result_is_an_output) {
  using namespace std::string_literals;
  const std::vector<std::uint8_t> binary{'a', 0, 'b'};
  EQUAL(outputs_for(binary), "<a\0b>"s);
  EQUAL(outputs_for(std::as_bytes(std::span(binary))), "<a\0b>"s);
  EQUAL(outputs_for(cursus::output{.value = binary}), "<a\0b>"s);
  EQUAL(outputs_for("a"), "<a>");
  EQUAL(outputs_for(u8"a"s), "<a>");
  EQUAL(outputs_for(""s), "<>");
  EQUAL(outputs_for(std::string_view()), "<>");
  EQUAL(outputs_for<const char *>(nullptr), "");
  EQUAL(outputs_for(std::optional<std::string>()), "");
  EQUAL(outputs_for(std::optional(cursus::output{.value = "a"})), "<a>");
  EQUAL(outputs_for(std::vector<std::optional<std::string>>{"a", std::nullopt, "b"}), "<a><b>");
  EQUAL(outputs_for(std::optional(std::array{"a", "b"})), "<a><b>");
  EQUAL(outputs_for(std::vector<cursus::output>()), "");

  EQUAL(outputs_of([](const cursus::record &) {}), "");
  EQUAL(outputs_of([](cursus::record copy) { return copy.value(); }), "<v>");
  EQUAL(outputs_of(&cursus::record::value), "<v>");
  EQUAL(outputs_of([](const cursus::record &) { return std::views::split(std::string_view("a,b"), ','); }), "<a><b>");
  EQUAL(outputs_of([text = std::make_unique<std::string>("a")](auto &) -> const std::string & { return *text; }),
        "<a>");
  const auto adds_and_returns = [](const cursus::record &record, const cursus::call &call) {
    call.add_output("a");
    call.add_output({.value = "b"});
    return record.value();
  };
  EQUAL(outputs_of(adds_and_returns), "<a><b><v>");
  CHECK(!cursus::handler<cursus::record>(static_cast<std::string (*)(const cursus::record &)>(nullptr)));
}

TEST(a_test_compares_and_prints_outputs) {
  const cursus::test_call call(cursus::test_record("t", 0, 0, {}));
  const std::vector<cursus::output> added{
      {.value = "v"}, {.value = "v\n", .key = "", .topic = std::string_view("t"), .event_type = "e", .metadata = "m"}};
  call.add_output(added);
  CHECK(call.outputs() == added && added[0] != added[1] && added[1].topic == "t");
  EQUAL(shown(added[0]), R"({.value = "v"})");
  EQUAL(std::format("{}", added[1]),
        R"({.value = "v\n", .key = "", .topic = "t", .event_type = "e", .metadata = "m"})");

  CHECK(!cursus_test_call_output_field(call.get(), 2, "value", nullptr));
  CHECK(!cursus_test_call_output_field(call.get(), 0, "values", nullptr));
  cursus_output_set_key(cursus_call_add_output(call.get(), nullptr, 0), nullptr, 3);
  FAILS(CURSUS_ERR_INVALID_ARGUMENT, "key is NULL", call.outputs());
}

TEST(a_router_sets_each_field_of_its_outputs) {
  stage_cluster cluster;
  const auto route = [](const cursus::record &record) -> std::vector<cursus::output> {
    if (record.value() == "a") return {{.value = record.value()}, {.value = "keyless", .key = ""}};
    return {{.value = record.value(), .key = "new", .topic = "other", .event_type = "routed", .metadata = "m"}};
  };
  cluster.job().run(route, {.output_topic = "out,other"});
  EQUAL(cluster.pairs("out"), "ka=a =keyless ");
  EQUAL(cluster.pairs("other"), "new=b ");
  const auto details = cluster.read("other").at(0).details();
  CHECK(details.event_type == "routed" && details.metadata == "m");
  EQUAL(cluster.committed(), 2u);
}

TEST(a_batch_returns_a_lazy_range_of_outputs_without_keys) {
  stage_cluster cluster;
  auto consumer = cluster.job();
  const auto values = [](const cursus::batch &records) {
    return records | std::views::transform(&cursus::record::value);
  };
  cursus::runner<cursus::batch>(consumer, values, {.output_topic = "out"}).work();
  EQUAL(cluster.pairs("out"), "=a =b ");
}

TEST(a_c_output_can_be_changed_after_others_were_added) {
  stage_cluster cluster;
  const auto add = [](const cursus::record &, const cursus::call &call) {
    char buffer[] = "first";
    cursus_output_t *first = cursus_call_add_output(call.get(), buffer, 5);
    buffer[0] = 'x';
    for (int i = 0; i < 50; i++) cursus_call_add_output(call.get(), nullptr, 0);
    cursus_output_set_topic(first, "other");
  };
  cluster.job().run(add, {.output_topic = "out,other"});
  EQUAL(cluster.pairs("other"), "ka=first kb=first ");
  EQUAL(cluster.read("out").size(), 100u);
}

TEST(a_failed_or_timed_out_attempt_writes_nothing) {
  stage_cluster cluster;
  const auto flaky = [](const cursus::record &record, const cursus::call &call) {
    const bool is_first = record.value() == "a" && call.attempt() == 1;
    if (record.value() == "a" && call.attempt() == 2) call.wait_for_cancellation();
    if (is_first) call.add_output("lost");
    if (is_first) throw std::runtime_error("failed");
    return std::to_string(call.attempt());
  };
  cluster.job().run(flaky, {.max_retries = 2, .retry_backoff = 1ms, .handler_timeout = 1s, .output_topic = "out"});
  EQUAL(cluster.pairs("out"), "ka=3 kb=1 ");
}

TEST(a_refused_output_fails_its_own_record) {
  stage_cluster cluster;
  try {
    cluster.job().run(oversized_output, {.output_topic = "out"});
    fail(__FILE__, __LINE__, "the run should have failed");
  } catch (const cursus::handler_failed_error &error) {
    EQUAL(cursus_error_code(cursus_error_cause(error.get())), CURSUS_ERR_INVALID_ARGUMENT);
    CONTAINS(error.what(), "its key has 70000 bytes");
  }

  int reports = 0;
  const auto on_failure = [&](const cursus::record &, std::exception_ptr cause) {
    FAILS(CURSUS_ERR_INVALID_ARGUMENT, "its key has 70000 bytes", std::rethrow_exception(cause));
    reports++;
  };
  cluster.job().run(oversized_output, {.dead_letter_topic = "dead", .output_topic = "out"}, on_failure);
  EQUAL(reports, 1);
  EQUAL(cluster.pairs("out"), "k=b ");
  CONTAINS(cluster.read("dead").at(0).dead_letter().value().cause, "its key has 70000 bytes");
}

TEST(an_output_that_cannot_be_meant_ends_the_run) {
  stage_cluster cluster;
  const cursus::run_options options{.dead_letter_topic = "dead", .output_topic = "out"};
  FAILS(CURSUS_ERR_INVALID_ARGUMENT, "the run has no output_topic", cluster.job().run(&cursus::record::value));
  const auto undeclared = [](const cursus::record &) { return cursus::output{.topic = "other"}; };
  FAILS(CURSUS_ERR_INVALID_ARGUMENT, "has only out", cluster.job().run(undeclared, options));
  const auto invalid = [](auto &, const cursus::call &call) { cursus_call_add_output(call.get(), nullptr, 3); };
  FAILS(CURSUS_ERR_INVALID_ARGUMENT, "value is NULL", cluster.job().run(invalid, options));

  const auto fails_always = [](const cursus::record &) { throw cursus::permanent_error("bad"); };
  const auto adds = [](auto &, std::exception_ptr, const cursus::call &call) { call.add_output("fallback"); };
  FAILS(CURSUS_ERR_HANDLER_FAILED, "only a handler can add", cluster.job().run(fails_always, options, adds));
  EQUAL(cluster.pairs("out") + cluster.pairs("dead"), "");
  EQUAL(cluster.committed(), 0u);
}

TEST(the_outputs_of_a_redrive_have_the_key_of_the_original) {
  stage_cluster cluster;
  const char *json = R"({"topic":"t","partition":0,"offset":7,"group":null,"attempts":1,"cause":"bad"})";
  const auto letter = cursus::test_record("dead", 0, 0, {{"key", "original"}, {"value", "v"}, {"metadata", json}});
  const auto redrive = [&](const cursus::record &record, const cursus::call &call) {
    if (record.value() == "a") return call.add_output(call.redrive(letter.dead_letter(0).value()).value());
    call.add_output(record.value());
  };
  cluster.job().run(redrive, {.output_topic = "out"});
  EQUAL(cluster.pairs("out"), "original=v kb=b ");
}
