// None of these results may compile.

#include <cursus_consumer.hpp>
#include <nlohmann/json.hpp>

void mistakes(cursus::consumer &consumer) {
  consumer.run([](const cursus::record &) { return false; });
  consumer.run([](const cursus::record &record) { return nlohmann::json::parse(record.value()); });
  consumer.run([](const cursus::record &) { return std::vector<std::vector<std::string>>(); });
  consumer.run_batches([](const cursus::batch &records, const cursus::call &) { return records; });
  consumer.run([](const cursus::record &) {}, {}, [](const cursus::record &, std::exception_ptr) { return "text"; });
}
