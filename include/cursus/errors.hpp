// An exception for each error, and what throws them. Part of cursus_consumer.hpp.

#pragma once

#include <cstddef>
#include <cstdint>
#include <exception>
#include <memory>
#include <new>
#include <optional>
#include <stdexcept>
#include <utility>
#include <vector>

#include "types.hpp"

namespace [[gnu::visibility("default")]] cursus {

/** What went wrong. Each code has a class of its own below: catch `rebalancing_error`, or this one for all. */
class error : public std::runtime_error {
public:
  /** Takes an error of C's over. */
  explicit error(cursus_error_t *of) : runtime_error(cursus_error_message(of)), error_(of, cursus_error_free) {}

  cursus_code_t code() const noexcept { return cursus_error_code(get()); }
  /** Its stable name: "ERR_REBALANCING". */
  const char *name() const noexcept { return cursus_error_name(get()); }
  bool is_retryable() const noexcept { return cursus_error_is_retryable(get()); }
  bool is_fatal() const noexcept { return cursus_error_is_fatal(get()); }

  /** The partitions that are no longer this consumer's: drop what you still hold of them. */
  std::vector<topic_partition> stale() const { return partitions(cursus_error_stale); }
  /** Those that still are, where a commit was refused. */
  std::vector<topic_partition> owned() const { return partitions(cursus_error_owned); }

  /** For the functions of C: what a broker said, for instance. */
  const cursus_error_t *get() const noexcept { return error_.get(); }

private:
  template <class Ask>
  std::vector<topic_partition> partitions(Ask ask) const {
    std::size_t count;
    const cursus_partition_t *all = ask(get(), &count);
    return detail::named(all, count);
  }

