// Timeouts, partitions, offsets and smart pointers for C objects. Part of cursus_consumer.hpp.

#pragma once

#include <chrono>
#include <compare>
#include <concepts>
#include <cstddef>
#include <cstdint>
#include <exception>
#include <format>
#include <functional>
#include <initializer_list>
#include <iosfwd>
#include <iterator>
#include <limits>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <type_traits>
#include <utility>
#include <vector>

#include "../cursus_consumer.h"

// Default visibility lets exceptions cross shared libraries that are built with -fvisibility=hidden.
namespace [[gnu::visibility("default")]] cursus {

/** A `std::unique_ptr` deleter that calls a C function. */
template <class T, void (*Free)(T *)>
struct freed {
  void operator()(T *object) const noexcept { Free(object); }
};
template <class T, void (*Free)(T *)>
using unique = std::unique_ptr<T, freed<T, Free>>;

namespace detail {

/** A callable whose copies all call one target, which is never copied. */
template <class Target>
class shared_target {
public:
  explicit shared_target(Target callable) : target_(std::make_shared<Target>(std::move(callable))) {}

  template <class... Arguments>
  std::invoke_result_t<Target &, Arguments...> operator()(Arguments &&...arguments) const {
    return (*target_)(std::forward<Arguments>(arguments)...);
  }

private:
  std::shared_ptr<Target> target_;
};

/** Returns a callable that `std::function` accepts. Its copies are independent, unless `callable` is move-only. */
template <class Target>
auto copyable(Target callable) {
  if constexpr (std::is_copy_constructible_v<Target>) {
    return callable;
  } else {
    return shared_target<Target>(std::move(callable));
  }
}

/**
 * Like `copyable`, but the copies share `callable`. It may then be move-only even if it claims otherwise, as with a
 * captured vector of `unique_ptr`s. A callable that can be null is copied, so that it stays null.
 */
template <class Target>
auto shared(Target callable) {
  if constexpr (std::is_constructible_v<bool, Target>) {
    return detail::copyable(std::move(callable));
  } else {
    return shared_target<Target>(std::move(callable));
  }
}

/**
 * A `std::function` that classifies an exception, and also accepts a move-only target. Declare a field of this type
 * `mutable`, because `?:` cannot choose between a plain `std::function` and a const object of a derived class.
 */
struct predicate : std::function<bool(const std::exception &)> {
  using base = std::function<bool(const std::exception &)>;

  predicate(std::nullptr_t = nullptr) {}
  template <class Target>
    requires std::is_invocable_r_v<bool, Target &, const std::exception &>
  predicate(Target callable) {
    // Only a target that can change its state needs independent copies.
    if constexpr (std::is_invocable_v<const Target &, const std::exception &>) {
      base::operator=(detail::shared(std::move(callable)));
    } else {
      base::operator=(detail::copyable(std::move(callable)));
    }
  }
};

}  // namespace detail

/** A snapshot of statistics. Read it with C accessors such as `cursus_stats_records(stats.get())`. */
using statistics = unique<cursus_stats_t, cursus_stats_free>;
/** A group description. Read it with C accessors such as `cursus_group_members(group.get(), &count)`. */
using group = unique<cursus_group_t, cursus_group_free>;
/** A group membership. Read it with C accessors such as `cursus_group_metadata_member(metadata.get())`. */
using group_metadata = unique<cursus_group_metadata_t, cursus_group_metadata_free>;

/** A consumer's liveness and readiness. See `cursus_health_live` and `cursus_health_ready`. */
struct health_report {
  bool live;
  bool ready;
  /** Why the consumer is not ready, or empty if it is ready. */
  std::string reason;
};

class timeout;

namespace detail {

constexpr std::int64_t wait_ms(timeout limit);

}  // namespace detail

// curses defines `timeout(delay)` as a macro, which would replace the constructors.
#pragma push_macro("timeout")
#undef timeout

/**
 * The time limit of a call: any `std::chrono` duration, or `forever`. A call with a negative limit, such as
 * `deadline - now` after the deadline, does not wait.
 */
class timeout {
public:
  template <class Rep, class Period>
  timeout(std::chrono::duration<Rep, Period> time) : milliseconds_(count(time)) {}

  static constexpr timeout never() { return timeout(); }
  constexpr std::int64_t milliseconds() const { return milliseconds_ == negative_ ? invalid_ : milliseconds_; }

private:
  friend constexpr std::int64_t detail::wait_ms(timeout limit);

  // Reserved values keep the type at 8 bytes, so that `std::atomic<timeout>` needs no library. The C functions reject
  // `invalid_`, whereas -1 would mean no limit.
  static constexpr std::int64_t invalid_ = -2;
  static constexpr std::int64_t negative_ = -3;

  constexpr timeout() : milliseconds_(CURSUS_WAIT_FOREVER) {}

  template <class Duration>
  static std::int64_t count(Duration time) {
    if (time < Duration::zero()) return negative_;
    if (!(time.count() >= 0)) return invalid_;  // NaN
    if (time >= std::chrono::hours(24 * 365 * 50)) return CURSUS_WAIT_FOREVER;
    return std::chrono::ceil<std::chrono::milliseconds>(time).count();
  }

  std::int64_t milliseconds_;
};

#pragma pop_macro("timeout")

/** The C argument for a call that waits. An option or a retry's delay uses `milliseconds`, which stays negative. */
constexpr std::int64_t detail::wait_ms(timeout limit) {
  return limit.milliseconds_ == timeout::negative_ ? 0 : limit.milliseconds_;
}

// Qt defines `forever` as a macro, so these headers use that name nowhere else.
#pragma push_macro("forever")
#undef forever
/** The timeout that blocks indefinitely. With Qt, which has a macro of this name, write `timeout::never()`. */
inline constexpr timeout forever = timeout::never();
#pragma pop_macro("forever")

/** A partition of a topic. It can be the key of an ordered or unordered container. */
struct topic_partition {
  std::string topic;
  std::uint32_t partition;

