/* Runs the manual's C examples, which CMake extracts into manual.inc, against a cluster that requires TLS and a token. */

#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cursus_consumer.h>
#include <cursus_embedded.h>

#define EXPECT(condition) expect(condition, #condition, __LINE__)
#define SUCCEEDS(call) succeeds(call, __LINE__)

enum { TIMEOUT_MS = 30000 };

static void expect(bool holds, const char *message, int line) {
  if (holds) return;
  fprintf(stderr, "manual.c:%d: %s\n", line, message);
  exit(1);
}

static void succeeds(const cursus_error_t *error, int line) { expect(!error, cursus_error_message(error), line); }

/* The application that the examples call. */
static struct {
  char offsets[32]; /* One digit per call of process. */
  size_t calls, fail_at_call, stop_at_call, revoked;
  uint64_t lag;
} app;

static bool process(const cursus_record_t *record) {
  EXPECT(app.calls + 1 < sizeof app.offsets);
  app.offsets[app.calls++] = (char)('0' + record->offset);
  if (app.calls == app.stop_at_call) raise(SIGTERM);
  return app.calls != app.fail_at_call;
}

static void forget(const cursus_partition_t *partitions, size_t count) {
  EXPECT(strcmp(partitions[0].topic, "orders") == 0);
  app.revoked += count;
}

static void set_gauge(const char *topic, uint32_t partition, uint64_t lag) {
  if (strcmp(topic, "orders") == 0 && partition == 0) app.lag = lag;
}

#include "manual.inc"

static cursus_embedded_t *cluster;

static cursus_consumer_t *new_consumer(const char *group, const char *group_template, const char *commit_mode) {
  memset(&app, 0, sizeof app);
  cursus_settings_t *settings = cursus_settings_new();
  cursus_settings_set_brokers(settings, cursus_embedded_brokers(cluster));
  cursus_settings_set_topic(settings, "orders");
  if (group) cursus_settings_set_group_id(settings, group);
  if (group_template) cursus_settings_set_group_template(settings, group_template);
  cursus_settings_set_commit_mode(settings, commit_mode);
  enable_tls(settings);
  cursus_consumer_t *consumer;
  SUCCEEDS(cursus_consumer_new(settings, &consumer));
  cursus_settings_free(settings);
  return consumer;
}

static void finish(cursus_consumer_t *consumer) {
  SUCCEEDS(cursus_consumer_close(consumer, TIMEOUT_MS));
  cursus_consumer_free(consumer);
}

static uint64_t committed(const char *group) {
  uint64_t offset;
  EXPECT(!cursus_embedded_committed(cluster, group, "orders", 0, &offset));
  return offset;
}

static void retries_and_stops_on_sigterm(void) {
  cursus_consumer_t *consumer = new_consumer("retry", NULL, "ack");
  app.fail_at_call = 2;
  app.stop_at_call = 11;
  SUCCEEDS(set_callbacks(consumer));
  SUCCEEDS(run_until_sigterm(consumer));
  EXPECT(strcmp(app.offsets, "01123456789") == 0);
  EXPECT(committed("retry") == 10);
  EXPECT(app.revoked == 2);
  finish(consumer);
}

static cursus_consumer_t *handling;

static void stop_handlers(int number) {
  (void)number;
  cursus_consumer_stop(handling, TIMEOUT_MS);
}

static void handlers_retry_and_commit(void) {
  handling = new_consumer("handlers", NULL, "auto");
  app.fail_at_call = 2;
  app.stop_at_call = 11;
  signal(SIGTERM, stop_handlers);
  SUCCEEDS(run_handlers(handling));
  signal(SIGTERM, SIG_DFL);
  EXPECT(app.calls == 11 && committed("handlers") == 10);
  finish(handling);
}

static void exports_lag_seeks_and_commits(void) {
  cursus_consumer_t *consumer = new_consumer("seek", NULL, "manual");
  SUCCEEDS(cursus_consumer_start(consumer, TIMEOUT_MS));
  SUCCEEDS(export_lag(consumer));
  EXPECT(app.lag == 10);
  SUCCEEDS(seek_pause_resume(consumer));
  cursus_batch_t *batch;
  SUCCEEDS(cursus_consumer_poll(consumer, TIMEOUT_MS, &batch));
  SUCCEEDS(process_and_commit(consumer, batch));
  cursus_bytes_t type;
  EXPECT(!first_event_type(batch, &type));
  cursus_batch_free(batch);
  EXPECT(app.offsets[0] == '5');
  EXPECT(committed("seek") == 5 + app.calls);
  finish(consumer);
}

static void prints_health_and_metrics(void) {
  cursus_consumer_t *consumer = new_consumer("monitored", NULL, "manual");
  SUCCEEDS(cursus_consumer_start(consumer, TIMEOUT_MS));
  FILE *file = tmpfile();
  EXPECT(file != NULL);
  SUCCEEDS(print_health(consumer, file));
  SUCCEEDS(print_metrics(consumer, file));
  rewind(file);
  char line[64];
  EXPECT(fgets(line, sizeof line, file) && strstr(line, "ready# HELP cursus_consumer_") == line);
  fclose(file);
  finish(consumer);
}

static void polls_a_manual_assignment(void) {
  cursus_consumer_t *consumer = new_consumer(NULL, NULL, NULL);
  SUCCEEDS(assign_partitions(consumer));
  while (app.calls < 5) SUCCEEDS(poll_once(consumer));
  EXPECT(strcmp(app.offsets, "56789") == 0);
  finish(consumer);
}

static void subscribes_to_two_topics(void) {
  cursus_consumer_t *consumer = new_consumer("several", "{group}.{topic}", "auto");
  SUCCEEDS(subscribe_to_topics(consumer));
  EXPECT(strcmp(cursus_consumer_subscription(consumer, 1), "refunds") == 0);
  finish(consumer);
}

int main(void) {
  /* Partition 0 has ten records, and partition 1 is empty. */
  EXPECT(!cursus_embedded_new_with(NULL, &(cursus_embedded_option_t){"wire_version", 2}, 1, &cluster));
  EXPECT(!cursus_embedded_create_topic(cluster, "orders", 1));
  EXPECT(!cursus_embedded_fill(cluster, "orders", 10, 10));
  EXPECT(!cursus_embedded_create_topic(cluster, "orders", 2));
  EXPECT(!cursus_embedded_use_tls(cluster, ".", NULL, NULL));
  EXPECT(!cursus_embedded_set_user(cluster, "billing", "hunter2", "topic.read,group"));
  FILE *token = fopen("token", "w");
  EXPECT(token && fputs("hunter2", token) >= 0 && fclose(token) == 0);
  SUCCEEDS(enable_logging());

  retries_and_stops_on_sigterm();
  handlers_retry_and_commit();
  exports_lag_seeks_and_commits();
  prints_health_and_metrics();
  polls_a_manual_assignment();
  subscribes_to_two_topics();
  cursus_embedded_free(cluster);
  return 0;
}
