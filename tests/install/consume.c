/* Reads ten records, prints their offsets and commits them. Argument: the broker's address. */

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include <cursus_consumer.h>

static void check(cursus_error_t *error) {
  if (!error) return;
  fprintf(stderr, "%s\n", cursus_error_message(error));
  exit(1);
}

int main(int argc, char **argv) {
  if (argc != 2) return 2;
  cursus_settings_t *settings = cursus_settings_new();
  cursus_settings_set_brokers(settings, argv[1]);
  cursus_settings_set_topic(settings, "orders");
  cursus_settings_set_group_id(settings, "billing");
  cursus_consumer_t *consumer;
  check(cursus_consumer_new(settings, &consumer));
  cursus_settings_free(settings);

  for (size_t total = 0, count; total < 10; total += count) {
    cursus_batch_t *batch;
    check(cursus_consumer_poll(consumer, 1000, &batch));
    const cursus_record_t *records = cursus_batch_records(batch, &count);
    for (size_t i = 0; i < count; i++) printf("%" PRIu64 "\n", records[i].offset);
    if (count > 0) check(cursus_consumer_commit(consumer, batch, 30000));
    cursus_batch_free(batch);
  }
  check(cursus_consumer_close(consumer, 10000));
  cursus_consumer_free(consumer);
  return 0;
}