  friend std::strong_ordering operator<=>(const topic_partition &, const topic_partition &) = default;

  /** Prints `orders-3`. */
  template <class Traits>
  friend std::basic_ostream<char, Traits> &operator<<(std::basic_ostream<char, Traits> &out,
                                                      const topic_partition &place) {
    const std::string text = place.topic + '-' + std::to_string(place.partition);
    return out << text.c_str();
  }
};

/** An offset or a lag per partition. */
using offsets = std::map<topic_partition, std::uint64_t>;

/** A partition argument with an optional offset. The topic can be omitted if the consumer has only one. */
class partition {
  // Owns the string that `value.topic` points to.
  std::shared_ptr<const std::string> topic_;

public:
  cursus_partition_t value;

  partition(std::uint32_t number, std::uint64_t offset = CURSUS_NO_OFFSET) : value{nullptr, number, offset} {}
  partition(std::string_view topic, std::uint32_t number, std::uint64_t offset = CURSUS_NO_OFFSET)
      : partition(topic_partition{std::string(topic), number}, offset) {}
  partition(const topic_partition &source, std::uint64_t offset = CURSUS_NO_OFFSET)
      : topic_(std::make_shared<const std::string>(source.topic)), value{topic_->c_str(), source.partition, offset} {}
  template <class Of>
  partition(const std::pair<Of, std::uint64_t> &entry) : partition(entry.first, entry.second) {}
};

/**
 * A list of partition arguments: partition numbers as in `{0, 1}`, `{partition, offset}` pairs as in
 * `{{0, 100}, {1, 250}}`, or a range such as the result of another call. Each `partition` may also name its topic.
 */
class partitions {
public:
  partitions(std::initializer_list<partition> all) { add(all); }
  template <class Range, class = decltype(partition(*std::begin(std::declval<const Range &>())))>
  partitions(const Range &all) {
    add(all);
  }

  /**
   * Returns the C array. It is not null even if empty, because the C API takes null to mean all assigned partitions.
   */
  const cursus_partition_t *data() const {
    static const cursus_partition_t none{};
    return all_.empty() ? &none : all_.data();
  }
  std::size_t size() const { return all_.size(); }

private:
  template <class Range>
  void add(const Range &all) {
    for (const auto &one : all) {
      const partition &owner = owners_.emplace_back(one);
      all_.push_back(owner.value);
    }
  }

  std::vector<partition> owners_;
  std::vector<cursus_partition_t> all_;
};

namespace detail {

/** Reads an optional field of record `i` with a C accessor such as `cursus_record_sequence`. */
template <class T>
auto optional_field(bool (*read)(const cursus_batch_t *, std::size_t, T *), const cursus_batch_t *batch,
                    std::size_t i) {
  T value{};
  const bool present = read(batch, i, &value);
  if constexpr (std::is_same_v<T, cursus_bytes_t>) {
    const std::string_view bytes(reinterpret_cast<const char *>(value.data), value.length);
    return present ? std::optional(bytes) : std::nullopt;
  } else {
    return present ? std::optional(value) : std::nullopt;
  }
}

/** Copies the texts that `fields` refer to into one string, and makes them refer to that. */
inline std::shared_ptr<const std::string> copy_texts(std::initializer_list<std::optional<std::string_view> *> fields) {
  auto texts = std::make_shared<std::string>();
  for (const auto *field : fields) texts->append(field->value_or(""));

  std::string_view rest = *texts;
  for (auto *field : fields) {
    if (!*field) continue;
    const std::size_t length = (*field)->size();
    *field = rest.substr(0, length);
    rest.remove_prefix(length);
  }
  return texts;
}

/** The base of a formatter that accepts a string's width and alignment. Unlike a string, its value is never quoted. */
class text_formatter {
public:
  constexpr auto parse(std::format_parse_context &context) { return text_.parse(context); }

protected:
  std::formatter<std::string_view> text_;
};

inline std::vector<topic_partition> to_partitions(const cursus_partition_t *all, std::size_t count) {
  std::vector<topic_partition> result;
  for (std::size_t i = 0; i < count; i++) result.push_back({all[i].topic, all[i].partition});
  return result;
}

}  // namespace detail

}  // namespace cursus

// A partial specialisation gives way to a program's own.
template <std::same_as<cursus::topic_partition> Place>
struct std::hash<Place> {
  std::size_t operator()(const cursus::topic_partition &place) const noexcept {
    return std::hash<std::string>()(place.topic) * 31 + place.partition;
  }
};

/** Formats a partition as `orders-3`. */
template <std::same_as<cursus::topic_partition> Place>
struct std::formatter<Place> : cursus::detail::text_formatter {
  template <class Context>
  auto format(const cursus::topic_partition &place, Context &context) const {
    return text_.format(place.topic + '-' + std::to_string(place.partition), context);
  }
};

/** Formats a state as its name, such as `running`, or as its number if the library does not know it. */
template <std::same_as<cursus_state_t> State>
struct std::formatter<State> : cursus::detail::text_formatter {
  template <class Context>
  auto format(cursus_state_t state, Context &context) const {
    const auto number = static_cast<std::uint32_t>(state);
    const char *name = cursus_state_name(number);
    return text_.format(name ? name : std::to_string(number), context);
  }
};
