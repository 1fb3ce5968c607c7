// Graceful shutdown for the C++ examples.

#pragma once

#include <csignal>
#include <initializer_list>

#include <cursus_consumer.hpp>

/** Stops a consumer on SIGINT and SIGTERM. Declare it after the consumer, so that the handlers are removed first. */
class stop_on_signals {
public:
  explicit stop_on_signals(cursus::consumer &consumer) {
    consumer_ = &consumer;
    for (const int number : {SIGINT, SIGTERM}) std::signal(number, [](int) { consumer_->stop(); });
  }
  ~stop_on_signals() {
    for (const int number : {SIGINT, SIGTERM}) std::signal(number, SIG_IGN);
  }

private:
  static inline cursus::consumer *consumer_;
};
