/*
 * Consumes a topic in a group and commits each batch after processing it, until SIGINT or SIGTERM.
 *
 *     cc poll.c $(pkg-config --cflags --libs cursus-consumer) -o poll && ./poll 127.0.0.1:9000 orders billing
 */

#include <inttypes.h>
#include <stdio.h>

#include <cursus_consumer.h>

/* Prints and frees an error. Returns true if there was one. */
static bool failed(cursus_error_t *error) {
  if (!error) return false;
  fprintf(stderr, "%s: %s\n", cursus_error_name(error), cursus_error_message(error));
  cursus_error_free(error);
  return true;
}

static void process(const cursus_record_t *record) {
  printf("%s-%" PRIu32 "@%" PRIu64 " %.*s\n", record->topic, record->partition, record->offset,
         (int)record->value.length, (const char *)record->value.data);
}

/* Polls until the consumer has stopped. Returns false after a failure. */
static bool run(cursus_consumer_t *consumer) {
  for (;;) {
    cursus_batch_t *batch;
    cursus_error_t *error = cursus_consumer_poll(consumer, CURSUS_WAIT_FOREVER, &batch);
    if (!error) {
      size_t count;
      const cursus_record_t *records = cursus_batch_records(batch, &count);
      for (size_t i = 0; i < count; i++) process(&records[i]);
      /* Commit only after the output is written. After a failure, the next consumer reads the batch again. */
      if (fflush(stdout) != 0 || ferror(stdout)) {
        perror("writing records");
        cursus_batch_free(batch);
        return false;
      }
      /* A stop waits for the next poll, so this commit also succeeds after a signal. */
      if (count > 0) error = cursus_consumer_commit(consumer, batch, 5000);
      cursus_batch_free(batch);
    }
    if (cursus_error_code(error) == CURSUS_ERR_CLOSED) {
      cursus_error_free(error);
      return true;
    }
    /*
     * After a retryable error such as a rebalance, poll again. Only the revoked partitions, in cursus_error_stale,
     * restart at their last commit, so keep any records that you still hold from the others.
     */
    bool retry = cursus_error_is_retryable(error);
    if (failed(error) && !retry) return false;
  }
}

int main(int count, char **arguments) {
  if (count != 4) {
    fprintf(stderr, "usage: %s HOST:PORT[,HOST:PORT] TOPIC GROUP\n", arguments[0]);
    return 2;
  }
  cursus_settings_t *settings = cursus_settings_new();
  cursus_settings_set_brokers(settings, arguments[1]);
  cursus_settings_set_topic(settings, arguments[2]);
  cursus_settings_set_group_id(settings, arguments[3]);
  cursus_consumer_t *consumer;
  cursus_error_t *error = cursus_consumer_new(settings, &consumer);
  cursus_settings_free(settings);
  if (failed(error)) return 1;

  bool ok = !failed(cursus_consumer_stop_on_signals(consumer, 10000)) && run(consumer);
  ok = !failed(cursus_consumer_close(consumer, 10000)) && ok;
  cursus_consumer_free(consumer);
  return ok ? 0 : 1;
}
