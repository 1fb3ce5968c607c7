// Clang must warn of exactly the marked lines, whose results dangle.

#include <ranges>

#include <cursus_consumer.hpp>

void use(std::string_view);

void keep_views_of_a_temporary_batch(cursus::consumer &consumer) {
  const auto value = consumer.poll()[0].value();          // warning
  const std::string_view key = consumer.poll()[0].key();  // warning
  use(value);
  use(key);
}

std::string_view return_a_view(cursus::consumer &consumer) {
  return consumer.poll()[0].value();  // warning
}

const cursus::record &return_a_reference(cursus::consumer &consumer) {
  const cursus::batch batch = consumer.poll();
  return batch[0];  // warning
}

void keep_the_original_of_a_temporary_letter(const cursus::record &record, const cursus::call &call) {
  const cursus::record &original = call.redrive(record.dead_letter().value_or(cursus::dead_letter()));  // warning
  use(original.value());
}

std::string_view key_of(cursus::record record) { return record.key(); }

cursus::record correct(cursus::consumer &consumer, const cursus::call &call) {
  use(call.batch()[0].value());
  const std::string copy(call.batch()[0].value());
  const auto &extended = consumer.poll()[0];
  const auto kept = consumer.poll()[0];
  const std::string_view of_kept = kept.value();
  const cursus::batch batch = consumer.poll();
  const std::string_view of_batch = batch[0].value();
  for (const auto text : {extended.value(), of_kept, of_batch}) use(text);
  for (const auto key : batch | std::views::transform(key_of)) use(key);
  for (const auto &record : consumer.poll()) use(record.value());
  return batch[0];
}
