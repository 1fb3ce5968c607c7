// Runs an example against a cluster with 100 records. It must read them all, exit cleanly on SIGTERM, and commit the
// records that it finished. An example that is given the dead-letter topic "dead" must send the empty record there.

#include <arpa/inet.h>
#include <netinet/in.h>
#include <signal.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <unistd.h>

#include "../test.hpp"

/** Connects to a loopback port and returns the server's response. */
static std::string request_status(std::uint16_t port, const std::string &request = "") {
  sockaddr_in address{};
  address.sin_family = AF_INET;
  address.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
  address.sin_port = htons(port);
  const int socket = ::socket(AF_INET, SOCK_STREAM, 0);
  CHECK(connect(socket, reinterpret_cast<sockaddr *>(&address), sizeof address) == 0);
  CHECK(request.empty() || write(socket, request.data(), request.size()) > 0);
  std::string response;
  char part[4096];
  for (ssize_t length; (length = read(socket, part, sizeof part)) > 0;) response.append(part, length);
  close(socket);
  return response;
}

/** Waits until the response to an HTTP request contains the text. */
static void await_response(std::uint16_t port, const std::string &path, const char *text) {
  while (request_status(port, "GET " + path + " HTTP/1.0\r\n\r\n").find(text) == std::string::npos) usleep(10000);
}

static void produce_empty_record(const cluster &cluster) {
  cursus_embedded_writer_t *writer = nullptr;
  cursus::check(cursus_embedded_writer_new(cluster.brokers(), "writer", 20'000, &writer));
  cursus::check(cursus_embedded_writer_send(writer, "t", 0, nullptr, 0, nullptr, 0));
  cursus_embedded_writer_free(writer);
}

int main(int count, char **arguments) {
  cluster cluster(2);
  const bool has_dead_letters = count == 4;
  if (has_dead_letters) {
    cursus::check(cursus_embedded_create_topic(cluster, "dead", 1));
    produce_empty_record(cluster);
  }
  cluster.fill(has_dead_letters ? 99 : 100);
  int output[2];
  CHECK(pipe(output) == 0);
  const std::string brokers = cluster.brokers();
  const pid_t example = fork();
  if (example == 0) {
    dup2(output[1], STDOUT_FILENO);
    execl(arguments[1], arguments[1], brokers.c_str(), "t", "g", arguments[2],
          has_dead_letters ? arguments[3] : nullptr, nullptr);
    _exit(127);
  }
  close(output[1]);
  FILE *response = fdopen(output[0], "r");
  char line[200];
  std::size_t seen = 0;
  std::uint16_t port = 0;
  while (seen < 100 && std::fgets(line, sizeof line, response)) {
    if (std::sscanf(line, "listening on http://127.0.0.1:%hu", &port) == 1) {
      await_response(port, "/metrics", "messages_received_total{consumer=\"0\",group=\"g\",topic=\"t\"} 100\n");
      if (has_dead_letters) {
        await_response(port, "/metrics", "dead_letters_total{consumer=\"0\",group=\"g\",topic=\"t\"} 1\n");
        await_response(port, "/metrics", "duration_seconds_count{consumer=\"0\",group=\"g\",topic=\"t\"} 100\n");
      }
      await_response(port, "/livez", "200 OK");
      await_response(port, "/readyz", "200 OK");
      await_response(port, "/", "404 Not Found");
      seen = 100;
      break;
    }
    if (std::sscanf(line, "listening on 127.0.0.1:%hu", &port) != 1) {
      seen++;
      continue;
    }
    while (request_status(port) != "100 records\n") usleep(1000);
    seen = 100;
  }
  EQUAL(seen, 100u);
  int status = -1;
  // A wrapper may forward a signal that the example has already received.
  for (; waitpid(example, &status, WNOHANG) == 0; usleep(20000)) kill(example, SIGTERM);
  CHECK(WIFEXITED(status) && WEXITSTATUS(status) == 0);
  cursus::consumer next(cluster.settings());
  const auto committed = next.committed(0, time_limit).value_or(0) + next.committed(1, time_limit).value_or(0);
  EQUAL(committed, 100u);
  if (has_dead_letters) {
    cursus::consumer dead(cluster.settings("other").set("topic", "dead"));
    CONTAINS(std::string(polled(dead).details(0).metadata.value_or("")), "the order is empty");
  }
  return 0;
}
