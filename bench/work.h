/* What poll.c and work.c share. */

#pragma once

#include <cursus_consumer.h>

/* A wait of this many milliseconds fails the benchmark. */
#define TIMEOUT 10000

/* What a reader does with each record or with each batch. `call` is NULL outside a handler. */
typedef struct {
  const char *name;
  bool (*for_record)(const cursus_record_t *record, cursus_call_t *call);
  void (*for_batch)(const cursus_batch_t *batch);
} work_t;

extern cursus_consumer_t *consumer;
/* The loop in progress, if there is one. */
extern cursus_iteration_t *iteration;

/* Exits if there is no such work. */
const work_t *find_work(const char *name, bool takes_batches);

_Noreturn void fail(const char *message);

static inline void check(cursus_error_t *error) {
  if (error) fail(cursus_error_message(error));
}
