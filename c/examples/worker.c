/*
 * A complete service: order per key, retries, dead letters, a graceful stop, health checks and metrics.
 * CURSUS_CONSUMER_* variables override its settings, and MONITORING_ADDRESS its address.
 *
 *     cc worker.c -pthread $(pkg-config --cflags --libs cursus-consumer) -o worker && ./worker
 */

#include <inttypes.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>

#include <cursus_consumer.h>

/* Prints and frees an error. Returns true if there was one. */
static bool failed(cursus_error_t *error) {
  if (!error) return false;
  fprintf(stderr, "%s: %s\n", cursus_error_name(error), cursus_error_message(error));
  cursus_error_free(error);
  return true;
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
  return nullptr;
}

/* Runs handlers until the consumer has stopped. Returns false after a failure. */
static bool consume(cursus_consumer_t *consumer) {
  cursus_run_t *run;
  if (failed(cursus_run_new(consumer, nullptr, process, nullptr, nullptr, &run))) return false;
  const size_t concurrency = cursus_run_concurrency(run);
  pthread_t *threads = calloc(concurrency, sizeof *threads);
  size_t started = 0;
  while (threads && started < concurrency && pthread_create(&threads[started], nullptr, work, run) == 0) started++;
  cursus_error_t *error = cursus_run_work(run);
  while (started > 0) pthread_join(threads[--started], nullptr);
  free(threads);
  cursus_run_free(run);
  /* Only now is it safe to close what the handler uses. */
  return !failed(error);
}

int main(void) {
  const char *const defaults[][2] = {{"brokers", "127.0.0.1:9000"},
                                     {"group_id", "billing"},
                                     {"ordering", "key"},
                                     {"dead_letter_topic", "orders.failed"}};
  cursus_settings_t *settings = cursus_settings_new();
  cursus_error_t *error = nullptr;
  for (size_t i = 0; !error && i < sizeof defaults / sizeof *defaults; i++) {
    error = cursus_settings_set(settings, defaults[i][0], defaults[i][1]);
  }
  const char *topics = getenv("CURSUS_CONSUMER_TOPICS");
  if (!error && (!topics || !*topics)) error = cursus_settings_set(settings, "topic", "orders");
  if (!error) error = cursus_settings_load_environment(settings);
  cursus_consumer_t *consumer = nullptr;
  if (!error) error = cursus_consumer_new(settings, &consumer);
  cursus_settings_free(settings);
  if (failed(error)) return 1;

  const char *address = getenv("MONITORING_ADDRESS");
  if (!address || !*address) address = "127.0.0.1:8000";
  cursus_monitoring_server_t *server = nullptr;
  bool ok = !failed(cursus_consumer_stop_on_signals(consumer, 10000));
  ok = ok && !failed(cursus_serve_monitoring(&consumer, 1, address, &server));
  if (ok) printf("listening on http://%s\n", cursus_monitoring_server_address(server));
  fflush(stdout);
  ok = ok && consume(consumer);
  ok = !failed(cursus_consumer_close(consumer, 10000)) && ok;
  cursus_monitoring_server_free(server);
  cursus_consumer_free(consumer);
  return ok ? 0 : 1;
}
