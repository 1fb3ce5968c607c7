// Concurrent handlers with retries. Part of cursus_consumer.hpp.

#pragma once

#include <chrono>
#include <condition_variable>
#include <cstddef>
#include <cstdint>
#include <exception>
#include <functional>
#include <memory>
#include <mutex>
#include <new>
#include <optional>
#include <stdexcept>
#include <stop_token>
#include <string>
#include <thread>
#include <type_traits>
#include <utility>
#include <vector>

#include "causes.hpp"
#include "output.hpp"
#include "records.hpp"
#include "run_options.hpp"

namespace [[gnu::visibility("default")]] cursus {

/**
 * A place in the source code, for the log and the dead letter. It has the function's plain name, where
 * `std::source_location` has its whole signature.
 */
struct source_line {
  const char *file;
  std::uint32_t line;
  const char *function;

  /** The caller's place. */
  static source_line current(const char *file_name = __builtin_FILE(), std::uint32_t number = __builtin_LINE(),
                             const char *function_name = __builtin_FUNCTION()) noexcept {
    return {file_name, number, function_name};
  }
};

namespace detail {

/** An exception that knows where it was created. */
class located_error : public std::runtime_error {
public:
  located_error(const std::string &message, source_line where) : runtime_error(message), where_(where) {}

  source_line where() const noexcept { return where_; }

private:
  source_line where_;
};

}  // namespace detail

/** A handler throws this, or a subclass, for a failure that no retry can fix. The remaining retries are skipped. */
class permanent_error : public detail::located_error {
public:
  explicit permanent_error(const std::string &message, source_line where = source_line::current())
      : located_error(message, where) {}
  explicit permanent_error(const char *message, source_line where = source_line::current())
      : located_error(message, where) {}
};

/** A handler throws this to be retried after `delay` instead of the backoff. The retry counts towards `max_retries`. */
class retry_after_error : public detail::located_error {
public:
  retry_after_error(timeout delay, const std::string &message, source_line where = source_line::current())
      : located_error(message, where), delay_(delay) {}

  timeout delay() const noexcept { return delay_; }

private:
  timeout delay_;
};

/**
 * A handler or failure callback throws this if a dependency is down and the record is fine. The record waits, and is
 * retried with backoff. It spends no attempt and is not given up. The same applies if `std::throw_with_nested` wraps
 * it in exceptions that are not classified themselves.
 */
class unavailable_error : public detail::located_error {
public:
  explicit unavailable_error(const std::string &message, std::optional<timeout> delay = std::nullopt,
                             source_line where = source_line::current())
      : located_error(message, where), delay_(delay) {}

  /** How long to hold every call of its topic. If it is absent, negative or not finite, the backoff applies. */
  std::optional<timeout> delay() const noexcept { return delay_; }

private:
  std::optional<timeout> delay_;
};

/** Matches these types and their subclasses: `options.unavailable_on = cursus::is_any_of<db_error, http_error>;`. */
template <class... Exceptions>
inline constexpr auto is_any_of = [](const std::exception &exception) {
  return (... || dynamic_cast<const Exceptions *>(std::addressof(exception)));
};

namespace detail {

/** Passes a call's cancellation to a `std::stop_token`. It does nothing until the handler asks for that token. */
class cancellation {
public:
  std::stop_token token(cursus_call_t *context) {
    const std::lock_guard lock(mutex_);
    if (!watch_) {
      source_ = std::stop_source();
      const auto request = [](void *source) { static_cast<std::stop_source *>(source)->request_stop(); };
      watch_ = detail::take_output<decltype(watch_)>(
          [&](auto out) { return cursus_call_watch_cancellation(context, request, &source_, out); });
    }
    return source_.get_token();
  }

private:
  std::mutex mutex_;
  std::stop_source source_{std::nostopstate};
  // Declared last, so that its callback has returned before `source_` is destroyed.
  unique<cursus_cancellation_watch_t, cursus_cancellation_watch_free> watch_;
};

inline void set_location(cursus_call_t *context, source_line where) {
  cursus_call_set_location(context, where.file, where.line, where.function);
}

}  // namespace detail

/** The optional last argument of a handler or failure callback. It is valid until that call returns. */
class call {
public:
  explicit call(cursus_call_t *source) : call_(source), cancellation_(std::make_shared<detail::cancellation>()) {}

