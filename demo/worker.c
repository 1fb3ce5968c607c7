/* The demo's consumer process in C: the twin of worker.py, in the same group. One thread waits for records and for its standard input, whose end
 * is the sign to close. It writes one JSON object a line. */

#define _POSIX_C_SOURCE 200809L

#include <inttypes.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#include <cursus_consumer.h>

/* More than a demo needs. */
#define PARTITIONS 64

/* The value that stands behind `--name`. */
static const char *option(char **arguments, const char *name) {
  for (; *arguments; arguments++) {
    if (strcmp(*arguments, name) == 0) return arguments[1];
  }
  return NULL;
}

static void tell_partitions(const char *event, const cursus_partition_t *partitions, size_t count, size_t records) {
  printf("{\"event\": \"%s\", \"records\": %zu, \"partitions\": [", event, records);
  for (size_t i = 0; i < count; i++) printf("%s%" PRIu32, i > 0 ? ", " : "", partitions[i].partition);
  puts("]}");
}

static void assigned(const cursus_partition_t *partitions, size_t count, void *unused) {
  (void)unused;
  tell_partitions("assigned", partitions, count, 0);
}

/* Partitions were handed out anew: a poll says so, or a commit of so many records that came too late. Everything else ends the process. */
static void told(const char *event, cursus_error_t *error, size_t records) {
  if (!error) return;
  if (cursus_error_code(error) != CURSUS_ERR_REBALANCING) {
    fprintf(stderr, "%s\n", cursus_error_message(error));
    exit(1);
  }
  size_t count;
  const cursus_partition_t *stale = cursus_error_stale(error, &count);
  tell_partitions(event, stale, count, records);
  cursus_error_free(error);
}

/* By partition the first and the last offset, and how many records there were. */
static void process(const cursus_record_t *records, size_t count) {
  uint64_t read[PARTITIONS][3] = {{0}};
  for (size_t i = 0; i < count; i++) {
    uint64_t *of = read[records[i].partition];
    if (of[2]++ == 0) of[0] = records[i].offset;
    of[1] = records[i].offset;
  }
  /* From here on the records count as processed, whatever becomes of the commit. */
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
  setvbuf(stdout, NULL, _IOLBF, BUFSIZ);
  const struct timespec work = {0, strtol(option(arguments, "--work-ms"), NULL, 10) * 1000000};
  cursus_settings_t *settings = cursus_settings_new();
  cursus_settings_set_brokers(settings, option(arguments, "--brokers"));
  cursus_settings_set_topic(settings, option(arguments, "--topic"));
  cursus_settings_set_group_id(settings, option(arguments, "--group"));
  cursus_settings_set_consumer_id(settings, "demo-c");
  cursus_settings_set_commit_mode(settings, "manual");
  cursus_settings_set_heartbeat_interval_ms(settings, 200);
  cursus_settings_set_max_poll_records(settings, 500);
  cursus_consumer_t *consumer;
  told("", cursus_consumer_new(settings, &consumer), 0);
  cursus_settings_free(settings);
  told("", cursus_consumer_on_assigned(consumer, assigned, NULL), 0);

  struct pollfd waiting[] = {{STDIN_FILENO, POLLIN, 0}, {-1, POLLIN, 0}};
  told("", cursus_consumer_event_fd(consumer, &waiting[1].fd), 0);
  while (poll(waiting, 2, -1) > 0 && !waiting[0].revents) {
    cursus_batch_t *batch;
    told("rebalanced", cursus_consumer_poll(consumer, 0, &batch), 0);
    size_t records;
    const cursus_record_t *all = cursus_batch_records(batch, &records);
    if (records > 0) {
      nanosleep(&work, NULL);
      process(all, records);
      told("refused", cursus_consumer_commit(consumer, batch, CURSUS_WAIT_FOREVER), records);
    }
    cursus_batch_free(batch);
  }
  told("", cursus_consumer_close(consumer, 10000), 0);
  printf("{\"event\": \"closed\", \"state\": \"%s\"}\n", cursus_state_name(cursus_consumer_state(consumer)));
  cursus_consumer_free(consumer);
  return 0;
}
