// Exception classes and error checking. Part of cursus_consumer.hpp.

#pragma once

#include <cstddef>
#include <cstdint>
#include <exception>
#include <memory>
#include <new>
#include <optional>
#include <stdexcept>
#include <type_traits>
#include <utility>
#include <vector>

#include "types.hpp"

namespace [[gnu::visibility("default")]] cursus {

/** The base class of all consumer exceptions. Each error code has a subclass, such as `rebalancing_error`. */
class error : public std::runtime_error {
public:
  /** Takes ownership of a C error. */
  explicit error(cursus_error_t *source)
      : runtime_error(cursus_error_message(source)), error_(source, cursus_error_free) {}

  cursus_code_t code() const noexcept { return cursus_error_code(get()); }
  /** The stable name, such as "ERR_REBALANCING". */
  const char *name() const noexcept { return cursus_error_name(get()); }
  bool is_retryable() const noexcept { return cursus_error_is_retryable(get()); }
  bool is_fatal() const noexcept { return cursus_error_is_fatal(get()); }

  /** The revoked partitions. Only they are delivered again, so keep any unprocessed records of the others. */
  std::vector<topic_partition> stale() const { return partitions(cursus_error_stale); }
  /** For a `rebalancing_error`, partitions that were not revoked. After a commit, only those of that commit. */
  std::vector<topic_partition> owned() const { return partitions(cursus_error_owned); }

  /** The C error, for accessors such as `cursus_error_broker_code`. */
  const cursus_error_t *get() const noexcept { return error_.get(); }

private:
  template <class Accessor>
  std::vector<topic_partition> partitions(Accessor accessor) const {
    std::size_t count;
    const cursus_partition_t *all = accessor(get(), &count);
    return detail::to_partitions(all, count);
  }

  std::shared_ptr<cursus_error_t> error_;
};

/** The base class of the errors for which `is_retryable` is true. Poll again to survive rebalances and outages. */
class retryable_error : public error {
  using error::error;
};

namespace detail {

constexpr bool is_retryable(cursus_code_t code) {
  return code == CURSUS_ERR_REBALANCING || code == CURSUS_ERR_TIMED_OUT || code == CURSUS_ERR_COMMIT_OUTCOME_UNKNOWN ||
         code == CURSUS_ERR_UNREACHABLE || code == CURSUS_ERR_MAX_POLL_INTERVAL;
}

template <cursus_code_t Code>
using error_base = std::conditional_t<is_retryable(Code), retryable_error, error>;

}  // namespace detail

/** The exception class for one error code. */
template <cursus_code_t Code>
class error_of : public detail::error_base<Code> {
public:
  explicit error_of(cursus_error_t *source) : detail::error_base<Code>(source) {}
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
using forked_error = error_of<CURSUS_ERR_FORKED>;
using internal_error = error_of<CURSUS_ERR_INTERNAL>;
using max_poll_interval_error = error_of<CURSUS_ERR_MAX_POLL_INTERVAL>;
using offset_gap_error = error_of<CURSUS_ERR_OFFSET_GAP>;
using tls_error = error_of<CURSUS_ERR_TLS>;
using unsupported_error = error_of<CURSUS_ERR_UNSUPPORTED>;

class batch;

/** A handler failed on its last attempt, or the failure callback failed. The consumer is still open. */
template <>
class error_of<CURSUS_ERR_HANDLER_FAILED> : public error {
public:
  explicit error_of(cursus_error_t *source, std::exception_ptr thrown = nullptr,
                    std::exception_ptr by_handler = nullptr)
      : error(source), thrown_(std::move(thrown)), by_handler_(std::move(by_handler)) {}