  std::shared_ptr<cursus_error_t> error_;
};

/** The error of one code. */
template <cursus_code_t Code>
class error_of : public error {
  using error::error;
};

using invalid_setting_error = error_of<CURSUS_ERR_INVALID_SETTING>;
using invalid_argument_error = error_of<CURSUS_ERR_INVALID_ARGUMENT>;
using invalid_state_error = error_of<CURSUS_ERR_INVALID_STATE>;
using closed_error = error_of<CURSUS_ERR_CLOSED>;
using rebalancing_error = error_of<CURSUS_ERR_REBALANCING>;
using timed_out_error = error_of<CURSUS_ERR_TIMED_OUT>;
using commit_outcome_unknown_error = error_of<CURSUS_ERR_COMMIT_OUTCOME_UNKNOWN>;
using offset_regression_error = error_of<CURSUS_ERR_OFFSET_REGRESSION>;
using unreachable_error = error_of<CURSUS_ERR_UNREACHABLE>;
using unknown_topic_error = error_of<CURSUS_ERR_UNKNOWN_TOPIC>;
using group_topic_mismatch_error = error_of<CURSUS_ERR_GROUP_TOPIC_MISMATCH>;
using authentication_error = error_of<CURSUS_ERR_AUTHENTICATION>;
using authorization_error = error_of<CURSUS_ERR_AUTHORIZATION>;
using record_too_large_error = error_of<CURSUS_ERR_RECORD_TOO_LARGE>;
using broker_response_error = error_of<CURSUS_ERR_BROKER>;
using protocol_error = error_of<CURSUS_ERR_PROTOCOL>;
using forked_error = error_of<CURSUS_ERR_FORKED>;
using internal_error = error_of<CURSUS_ERR_INTERNAL>;
using max_poll_interval_error = error_of<CURSUS_ERR_MAX_POLL_INTERVAL>;
using offset_gap_error = error_of<CURSUS_ERR_OFFSET_GAP>;
using tls_error = error_of<CURSUS_ERR_TLS>;
using unsupported_error = error_of<CURSUS_ERR_UNSUPPORTED>;

/** Throws an error of C's as that of its code. Does nothing for NULL. */
inline void check(cursus_error_t *of) {
  // Without a default: the compiler names a code that is missing here.
  switch (cursus_error_code(of)) {
    case CURSUS_OK: return;
    case CURSUS_ERR_INVALID_SETTING: throw invalid_setting_error(of);
    case CURSUS_ERR_INVALID_ARGUMENT: throw invalid_argument_error(of);
    case CURSUS_ERR_INVALID_STATE: throw invalid_state_error(of);
    case CURSUS_ERR_CLOSED: throw closed_error(of);
    case CURSUS_ERR_REBALANCING: throw rebalancing_error(of);
    case CURSUS_ERR_TIMED_OUT: throw timed_out_error(of);
    case CURSUS_ERR_COMMIT_OUTCOME_UNKNOWN: throw commit_outcome_unknown_error(of);
    case CURSUS_ERR_OFFSET_REGRESSION: throw offset_regression_error(of);
    case CURSUS_ERR_UNREACHABLE: throw unreachable_error(of);
    case CURSUS_ERR_UNKNOWN_TOPIC: throw unknown_topic_error(of);
    case CURSUS_ERR_GROUP_TOPIC_MISMATCH: throw group_topic_mismatch_error(of);
    case CURSUS_ERR_AUTHENTICATION: throw authentication_error(of);
    case CURSUS_ERR_AUTHORIZATION: throw authorization_error(of);
    case CURSUS_ERR_RECORD_TOO_LARGE: throw record_too_large_error(of);
    case CURSUS_ERR_BROKER: throw broker_response_error(of);
    case CURSUS_ERR_PROTOCOL: throw protocol_error(of);
    case CURSUS_ERR_FORKED: throw forked_error(of);
    case CURSUS_ERR_INTERNAL: throw internal_error(of);
    case CURSUS_ERR_MAX_POLL_INTERVAL: throw max_poll_interval_error(of);
    case CURSUS_ERR_OFFSET_GAP: throw offset_gap_error(of);
    case CURSUS_ERR_TLS: throw tls_error(of);
    case CURSUS_ERR_UNSUPPORTED: throw unsupported_error(of);
  }
  throw error(of);
}

namespace detail {

using partition_list = unique<cursus_partitions_t, cursus_partitions_free>;

/** What a call puts into its last argument. */
template <class Owned, class Call>
Owned given(Call call) {
  typename Owned::pointer object = nullptr;
  check(call(&object));
  return Owned(object);
}

template <class Call>
std::vector<topic_partition> partitions_of(Call call) {
  auto list = given<partition_list>(call);
  std::size_t count;
  const cursus_partition_t *all = cursus_partitions_items(list.get(), &count);
  return named(all, count);
}

template <class Call>
offsets offsets_of(Call call) {
  auto list = given<partition_list>(call);
  std::size_t count;
  const cursus_partition_t *all = cursus_partitions_items(list.get(), &count);
  offsets found;
  for (std::size_t i = 0; i < count; i++) found[{all[i].topic, all[i].partition}] = all[i].offset;
  return found;
}

inline std::optional<std::uint64_t> some(std::uint64_t offset) {
  return offset == CURSUS_NO_OFFSET ? std::nullopt : std::optional(offset);
}

/**
 * The exception that a callback threw on this thread, kept until control is back from C.
 *
 * It is never destroyed: thread-local objects are destroyed before globals, whose destructors may still run callbacks. The function that ran
 * the callback always empties it, so nothing leaks.
 */
inline std::exception_ptr &pending_exception() noexcept {
  alignas(std::exception_ptr) thread_local unsigned char storage[sizeof(std::exception_ptr)];
  thread_local auto *const pending = new (storage) std::exception_ptr;
  return *pending;
}

template <class Call>
void caught(Call call) noexcept {
  // An earlier callback's exception belongs to the outer call, not to calls made by this callback.
  const std::exception_ptr before = std::exchange(pending_exception(), nullptr);
  try {
    call();
  } catch (...) {
    pending_exception() = std::current_exception();
    cursus_return_early();
  }
  if (before) pending_exception() = before;
}

inline void rethrow() {
  if (pending_exception()) std::rethrow_exception(std::exchange(pending_exception(), nullptr));
}

}  // namespace detail

}  // namespace cursus
