/* Runs the manual's C examples, which CMake extracts into manual.inc, against a cluster that requires TLS and a token. */

#include <errno.h>
#include <inttypes.h>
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
  size_t calls;
  uint64_t stored_offset;
} app;

static void process(const cursus_record_t *record) {
  EXPECT(app.calls + 1 < sizeof app.offsets);
  app.offsets[app.calls++] = (char)('0' + record->offset);
}

static uint64_t offset_in_my_database(const cursus_partition_t *partition) {
  return partition->partition == 0 ? app.stored_offset : 0;
}

#include "manual.inc"

static cursus_embedded_t *cluster;

static cursus_consumer_t *new_consumer(void) {
  cursus_settings_t *settings = cursus_settings_new();
  cursus_settings_set_brokers(settings, cursus_embedded_brokers(cluster));
  cursus_settings_set_topic(settings, "orders");
  cursus_settings_set_group_id(settings, "database");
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

static void poll_once(cursus_consumer_t *consumer) {
  cursus_batch_t *batch;
  SUCCEEDS(cursus_consumer_poll(consumer, 1000, &batch));
  size_t count;
  const cursus_record_t *records = cursus_batch_records(batch, &count);
  for (size_t i = 0; i < count; i++) process(&records[i]);
  SUCCEEDS(cursus_consumer_ack_batch(consumer, batch));
  cursus_batch_free(batch);
}

static void seeks_on_assignment(void) {
  cursus_consumer_t *consumer = new_consumer();
  app.stored_offset = 7;
  SUCCEEDS(set_callbacks(consumer));
  while (app.calls < 3) poll_once(consumer);
  EXPECT(strcmp(app.offsets, "789") == 0);
  finish(consumer);
}

static void commits_a_partition_and_fails_a_call(void) {
  cursus_consumer_t *consumer = new_consumer();
  EXPECT(!cursus_embedded_fill(cluster, "orders", 2, 10));
  cursus_batch_t *batch;
  SUCCEEDS(cursus_consumer_poll(consumer, TIMEOUT_MS, &batch));
  size_t count;
  const cursus_record_t *records = cursus_batch_records(batch, &count);
  EXPECT(count > 0);
  const cursus_record_t *last = &records[count - 1];
  SUCCEEDS(commit_partition(consumer, batch, last->partition));
  uint64_t committed;
  EXPECT(!cursus_embedded_committed(cluster, "database", "orders", last->partition, &committed));
  EXPECT(committed == last->offset + 1);

  cursus_call_t *call;
  SUCCEEDS(cursus_test_call_new(batch, 1, false, &call));
  EXPECT(!fail_with_errno(call, ECONNREFUSED));
  cursus_test_call_free(call);
  cursus_batch_free(batch);
  finish(consumer);
}

int main(void) {
  /* Partition 0 has ten records, and partition 1 is empty. */
  EXPECT(!cursus_embedded_new(nullptr, &cluster));
  EXPECT(!cursus_embedded_create_topic(cluster, "orders", 1));
  EXPECT(!cursus_embedded_fill(cluster, "orders", 10, 10));
  EXPECT(!cursus_embedded_create_topic(cluster, "orders", 2));
  EXPECT(!cursus_embedded_use_tls(cluster, ".", nullptr, nullptr));
  EXPECT(!cursus_embedded_set_user(cluster, "billing", "hunter2", "topic.read,group"));
  FILE *token = fopen("token", "w");
  EXPECT(token && fputs("hunter2", token) >= 0 && fclose(token) == 0);
  SUCCEEDS(enable_logging());

  seeks_on_assignment();
  commits_a_partition_and_fails_a_call();
  cursus_embedded_free(cluster);
  return 0;
}
