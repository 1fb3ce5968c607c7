/* What poll.c does with each record or batch, under the names of operations.py. */

#include "work.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

/* Each kind of work has one signature, and most use only a part of it. */
#pragma GCC diagnostic ignored "-Wunused-parameter"
#define FOR_RECORD(name) static bool name(const cursus_record_t *record, cursus_call_t *call)
#define FOR_BATCH(name) static void name(const cursus_batch_t *batch)

/* Defines the work of a call that returns an object through its last argument. */
#define QUERY(name, type, function, ...)   \
  FOR_RECORD(name) {                       \
    type##_t *result;                      \
    check(function(__VA_ARGS__, &result)); \
    type##_free(result);                   \
    return true;                           \
  }
#define PARTITION (&(cursus_partition_t){record->topic, record->partition, 0})

/* In json.cpp. */
bool parse_json(const uint8_t *text, size_t length);

cursus_consumer_t *consumer;
cursus_iteration_t *iteration;

/* Keeps the compiler from removing the computation of a value. */
static _Thread_local volatile uint64_t kept;

void fail(const char *message) {
  fprintf(stderr, "%s\n", message);
  exit(1);
}

/* Returns the loop's record as a batch, which the caller must free. */
static cursus_batch_t *current(void) {
  cursus_batch_t *batch;
  check(cursus_iteration_last(iteration, &batch));
  return batch;
}

static unsigned first_byte(cursus_bytes_t bytes) { return bytes.length > 0 ? bytes.data[0] : 0; }

FOR_RECORD(skip_record) { return true; }

FOR_RECORD(value) {
  kept = first_byte(record->value);
  return true;
}

FOR_RECORD(fields) {
  kept = (uint64_t)record->topic[0] + record->partition + record->offset + record->is_control;
  kept = first_byte(record->key) + first_byte(record->value);
  return true;
}

FOR_RECORD(parse) {
  if (!parse_json(record->value.data, record->value.length)) fail("a value is not JSON");
  return true;
}

FOR_RECORD(compute) {
  uint64_t hash = record->offset;
  for (unsigned step = 0; step < 10000; step++) hash = (hash ^ step) * 0x100000001B3;
  kept = hash;
  return true;
}

FOR_RECORD(wait_10_ms) {
  usleep(10000);
  return true;
}

FOR_RECORD(mix) {
  if (record->offset % 100 == 99) usleep(50000);
  return true;
}

FOR_RECORD(fail_one_in_50) { return record->offset % 50 != 49 || cursus_call_fail(call, "the customer is unknown"); }

FOR_RECORD(reject_one_in_50) {
  return record->offset % 50 != 49 || cursus_call_fail_permanently(call, "the customer is unknown");
}

FOR_RECORD(commit_async) {
  cursus_batch_t *batch = current();
  check(cursus_consumer_commit_async(consumer, batch, CURSUS_WAIT_FOREVER, nullptr, nullptr));
  cursus_batch_free(batch);
  return true;
}

FOR_RECORD(commit_record) {
  cursus_batch_t *batch = current();
  check(cursus_consumer_commit(consumer, batch, TIMEOUT));
  cursus_batch_free(batch);
  return true;
}

FOR_RECORD(pause_and_resume) {
  check(cursus_consumer_pause(consumer, PARTITION, 1));
  check(cursus_consumer_resume(consumer, PARTITION, 1));
  return true;
}

FOR_RECORD(subscription) { return cursus_consumer_subscription(consumer, 0) != nullptr; }

FOR_RECORD(position) {
  uint64_t offset;
  check(cursus_consumer_position(consumer, record->topic, record->partition, &offset));
  return true;
}

FOR_RECORD(committed) {
  uint64_t offset;
  check(cursus_consumer_committed(consumer, record->topic, record->partition, TIMEOUT, &offset));
  return true;
}

FOR_RECORD(state) {
  kept = cursus_consumer_state(consumer) + cursus_consumer_reached_end(consumer);
  check(cursus_consumer_fatal_error(consumer));
  return true;
}

QUERY(paused, cursus_partitions, cursus_consumer_paused, consumer)
QUERY(assignment, cursus_partitions, cursus_consumer_assignment, consumer)
QUERY(group_metadata, cursus_group_metadata, cursus_consumer_group_metadata, consumer)
QUERY(health, cursus_health, cursus_consumer_health, consumer)
QUERY(stats, cursus_stats, cursus_consumer_stats, consumer)
QUERY(metrics, cursus_metrics, cursus_metrics_collect, &consumer, 1)
QUERY(lag, cursus_partitions, cursus_consumer_lag, consumer, TIMEOUT)
QUERY(begin_offsets, cursus_partitions, cursus_consumer_begin_offsets, consumer, PARTITION, 1, TIMEOUT)
QUERY(end_offsets, cursus_partitions, cursus_consumer_end_offsets, consumer, PARTITION, 1, TIMEOUT)
QUERY(partitions_for, cursus_partitions, cursus_consumer_partitions_for, consumer, record->topic, TIMEOUT)
QUERY(describe_group, cursus_group, cursus_consumer_describe_group, consumer, TIMEOUT)

FOR_RECORD(details) {
  cursus_batch_t *batch = current();
  cursus_bytes_t event_type;
  if (!cursus_record_event_type(batch, 0, &event_type)) fail("a record has no event type");
  cursus_batch_free(batch);
  return true;
}

FOR_RECORD(dead_letter) {
  cursus_batch_t *batch = current();
  cursus_dead_letter_t *letter = cursus_record_dead_letter(batch, 0);
  if (!letter) fail("a record is not a letter");
  cursus_dead_letter_free(letter);
  cursus_batch_free(batch);
  return true;
}

