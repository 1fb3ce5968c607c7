/*
 * Runs a service's handler over the dead letters that its group wrote, and exits with status 0 once they are all done.
 * The brokers and the credentials come from the service's environment.
 *
 *     cc redrive.c $(pkg-config --cflags --libs cursus-consumer) -o redrive
 *     CURSUS_CONSUMER_BROKERS=127.0.0.1:9000 ./redrive orders.failed billing orders.failed-again
 */

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include <cursus_consumer.h>

static cursus_consumer_t *letters;
/* Only the main thread runs the handler. */
static uint64_t matched, skipped;

/* Prints and frees an error. Returns false if there is none. */
static bool failed(cursus_error_t *error) {
  if (!error) return false;
  fprintf(stderr, "%s\n", cursus_error_message(error));
  cursus_error_free(error);
  return true;
}

/* The service's own handler. */
static bool process(const cursus_record_t *record, cursus_call_t *call) {
  if (record->value.length == 0) {
    cursus_call_set_location(call, __FILE__, __LINE__, __func__);
    return cursus_call_fail_permanently(call, "the order is empty");
  }
  cursus_batch_t *records;
  if (failed(cursus_call_batch(call, &records))) return false;
  cursus_bytes_t metadata = {(const uint8_t *)"", 0};
  cursus_record_metadata(records, 0, &metadata);
  const int written = printf("%s-%" PRIu32 "@%" PRIu64 " %.*s\n", record->topic, record->partition, record->offset,
                             (int)metadata.length, (const char *)metadata.data);
  cursus_batch_free(records);
  if (written < 0 || fflush(stdout)) return cursus_call_fail_unavailable(call, -1, "cannot write to standard output");
  return true;
}

static bool redrive(const cursus_record_t *record, cursus_call_t *call, void *group) {
  (void)record;
  cursus_batch_t *records;
  if (failed(cursus_call_batch(call, &records))) return false;
  cursus_dead_letter_t *letter = cursus_record_any_dead_letter(records, 0);
  const char *writer = cursus_dead_letter_group(letter);
  bool ok = true;
  if (writer && strcmp(writer, group) == 0) {
    matched++;
    cursus_error_t *incomplete = cursus_dead_letter_check(letter);
    if (incomplete) {
      ok = cursus_call_fail_permanently(call, cursus_error_message(incomplete));
    } else {
      /* cursus_call_redrive also gives the handler the original's optional fields. */
      ok = process(cursus_call_redrive(call, cursus_dead_letter_original(letter)), call);
    }
    cursus_error_free(incomplete);
  } else {
    skipped++;
  }
  cursus_dead_letter_free(letter);
  cursus_batch_free(records);
  return ok;
}

static cursus_error_t *open_letters(const char *topic, const char *group, const char *next_topic) {
  char own_group[512];
  snprintf(own_group, sizeof own_group, "%s-redrive", group);
  const char *const overrides[][2] = {
      {"topic", topic},
      {"group_id", own_group},
      {"dead_letter_topic", next_topic},
      {"auto_offset_reset", "earliest"},
      {"require_existing_group", "false"},
      {"stop_at_end", "true"},
      /* Any share of the letters may still be bad, so retry none, and lift the service's limits. */
      {"max_retries", "0"},
      {"max_failures_per_minute", "1000000"},
      {"max_consecutive_failures", "0"},
      {"assume_outage_for_ms", "0"},
  };
  cursus_settings_t *settings = cursus_settings_new();
  cursus_error_t *error = cursus_settings_load_environment(settings);
  for (size_t i = 0; !error && i < sizeof overrides / sizeof *overrides; i++) {
    error = cursus_settings_set(settings, overrides[i][0], overrides[i][1]);
  }
  if (!error) error = cursus_consumer_new(settings, &letters);
  cursus_settings_free(settings);
  return error;
}

int main(int count, char **arguments) {
  if (count != 4) {
    fprintf(stderr, "usage: %s DEAD_LETTER_TOPIC GROUP NEXT_DEAD_LETTER_TOPIC\n", arguments[0]);
    return 2;
  }
  if (failed(open_letters(arguments[1], arguments[2], arguments[3]))) return 1;
  bool ok = !failed(cursus_consumer_stop_on_signals(letters, 10000));
  cursus_run_t *run = nullptr;
  ok = ok && !failed(cursus_run_new(letters, nullptr, redrive, nullptr, arguments[2], &run)) &&
       !failed(cursus_run_work(run));
  cursus_run_free(run);
  ok = !failed(cursus_consumer_close(letters, 10000)) && ok;

  cursus_stats_t *stats;
  if (!failed(cursus_consumer_stats(letters, &stats))) {
    fprintf(stderr, "skipped: %" PRIu64 ", failed again: %" PRIu64 "\n", skipped, cursus_stats_dead_letters(stats));
  }
  cursus_stats_free(stats);
  const bool is_complete = cursus_consumer_reached_end(letters);
  if (!is_complete) fputs("stopped before the end\n", stderr);
  if (is_complete && skipped && !matched) {
    fprintf(stderr, "every letter was skipped: check that %s is the service's group\n", arguments[2]);
    ok = false;
  }
  cursus_consumer_free(letters);
  return ok && is_complete ? 0 : 1;
}