  /** The number of this attempt, starting at 1. */
  std::uint32_t attempt() const { return cursus_call_attempt(call_); }
  /** The time since the record first had to wait for an unavailable dependency or the failure budget, or 0. */
  std::chrono::milliseconds waited() const { return std::chrono::milliseconds(cursus_call_waited_ms(call_)); }
  /**
   * True if the handler has timed out, its partition was lost, the run was aborted or the consumer is closing. The
   * handler should then return.
   */
  bool is_cancelled() const { return cursus_call_is_cancelled(call_); }
  /** Why the call was cancelled, or `CURSUS_OK`: see `cursus_call_cancellation_reason`. */
  cursus_code_t cancellation_reason() const { return cursus_call_cancellation_reason(call_); }
  /** Sleeps until the call is cancelled or the time has passed. Returns `is_cancelled()`. */
  bool wait_for_cancellation(timeout limit = timeout::never()) const {
    return cursus_call_wait_for_cancellation(call_, detail::wait_ms(limit));
  }
  /**
   * A token on which a stop is requested when the call is cancelled, for `std::condition_variable_any` and other
   * libraries. Its `std::stop_callback`s run on a thread that the library starts for them.
   */
  std::stop_token stop_token() const { return cancellation_->token(call_); }
  /** The text to store together with the batch. Throws `std::logic_error` without `run_options::load_checkpoint`. */
  std::string checkpoint() const {
    if (const char *text = cursus_call_checkpoint(call_)) return text;
    throw std::logic_error("this call has no checkpoint: set load_checkpoint in the options of run_batches");
  }
  /**
   * The text that `checkpoint()` replaces, unless that is the partition's first. If the destination has another, the
   * handler must store nothing, and throw.
   */
  std::optional<std::string> previous_checkpoint() const {
    if (const char *text = cursus_call_previous_checkpoint(call_)) return text;
    return std::nullopt;
  }
  /** The records being handled, as a batch that may outlive the call and gives access to their optional fields. */
  cursus::batch batch() const {
    return cursus::batch::from_output([&](auto out) { return cursus_call_batch(call_, out); });
  }
  /**
   * Returns a letter's original, and makes `batch()` return it too for the rest of this call:
   * `process(call.redrive(letter), call)`. The record is valid as long as the letter is. Throws `invalid_state_error`
   * if the letter is incomplete.
   */
  const record &redrive(const dead_letter &letter CURSUS_LIFETIMEBOUND) const {
    if (cursus_call_redrive(call_, letter.original.get())) return letter.original[0];
    throw std::invalid_argument("the letter has no original: pass the result of batch::dead_letter");
  }

  /**
   * Copies anything that a handler may return into this call's outputs, ahead of the handler's result. Use it for a view
   * that would not outlive the handler, such as `process(call.redrive(letter))`. See `cursus_call_add_output`.
   */
  template <detail::handler_result Result = output>
  void add_output(Result &&result) const {
    detail::add_outputs(call_, result);
  }

  /** Says where the call fails, if it then throws an exception that is not one of the three above. */
  void set_location(source_line where = source_line::current()) const { detail::set_location(call_, where); }

  cursus_call_t *get() const { return call_; }

private:
  template <class>
  friend class runner;

  /** Borrows `state`, so that a run allocates nothing for a call. */
  call(cursus_call_t *source, detail::cancellation &state)
      : call_(source), cancellation_(std::shared_ptr<void>(), &state) {}

  cursus_call_t *call_;
  std::shared_ptr<detail::cancellation> cancellation_;
};

namespace detail {

/**
 * A `std::function` that also accepts a move-only target, and one without the trailing `const call &` parameter. It adds
 * a handler's result to the call's outputs.
 */
template <class... Arguments>
struct with_optional_call : std::function<void(Arguments..., const call &)> {
  using base = std::function<void(Arguments..., const call &)>;

