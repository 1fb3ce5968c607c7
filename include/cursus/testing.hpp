// The arguments of a handler, for unit tests. Part of cursus_consumer.hpp.

#pragma once

#include <chrono>
#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <vector>

#include "handlers.hpp"

namespace [[gnu::visibility("default")]] cursus {

/**
 * Creates a batch of one record, which cannot be committed. `fields` may have "key", "value" and the members of
 * `record_details`. Give a number as decimal digits.
 */
inline batch test_record(const std::string &topic, std::uint32_t partition, std::uint64_t offset,
                         const std::map<std::string, std::string> &fields) {
  std::vector<cursus_field_t> all;
  for (const auto &[name, data] : fields) {
    all.push_back({name.c_str(), reinterpret_cast<const std::uint8_t *>(data.data()), data.size()});
  }
  cursus_batch_t *created = nullptr;
  cursus::check(cursus_test_record_new(topic.c_str(), partition, offset, all.data(), all.size(), &created));
  return batch(created);
}

/**
 * A `call` that a test passes to a handler. `test_call(records, 1, true)` is cancelled, and the record of
 * `test_call(records, 1, false, 601s)` has waited.
 */
class test_call : public call {
public:
  explicit test_call(const cursus::batch &records, std::uint32_t attempt_number = 1, bool cancelled = false,
                     std::chrono::milliseconds waiting_time = {})
      : call(create(records, attempt_number, cancelled)), owner_(get()) {
    cursus::check(cursus_test_call_set_waited_ms(get(), waiting_time.count()));
  }

  /** Sets the results of `previous_checkpoint()` and `checkpoint()`, before they are read. */
  void set_checkpoints(const std::optional<std::string> &previous, const std::string &next) {
    cursus::check(cursus_test_call_set_checkpoints(get(), previous ? previous->c_str() : nullptr, next.c_str()));
  }

  /** The outputs that `add_output` has added, including the results of a `cursus::handler` that was given this call. */
  std::vector<output> outputs() const {
    std::size_t count = 0;
    cursus::check(cursus_test_call_output_count(get(), &count));
    std::vector<output> all;
    for (std::size_t i = 0; i < count; i++) {
      all.push_back({.value = *field(i, "value"),
                     .key = field(i, "key"),
                     .topic = field(i, "topic"),
                     .event_type = *field(i, "event_type"),
                     .metadata = *field(i, "metadata")});
    }
    return all;
  }

private:
  std::optional<output::bytes> field(std::size_t i, const char *name) const {
    cursus_bytes_t found{};
    if (!cursus_test_call_output_field(get(), i, name, &found)) return std::nullopt;
    return output::bytes(reinterpret_cast<const char *>(found.data), found.length);
  }

  static cursus_call_t *create(const cursus::batch &records, std::uint32_t attempt_number, bool cancelled) {
    cursus_call_t *created = nullptr;
    cursus::check(cursus_test_call_new(records.get(), attempt_number, cancelled, &created));
    return created;
  }

  unique<cursus_call_t, cursus_test_call_free> owner_;
};

}  // namespace cursus
