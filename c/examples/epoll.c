/*
 * A single-threaded epoll loop that consumes records and reports their count to each TCP client. SIGINT or SIGTERM
 * stops it.
 *
 *     cc epoll.c $(pkg-config --cflags --libs cursus-consumer) -o epoll && ./epoll 127.0.0.1:9000 orders billing
 *
 * epoll is specific to Linux. The consumer's file descriptor works the same way with poll or kqueue.
 */

#define _POSIX_C_SOURCE 200809L

#include <arpa/inet.h>
#include <netinet/in.h>
#include <stdio.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/socket.h>
#include <unistd.h>

#include <cursus_consumer.h>

/* Prints and frees an error. Returns true if there was one. */
static bool failed(cursus_error_t *error) {
  if (!error) return false;
  fprintf(stderr, "%s: %s\n", cursus_error_name(error), cursus_error_message(error));
  cursus_error_free(error);
  return true;
}

static void watch(int epoll, int fd) {
  struct epoll_event event;
  memset(&event, 0, sizeof event);
  event.events = EPOLLIN;
  event.data.fd = fd;
  epoll_ctl(epoll, EPOLL_CTL_ADD, fd, &event);
}

/* Listens on a free loopback port and prints its address. */
static int serve(void) {
  int server = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
  struct sockaddr_in address;
  socklen_t length = sizeof address;
  memset(&address, 0, sizeof address);
  address.sin_family = AF_INET;
  address.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
  bind(server, (struct sockaddr *)&address, sizeof address);
  listen(server, 16);
  getsockname(server, (struct sockaddr *)&address, &length);
  printf("listening on 127.0.0.1:%d\n", ntohs(address.sin_port));
  fflush(stdout);
  return server;
}

/* Polls without blocking and counts the records. Returns false after a stop or a non-retryable error. */
static bool consume(cursus_consumer_t *consumer, size_t *seen) {
  cursus_batch_t *batch;
  cursus_error_t *error = cursus_consumer_poll(consumer, 0, &batch);
  if (cursus_error_code(error) == CURSUS_ERR_CLOSED) {
    cursus_error_free(error);
    return false;
  }
  bool retry = !error || cursus_error_is_retryable(error);
  if (failed(error)) return retry;
  /* Process the records here. Unlike a commit, the acknowledgement does not block the loop. */
  *seen += cursus_batch_count(batch);
  error = cursus_consumer_ack_batch(consumer, batch);
  cursus_batch_free(batch);
  return !failed(error);
}

int main(int count, char **arguments) {
  if (count != 4) {
    fprintf(stderr, "usage: %s HOST:PORT[,HOST:PORT] TOPIC GROUP\n", arguments[0]);
    return 2;
  }
  int server = serve(), epoll = epoll_create1(EPOLL_CLOEXEC);
  cursus_settings_t *settings = cursus_settings_new();
  cursus_settings_set_brokers(settings, arguments[1]);
  cursus_settings_set_topic(settings, arguments[2]);
  cursus_settings_set_group_id(settings, arguments[3]);
  cursus_consumer_t *consumer;
  cursus_error_t *error = cursus_consumer_new(settings, &consumer);
  cursus_settings_free(settings);
  int records;
  if (failed(error) || failed(cursus_consumer_event_fd(consumer, &records))) return 1;
  if (failed(cursus_consumer_stop_on_signals(consumer, 10000))) return 1;
  watch(epoll, server);
  watch(epoll, records);

  size_t seen = 0;
  bool running = true;
  while (running) {
    struct epoll_event event;
    if (epoll_wait(epoll, &event, 1, -1) != 1) continue;
    if (event.data.fd == records) {
      running = consume(consumer, &seen);
    } else {
      int client = accept(server, nullptr, nullptr);
      if (client >= 0) {
        dprintf(client, "%zu records\n", seen);
        close(client);
      }
    }
  }
  bool ok = !failed(cursus_consumer_close(consumer, 10000));
  cursus_consumer_free(consumer);
  return ok ? 0 : 1;
}
