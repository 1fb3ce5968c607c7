/*
 * Consumes a topic, and serves /metrics, /livez and /readyz on a loopback port, until SIGINT or SIGTERM. Port 0 selects
 * a free port.
 *
 *     cc metrics.c -pthread $(pkg-config --cflags --libs cursus-consumer) -o metrics
 *     ./metrics 127.0.0.1:9000 orders billing 9464
 */

#include <arpa/inet.h>
#include <netinet/in.h>
#include <poll.h>
#include <pthread.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/time.h>
#include <unistd.h>

#include <cursus_consumer.h>

static cursus_consumer_t *consumer;

static void stop(int number) {
  (void)number;
  cursus_consumer_stop(consumer, 10000);
}

/* Prints and frees an error. Returns true if there was one. */
static bool failed(cursus_error_t *error) {
  if (!error) return false;
  fprintf(stderr, "%s: %s\n", cursus_error_name(error), cursus_error_message(error));
  cursus_error_free(error);
  return true;
}

static bool write_all(int client, const char *text) {
  for (size_t sent = 0, length = strlen(text); sent < length;) {
    ssize_t count = write(client, text + sent, length - sent);
    if (count <= 0) return false;
    sent += (size_t)count;
  }
  return true;
}

static void respond(int client, const char *status, const char *body) {
  char head[200];
  snprintf(head, sizeof head, "HTTP/1.0 %s\r\nContent-Type: text/plain; version=0.0.4\r\nContent-Length: %zu\r\n\r\n",
           status, strlen(body));
  if (write_all(client, head)) write_all(client, body);
}

static void serve_metrics(int client) {
  cursus_metrics_t *metrics;
  if (failed(cursus_metrics_collect(&consumer, 1, &metrics))) return;
  respond(client, "200 OK", cursus_metrics_text(metrics));
  cursus_metrics_free(metrics);
}

static void serve_health(int client, bool (*passes)(const cursus_health_t *)) {
  cursus_health_t *health;
  if (failed(cursus_consumer_health(consumer, &health))) return;
  if (passes(health)) {
    respond(client, "200 OK", "ok");
  } else {
    respond(client, "503 Service Unavailable", cursus_health_reason(health));
  }
  cursus_health_free(health);
}

static void serve_request(int client) {
  const struct timeval timeout = {.tv_sec = 1};
  setsockopt(client, SOL_SOCKET, SO_RCVTIMEO, &timeout, sizeof timeout);
  setsockopt(client, SOL_SOCKET, SO_SNDTIMEO, &timeout, sizeof timeout);
  char request[8192] = "", path[32] = "";
  for (size_t length = 0; !strstr(request, "\r\n\r\n");) {
    ssize_t count = read(client, request + length, sizeof request - 1 - length);
    if (count <= 0) return;
    length += (size_t)count;
  }
  sscanf(request, "GET %31[^ ?]", path);
  if (strcmp(path, "/metrics") == 0) {
    serve_metrics(client);
  } else if (strcmp(path, "/livez") == 0) {
    serve_health(client, cursus_health_live);
  } else if (strcmp(path, "/readyz") == 0) {
    serve_health(client, cursus_health_ready);
  } else {
    respond(client, "404 Not Found", "use /metrics, /livez or /readyz");
  }
}

/* Runs on its own thread, so that it can report a stuck poll loop. Ends when the consumer is closed. */
static void *serve(void *listener) {
  struct pollfd incoming = {.fd = *(int *)listener, .events = POLLIN};
  while (cursus_consumer_state(consumer) != CURSUS_STATE_CLOSED) {
    int client = poll(&incoming, 1, 200) > 0 ? accept(incoming.fd, NULL, NULL) : -1;
    if (client < 0) continue;
    serve_request(client);
    close(client);
  }
  return NULL;
}

/* Returns a listening socket, or -1. */
static int listen_on(uint16_t port) {
  struct sockaddr_in address = {.sin_family = AF_INET, .sin_port = htons(port)};
  address.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
  socklen_t size = sizeof address;
  const int listener = socket(AF_INET, SOCK_STREAM, 0), on = 1;
  if (listener < 0 || setsockopt(listener, SOL_SOCKET, SO_REUSEADDR, &on, sizeof on) ||
      bind(listener, (struct sockaddr *)&address, size) || listen(listener, 16) ||
      getsockname(listener, (struct sockaddr *)&address, &size)) {
    perror("cannot listen on the port");
    return -1;
  }
  printf("listening on http://127.0.0.1:%d\n", ntohs(address.sin_port));
  fflush(stdout);
  return listener;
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
  char *end = NULL;
  const long port = count == 5 ? strtol(arguments[4], &end, 10) : -1;
  if (port < 0 || port > 65535 || end == arguments[4] || *end) {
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

  signal(SIGPIPE, SIG_IGN);
  signal(SIGINT, stop);
  signal(SIGTERM, stop);
  int listener = listen_on((uint16_t)port);
  pthread_t server;
  const bool is_serving = listener >= 0 && pthread_create(&server, NULL, serve, &listener) == 0;
  bool ok = is_serving && consume();
  signal(SIGINT, SIG_DFL);
  signal(SIGTERM, SIG_DFL);
  ok = !failed(cursus_consumer_close(consumer, 10000)) && ok;
  if (is_serving) pthread_join(server, NULL);
  cursus_consumer_free(consumer);
  return ok ? 0 : 1;
}
