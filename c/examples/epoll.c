/* One thread for everything: records come in between connections, whom it tells how many there were. SIGINT and SIGTERM end it.
 *
 *     cc epoll.c $(pkg-config --cflags --libs cursus-consumer) -o epoll && ./epoll 127.0.0.1:9000 orders billing
 *
 * epoll is Linux's; elsewhere the consumer's file descriptor goes to poll or kqueue in the same way.
 */

#define _POSIX_C_SOURCE 200809L

#include <arpa/inet.h>
#include <netinet/in.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/signalfd.h>
#include <sys/socket.h>
#include <unistd.h>

#include <cursus_consumer.h>

/* Says what went wrong, and whether something did. */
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

/* A server on a free port of this machine, which it prints. */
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
  printf("ask 127.0.0.1:%d\n", ntohs(address.sin_port));
  fflush(stdout);
  return server;
}

/* SIGINT and SIGTERM as something to wait for. Before the consumer is made: its threads inherit what is blocked. */
static int signals(void) {
  sigset_t set;
  sigemptyset(&set);
  sigaddset(&set, SIGINT);
  sigaddset(&set, SIGTERM);
  sigprocmask(SIG_BLOCK, &set, NULL);
  return signalfd(-1, &set, SFD_CLOEXEC);
}

/* Takes what there is, without waiting, and counts it. Returns whether to go on. */
static bool take(cursus_consumer_t *consumer, size_t *seen) {
  cursus_batch_t *batch;
  cursus_error_t *error = cursus_consumer_poll(consumer, 0, &batch);
  bool go_on = !error || cursus_error_is_retryable(error);
  if (failed(error)) return go_on;
  /* Here they would be worked on. With auto-commit the next poll says that they were. */
  *seen += cursus_batch_count(batch);
  cursus_batch_free(batch);
  return true;
}

int main(int count, char **arguments) {
  if (count != 4) {
    fprintf(stderr, "usage: %s HOST:PORT[,HOST:PORT] TOPIC GROUP\n", arguments[0]);
    return 2;
  }
  int stop = signals(), server = serve(), epoll = epoll_create1(EPOLL_CLOEXEC);
  cursus_settings_t *settings = cursus_settings_new();
  cursus_settings_set_brokers(settings, arguments[1]);
  cursus_settings_set_topic(settings, arguments[2]);
  cursus_settings_set_group_id(settings, arguments[3]);
  cursus_settings_set_commit_mode(settings, "auto");
  cursus_consumer_t *consumer;
  cursus_error_t *error = cursus_consumer_new(settings, &consumer);
  cursus_settings_free(settings);
  int records;
  if (failed(error) || failed(cursus_consumer_event_fd(consumer, &records))) return 1;
  watch(epoll, stop);
  watch(epoll, server);
  watch(epoll, records);

  size_t seen = 0;
  bool going = true;
  while (going) {
    struct epoll_event event;
    if (epoll_wait(epoll, &event, 1, -1) != 1) continue;
    if (event.data.fd == stop) {
      going = false;
    } else if (event.data.fd == records) {
      going = take(consumer, &seen);
    } else {
      int client = accept(server, NULL, NULL);
      if (client >= 0) {
        dprintf(client, "%zu records\n", seen);
        close(client);
      }
    }
  }
  bool well = !failed(cursus_consumer_close(consumer, 10000));
  cursus_consumer_free(consumer);
  return well ? 0 : 1;
}
