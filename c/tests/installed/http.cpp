// Runs an HTTP recipe against a server that is down, and then fails in other ways. It must give up only the bad record and
// those that the server redirects.

#include <signal.h>
#include <sys/wait.h>

#include "../http.hpp"
#include "launch.hpp"

/** A port that refuses connections until `listen` is called. */
class server {
public:
  server() {
    sockaddr_in address{};
    address.sin_family = AF_INET;
    address.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
    socklen_t size = sizeof address;
    CHECK(bind(socket_, reinterpret_cast<sockaddr *>(&address), size) == 0);
    CHECK(getsockname(socket_, reinterpret_cast<sockaddr *>(&address), &size) == 0);
    port = shown(ntohs(address.sin_port));
  }

  void listen() { CHECK(::listen(socket_, 8) == 0); }

  /** Reads a request, which must have this body. Then writes the reply, and closes or resets the connection. */
  void answer(const std::string &body, const std::string &reply) {
    const int client = accept(socket_, nullptr, nullptr);
    std::string request;
    while (request.find("\r\n\r\n" + body) == std::string::npos) {
      char part[4096];
      const ssize_t length = read(client, part, sizeof part);
      if (length <= 0) fail(__FILE__, __LINE__, "expected the body " + body + " in " + request);
      request.append(part, length);
    }
    const linger at_once{1, 0};
    if (reply == "reset") {
      CHECK(setsockopt(client, SOL_SOCKET, SO_LINGER, &at_once, sizeof at_once) == 0);
    } else {
      CHECK(write(client, reply.data(), reply.size()) >= 0);
    }
    close(client);
  }

  std::string port;

private:
  int socket_ = socket(AF_INET, SOCK_STREAM, 0);
};

static std::string reply(int status, const std::string &headers = "Content-Length: 0\r\n") {
  return "HTTP/1.1 " + shown(status) + " Status\r\nConnection: close\r\n" + headers + "\r\n";
}

static pid_t recipe = 0;

/** A failed check exits, and must not leave the recipe waiting for its server. */
static void kill_recipe() {
  if (recipe > 0) kill(recipe, SIGKILL);
}

int main(int, char **arguments) {
  cluster cluster(1);
  cursus::check(cursus_embedded_create_topic(cluster, "dead", 1));
  for (const std::string value : {"first", "bad", "301", "302", "303", "last"}) {
    const cursus_embedded_record_t record{nullptr, 0, reinterpret_cast<const uint8_t *>(value.data()), value.size()};
    cursus::check(cursus_embedded_produce(cluster, "t", 0, &record, 1, nullptr));
  }

  server server;
  setenv("SERVICE_URL", ("http://127.0.0.1:" + server.port + "/orders").c_str(), 1);
  setenv("SERVICE_HOST", "127.0.0.1", 1);
  setenv("SERVICE_PORT", server.port.c_str(), 1);
  setenv("no_proxy", "127.0.0.1", 1);
  setenv("CURSUS_CONSUMER_STOP_AT_END", "true", 1);
  setenv("CURSUS_CONSUMER_HANDLER_RETRY_BACKOFF_MS", "10", 1);
  setenv("CURSUS_CONSUMER_HANDLER_MAX_RETRY_BACKOFF_MS", "10", 1);
  // Without retries, any error that the recipe does not report as an outage gives up its record.
  setenv("CURSUS_CONSUMER_MAX_RETRIES", "0", 1);
  int log[2];
  CHECK(pipe(log) == 0);
  const std::string brokers = cluster.brokers();
  recipe = fork();
  if (recipe == 0) {
    dup2(log[1], STDERR_FILENO);
    exec_example(arguments[1], brokers);
  }
  close(log[1]);
  std::atexit(kill_recipe);

  // The first warning shows that connections have been refused.
  char warning[1000];
  CHECK(std::fgets(warning, sizeof warning, fdopen(log[0], "r")));
  CONTAINS(warning, "offset 0 of t-0");
  server.listen();
  const std::string outages[] = {
      "",         "reset",   reply(200, "Content-Length: 9\r\n"), reply(429, "Content-Length: 0\r\nRetry-After: 1\r\n"),
      reply(503), reply(529)};
  for (const std::string &outage : outages) server.answer("first", outage);
  server.answer("first", reply(200));
  server.answer("bad", reply(422));
  // A client that followed a redirect would send a GET without a body, which fails the next answer.
  for (const int redirect : {301, 302, 303}) {
    server.answer(shown(redirect), reply(redirect, "Content-Length: 0\r\nLocation: /moved\r\n"));
  }
  server.answer("last", reply(204, ""));

  int status = -1;
  CHECK(waitpid(recipe, &status, 0) == recipe);
  recipe = 0;
  EQUAL(status, 0);
  EQUAL(cluster.committed(), 6u);
  cursus::consumer dead(cluster.settings("reader").set("topic", "dead").set("stop_at_end", "true"));
  std::string letters;
  auto records = dead.records();
  for (const auto &letter : records) {
    letters += letter.value();
    records.ack();
  }
  EQUAL(letters, "bad301302303");
  return 0;
}