  /** The failed batch, or the failed record as a batch. */
  batch records() const;
  std::uint32_t attempts() const noexcept { return cursus_error_attempts(get()); }
  /** The exception of the handler or failure callback, or a `timed_out_error` after the handler timeout. */
  std::exception_ptr cause() const;
  /** Like `cause`, but the handler's exception even if the failure callback threw too. */
  std::exception_ptr handler_cause() const;

private:
  std::exception_ptr thrown_;
  std::exception_ptr by_handler_;
};
using handler_failed_error = error_of<CURSUS_ERR_HANDLER_FAILED>;

/** Throws a C error as the exception class for its code. Does nothing for NULL. */
inline void check(cursus_error_t *source) {
  // There is no default case, so that the compiler warns about a missing code.
  switch (cursus_error_code(source)) {
    case CURSUS_OK: return;
    case CURSUS_ERR_INVALID_SETTING: throw invalid_setting_error(source);
    case CURSUS_ERR_INVALID_ARGUMENT: throw invalid_argument_error(source);
    case CURSUS_ERR_INVALID_STATE: throw invalid_state_error(source);
    case CURSUS_ERR_CLOSED: throw closed_error(source);
    case CURSUS_ERR_REBALANCING: throw rebalancing_error(source);
    case CURSUS_ERR_TIMED_OUT: throw timed_out_error(source);
    case CURSUS_ERR_COMMIT_OUTCOME_UNKNOWN: throw commit_outcome_unknown_error(source);
    case CURSUS_ERR_OFFSET_REGRESSION: throw offset_regression_error(source);
    case CURSUS_ERR_UNREACHABLE: throw unreachable_error(source);
    case CURSUS_ERR_UNKNOWN_TOPIC: throw unknown_topic_error(source);
    case CURSUS_ERR_GROUP_TOPIC_MISMATCH: throw group_topic_mismatch_error(source);
    case CURSUS_ERR_AUTHENTICATION: throw authentication_error(source);
    case CURSUS_ERR_AUTHORIZATION: throw authorization_error(source);
    case CURSUS_ERR_RECORD_TOO_LARGE: throw record_too_large_error(source);
    case CURSUS_ERR_BROKER: throw broker_response_error(source);
    case CURSUS_ERR_FORKED: throw forked_error(source);
    case CURSUS_ERR_INTERNAL: throw internal_error(source);
    case CURSUS_ERR_MAX_POLL_INTERVAL: throw max_poll_interval_error(source);
    case CURSUS_ERR_OFFSET_GAP: throw offset_gap_error(source);
    case CURSUS_ERR_TLS: throw tls_error(source);
    case CURSUS_ERR_UNSUPPORTED: throw unsupported_error(source);
    case CURSUS_ERR_HANDLER_FAILED: throw handler_failed_error(source);
  }
  if (cursus_error_is_retryable(source)) throw retryable_error(source);
  throw error(source);
}

namespace detail {

using partition_list = unique<cursus_partitions_t, cursus_partitions_free>;

/** Passes an output pointer to `call`, throws if that fails, and returns the object in the smart pointer `Owned`. */
template <class Owned, class Call>
Owned take_output(Call call) {
  typename Owned::pointer object = nullptr;
  cursus::check(call(&object));
  return Owned(object);
}

template <class Call>
std::vector<topic_partition> partitions_of(Call call) {
  auto list = detail::take_output<partition_list>(call);
  std::size_t count;
  const cursus_partition_t *all = cursus_partitions_items(list.get(), &count);
  return detail::to_partitions(all, count);
}

template <class Call>
offsets offsets_of(Call call) {
  auto list = detail::take_output<partition_list>(call);
  std::size_t count;
  const cursus_partition_t *all = cursus_partitions_items(list.get(), &count);
  offsets found;
  for (std::size_t i = 0; i < count; i++) found[{all[i].topic, all[i].partition}] = all[i].offset;
  return found;
}

inline std::optional<std::uint64_t> optional_offset(std::uint64_t offset) {
  return offset == CURSUS_NO_OFFSET ? std::nullopt : std::optional(offset);
}

/**
 * The exception that a callback threw on this thread. It is kept here and rethrown after the C function returns.
 *
 * The `exception_ptr` is never destroyed, because thread-local objects are destroyed before globals, whose destructors
 * may still run callbacks. The function that ran the callback always resets it, so nothing leaks.
 */
inline std::exception_ptr &pending_exception() noexcept {
  alignas(std::exception_ptr) thread_local unsigned char storage[sizeof(std::exception_ptr)];
  thread_local auto *const pending = new (storage) std::exception_ptr;
  return *pending;
}

template <class Call>
void catch_exception(Call call) noexcept {
  // Set aside an exception that an earlier callback left pending. It must propagate from the method, such as `poll`,
  // that runs both callbacks, not from a consumer method that this callback calls.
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

inline std::exception_ptr to_exception(const cursus_error_t *source) {
  try {
    cursus::check(cursus_error_copy(source));
    return nullptr;
  } catch (...) {
    return std::current_exception();
  }
}

}  // namespace detail

inline std::exception_ptr handler_failed_error::cause() const {
  return thrown_ ? thrown_ : detail::to_exception(cursus_error_cause(get()));
}

inline std::exception_ptr handler_failed_error::handler_cause() const {
  return by_handler_ ? by_handler_ : detail::to_exception(cursus_error_handler_cause(get()));
}

}  // namespace cursus
