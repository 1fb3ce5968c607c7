/*
 * A service that handles records concurrently, in order per key, with retries and a dead-letter topic. It serves /metrics,
 * /livez and /readyz. On SIGINT or SIGTERM it finishes the running handlers and commits its progress.
 *
 *     cc worker.c -pthread $(pkg-config --cflags --libs cursus-consumer) -o worker
 *     ./worker 127.0.0.1:9000 orders billing orders.failed 9464
 */

#include <inttypes.h>
#include <pthread.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>

#include <cursus_consumer.h>

#include "probes.h"

static cursus_consumer_t *consumer;

static void stop(int number) {
  signal(number, stop); /* Some systems reset the handler. */
  cursus_consumer_stop(consumer, 10000);
}

static bool process(const cursus_record_t *record, cursus_call_t *call, void *user_data) {
  (void)user_data;
  if (record->value.length == 0) {
    cursus_call_set_location(call, __FILE__, __LINE__, __func__);
    return cursus_call_fail_permanently(call, "the order is empty");
  }
  if (printf("%s-%" PRIu32 "@%" PRIu64 "\n", record->topic, record->partition, record->offset) < 0 || fflush(stdout)) {
    /* Standard output stands in for a database. The run waits for it, and gives up on no record. */
    cursus_call_set_location(call, __FILE__, __LINE__, __func__);
    return cursus_call_fail_unavailable(call, -1, "cannot write to standard output");
  }
  return true;
}

/* Every thread gets the same result, which the main thread reports. */
static void *work(void *run) {
  cursus_error_free(cursus_run_work(run));
  return NULL;
}

/* Runs handlers until the consumer has stopped. Returns false after a failure. */
static bool consume(const char *dead_letter_topic) {
  cursus_run_options_t *options = cursus_run_options_new();
  cursus_run_options_set_ordering(options, "key");
  cursus_run_options_set_max_retries(options, 3);
  cursus_run_options_set_handler_timeout_ms(options, 30000);
  cursus_run_options_set_max_failure_ratio(options, 0.02);
  cursus_run_options_set_dead_letter_topic(options, dead_letter_topic);
  cursus_run_t *run;
  cursus_error_t *error = cursus_run_new(consumer, options, process, NULL, NULL, &run);
  cursus_run_options_free(options);
  if (failed(error)) return false;

  const size_t concurrency = cursus_run_concurrency(run);
  pthread_t *threads = calloc(concurrency, sizeof *threads);
  size_t started = 0;
  while (threads && started < concurrency && pthread_create(&threads[started], NULL, work, run) == 0) started++;
  error = cursus_run_work(run);
  while (started > 0) pthread_join(threads[--started], NULL);
  free(threads);
  cursus_run_free(run);
  /* Only now is it safe to close what the handler uses. */
  return !failed(error);
}

int main(int count, char **arguments) {
  if (count != 6) {
    fprintf(stderr, "usage: %s HOST:PORT[,HOST:PORT] TOPIC GROUP DEAD_LETTER_TOPIC HTTP_PORT\n", arguments[0]);
    return 2;
  }
  cursus_settings_t *settings = cursus_settings_new();
  cursus_error_t *error = cursus_settings_load_environment(settings);
  cursus_settings_set_brokers(settings, arguments[1]);
  cursus_settings_set_topic(settings, arguments[2]);
  cursus_settings_set_group_id(settings, arguments[3]);
  if (!error) error = cursus_consumer_new(settings, &consumer);
  cursus_settings_free(settings);
  if (failed(error)) return 1;

  signal(SIGINT, stop);
  signal(SIGTERM, stop);
  struct probes server;
  const bool is_serving = probes_start(&server, consumer, arguments[5]);
  bool ok = is_serving && consume(arguments[4]);
  signal(SIGINT, SIG_IGN);
  signal(SIGTERM, SIG_IGN);
  ok = !failed(cursus_consumer_close(consumer, 10000)) && ok;
  if (is_serving) probes_join(&server);
  cursus_consumer_free(consumer);
  return ok ? 0 : 1;
}
