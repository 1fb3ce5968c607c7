/* Reads a topic once from C, and prints the same measurements as the Rust programs.
 *
 * The arguments are a way to consume, and the work for each record or batch, which is in work.c. Environment variables
 * give the settings and run options. */

#include <inttypes.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>
#include <sys/time.h>
#include <unistd.h>

#include "work.h"

/* The default of "max_poll_records". */
#define BATCH_SIZE 500

static const work_t *work;
/* The records that the handlers have yet to receive. */
static atomic_uint_fast64_t left;

/* The value of `--name=value`. */
static const char *option(char **arguments, const char *name) {
  size_t length = strlen(name);
  for (char **argument = arguments; *argument; argument++) {
    if (strncmp(*argument, name, length) == 0 && (*argument)[length] == '=') return *argument + length + 1;
  }
  fprintf(stderr, "%s must be given\n", name);
  exit(2);
}

static bool is(const char *name, const char *other) { return strcmp(name, other) == 0; }

static bool finishes_itself(void) { return strncmp(work->name, "commit-", 7) == 0 || is(work->name, "nack"); }

static cursus_batch_t *poll(size_t max_records) {
  cursus_batch_t *batch;
  check(cursus_consumer_poll_up_to(consumer, max_records, TIMEOUT, &batch));
  if (cursus_batch_count(batch) == 0) fail("no records arrived in time");
  return batch;
}

static void loop(uint64_t records) {
  bool acknowledges = !finishes_itself();
  check(cursus_iteration_new(consumer, &iteration));
  for (; records > 0; records--) {
    const cursus_record_t *record;
    check(cursus_iteration_next_record(iteration, TIMEOUT, &record));
    work->for_record(record, nullptr);
    if (acknowledges) check(cursus_iteration_ack(iteration));
  }
  cursus_iteration_free(iteration);
}

/* Takes each batch from the iteration if there is one, and otherwise polls. */
static void read_batches(uint64_t records, size_t max_records) {
  bool acknowledges = !finishes_itself();
  for (uint64_t read = 0; read < records;) {
    cursus_batch_t *batch;
    if (iteration) {
      check(cursus_iteration_next_batch(iteration, TIMEOUT, &batch));
    } else {
      batch = poll(max_records);
    }
    work->for_batch(batch);
    if (acknowledges) check(cursus_consumer_ack_batch(consumer, batch));
    read += cursus_batch_count(batch);
    cursus_batch_free(batch);
  }
}

static void polls(uint64_t records) { read_batches(records, BATCH_SIZE); }

static void polls_of_one(uint64_t records) { read_batches(records, 1); }

static void batches(uint64_t records) {
  check(cursus_iteration_new_batches(consumer, BATCH_SIZE, 0, &iteration));
  read_batches(records, BATCH_SIZE);
  cursus_iteration_free(iteration);
}

static void count_down(uint64_t records) {
  if (atomic_fetch_sub(&left, records) == records) cursus_consumer_stop(consumer, TIMEOUT);
}

static bool handle(const cursus_record_t *record, cursus_call_t *call, void *user_data) {
  (void)user_data;
  count_down(1);
  return work->for_record(record, call);
}

static bool handle_batch(const cursus_batch_t *batch, cursus_call_t *call, void *user_data) {
  (void)call;
  (void)user_data;
  work->for_batch(batch);
  count_down(cursus_batch_count(batch));
  return true;
}

static void *serve(void *run) {
  check(cursus_run_work(run));
  return nullptr;
}

/* Runs the handler on a thread for each slot. */
static void run(uint64_t records) {
  cursus_run_options_t *options = cursus_run_options_new();
  cursus_run_t *run;
  left = records;
  if (work->for_record) {
    check(cursus_run_new(consumer, options, handle, nullptr, nullptr, &run));
  } else {
    check(cursus_run_new_batches(consumer, options, handle_batch, nullptr, nullptr, &run));
  }
  size_t count = cursus_run_concurrency(run);
  pthread_t threads[count];
  for (size_t i = 0; i < count; i++) pthread_create(&threads[i], nullptr, serve, run);
  for (size_t i = 0; i < count; i++) pthread_join(threads[i], nullptr);
  cursus_run_free(run);
  cursus_run_options_free(options);
}

