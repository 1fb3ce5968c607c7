/* A C service whose handler waits for 50 ms. Its arguments are the brokers and the number of its threads. */

#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include <cursus_consumer.h>

static void check(cursus_error_t *error) {
  if (!error) return;
  fprintf(stderr, "%s\n", cursus_error_message(error));
  exit(1);
}

static bool handle(const cursus_record_t *record, cursus_call_t *call, void *user_data) {
  (void)record, (void)call, (void)user_data;
  return usleep(50000) == 0;
}

static void *work(void *run) {
  check(cursus_run_work(run));
  return nullptr;
}

int main(int count, char **arguments) {
  if (count != 3) return 2;
  cursus_settings_t *settings = cursus_settings_new();
  cursus_settings_set_brokers(settings, arguments[1]);
  cursus_settings_set_topic(settings, "orders");
  cursus_settings_set_group_id(settings, "slow");
  cursus_consumer_t *consumer;
  check(cursus_consumer_new(settings, &consumer));

  cursus_monitoring_server_t *server;
  check(cursus_serve_monitoring(&consumer, 1, "127.0.0.1:0", &server));
  printf("Listening on %s\n", cursus_monitoring_server_address(server));
  fflush(stdout);

  cursus_run_options_t *options = cursus_run_options_new();
  cursus_run_options_set_concurrency(options, 16);
  cursus_run_t *run;
  check(cursus_run_new(consumer, options, handle, nullptr, nullptr, &run));
  for (int started = 1; started < atoi(arguments[2]); started++) {
    pthread_t thread;
    if (pthread_create(&thread, nullptr, work, run) != 0) return 1;
  }
  work(run);
  return 0;
}
