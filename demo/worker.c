/*
 * The C version of worker.py. It waits for records and standard input on one thread, writes one JSON event per line,
 * and closes when standard input ends.
 */

#define _POSIX_C_SOURCE 200809L

#include <inttypes.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#include <cursus_consumer.h>

/* An upper bound on the demo's partition count. */
#define PARTITIONS 64

/* Returns the argument that follows the option `name`. */
static const char *option(char **arguments, const char *name) {
  for (; *arguments; arguments++) {
    if (strcmp(*arguments, name) == 0) return arguments[1];
  }
  return nullptr;
}

static void emit_partitions(const char *event, const cursus_partition_t *partitions, size_t count, size_t records) {
  printf("{\"event\": \"%s\", \"records\": %zu, \"partitions\": [", event, records);
  for (size_t i = 0; i < count; i++) printf("%s%" PRIu32, i > 0 ? ", " : "", partitions[i].partition);
  puts("]}");
}

/* Reports the whole assignment, because in a cooperative group the callback gets only the added partitions. */
static void assigned(const cursus_partition_t *partitions, size_t count, void *consumer) {
  cursus_partitions_t *list;
  cursus_error_free(cursus_consumer_assignment(consumer, &list));
  partitions = cursus_partitions_items(list, &count);
  emit_partitions("assigned", partitions, count, 0);
  cursus_partitions_free(list);
}

/* Reports a rebalancing error as an event, and exits on an error that is not retryable. */
static void check(const char *event, cursus_error_t *error, size_t records) {
  if (!error) return;
  if (!cursus_error_is_retryable(error)) {
    fprintf(stderr, "%s\n", cursus_error_message(error));
    exit(1);
  }
  size_t count;
  const cursus_partition_t *stale = cursus_error_stale(error, &count);
  if (cursus_error_code(error) == CURSUS_ERR_REBALANCING) emit_partitions(event, stale, count, records);
  cursus_error_free(error);
}

/* Reports the first offset, last offset and record count of each partition. */
static void process(const cursus_record_t *records, size_t count) {
  uint64_t read[PARTITIONS][3] = {{0}};
  for (size_t i = 0; i < count; i++) {
    uint64_t *entry = read[records[i].partition];
    if (entry[2]++ == 0) entry[0] = records[i].offset;
    entry[1] = records[i].offset;
  }
  /* The records now count as processed, even if the commit fails. */
  printf("{\"event\": \"processed\", \"offsets\": {");
  const char *comma = "";
  for (int i = 0; i < PARTITIONS; i++) {
    if (read[i][2] == 0) continue;
    printf("%s\"%d\": [%" PRIu64 ", %" PRIu64 ", %" PRIu64 "]", comma, i, read[i][0], read[i][1], read[i][2]);
    comma = ", ";
  }
  puts("}}");
}

int main(int count, char **arguments) {
  (void)count;
  setvbuf(stdout, nullptr, _IOLBF, BUFSIZ);
  const struct timespec work = {0, strtol(option(arguments, "--work-ms"), nullptr, 10) * 1000000};
  cursus_settings_t *settings = cursus_settings_new();
  cursus_settings_set_brokers(settings, option(arguments, "--brokers"));
  cursus_settings_set_topic(settings, option(arguments, "--topic"));
  cursus_settings_set_group_id(settings, option(arguments, "--group"));
  cursus_settings_set_consumer_id(settings, "demo-c");
  cursus_settings_set_group_protocol(settings, "cooperative");
  cursus_settings_set_heartbeat_interval_ms(settings, 200);
  cursus_settings_set_max_poll_records(settings, 500);
  cursus_consumer_t *consumer;
  check("", cursus_consumer_new(settings, &consumer), 0);
  cursus_settings_free(settings);
  check("", cursus_consumer_on_assigned(consumer, assigned, consumer), 0);

  struct pollfd waiting[] = {{STDIN_FILENO, POLLIN, 0}, {-1, POLLIN, 0}};
  check("", cursus_consumer_event_fd(consumer, &waiting[1].fd), 0);
  while (poll(waiting, 2, -1) > 0 && !waiting[0].revents) {
    cursus_batch_t *batch;
    check("rebalanced", cursus_consumer_poll(consumer, 0, &batch), 0);
    size_t records;
    const cursus_record_t *all = cursus_batch_records(batch, &records);
    if (records > 0) {
      nanosleep(&work, nullptr);
      process(all, records);
      check("refused", cursus_consumer_commit(consumer, batch, CURSUS_WAIT_FOREVER), records);
    }
    cursus_batch_free(batch);
  }
  check("", cursus_consumer_close(consumer, 10000), 0);
  printf("{\"event\": \"closed\", \"state\": \"%s\"}\n", cursus_state_name(cursus_consumer_state(consumer)));
  cursus_consumer_free(consumer);
  return 0;
}