/* Runs the handler on this thread with a service's options, for instructions.py to count the cost of scheduling. */
static void run_on_one_thread(uint64_t records) {
  cursus_run_options_t *options = cursus_run_options_new();
  cursus_run_options_set_ordering(options, "key");
  cursus_run_options_set_concurrency(options, 64);
  cursus_run_options_set_handler_timeout_ms(options, 30000);
  cursus_run_options_set_max_failure_ratio(options, 0.02);
  cursus_run_options_set_assume_outage_for_ms(options, 300000);
  cursus_run_options_set_dead_letter_topic(options, "orders.failed");
  cursus_run_t *run;
  left = records;
  check(cursus_run_new(consumer, options, handle, nullptr, nullptr, &run));
  check(cursus_run_work(run));
  cursus_run_free(run);
  cursus_run_options_free(options);
}

typedef struct {
  const char *name;
  void (*read)(uint64_t records);
  bool takes_batches;
} way_t;

static const way_t WAYS[] = {
    {"loop", loop, false},
    {"poll", polls, true},
    {"poll-one", polls_of_one, true},
    {"batches", batches, true},
    {"run", run, false},
    {"run-batches", run, true},
    {"service", run, false},
    {"run-on-one-thread", run_on_one_thread, false},
};

static const way_t *find_way(const char *name) {
  for (size_t i = 0; i < sizeof WAYS / sizeof *WAYS; i++) {
    if (is(WAYS[i].name, name)) return &WAYS[i];
  }
  fail("the way to consume is unknown");
}

static void create_consumer(char **arguments) {
  cursus_settings_t *settings = cursus_settings_new();
  check(cursus_settings_load_environment(settings));
  cursus_settings_set_brokers(settings, option(arguments, "--brokers"));
  cursus_settings_set_topic(settings, option(arguments, "--topic"));
  cursus_settings_set_group_id(settings, option(arguments, "--group"));
  check(cursus_consumer_new(settings, &consumer));
  cursus_settings_free(settings);
}

/* Waits until the first records have arrived, without the poll that a service would not make. */
static void wait_for_records(void) {
  check(cursus_consumer_start(consumer, TIMEOUT));
  for (int waited = 0; waited < TIMEOUT; waited++) {
    cursus_stats_t *stats;
    check(cursus_consumer_stats(consumer, &stats));
    uint64_t buffered = cursus_stats_buffered_bytes(stats);
    cursus_stats_free(stats);
    if (buffered > 0) return;
    usleep(1000);
  }
  fail("no records arrived in time");
}

static double seconds(struct timeval time) { return (double)time.tv_sec + (double)time.tv_usec / 1e6; }

static void measure(const way_t *way, uint64_t records, struct timeval created) {
  struct rusage before, now;
  struct timeval begun, ended;
  getrusage(RUSAGE_SELF, &before);
  gettimeofday(&begun, nullptr);
  way->read(records);
  gettimeofday(&ended, nullptr);
  getrusage(RUSAGE_SELF, &now);
  printf("{\"records\": %" PRIu64 ", \"seconds\": %f, \"start_seconds\": %f, ", records,
         seconds(ended) - seconds(begun), seconds(begun) - seconds(created));
  printf("\"user_seconds\": %f, \"system_seconds\": %f}\n", seconds(now.ru_utime) - seconds(before.ru_utime),
         seconds(now.ru_stime) - seconds(before.ru_stime));
}

int main(int count, char **arguments) {
  if (count < 3) fail("give a way to consume, and the work");
  const way_t *way = find_way(arguments[1]);
  work = find_work(arguments[2], way->takes_batches);
  struct timeval created;
  gettimeofday(&created, nullptr);
  create_consumer(arguments);
  cursus_monitoring_server_t *server = nullptr;
  if (is(way->name, "service")) {
    check(cursus_serve_monitoring(&consumer, 1, "127.0.0.1:0", &server));
    check(cursus_consumer_stop_on_signals(consumer, TIMEOUT));
  }

  wait_for_records();
  measure(way, strtoull(option(arguments, "--records"), nullptr, 10), created);

  check(cursus_consumer_close(consumer, TIMEOUT));
  cursus_monitoring_server_free(server);
  cursus_consumer_free(consumer);
  return 0;
}
