/*
 * Polls a topic, and serves its health checks and metrics, until SIGINT or SIGTERM.
 *
 *     cc metrics.c $(pkg-config --cflags --libs cursus-consumer) -o metrics
 *     ./metrics 127.0.0.1:9000 orders billing 127.0.0.1:8000
 */

#include <stdio.h>

#include <cursus_consumer.h>

/* Prints and frees an error. Returns true if there was one. */
static bool failed(cursus_error_t *error) {
  if (!error) return false;
  fprintf(stderr, "%s: %s\n", cursus_error_name(error), cursus_error_message(error));
  cursus_error_free(error);
  return true;
}

/* Polls until the consumer has stopped. Returns false after a failure. */
static bool consume(cursus_consumer_t *consumer) {
  for (;;) {
    cursus_batch_t *batch;
    cursus_error_t *error = cursus_consumer_poll(consumer, CURSUS_WAIT_FOREVER, &batch);
    /* Process the batch here, before you acknowledge it. */
    if (!error) error = cursus_consumer_ack_batch(consumer, batch);
    cursus_batch_free(batch);
    if (cursus_error_code(error) == CURSUS_ERR_CLOSED) {
      cursus_error_free(error);
      return true;
    }
    bool retry = cursus_error_is_retryable(error);
    if (failed(error) && !retry) return false;
  }
}

int main(int count, char **arguments) {
  if (count != 5) {
    fprintf(stderr, "usage: %s HOST:PORT[,HOST:PORT] TOPIC GROUP MONITORING_ADDRESS\n", arguments[0]);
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

  cursus_monitoring_server_t *server = nullptr;
  bool ok = !failed(cursus_consumer_stop_on_signals(consumer, 10000));
  ok = ok && !failed(cursus_serve_monitoring(&consumer, 1, arguments[4], &server));
  if (ok) printf("listening on http://%s\n", cursus_monitoring_server_address(server));
  fflush(stdout);
  ok = ok && consume(consumer);
  ok = !failed(cursus_consumer_close(consumer, 10000)) && ok;
  cursus_monitoring_server_free(server);
  cursus_consumer_free(consumer);
  return ok ? 0 : 1;
}
