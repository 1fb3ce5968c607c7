// A client for the servers that tests start on loopback ports.

#pragma once

#include <arpa/inet.h>
#include <netinet/in.h>
#include <sys/socket.h>
#include <unistd.h>

#include "test.hpp"

/** Connects to a loopback port and returns the server's response. */
inline std::string response_to(std::uint16_t port, const std::string &request = "") {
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

inline std::string http_get(std::uint16_t port, const std::string &path) {
  return response_to(port, "GET " + path + " HTTP/1.0\r\nHost: 127.0.0.1\r\n\r\n");
}
