// The `run`, `stop` and `dead_letters` steps.

#include "context.hpp"
#include "run_options.hpp"

namespace {

void stop(cursus::consumer &consumer, const json &step, const char *timeout) {
  if (!consumer.stop(std::chrono::milliseconds(step.value(timeout, 10'000)))) throw mismatch("the stop was rejected");
}

/** The scripted handler of a `run` step, and the history of its calls. */
class script {
public:
  script(context &context, const json &step)
      : context_(context),
        reader_(context.consumer(step["consumer"])),
        step_(step),
        during_(step.value("during", json::object())) {}

  void handle(const cursus::batch &batch, const cursus::call &call) {
    const unsigned number = count_call(batch[0]);
    run_during(batch, number);
    const auto offset = batch[0].offset();
    const json hang = step_.value("hang", json::array());
    if (std::count(hang.begin(), hang.end(), offset) && call.wait_for_cancellation()) return;
    const std::lock_guard lock(mutex_);
    if (number <= step_.value("unavailable", json::object()).value(std::to_string(offset), 0u)) {
      if (step_.contains("give_up_after_ms") && call.waited() >= within(step_, "give_up_after_ms"))
        throw cursus::permanent_error("scripted failure");
      if (!step_.contains("unavailable_delay_ms")) throw cursus::unavailable_error("scripted outage");
      throw cursus::unavailable_error("scripted outage", within(step_, "unavailable_delay_ms"));
    }
    if (is_poisoned(batch) || number <= step_.value("fail", json::object()).value(std::to_string(offset), 0u)) {
      if (step_.contains("retry_after_ms"))
        throw cursus::retry_after_error(within(step_, "retry_after_ms"), "scripted failure");
      if (step_.value("permanent", false)) throw cursus::permanent_error("scripted failure");
      throw std::runtime_error("scripted failure");
    }
    for (const auto &record : batch) handled_[record.partition()].push_back(record.offset());
    sizes_.push_back(batch.size());
    stop_if_done();
  }

  template <class Item>
  cursus::failure_callback<Item> failure_callback() {
    if (!step_.contains("reported")) return nullptr;
    return [this](const Item &, std::exception_ptr, const cursus::call &call) {
      const std::lock_guard lock(mutex_);
      reported_.push_back(call.batch()[0].offset());
      stop_if_done();
      if (step_.value("callback_fails", false)) throw std::runtime_error("scripted callback failure");
    };
  }

  void check(const json &failed) {
    if (problem_) throw *problem_;
    equal("the failure", failed, step_.value("failed", json()));
    equal("the count of completed entries of during", completed_, step_.value("during", json::object()).size());
    auto expected = ranges(step_.value("handled", json::object()));
    if (step_.value("options", json::object()).contains("ordering")) {
      for (auto &[partition, offsets] : handled_) std::sort(offsets.begin(), offsets.end());
      for (auto &[partition, offsets] : expected) std::sort(offsets.begin(), offsets.end());
    }
    equal("handled", handled_, expected);
    equal("reported", reported_, step_.value("reported", json::array()));
    if (step_.contains("sizes")) equal("sizes", sizes_, step_["sizes"]);
  }

private:
  bool is_poisoned(const cursus::batch &batch) const {
    const json poison = step_.value("poison", json::array());
    for (const auto &record : batch) {
      if (std::count(poison.begin(), poison.end(), record.offset())) return true;
    }
    return false;
  }

  unsigned count_call(const cursus::record &first) {
    const std::lock_guard lock(mutex_);
    return ++calls_[{first.partition(), first.offset()}];
  }

  /** Runs the steps that `during` has for this call. */
  void run_during(const cursus::batch &batch, unsigned number) {
    std::string place = std::to_string(batch[0].partition()) + "@" + std::to_string(batch[0].offset());
    if (number > 1) place += "#" + std::to_string(number);
    if (!during_.contains(place)) return;
    std::unique_lock lock(mutex_, std::defer_lock);
    reader_.set_last(batch);
    try {
      run_nested(context_, during_[place]);
      lock.lock();
      completed_++;
    } catch (const mismatch &problem) {
      lock.lock();
      if (!problem_) problem_ = problem;
      reader_.consumer.stop(0ms);
    }
  }

  void stop_if_done() {
    if (step_.value("stop_after", 0u) == sizes_.size() + reported_.size())
      stop(reader_.consumer, step_, "stop_timeout_ms");
  }

  context &context_;
  reader &reader_;
  const json &step_;
  std::mutex mutex_;
  const json during_;
  std::size_t completed_ = 0;
  /** The first failure of a step in `during`. */
  std::optional<mismatch> problem_;
  std::map<std::pair<std::uint32_t, std::uint64_t>, unsigned> calls_;
  std::map<std::uint32_t, std::deque<std::uint64_t>> handled_;
  json reported_ = json::array(), sizes_ = json::array();
};

cursus::run_options options_of(const json &step) {
  cursus::run_options options;
  const json given = step.value("options", json::object());
  for (const auto &option : given.items()) set_option(options, option.key(), option.value());
  if (step.contains("max_records")) options.max_records = step["max_records"].get<std::size_t>();
  if (step.contains("max_wait_ms")) options.max_wait = within(step, "max_wait_ms");
  if (step.value("unavailable_on", false)) options.unavailable_on = cursus::is_any_of<std::exception>;
  if (step.value("permanent_on", false)) options.permanent_on = cursus::is_any_of<std::exception>;
  return options;
}

void run_handler(context &context, const json &step) {
  auto &reader = context.consumer(step["consumer"]);
  auto &consumer = reader.consumer;
  const auto options = options_of(step);
  script script(context, step);
  json failed;
  const auto start = steady_clock::now();
  context.expect(step, [&] {
    try {
      if (options.max_records) {
        consumer.run_batches([&](auto &batch, auto &call) { script.handle(batch, call); }, options,
                             script.failure_callback<cursus::batch>());
      } else {
        consumer.run([&](auto &, auto &call) { script.handle(call.batch(), call); }, options,
                     script.failure_callback<cursus::record>());
      }
    } catch (const cursus::handler_failed_error &error) {
      reader.set_last(error.records());
      failed = {error.records()[0].offset(), error.attempts()};
    }
  });
  script.check(failed);
  const auto duration = (steady_clock::now() - start) / 1ms;
  if (duration < step.value("min_duration_ms", 0))
    throw mismatch("the run took only " + std::to_string(duration) + " ms");
}

void produce_record(context &context, const json &step) {
  context.control("produce_record", {{"topic", step.value("topic", "t")},
                                     {"partition", 0},
                                     {"value", step["value"]},
                                     {"fields", step["fields"].dump()}});
}

void dead_letter(context &context, const json &step) {
  const cursus::batch batch = context.consumer(step["consumer"]).consumer.poll(within(step));
  equal("the number of records", batch.size(), 1);
  const auto letter = batch.dead_letter(0);
  equal("whether it is a dead letter", letter.has_value(), !step["is"].is_null());
  if (!letter) return;
  const auto nullable = [](const auto &field) { return field ? json(*field) : json(); };
  const auto bytes = [](std::string_view field) { return std::vector<std::uint8_t>(field.begin(), field.end()); };
  const auto details = batch.details(0);
  const json fields = {
      {"topic", letter->topic},
      {"partition", letter->partition},
      {"offset", letter->offset},
      {"group", nullable(letter->group)},
      {"attempts", letter->attempts},
      {"cause", letter->cause},
      {"location", nullable(letter->location)},
      {"has_time", letter->time.has_value()},
      {"metadata", nullable(letter->metadata)},
      {"details_omitted", letter->details_omitted},
      {"value", letter->original[0].value()},
      {"key_bytes", bytes(letter->original[0].key())},
      {"value_bytes", bytes(letter->original[0].value())},
      {"producer_id", nullable(letter->original.details(0).producer_id)},
      {"event_type", nullable(details.event_type)},
      {"event_id", nullable(details.event_id)},
      {"schema_version", nullable(details.schema_version)},
      {"aggregate_version", nullable(details.aggregate_version)},
  };
  for (const auto &[name, expected] : step["is"].items()) equal(name, fields.at(name), expected);
}

void dead_letters(context &context, const json &step) {
  auto &consumer = context.consumer(step["consumer"]).consumer;
  const auto deadline = steady_clock::now() + within(step);
  json found = json::array();
  while (found.size() < step["is"].size() && steady_clock::now() < deadline) {
    const cursus::batch batch = consumer.poll(poll_timeout);
    for (std::size_t i = 0; i < batch.size(); i++) {
      const json metadata = json::parse(batch.details(i).metadata.value_or(""));
      const std::uint64_t offset = metadata.at("offset");
      equal("the key", std::string(batch[i].key()), std::to_string(offset));
      equal("the value", std::string(batch[i].value()), value("t", metadata.at("partition"), offset));
      equal("the origin", json::array({metadata.at("topic"), metadata.at("group")}), json::array({"t", "g"}));
      const std::string cause = metadata.at("cause");
      if (cause.find(step["cause"].get<std::string>()) == std::string::npos) {
        throw mismatch("the cause " + shown(cause) + " does not say " + shown(step["cause"]));
      }
      found.push_back({metadata.at("partition"), offset, metadata.at("attempts")});
    }
  }
  std::sort(found.begin(), found.end());
  equal("the dead letters", found, step["is"]);
}

}  // namespace

const steps handler_steps = {
    {"run", run_handler},
    {"produce_record", produce_record},
    {"dead_letter", dead_letter},
    {"dead_letters", dead_letters},
    {"stop",
     [](context &context, const json &step) { stop(context.consumer(step["consumer"]).consumer, step, "timeout_ms"); }},
};
