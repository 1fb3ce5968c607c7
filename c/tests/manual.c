/* Runs the manual's C examples, which CMake extracts into manual.inc, against a cluster that requires TLS and a token. */

#include <inttypes.h>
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
  uint64_t lag, stored_offset;
} app;

static bool process(const cursus_record_t *record) {
  EXPECT(app.calls + 1 < sizeof app.offsets);
  app.offsets[app.calls++] = (char)('0' + record->offset);
  if (app.calls == app.stop_at_call) raise(SIGTERM);
  return app.calls != app.fail_at_call;
}

static uint64_t offset_in_my_database(const cursus_partition_t *partition) {
  return partition->partition == 0 ? app.stored_offset : 0;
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

static cursus_settings_t *new_settings(const char *group, const char *commit_mode) {
  memset(&app, 0, sizeof app);
  cursus_settings_t *settings = cursus_settings_new();
  cursus_settings_set_brokers(settings, cursus_embedded_brokers(cluster));
  cursus_settings_set_topic(settings, "orders");
  if (group) cursus_settings_set_group_id(settings, group);
  cursus_settings_set_commit_mode(settings, commit_mode);
  enable_tls(settings);
  return settings;
}

/* Frees the settings. */
static cursus_consumer_t *consumer_from(cursus_settings_t *settings) {
  cursus_consumer_t *consumer;
  SUCCEEDS(cursus_consumer_new(settings, &consumer));
  cursus_settings_free(settings);
  return consumer;
}

static cursus_consumer_t *new_consumer(const char *group, const char *group_template, const char *commit_mode) {
  cursus_settings_t *settings = new_settings(group, commit_mode);
  if (group_template) cursus_settings_set_group_template(settings, group_template);
  return consumer_from(settings);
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

static void poll_once(cursus_consumer_t *consumer) {
  cursus_batch_t *batch;
  SUCCEEDS(cursus_consumer_poll(consumer, 1000, &batch));
  size_t count;
  const cursus_record_t *records = cursus_batch_records(batch, &count);
  for (size_t i = 0; i < count; i++) process(&records[i]);
  cursus_batch_free(batch);
}

static cursus_consumer_t *stoppable;

static void stop_consumer(int number) {
  (void)number;
  cursus_consumer_stop(stoppable, TIMEOUT_MS);
  signal(SIGTERM, SIG_DFL);
}

/* Stops the consumer during this call of process. */
static void stop_at_call(cursus_consumer_t *consumer, size_t call) {
  stoppable = consumer;
  app.stop_at_call = call;
  signal(SIGTERM, stop_consumer);
}

static void handlers_retry_and_commit(void) {
  cursus_consumer_t *consumer = new_consumer("handlers", NULL, "auto");
  app.fail_at_call = 2;
  stop_at_call(consumer, 11);
  SUCCEEDS(set_callbacks(consumer));
  SUCCEEDS(run_handlers(consumer));
  EXPECT(app.calls == 11 && committed("handlers") == 10);
  EXPECT(app.revoked == 2);
  finish(consumer);
}

static void seeks_on_assignment(void) {
  cursus_consumer_t *consumer = new_consumer("database", NULL, "manual");
  app.stored_offset = 7;
  SUCCEEDS(set_callbacks(consumer));
  while (app.calls < 3) poll_once(consumer);
  EXPECT(strcmp(app.offsets, "789") == 0);
  finish(consumer);
}

static void commits_in_on_revoked(void) {
  cursus_settings_t *settings = new_settings("cooperative", "manual");
  cursus_settings_set_group_protocol(settings, "cooperative");
  cursus_consumer_t *consumer = consumer_from(settings);
  stop_at_call(consumer, 7);
  SUCCEEDS(run_member(consumer));
  EXPECT(app.calls == 7 && committed("cooperative") == 7);
  finish(consumer);
}

static void exports_lag(const char *group, cursus_error_t *(*example)(cursus_consumer_t *)) {
  cursus_consumer_t *consumer = new_consumer(group, NULL, "manual");
  SUCCEEDS(cursus_consumer_start(consumer, TIMEOUT_MS));
  SUCCEEDS(example(consumer));
  EXPECT(app.lag == 10);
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

static void subscribes_to_two_topics(void) {
  cursus_consumer_t *consumer = new_consumer("several", "{group}.{topic}", "auto");
  SUCCEEDS(subscribe_to_topics(consumer));
  EXPECT(strcmp(cursus_consumer_subscription(consumer, 1), "refunds") == 0);
  finish(consumer);
}

static void subscribes_to_a_pattern(void) {
  EXPECT(!cursus_embedded_create_topic(cluster, "orders.eu", 1));
  EXPECT(!cursus_embedded_fill(cluster, "orders.eu", 1, 10));
  cursus_consumer_t *consumer = new_consumer("pattern", "{group}.{topic}", "auto");
  SUCCEEDS(subscribe_to_pattern(consumer));
  while (app.calls < 1) poll_once(consumer);
  EXPECT(strcmp(cursus_consumer_subscription(consumer, 0), "orders.eu") == 0);
  EXPECT(!cursus_consumer_subscription(consumer, 1));
  finish(consumer);
}

int main(void) {
  /* Partition 0 has ten records, and partition 1 is empty. */
  const cursus_embedded_option_t options[] = {{"wire_version", 2}, {"cooperative_groups", 1}};
  EXPECT(!cursus_embedded_new_with(NULL, options, 2, &cluster));
  EXPECT(!cursus_embedded_create_topic(cluster, "orders", 1));
  EXPECT(!cursus_embedded_fill(cluster, "orders", 10, 10));
  EXPECT(!cursus_embedded_create_topic(cluster, "orders", 2));
  EXPECT(!cursus_embedded_use_tls(cluster, ".", NULL, NULL));
  EXPECT(!cursus_embedded_set_user(cluster, "billing", "hunter2", "topic.read,topic.write,group"));
  FILE *token = fopen("token", "w");
  EXPECT(token && fputs("hunter2", token) >= 0 && fclose(token) == 0);
  SUCCEEDS(enable_logging());

  handlers_retry_and_commit();
  seeks_on_assignment();
  commits_in_on_revoked();
  exports_lag("group-lag", export_group_lag);
  exports_lag("own-lag", export_lag);
  prints_health_and_metrics();
  subscribes_to_two_topics();
  subscribes_to_a_pattern();
  cursus_embedded_free(cluster);
  return 0;
}
