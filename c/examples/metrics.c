/*
 * Consumes a topic, and serves /metrics, /livez and /readyz on a loopback port, until SIGINT or SIGTERM. Port 0 selects
 * a free port.
 *
 *     cc metrics.c -pthread $(pkg-config --cflags --libs cursus-consumer) -o metrics
 *     ./metrics 127.0.0.1:9000 orders billing 9464
 */

#include <signal.h>
#include <stdio.h>

#include <cursus_consumer.h>

#include "probes.h"

static cursus_consumer_t *consumer;

static void stop(int number) {
  signal(number, stop); /* Some systems reset the handler. */
  cursus_consumer_stop(consumer, 10000);
}

/* Polls until the consumer has stopped. Returns false after a failure. */
static bool consume(void) {
  for (;;) {
    cursus_batch_t *batch;
    cursus_error_t *error = cursus_consumer_poll(consumer, CURSUS_WAIT_FOREVER, &batch);
    /* Process the batch here. The next poll marks it as processed. */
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
    fprintf(stderr, "usage: %s HOST:PORT[,HOST:PORT] TOPIC GROUP HTTP_PORT\n", arguments[0]);
    return 2;
  }
  cursus_settings_t *settings = cursus_settings_new();
  cursus_settings_set_brokers(settings, arguments[1]);
  cursus_settings_set_topic(settings, arguments[2]);
  cursus_settings_set_group_id(settings, arguments[3]);
  cursus_error_t *error = cursus_consumer_new(settings, &consumer);
  cursus_settings_free(settings);
  if (failed(error)) return 1;

  signal(SIGINT, stop);
  signal(SIGTERM, stop);
  struct probes server;
  const bool is_serving = probes_start(&server, consumer, arguments[4]);
  bool ok = is_serving && consume();
  signal(SIGINT, SIG_IGN);
  signal(SIGTERM, SIG_IGN);
  ok = !failed(cursus_consumer_close(consumer, 10000)) && ok;
  if (is_serving) probes_join(&server);
  cursus_consumer_free(consumer);
  return ok ? 0 : 1;
}
