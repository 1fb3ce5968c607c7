/* Reads a topic once from C, and prints the same measurements as the Rust programs. */

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>
#include <sys/time.h>

#include <cursus_consumer.h>

/* An empty poll of this many milliseconds fails the benchmark. */
#define POLL_TIMEOUT 10000

/* The value of `--name=value`. */
static const char *option(char **arguments, const char *name) {
  size_t length = strlen(name);
  for (char **argument = arguments; *argument; argument++) {
    if (strncmp(*argument, name, length) == 0 && (*argument)[length] == '=') return *argument + length + 1;
  }
  fprintf(stderr, "%s must be given\n", name);
  exit(2);
}

static void check(cursus_error_t *error) {
  if (!error) return;
  fprintf(stderr, "%s: %s\n", cursus_error_name(error), cursus_error_message(error));
  exit(1);
}

static cursus_batch_t *poll(cursus_consumer_t *consumer) {
  cursus_batch_t *batch;
  check(cursus_consumer_poll(consumer, POLL_TIMEOUT, &batch));
  if (cursus_batch_count(batch) > 0) return batch;
  fprintf(stderr, "no records arrived within %d ms\n", POLL_TIMEOUT);
  exit(1);
}

/* Looks at the first byte of each record's key and value. */
static unsigned look(const cursus_batch_t *batch) {
  size_t count;
  const cursus_record_t *records = cursus_batch_records(batch, &count);
  unsigned seen = 0;
  for (size_t i = 0; i < count; i++) {
    if (records[i].key.length > 0) seen += records[i].key.data[0];
    if (records[i].value.length > 0) seen += records[i].value.data[0];
  }
  return seen;
}

static double seconds(struct timeval time) { return (double)time.tv_sec + (double)time.tv_usec / 1e6; }

int main(int count, char **arguments) {
  bool touch = count > 1 && strcmp(arguments[1], "values") == 0;
  cursus_settings_t *settings = cursus_settings_new();
  cursus_settings_set_brokers(settings, option(arguments, "--brokers"));
  cursus_settings_set_topic(settings, option(arguments, "--topic"));
  cursus_settings_set_group_id(settings, option(arguments, "--group"));
  cursus_settings_set_enable_auto_commit(settings, false);
  cursus_settings_set_fetch_batch_size(settings, strtoull(option(arguments, "--batch"), NULL, 10));
  cursus_consumer_t *consumer;
  check(cursus_consumer_new(settings, &consumer));
  cursus_settings_free(settings);

  /* Start after the first batch, to exclude connecting and joining. */
  cursus_batch_t *first = poll(consumer);
  uint64_t records = strtoull(option(arguments, "--records"), NULL, 10) - cursus_batch_count(first);
  cursus_batch_free(first);
  struct rusage before, now;
  struct timeval begun, ended;
  getrusage(RUSAGE_SELF, &before);
  gettimeofday(&begun, NULL);
  unsigned seen = 0;
  for (uint64_t read = 0; read < records;) {
    cursus_batch_t *batch = poll(consumer);
    if (touch) seen += look(batch);
    read += cursus_batch_count(batch);
    cursus_batch_free(batch);
  }
  gettimeofday(&ended, NULL);
  getrusage(RUSAGE_SELF, &now);
  printf("{\"records\": %" PRIu64 ", \"seconds\": %f, \"user_seconds\": %f, \"system_seconds\": %f, \"seen\": %u}\n",
         records, seconds(ended) - seconds(begun), seconds(now.ru_utime) - seconds(before.ru_utime),
         seconds(now.ru_stime) - seconds(before.ru_stime), seen);
  check(cursus_consumer_close(consumer, POLL_TIMEOUT));
  cursus_consumer_free(consumer);
  return 0;
}
