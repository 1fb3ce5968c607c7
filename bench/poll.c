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

/* In json.cpp. */
bool parse_json(const uint8_t *text, size_t length);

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

static void parse(const cursus_record_t *record) {
  if (parse_json(record->value.data, record->value.length)) return;
  fprintf(stderr, "a value is not JSON\n");
  exit(1);
}

static void parse_all(const cursus_batch_t *batch) {
  size_t count;
  const cursus_record_t *records = cursus_batch_records(batch, &count);
  for (size_t i = 0; i < count; i++) parse(&records[i]);
}

static bool is(const char *program, const char *name) { return strcmp(program, name) == 0; }

/* Polls and acknowledges. "values" looks at each record, "ack" also acknowledges them singly, and "parse" parses each. */
static unsigned loop(cursus_consumer_t *consumer, const char *program, uint64_t records) {
  bool acknowledges = is(program, "ack"), touches = acknowledges || is(program, "values"),
       parses = is(program, "parse");
  unsigned seen = 0;
  for (uint64_t read = 0; read < records;) {
    cursus_batch_t *batch = poll(consumer);
    size_t count = cursus_batch_count(batch);
    if (touches) seen += look(batch);
    if (parses) parse_all(batch);
    for (size_t i = 0; acknowledges && i < count; i++) check(cursus_consumer_ack(consumer, batch, i));
    if (!acknowledges) check(cursus_consumer_ack_batch(consumer, batch));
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
  (void)call;
  parse(record);
  return count_down(consumer, 1);
}

static bool handle_nothing(const cursus_record_t *record, cursus_call_t *call, void *consumer) {
  (void)record;
  (void)call;
  return count_down(consumer, 1);
}

static bool handle_batch(const cursus_batch_t *batch, cursus_call_t *call, void *consumer) {
  (void)call;
  parse_all(batch);
  return count_down(consumer, cursus_batch_count(batch));
}

static void *work(void *run) {
  check(cursus_run_work(run));
  return NULL;
}

/* Runs a handler that parses each value: on 64 threads by key or unordered, and otherwise on one. */
static void run_handler(cursus_consumer_t *consumer, const char *program, uint64_t records) {
  cursus_run_options_t *options = cursus_run_options_new();
  pthread_t threads[64];
  size_t count = 1;
  bool by_key = is(program, "key") || is(program, "key-timeout");
  if (is(program, "timeout") || is(program, "key-timeout")) cursus_run_options_set_handler_timeout_ms(options, 30000);
  if (by_key || is(program, "unordered")) {
    count = 64;
    cursus_run_options_set_concurrency(options, count);
    cursus_run_options_set_ordering(options, by_key ? "key" : "none");
  }
  cursus_run_t *run;
  left = records;
  if (is(program, "batch-handler")) {
    check(cursus_run_new_batches(consumer, options, handle_batch, NULL, consumer, &run));
  } else {
    check(cursus_run_new(consumer, options, handle, NULL, consumer, &run));
  }
  for (size_t i = 0; i < count; i++) pthread_create(&threads[i], NULL, work, run);
  for (size_t i = 0; i < count; i++) pthread_join(threads[i], NULL);
  cursus_run_free(run);
  cursus_run_options_free(options);
}

/* Runs an empty handler on this thread with a service's options, to measure the cost of scheduling a call. */
static void run_empty_service(cursus_consumer_t *consumer, uint64_t records) {
  cursus_run_options_t *options = cursus_run_options_new();
  cursus_run_options_set_ordering(options, "key");
  cursus_run_options_set_concurrency(options, 64);
  cursus_run_options_set_handler_timeout_ms(options, 30000);
  cursus_run_options_set_max_failure_ratio(options, 0.02);
  cursus_run_options_set_assume_outage_for_ms(options, 300000);
  cursus_run_options_set_dead_letter_topic(options, "orders.failed");
  cursus_run_t *run;
  left = records;
  check(cursus_run_new(consumer, options, handle_nothing, NULL, consumer, &run));
  check(cursus_run_work(run));
  cursus_run_free(run);
  cursus_run_options_free(options);
}

static double seconds(struct timeval time) { return (double)time.tv_sec + (double)time.tv_usec / 1e6; }

int main(int count, char **arguments) {
  const char *program = count > 1 ? arguments[1] : "batches";
  bool is_loop = is(program, "batches") || is(program, "values") || is(program, "ack") || is(program, "parse");
  cursus_settings_t *settings = cursus_settings_new();
  cursus_settings_set_brokers(settings, option(arguments, "--brokers"));
  cursus_settings_set_topic(settings, option(arguments, "--topic"));
  cursus_settings_set_group_id(settings, option(arguments, "--group"));
  if (is(program, "ack")) cursus_settings_set_commit_mode(settings, "ack");
  cursus_settings_set_fetch_batch_size(settings, strtoull(option(arguments, "--batch"), NULL, 10));
  cursus_consumer_t *consumer;
  check(cursus_consumer_new(settings, &consumer));
  cursus_settings_free(settings);

  /* Start after the first batch, to exclude connecting and joining. */
  cursus_batch_t *first = poll(consumer);
  uint64_t records = strtoull(option(arguments, "--records"), NULL, 10) - cursus_batch_count(first);
  check(cursus_consumer_ack_batch(consumer, first));
  cursus_batch_free(first);
  struct rusage before, now;
  struct timeval begun, ended;
  getrusage(RUSAGE_SELF, &before);
  gettimeofday(&begun, NULL);
  unsigned seen = 0;
  if (is_loop) {
    seen = loop(consumer, program, records);
  } else if (is(program, "empty-service")) {
    run_empty_service(consumer, records);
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