  with_optional_call(std::nullptr_t = nullptr) {}
  template <class Target>
  with_optional_call(Target callable) {
    if constexpr (std::is_invocable_v<Target &, Arguments..., const call &>) {
      using result = std::invoke_result_t<Target &, Arguments..., const call &>;
      adopt(std::function<result(Arguments..., const call &)>(detail::copyable(std::move(callable))));
    } else {
      using result = std::invoke_result_t<Target &, Arguments...>;
      adopt(std::function<result(Arguments...)>(detail::copyable(std::move(callable))));
    }
  }

private:
  static constexpr bool is_handler = sizeof...(Arguments) == 1;

  template <class Result, class... Parameters>
  void adopt(std::function<Result(Parameters...)> inner) {
    constexpr bool takes_call = sizeof...(Parameters) > sizeof...(Arguments);
    if (!inner) return;
    if constexpr (std::is_void_v<Result> && takes_call) {
      base::operator=(std::move(inner));
    } else if constexpr (std::is_void_v<Result>) {
      base::operator=([inner = std::move(inner)](Arguments... arguments, const call &) { inner(arguments...); });
    } else if constexpr (!is_handler) {
      static_assert(false, "a failure callback must return void: throw an exception to report a failure");
    } else if constexpr (!handler_result<Result>) {
      static_assert(false,
                    "a handler must return void, text, bytes or a cursus::output, or an optional or a range of those: "
                    "serialize any other result, and throw an exception to report a failure");
    } else {
      // The result may be a view of the arguments, so it is copied while they exist.
      base::operator=([inner = std::move(inner)](Arguments... arguments, const call & context) {
        if constexpr (takes_call) {
          context.add_output(inner(arguments..., context));
        } else {
          context.add_output(inner(arguments...));
        }
      });
    }
  }
};

/**
 * The parameter through which a run takes a handler or failure callback. The run never copies it, so its target need
 * not be copyable. This is a type, and not a template overload, so that `&consumer::run` names one function.
 */
template <class... Arguments>
struct run_argument {
  with_optional_call<Arguments...> function;