FOR_RECORD(detach) {
  cursus_batch_t *batch = current(), *detached;
  check(cursus_batch_detach(batch, &detached));
  cursus_batch_free(detached);
  cursus_batch_free(batch);
  return true;
}

FOR_RECORD(is_network_error) { return cursus_is_network_error(ECONNREFUSED); }

FOR_BATCH(skip_batch) {}

/* Looks at the first byte of each record's key and value. */
FOR_BATCH(read_records) {
  size_t count;
  const cursus_record_t *records = cursus_batch_records(batch, &count);
  unsigned seen = 0;
  for (size_t i = 0; i < count; i++) {
    if (records[i].key.length > 0) seen += records[i].key.data[0];
    if (records[i].value.length > 0) seen += records[i].value.data[0];
  }
  kept = seen;
}

FOR_BATCH(parse_records) {
  size_t count;
  const cursus_record_t *records = cursus_batch_records(batch, &count);
  for (size_t i = 0; i < count; i++) parse(&records[i], nullptr);
}

FOR_BATCH(slice) {
  cursus_batch_t *half;
  check(cursus_batch_slice(batch, 0, cursus_batch_count(batch) / 2, &half));
  cursus_batch_free(half);
}

FOR_BATCH(by_partition) {
  cursus_partitions_t *offsets;
  check(cursus_batch_next_offsets(batch, &offsets));
  size_t count;
  const cursus_partition_t *partitions = cursus_partitions_items(offsets, &count);
  for (size_t i = 0; i < count; i++) {
    cursus_batch_t *part;
    check(cursus_batch_by_partition(batch, partitions[i].topic, partitions[i].partition, &part));
    cursus_batch_free(part);
  }
  cursus_partitions_free(offsets);
}

FOR_BATCH(owned) {
  cursus_batch_t *remaining;
  check(cursus_consumer_owned(consumer, batch, &remaining));
  cursus_batch_free(remaining);
}

FOR_BATCH(next_offsets) {
  cursus_partitions_t *offsets;
  check(cursus_batch_next_offsets(batch, &offsets));
  cursus_partitions_free(offsets);
}

FOR_BATCH(batch_metadata) { cursus_group_metadata_free(cursus_batch_group_metadata(batch)); }

FOR_BATCH(commit_batch) { check(cursus_consumer_commit(consumer, batch, TIMEOUT)); }

FOR_BATCH(commit_finished) {
  check(cursus_consumer_ack_batch(consumer, batch));
  check(cursus_consumer_commit_all(consumer, TIMEOUT));
}

FOR_BATCH(commit_offsets) {
  cursus_partitions_t *offsets;
  check(cursus_batch_next_offsets(batch, &offsets));
  size_t count;
  const cursus_partition_t *partitions = cursus_partitions_items(offsets, &count);
  check(cursus_consumer_commit_offsets(consumer, partitions, count, TIMEOUT));
  cursus_partitions_free(offsets);
}

FOR_BATCH(nack) { check(cursus_consumer_nack_batch(consumer, batch)); }

FOR_BATCH(seek) {
  size_t count;
  const cursus_record_t *records = cursus_batch_records(batch, &count);
  const cursus_record_t *last = &records[count - 1];
  check(cursus_consumer_seek(consumer, last->topic, last->partition, last->offset + 1));
}

static const work_t WORKS[] = {
    {"nothing", .for_record = skip_record},
    {"value", .for_record = value},
    {"parse", .for_record = parse},
    {"compute", .for_record = compute},
    {"wait", .for_record = wait_10_ms},
    {"mix", .for_record = mix},
    {"fail", .for_record = fail_one_in_50},
    {"reject", .for_record = reject_one_in_50},
    {"commit-async", .for_record = commit_async},
    {"commit-record", .for_record = commit_record},
    {"pause-resume", .for_record = pause_and_resume},
    {"paused", .for_record = paused},
    {"subscription", .for_record = subscription},
    {"assignment", .for_record = assignment},
    {"position", .for_record = position},
    {"group-metadata", .for_record = group_metadata},
    {"state", .for_record = state},
    {"health", .for_record = health},
    {"stats", .for_record = stats},
    {"metrics", .for_record = metrics},
    {"committed", .for_record = committed},
    {"lag", .for_record = lag},
    {"begin-offsets", .for_record = begin_offsets},
    {"end-offsets", .for_record = end_offsets},
    {"partitions-for", .for_record = partitions_for},
    {"describe-group", .for_record = describe_group},
    {"fields", .for_record = fields},
    {"details", .for_record = details},
    {"dead-letter", .for_record = dead_letter},
    {"detach", .for_record = detach},
    {"is-network-error", .for_record = is_network_error},
    {"nothing", .for_batch = skip_batch},
    {"records", .for_batch = read_records},
    {"parse-records", .for_batch = parse_records},
    {"index", .for_batch = read_records},
    {"slice", .for_batch = slice},
    {"by-partition", .for_batch = by_partition},
    {"owned", .for_batch = owned},
    {"next-offsets", .for_batch = next_offsets},
    {"batch-metadata", .for_batch = batch_metadata},
    {"commit-batch", .for_batch = commit_batch},
    {"commit-finished", .for_batch = commit_finished},
    {"commit-offsets", .for_batch = commit_offsets},
    {"nack", .for_batch = nack},
    {"seek", .for_batch = seek},
};

const work_t *find_work(const char *name, bool takes_batches) {
  for (size_t i = 0; i < sizeof WORKS / sizeof *WORKS; i++) {
    if (strcmp(WORKS[i].name, name) == 0 && takes_batches == (WORKS[i].for_batch != nullptr)) return &WORKS[i];
  }
  fail("this way to consume has no such work");
}
