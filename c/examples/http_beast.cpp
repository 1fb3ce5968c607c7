// Posts each record to SERVICE_HOST and SERVICE_PORT with Boost.Beast, and waits out the server's outages.
// CURSUS_CONSUMER_* variables override its settings. service.cpp adds monitoring.
//
//     c++ -std=c++23 -pthread http_beast.cpp $(pkg-config --cflags --libs cursus-consumer) -o http_beast

#include <chrono>
#include <cstdlib>
#include <iostream>
#include <optional>
#include <string>

#include <boost/asio/ip/tcp.hpp>
#include <boost/beast/core/flat_buffer.hpp>
#include <boost/beast/core/tcp_stream.hpp>
#include <boost/beast/http/read.hpp>
#include <boost/beast/http/string_body.hpp>
#include <boost/beast/http/write.hpp>
#include <cursus_consumer.hpp>

namespace asio = boost::asio;
namespace beast = boost::beast;
namespace http = beast::http;

static std::string variable(const char *name, const char *fallback) {
  const char *value = std::getenv(name);
  return value ? value : fallback;
}

static const std::string host = variable("SERVICE_HOST", "127.0.0.1");
static const std::string port = variable("SERVICE_PORT", "8080");

// Boost's `system_error` is no `std::system_error`, so the run does not recognise its outages.
static bool is_outage(const std::exception &exception) {
  const auto *error = dynamic_cast<const boost::system::system_error *>(&exception);
  if (!error) return false;
  const beast::error_code code = error->code();
  if (code.category() == boost::system::system_category()) return cursus_is_network_error(code.value());
  const bool is_failed_lookup = code.category() == asio::error::get_netdb_category();
  const bool is_closed =
      code == asio::error::eof || code == http::error::end_of_stream || code == http::error::partial_message;
  return is_failed_lookup || is_closed || code == beast::error::timeout;
}

static http::response<http::string_body> send(const http::request<http::string_body> &request) {
  asio::io_context context;
  const auto addresses = asio::ip::tcp::resolver(context).resolve(host, port);
  beast::tcp_stream stream(context);
  // A silent server then counts as an outage. Beast applies this timeout only to asynchronous operations.
  stream.expires_after(std::chrono::seconds(10));
  beast::error_code result;
  const auto store_result = [&](beast::error_code code, const auto &) { result = code; };
  const auto wait = [&] {
    context.restart();
    context.run();
    if (result) throw boost::system::system_error(result);
  };

  stream.async_connect(addresses, store_result);
  wait();
  http::async_write(stream, request, store_result);
  wait();
  beast::flat_buffer buffer;
  http::response<http::string_body> response;
  http::async_read(stream, buffer, response, store_result);
  wait();
  return response;
}

static std::optional<cursus::timeout> retry_after(const http::response<http::string_body> &response) {
  const int seconds = std::atoi(std::string(response[http::field::retry_after]).c_str());
  if (seconds <= 0) return std::nullopt;
  return std::chrono::seconds(seconds);
}

static void post(const cursus::record &record) {
  http::request<http::string_body> request(http::verb::post, "/orders", 11);
  request.set(http::field::host, host + ':' + port);
  request.set(http::field::content_type, "application/json");
  request.body() = record.value();
  request.prepare_payload();

  const auto response = send(request);
  const unsigned status = response.result_int();
  // A redirect is a failure, because it has stored nothing.
  if (status >= 200 && status < 300) return;
  const std::string cause = "HTTP " + std::to_string(status);
  if (status == 429 || status == 502 || status == 503 || status == 504 || status == 529) {
    throw cursus::unavailable_error(cause, retry_after(response));
  }
  if (status == 400 || status == 422) throw cursus::permanent_error(cause);
  throw std::runtime_error(cause);
}

int main() try {
  cursus::settings settings{{"brokers", "127.0.0.1:9000"}, {"topic", "orders"}, {"group_id", "shipping"}};
  settings.set("ordering", "key").set("dead_letter_topic", "orders.failed");
  cursus::consumer consumer(settings.load_environment());
  consumer.stop_on_signals();
  cursus::run_options options;
  options.unavailable_on = is_outage;
  consumer.run(post, options);
  return 0;
} catch (const std::exception &error) {
  std::cerr << error.what() << '\n';
  return 1;
}