  run_argument(std::nullptr_t = nullptr) {}
  template <class Source>
    requires(!std::is_same_v<std::decay_t<Source>, run_argument>)
  run_argument(Source &&callable) : function(convert(std::forward<Source>(callable))) {}

private:
  template <class Source>
  static with_optional_call<Arguments...> convert(Source &&callable) {
    using target = std::decay_t<Source>;
    if constexpr (std::disjunction_v<std::is_invocable<target &, Arguments..., const call &>,
                                     std::is_invocable<target &, Arguments...>>) {
      return detail::shared(std::forward<Source>(callable));
    } else {
      // The result of a conversion operator may refer to its object, so that must be the caller's and not a copy.
      return std::forward<Source>(callable);
    }
  }
};

template <class Item>
using handler_argument = run_argument<const Item &>;
template <class Item>
using failure_argument = run_argument<const Item &, std::exception_ptr>;

/** The `delay_ms` argument of `cursus_call_fail_unavailable`. */
inline std::int64_t delay_ms(const unavailable_error &outage) {
  return outage.delay() ? outage.delay()->milliseconds() : -1;
}

/** Asks a predicate about a nested cause. It need not expect what a handler wraps, so a throw counts as no match. */
inline bool matches_cause(const predicate &classify, const std::exception &cause) {
  try {
    return classify && classify(cause);
  } catch (...) {
    return false;
  }
}

/**
 * Searches an exception and its causes for an outage. The outermost classified one decides, so a permanent error hides
 * the outage that it wraps. Calls `on_outage(delay_ms, message)` for it, and `on_number` with the code of each
 * `std::system_error` outside it, from which the library may suspect an outage.
 */
template <class OnOutage, class OnNumber>
void find_outage(const std::exception_ptr &outermost, const run_options &options, OnOutage on_outage,
                 OnNumber on_number) {
  for (const auto &cause : cause_chain(outermost)) {
    try {
      std::rethrow_exception(cause);
    } catch (const unavailable_error &outage) {
      return on_outage(delay_ms(outage), outage.what());
    } catch (const located_error &) {
      return;
    } catch (const std::exception &exception) {
      if (detail::matches_cause(options.unavailable_on, exception)) return on_outage(-1, exception.what());
      if (detail::matches_cause(options.permanent_on, exception)) return;
      if (const int number = detail::error_number(cause)) on_number(number);
    } catch (...) {
      // The predicates cannot see this cause, but it may wrap another.
    }
  }
}

/** Reports the code of a `std::system_error`, from which the library may suspect an outage. */
inline void report_error_number(cursus_call_t *context, const std::exception_ptr &link) {
  if (const int number = detail::error_number(link)) (void)cursus_call_fail_with_errno(context, number, nullptr);
}

/** Fails the call as unavailable if a nested cause of the current exception is an outage. */
inline void report_nested_outage(cursus_call_t *context, const run_options &options) {
  detail::find_outage(
      nested_cause(std::current_exception()), options,
      [&](std::int64_t delay, const char *message) { (void)cursus_call_fail_unavailable(context, delay, message); },
      [&](int number) { (void)cursus_call_fail_with_errno(context, number, nullptr); });
}

/** The run in whose `work` a thread is. */
struct working_run {
  cursus_run_t *run;
  const run_options *options;
};

inline const working_run *&current_run() noexcept {
  thread_local const working_run *current = nullptr;
  return current;
}

/** Returns true if this thread's run waits out the current exception, as it may if `on_assigned` threw it. */
inline bool waits_out_callback() {
  const working_run *working = current_run();
  if (!working) return false;
  const std::string cause = describe(std::current_exception());
  bool waits = false;
  const auto report = [&](int number, std::int64_t delay) {
    waits = waits || cursus_run_repeat_assigned(working->run, number, delay, cause.c_str());
  };
  detail::find_outage(
      std::current_exception(), *working->options, [&](std::int64_t delay, const char *) { report(0, delay); },
      [&](int number) { report(number, -1); });
  return waits;
}

/**
 * Fails the call with the current exception, and attaches that with `cursus_call_fail_with`. Throws only if a predicate
 * of `options` throws on the outermost exception.
 */
inline bool fail_with_exception(cursus_call_t *context, const run_options &options) {
  const auto fail = [&] {
    const std::string cause = describe(std::current_exception());
    const std::string type = detail::type_of(std::current_exception());
    const std::string code = detail::code_of(std::current_exception());
    cursus_call_set_error_type(context, type.c_str(), code.c_str());
    auto *thrown = new (std::nothrow) std::exception_ptr(std::current_exception());
    const auto free_thrown = [](void *payload) { delete static_cast<std::exception_ptr *>(payload); };
    return cursus_call_fail_with(context, cause.c_str(), thrown, free_thrown);
  };
  try {
    throw;
  } catch (const unavailable_error &exception) {
    detail::set_location(context, exception.where());
    (void)cursus_call_fail_unavailable(context, delay_ms(exception), exception.what());
    return fail();
  } catch (const permanent_error &exception) {
    detail::set_location(context, exception.where());
    (void)cursus_call_fail_permanently(context, exception.what());
    return fail();
  } catch (const retry_after_error &exception) {
    detail::set_location(context, exception.where());
    (void)cursus_call_retry_after(context, exception.delay().milliseconds(), exception.what());
    return fail();
  } catch (const std::exception &exception) {
    if (options.unavailable_on && options.unavailable_on(exception)) {
      (void)cursus_call_fail_unavailable(context, -1, exception.what());
    } else if (options.permanent_on && options.permanent_on(exception)) {
      (void)cursus_call_fail_permanently(context, exception.what());
    } else {
      detail::report_error_number(context, std::current_exception());
      detail::report_nested_outage(context, options);
    }
    return fail();
  } catch (...) {
    detail::report_nested_outage(context, options);
    return fail();
  }
}

/** Returns the exception that `fail_with_exception` attached to `cause`, or else `cause` itself as an exception. */
inline std::exception_ptr exception_of(const cursus_error_t *cause) {
  const auto *thrown = static_cast<const std::exception_ptr *>(cursus_error_payload(cause));
  return thrown ? *thrown : detail::to_exception(cause);
}

}  // namespace detail

/**
 * A function that processes a record or a batch: `void(const Item &)` or `void(const Item &, const call &)`. It reports
 * a failure by throwing. With `ordering` or `concurrency`, it runs on several threads at once.
 *
 * With `run_options::output_topic`, it may return what the run should write there: text or bytes (a string, a
 * `string_view`, a `const char *`, or a vector or span of bytes), an `output`, or a `std::optional` or a range of those.
 * An empty optional and a null pointer write nothing, but an empty string is an output. Without that option, an output
 * ends the run. A returned view may refer to the handler's arguments, but not to its local variables. Do not store such
 * a function in a `std::function<void(...)>`, which discards the result. This type keeps it.
 *
 * Each copy has its own copy of the target, unless the target is move-only. A lambda that captures a container of
 * move-only values wrongly claims to be copyable: pass it directly to `run`, or capture the container in a `unique_ptr`.
 */
template <class Item>
using handler = detail::with_optional_call<const Item &>;

/**
 * A callback for a record or batch on which the handler's last attempt has failed:
 * `void(const Item &, std::exception_ptr cause)`, optionally with a trailing `const call &`. If it returns, the record
 * or batch is committed, after it is written to the dead-letter topic if there is one. If it throws, processing ends
 * with `handler_failed_error`.
 */
template <class Item>
using failure_callback = detail::with_optional_call<const Item &, std::exception_ptr>;

class consumer;

/** Runs a `record` or `batch` handler on threads that you provide. `consumer::run` starts the threads for you. */
template <class Item>
class runner {
public:
  /** Starts the consumer, which must outlive the runner. */
  runner(consumer &source, detail::handler_argument<Item> handle, const run_options &options = {},
         detail::failure_argument<Item> on_failure = nullptr);
  runner(const runner &) = delete;
  runner &operator=(const runner &) = delete;

