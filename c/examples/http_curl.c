/*
 * Posts each record to SERVICE_URL with libcurl, and waits out the server's outages.
 * CURSUS_CONSUMER_* variables override its settings. worker.c adds threads and monitoring.
 *
 *     cc http_curl.c $(pkg-config --cflags --libs cursus-consumer libcurl) -o http_curl && ./http_curl
 */

#include <stdio.h>
#include <stdlib.h>

#include <curl/curl.h>
#include <cursus_consumer.h>

static bool is_outage(CURLcode code) {
  switch (code) {
    case CURLE_COULDNT_RESOLVE_PROXY:
    case CURLE_COULDNT_RESOLVE_HOST:
    case CURLE_COULDNT_CONNECT:
    case CURLE_SSL_CONNECT_ERROR:
    case CURLE_PEER_FAILED_VERIFICATION:
    case CURLE_OPERATION_TIMEDOUT:
    case CURLE_SEND_ERROR:
    case CURLE_RECV_ERROR:
    case CURLE_GOT_NOTHING:
    case CURLE_PARTIAL_FILE:
    case CURLE_HTTP2:
    case CURLE_HTTP2_STREAM: return true;
    default: return false;
  }
}

static size_t discard(char *data, size_t size, size_t count, void *user_data) {
  (void)data;
  (void)user_data;
  return size * count;
}

/* With several threads, give each its own libcurl handle. */
static bool post(const cursus_record_t *record, cursus_call_t *call, void *curl) {
  curl_easy_setopt(curl, CURLOPT_POSTFIELDSIZE_LARGE, (curl_off_t)record->value.length);
  curl_easy_setopt(curl, CURLOPT_POSTFIELDS, (const char *)record->value.data);
  const CURLcode code = curl_easy_perform(curl);
  if (is_outage(code)) return cursus_call_fail_unavailable(call, -1, curl_easy_strerror(code));
  if (code != CURLE_OK) return cursus_call_fail(call, curl_easy_strerror(code));

  long status = 0;
  curl_easy_getinfo(curl, CURLINFO_RESPONSE_CODE, &status);
  /* A redirect is a failure. With CURLOPT_FOLLOWLOCATION, libcurl would repeat the POST as a GET. */
  if (status >= 200 && status < 300) return true;
  char cause[32];
  snprintf(cause, sizeof cause, "HTTP %ld", status);
  if (status == 429 || status == 502 || status == 503 || status == 504 || status == 529) {
    curl_off_t seconds = 0;
    curl_easy_getinfo(curl, CURLINFO_RETRY_AFTER, &seconds);
    return cursus_call_fail_unavailable(call, seconds > 0 ? seconds * 1000 : -1, cause);
  }
  if (status == 400 || status == 422) return cursus_call_fail_permanently(call, cause);
  return cursus_call_fail(call, cause);
}

static cursus_error_t *new_consumer(cursus_consumer_t **consumer) {
  const char *const defaults[][2] = {{"brokers", "127.0.0.1:9000"},
                                     {"topic", "orders"},
                                     {"group_id", "shipping"},
                                     {"dead_letter_topic", "orders.failed"}};
  cursus_settings_t *settings = cursus_settings_new();
  cursus_error_t *error = nullptr;
  for (size_t i = 0; !error && i < sizeof defaults / sizeof *defaults; i++) {
    error = cursus_settings_set(settings, defaults[i][0], defaults[i][1]);
  }
  if (!error) error = cursus_settings_load_environment(settings);
  if (!error) error = cursus_consumer_new(settings, consumer);
  cursus_settings_free(settings);
  return error;
}

int main(void) {
  const char *url = getenv("SERVICE_URL");
  CURL *curl = curl_global_init(CURL_GLOBAL_DEFAULT) == CURLE_OK ? curl_easy_init() : nullptr;
  if (!curl) {
    fprintf(stderr, "cannot initialise libcurl\n");
    return 1;
  }
  curl_easy_setopt(curl, CURLOPT_URL, url ? url : "http://127.0.0.1:8080/orders");
  struct curl_slist *headers = curl_slist_append(nullptr, "Content-Type: application/json");
  curl_easy_setopt(curl, CURLOPT_HTTPHEADER, headers);
  curl_easy_setopt(curl, CURLOPT_WRITEFUNCTION, discard);
  curl_easy_setopt(curl, CURLOPT_NOSIGNAL, 1L);
  /* A silent server then counts as an outage. */
  curl_easy_setopt(curl, CURLOPT_TIMEOUT, 10L);

  cursus_consumer_t *consumer = nullptr;
  cursus_run_t *run = nullptr;
  cursus_error_t *error = new_consumer(&consumer);
  if (!error) error = cursus_consumer_stop_on_signals(consumer, 10000);
  if (!error) error = cursus_run_new(consumer, nullptr, post, nullptr, curl, &run);
  if (!error) error = cursus_run_work(run);
  cursus_run_free(run);

  const int status = error ? 1 : 0;
  if (error) fprintf(stderr, "%s\n", cursus_error_message(error));
  cursus_error_free(error);
  cursus_error_free(cursus_consumer_close(consumer, 10000));
  cursus_consumer_free(consumer);
  curl_easy_cleanup(curl);
  curl_slist_free_all(headers);
  curl_global_cleanup();
  return status;
}
