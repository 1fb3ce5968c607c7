// The compiler must warn of exactly the marked lines, which ignore a result.

#include <cursus_consumer.h>
#include <cursus_embedded.h>

void mistakes(cursus_settings_t *settings, cursus_consumer_t *consumer, cursus_batch_t *batch,
              cursus_embedded_t *cluster) {
  cursus_settings_set(settings, "use_tls", "true");  // warning
  cursus_consumer_commit(consumer, batch, 1000);     // warning
  cursus_consumer_ack(consumer, batch, 0);           // warning
  cursus_consumer_close(consumer, 1000);             // warning
  cursus_batch_copy(batch);                          // warning
  cursus_embedded_create_topic(cluster, "t", 1);     // warning
}

bool commits_a_failed_record(cursus_call_t *call) {
  cursus_call_fail(call, "failed");                  // warning
  cursus_call_fail_unavailable(call, -1, "failed");  // warning
  cursus_call_retry_after(call, 1000, "failed");     // warning
  return true;
}

bool correct(cursus_settings_t *settings, cursus_consumer_t *consumer, cursus_batch_t *batch, cursus_call_t *call) {
  cursus_settings_set_tls(settings, true);
  size_t count;
  cursus_batch_records(batch, &count);
  uint32_t version = 1;
  cursus_record_schema_version(batch, 0, &version);
  cursus_call_wait_for_cancellation(call, 1000);
  cursus_call_add_output(call, "value", 5);
  cursus_output_set_key(cursus_call_add_output(call, "value", 5), nullptr, 0);
  cursus_consumer_stop(consumer, 1000);
  cursus_error_free(cursus_consumer_close(consumer, 1000));
  (void)cursus_call_fail_permanently(call, "failed");
  return cursus_call_fail_with(call, "failed", nullptr, nullptr);
}
