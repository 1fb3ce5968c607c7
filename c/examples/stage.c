/*
 * A stage of a pipeline: copies the paid orders to another topic. Each is stored exactly once, even after a crash.
 * Create orders.paid first, with min_in_sync_replicas=1 on a standalone broker.
 * CURSUS_CONSUMER_* variables override its settings.
 *
 *     cc stage.c $(pkg-config --cflags --libs cursus-consumer) -o stage && ./stage
 */

#include <stdio.h>
#include <string.h>

#include <cursus_consumer.h>

/* Prints and frees an error. Returns true if there was one. */
static bool failed(cursus_error_t *error) {
  if (!error) return false;
  fprintf(stderr, "%s: %s\n", cursus_error_name(error), cursus_error_message(error));
  cursus_error_free(error);
  return true;
}

/* An order is a line such as "paid 3 apples". The output has the order's key. */
static bool keep_paid(const cursus_record_t *record, cursus_call_t *call, void *) {
  const cursus_bytes_t order = record->value;
  const bool is_paid = order.length >= 5 && memcmp(order.data, "paid ", 5) == 0;
  if (is_paid) cursus_call_add_output(call, order.data, order.length);
  return true;
}

int main(void) {
  const char *const defaults[][2] = {
      {"brokers", "127.0.0.1:9000"},   {"topic", "orders"},      {"group_id", "keep-paid"},
      {"output_topic", "orders.paid"}, {"exactly_once", "true"},
  };
  cursus_settings_t *settings = cursus_settings_new();
  cursus_error_t *error = nullptr;
  for (size_t i = 0; !error && i < sizeof defaults / sizeof *defaults; i++) {
    error = cursus_settings_set(settings, defaults[i][0], defaults[i][1]);
  }
  if (!error) error = cursus_settings_load_environment(settings);
  cursus_consumer_t *consumer = nullptr;
  if (!error) error = cursus_consumer_new(settings, &consumer);
  cursus_settings_free(settings);

  cursus_run_t *run = nullptr;
  if (!error) error = cursus_consumer_stop_on_signals(consumer, 10000);
  if (!error) error = cursus_run_new(consumer, nullptr, keep_paid, nullptr, nullptr, &run);
  if (!error) error = cursus_run_work(run);
  cursus_run_free(run);
  bool ok = !failed(error);
  if (consumer && failed(cursus_consumer_close(consumer, 10000))) ok = false;
  cursus_consumer_free(consumer);
  return ok ? 0 : 1;
}
