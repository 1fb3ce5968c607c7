/* Reads a topic once from C, and prints the same measurements as the Rust programs. */

#include <inttypes.h>
#include <pthread.h>
#include <stdatomic.h>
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

/* Polls, and in the programs other than "batches" looks at each record. "ack" also acknowledges each. */
static unsigned loop(cursus_consumer_t *consumer, const char *program, uint64_t records) {
  bool touches = strcmp(program, "batches") != 0, acknowledges = strcmp(program, "ack") == 0;
  unsigned seen = 0;
  for (uint64_t read = 0; read < records;) {
    cursus_batch_t *batch = poll(consumer);
    size_t count = cursus_batch_count(batch);
    if (touches) seen += look(batch);
    for (size_t i = 0; acknowledges && i < count; i++) check(cursus_consumer_ack(consumer, batch, i));
    read += count;
    cursus_batch_free(batch);
  }
  return seen;
}

/* The records that the handlers have yet to receive. */
static atomic_uint_fast64_t left;

static bool count_down(cursus_consumer_t *consumer, uint64_t records) {
  if (atomic_fetch_sub(&left, records) == records) cursus_consumer_stop(consumer, POLL_TIMEOUT);
  return true;
}

static bool handle(const cursus_record_t *record, cursus_call_t *call, void *consumer) {
  (void)record, (void)call;
  return count_down(consumer, 1);
}

static bool handle_batch(const cursus_batch_t *batch, cursus_call_t *call, void *consumer) {
  (void)call;
  return count_down(consumer, cursus_batch_count(batch));
}

static void *work(void *run) {
  check(cursus_run_work(run));
  return NULL;
}

/* Runs an empty handler: on 64 threads by key or unordered, and otherwise on one. */
static void run_handler(cursus_consumer_t *consumer, const char *program, uint64_t records) {
  cursus_run_options_t *options = cursus_run_options_new();
  pthread_t threads[64];
  size_t count = 1;
  if (strcmp(program, "timeout") == 0) cursus_run_options_set_handler_timeout_ms(options, 30000);
  if (strcmp(program, "key") == 0 || strcmp(program, "unordered") == 0) {
    count = 64;
    cursus_run_options_set_concurrency(options, count);
    cursus_run_options_set_ordering(options, strcmp(program, "key") == 0 ? "key" : "none");
  }
  cursus_run_t *run;
  left = records;
  if (strcmp(program, "large") == 0) {
    cursus_run_options_set_max_records(options, 100000);
    cursus_run_options_set_max_wait_ms(options, 200);
    check(cursus_run_new_batches(consumer, options, handle_batch, NULL, consumer, &run));
  } else {
    check(cursus_run_new(consumer, options, handle, NULL, consumer, &run));
  }
  for (size_t i = 0; i < count; i++) pthread_create(&threads[i], NULL, work, run);
  for (size_t i = 0; i < count; i++) pthread_join(threads[i], NULL);
  cursus_run_free(run);
  cursus_run_options_free(options);
}

static double seconds(struct timeval time) { return (double)time.tv_sec + (double)time.tv_usec / 1e6; }

int main(int count, char **arguments) {
  const char *program = count > 1 ? arguments[1] : "batches";
  bool is_loop = strcmp(program, "batches") == 0 || strcmp(program, "values") == 0 || strcmp(program, "ack") == 0;
  cursus_settings_t *settings = cursus_settings_new();
  cursus_settings_set_brokers(settings, option(arguments, "--brokers"));
  cursus_settings_set_topic(settings, option(arguments, "--topic"));
  cursus_settings_set_group_id(settings, option(arguments, "--group"));
  cursus_settings_set_enable_auto_commit(settings, false);
  if (strcmp(program, "ack") == 0) cursus_settings_set_commit_mode(settings, "ack");
  if (strcmp(program, "large") == 0) cursus_settings_set_max_buffered_bytes(settings, 512 << 20);
  cursus_settings_set_fetch_batch_size(settings, strtoull(option(arguments, "--batch"), NULL, 10));
  cursus_consumer_t *consumer;
  check(cursus_consumer_new(settings, &consumer));
  cursus_settings_free(settings);

  /* Start after the first batch, to exclude connecting and joining. */
  cursus_batch_t *first = poll(consumer);
  uint64_t records = strtoull(option(arguments, "--records"), NULL, 10) - cursus_batch_count(first);
  if (!is_loop || strcmp(program, "ack") == 0) check(cursus_consumer_ack_batch(consumer, first));
  cursus_batch_free(first);
  struct rusage before, now;
  struct timeval begun, ended;
  getrusage(RUSAGE_SELF, &before);
  gettimeofday(&begun, NULL);
  unsigned seen = 0;
  if (is_loop) {
    seen = loop(consumer, program, records);
  } else {
    run_handler(consumer, program, records);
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