  /**
   * Executes handlers until the consumer is stopped or closed. Any number of threads may call it. All of these calls
   * must return before the runner is destroyed.
   *
   * Throws `handler_failed_error` if a handler's last attempt fails and no failure callback or dead-letter topic takes the records. An
   * exception from a rebalance or commit callback aborts the run, and is rethrown on the thread that ran the callback.
   * After an outage in `on_assigned`, the run instead repeats that callback.
   */
  void work() {
    const detail::working_run working{get(), &options_};
    const detail::working_run *outer = std::exchange(detail::current_run(), &working);
    cursus_error_t *error = cursus_run_work(get());
    detail::current_run() = outer;
    if (detail::pending_exception()) {
      cursus_error_free(error);
      const std::lock_guard lock(mutex_);
      // A callback or a predicate threw, which aborted the run. Its exception is the cause, so it replaces any
      // "aborted" error that another thread has stored.
      exception_ = detail::pending_exception();
      detail::rethrow();
    }
    if (const auto *cause = cursus_error_cause(error)) {
      throw handler_failed_error(error, detail::exception_of(cause),
                                 detail::exception_of(cursus_error_handler_cause(error)));
    }
    cursus::check(error);
  }

  /** The limit on concurrent handler calls, from the options or else the consumer's settings. */
  std::size_t concurrency() const noexcept { return cursus_run_concurrency(get()); }

  /** Ends the run immediately: see `cursus_run_abort`. */
  void abort() noexcept { cursus_run_abort(get()); }

  cursus_run_t *get() const noexcept { return run_.get(); }

private:
  friend class consumer;

