// Sets a run option from the `options` of a `run` step.
// Generated from the core's tables by `make generate`. Do not edit.

#pragma once

#include "cases.hpp"

inline void set_option(cursus::run_options &options, const std::string &name, const json &value) {
  if (name == "concurrency") {
    options.concurrency = value.get<std::size_t>();
  } else if (name == "ordering" && value == "partition") {
    options.ordering = cursus::ordering::partition;
  } else if (name == "ordering" && value == "key") {
    options.ordering = cursus::ordering::key;
  } else if (name == "ordering" && value == "none") {
    options.ordering = cursus::ordering::none;
  } else if (name == "max_retries") {
    options.max_retries = value.get<std::uint32_t>();
  } else if (name == "retry_backoff_ms") {
    options.retry_backoff = std::chrono::milliseconds(value.get<std::int64_t>());
  } else if (name == "max_retry_backoff_ms") {
    options.max_retry_backoff = std::chrono::milliseconds(value.get<std::int64_t>());
  } else if (name == "handler_timeout_ms") {
    options.handler_timeout = std::chrono::milliseconds(value.get<std::int64_t>());
  } else if (name == "max_pending") {
    options.max_pending = value.get<std::size_t>();
  } else if (name == "dead_letter_topic") {
    options.dead_letter_topic = value.get<std::string>();
  } else if (name == "max_consecutive_failures") {
    options.max_consecutive_failures = value.get<std::uint32_t>();
  } else if (name == "split_on_failure") {
    options.split_on_failure = value.get<bool>();
  } else if (name == "max_failures_per_minute") {
    options.max_failures_per_minute = value.get<std::uint32_t>();
  } else if (name == "max_calls_per_second") {
    options.max_calls_per_second = value.get<double>();
  } else if (name == "max_failure_ratio") {
    options.max_failure_ratio = value.get<double>();
  } else if (name == "assume_outage_for_ms") {
    options.assume_outage_for = std::chrono::milliseconds(value.get<std::int64_t>());
  } else if (name == "output_topic") {
    options.output_topic = value.get<std::string>();
  } else if (name == "output_replication_check") {
    options.output_replication_check = value.get<bool>();
  } else if (name == "exactly_once") {
    options.exactly_once = value.get<bool>();
  } else {
    throw mismatch("there is no run option " + name + " with the value " + value.dump());
  }
}
