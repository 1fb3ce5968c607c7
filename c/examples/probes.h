/*
 * Serves a consumer's /metrics, /livez and /readyz on the address in the variable HTTP_HOST, or else on 127.0.0.1. The
 * C and C++ examples share it.
 */

#pragma once

#include <pthread.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#ifdef _WIN32
#include <ws2tcpip.h>
#define poll_sockets WSAPoll
#define close_socket closesocket
#else
#include <arpa/inet.h>
#include <netinet/in.h>
#include <poll.h>
#include <sys/socket.h>
#include <sys/time.h>
#include <unistd.h>
#define poll_sockets poll
#define close_socket close
#endif

#include <cursus_consumer.h>

struct probes {
  cursus_consumer_t *consumer;
  int listener;
  pthread_t thread;
};

/* Prints and frees an error. Returns true if there was one. */
static bool failed(cursus_error_t *error) {
  if (!error) return false;
  fprintf(stderr, "%s: %s\n", cursus_error_name(error), cursus_error_message(error));
  cursus_error_free(error);
  return true;
}

static bool write_all(int client, const char *text) {
  for (size_t sent = 0, length = strlen(text); sent < length;) {
    ssize_t count = send(client, text + sent, length - sent, 0);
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

static void serve_metrics(cursus_consumer_t *consumer, int client) {
  cursus_metrics_t *metrics;
  if (failed(cursus_metrics_collect(&consumer, 1, &metrics))) return;
  respond(client, "200 OK", cursus_metrics_text(metrics));
  cursus_metrics_free(metrics);
}

static void serve_health(cursus_consumer_t *consumer, int client, bool (*passes)(const cursus_health_t *)) {
  cursus_health_t *health;
  if (failed(cursus_consumer_health(consumer, &health))) return;
  if (passes(health)) {
    respond(client, "200 OK", "ok");
  } else {
    respond(client, "503 Service Unavailable", cursus_health_reason(health));
  }
  cursus_health_free(health);
}

static void serve_request(cursus_consumer_t *consumer, int client) {
#ifdef _WIN32
  const DWORD timeout = 1000;
#else
  const struct timeval timeout = {1, 0};
#endif
  setsockopt(client, SOL_SOCKET, SO_RCVTIMEO, (const char *)&timeout, sizeof timeout);
  setsockopt(client, SOL_SOCKET, SO_SNDTIMEO, (const char *)&timeout, sizeof timeout);
  char request[8192] = "", path[32] = "";
  for (size_t length = 0; !strstr(request, "\r\n\r\n");) {
    ssize_t count = recv(client, request + length, sizeof request - 1 - length, 0);
    if (count <= 0) return;
    length += (size_t)count;
  }
  sscanf(request, "GET %31[^ ?]", path);
  if (strcmp(path, "/metrics") == 0) {
    serve_metrics(consumer, client);
  } else if (strcmp(path, "/livez") == 0) {
    serve_health(consumer, client, cursus_health_live);
  } else if (strcmp(path, "/readyz") == 0) {
    serve_health(consumer, client, cursus_health_ready);
  } else {
    respond(client, "404 Not Found", "use /metrics, /livez or /readyz");
  }
}

static void *serve(void *argument) {
  const struct probes *server = (const struct probes *)argument;
  struct pollfd incoming = {0, POLLIN, 0};
  incoming.fd = server->listener;
  while (cursus_consumer_state(server->consumer) != CURSUS_STATE_CLOSED) {
    int client = poll_sockets(&incoming, 1, 200) > 0 ? (int)accept(incoming.fd, NULL, NULL) : -1;
    if (client < 0) continue;
    serve_request(server->consumer, client);
    close_socket(client);
  }
  return NULL;
}

/* Returns a listening socket, or -1. */
static int listen_on(uint16_t port) {
  struct sockaddr_in address;
  memset(&address, 0, sizeof address);
  address.sin_family = AF_INET;
  address.sin_port = htons(port);
  const char *host = getenv("HTTP_HOST");
  if (!host || !*host) host = "127.0.0.1";
  if (inet_pton(AF_INET, host, &address.sin_addr) != 1) {
    fprintf(stderr, "HTTP_HOST is \"%s\", but must be an IPv4 address such as 0.0.0.0\n", host);
    return -1;
  }
  socklen_t size = sizeof address;
  const int listener = (int)socket(AF_INET, SOCK_STREAM, 0), on = 1;
  if (listener < 0 || setsockopt(listener, SOL_SOCKET, SO_REUSEADDR, (const char *)&on, sizeof on) ||
      bind(listener, (struct sockaddr *)&address, size) || listen(listener, 16) ||
      getsockname(listener, (struct sockaddr *)&address, &size)) {
    perror("cannot listen on the port");
    return -1;
  }
  printf("listening on http://%s:%d\n", host, ntohs(address.sin_port));
  fflush(stdout);
  return listener;
}

/* Starts serving on another thread, which can report a stuck application. Port 0 selects a free port. */
static bool probes_start(struct probes *server, cursus_consumer_t *consumer, const char *port) {
  char *end;
  const long number = strtol(port, &end, 10);
  if (number < 0 || number > 65535 || end == port || *end) {
    fprintf(stderr, "HTTP_PORT is \"%s\", but must be a number from 0 to 65535\n", port);
    return false;
  }
#ifdef _WIN32
  WSADATA winsock;
  WSAStartup(MAKEWORD(2, 2), &winsock);
#else
  signal(SIGPIPE, SIG_IGN);
#endif
  server->consumer = consumer;
  server->listener = listen_on((uint16_t)number);
  return server->listener >= 0 && pthread_create(&server->thread, NULL, serve, server) == 0;
}

/* Waits for the server, which ends once the consumer is closed. */
static void probes_join(struct probes *server) {
  pthread_join(server->thread, NULL);
  close_socket(server->listener);
}