  void start(cursus_consumer_t *source, const run_options &options) {
    source_ = source;
    options_ = options;
    run_ = detail::take_output<decltype(run_)>([&](auto out) {
      const auto c_options = detail::to_c(options);
      if (options.load_checkpoint) cursus_run_options_set_load_checkpoint(c_options.get(), load);
      const auto on_item = handle_ ? dispatch : nullptr;
      const auto on_failure = on_failure_ ? report : nullptr;
      if constexpr (std::is_same_v<Item, record>) {
        return cursus_run_new(source, c_options.get(), on_item, on_failure, this, out);
      } else {
        return cursus_run_new_batches(source, c_options.get(), on_item, on_failure, this, out);
      }
    });
    on_stop_.emplace(options.stop_token, [source] { cursus_consumer_stop(source, 10'000); });
  }

  /** Calls `work` on `concurrency()` new threads and on this one, so that one is always free for callbacks. */
  void work_on_threads() {
    std::thread watcher;
    std::vector<std::thread> threads;
    keep_exception([&] {
      watcher = std::thread([this] { watch(); });
      const auto worker = [this] { keep_exception([this] { work(); }); };
      while (threads.size() < concurrency()) threads.emplace_back(worker);
      work();
    });

    for (auto &thread : threads) thread.join();
    stop_watching();
    if (watcher.joinable()) watcher.join();
    if (exception_) std::rethrow_exception(exception_);
  }

  /** Checks the health every second, which runs the log callback if all other threads are in abandoned calls. */
  void watch() noexcept {
    std::unique_lock lock(mutex_);
    while (!finished_.wait_for(lock, std::chrono::seconds(1), [this] { return is_finished_; })) {
      lock.unlock();
      cursus_health_t *health = nullptr;
      cursus_error_free(cursus_consumer_health(source_, &health));
      cursus_health_free(health);
      lock.lock();
    }
  }

  void stop_watching() {
    const std::lock_guard lock(mutex_);
    is_finished_ = true;
    finished_.notify_one();
  }

  template <class Body>
  void keep_exception(Body body) noexcept {
    try {
      body();
    } catch (...) {
      const std::lock_guard lock(mutex_);
      if (!exception_) exception_ = std::current_exception();
      // If the exception came from starting a thread, the run is still going. End it, or joining the threads that did
      // start would block.
      abort();
    }
  }

  using c_item = std::conditional_t<std::is_same_v<Item, record>, cursus_record_t, cursus_batch_t>;

  /** Reports the current exception as the failure of a call, and returns false. */
  bool fail(cursus_call_t *context) noexcept try {
    return detail::fail_with_exception(context, options_);
  } catch (...) {
    // The failure could not be classified, so it must not count against the record.
    detail::pending_exception() = std::current_exception();
    abort();
    return false;
  }

  static bool dispatch(const c_item *item, cursus_call_t *context, void *data) noexcept try {
    const auto &handle = static_cast<runner *>(data)->handle_;
    detail::cancellation cancellation;
    if constexpr (std::is_same_v<Item, record>) {
      const detail::current_record_lender<cursus_call_t, cursus_call_delivered_batch> lender(context);
      handle(record(item, lender), call(context, cancellation));
    } else {
      handle(batch(cursus_batch_copy(item)), call(context, cancellation));
    }
    return true;
  } catch (...) {
    return static_cast<runner *>(data)->fail(context);
  }

  static bool load(const char *topic, std::uint32_t number, cursus_call_t *context, void *data) noexcept try {
    const auto &load_checkpoint = static_cast<runner *>(data)->options_.load_checkpoint;
    const std::optional<std::string> stored = load_checkpoint(topic_partition{topic, number});
    return cursus_call_return_checkpoint(context, stored ? stored->c_str() : nullptr);
  } catch (...) {
    return static_cast<runner *>(data)->fail(context);
  }

  static bool report(const cursus_batch_t *failed, const cursus_error_t *cause, cursus_call_t *context,
                     void *data) noexcept try {
    const auto &on_failure = static_cast<runner *>(data)->on_failure_;
    detail::cancellation cancellation;
    const batch records(cursus_batch_copy(failed));
    if constexpr (std::is_same_v<Item, record>) {
      on_failure(records[0], detail::exception_of(cause), call(context, cancellation));
    } else {
      on_failure(records, detail::exception_of(cause), call(context, cancellation));
    }
    return true;
  } catch (...) {
    return static_cast<runner *>(data)->fail(context);
  }

  cursus_consumer_t *source_ = nullptr;
  run_options options_;
  handler<Item> handle_;
  failure_callback<Item> on_failure_;
  std::mutex mutex_;
  std::condition_variable finished_;
  bool is_finished_ = false;
  /** The exception from any of the threads, which `work_on_threads` rethrows after joining them. */
  std::exception_ptr exception_;
  unique<cursus_run_t, cursus_run_free> run_;
  std::optional<std::stop_callback<std::function<void()>>> on_stop_;
};

template <class Item>
runner(consumer &, handler<Item>, const run_options & = {}, failure_callback<Item> = nullptr) -> runner<Item>;

}  // namespace cursus
