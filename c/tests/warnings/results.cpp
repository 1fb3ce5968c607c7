// The compiler must warn of exactly the marked lines, which ignore a result.

#include <cursus_consumer.hpp>

cursus::output route();

void mistakes(cursus::consumer &consumer, const cursus::batch &batch) {
  consumer.poll();                              // warning
  consumer.poll_up_to(1);                       // warning
  consumer.records();                           // warning
  consumer.batches();                           // warning
  consumer.batches(10);                         // warning
  consumer.owned(batch);                        // warning
  route();                                      // warning
  batch.detach();                               // warning
  batch.slice(0, 1);                            // warning
  cursus_consumer_start(consumer.get(), 1000);  // warning
}

void use(std::string_view);

cursus::record correct(cursus::consumer &consumer, const cursus::call &call) {
  (void)consumer.poll();
  consumer.stop();
  call.wait_for_cancellation();
  const auto &first = consumer.poll()[0];
  use(first.value());
  const cursus::batch batch = consumer.poll();
  const auto &second = batch[1];
  use(second.value());
  for (const auto &record : consumer.poll()) use(record.value());
  return batch[0];
}
