// The results of a handler, which a run writes to its output topics. Part of cursus_consumer.hpp.

#pragma once

// <span> brings the concepts of ranges. <ranges> itself would not compile after the `min` macro of Windows.
#include <concepts>
#include <cstddef>
#include <format>
#include <iosfwd>
#include <iterator>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <type_traits>
#include <utility>

#include "types.hpp"

namespace [[gnu::visibility("default")]] cursus {

namespace detail {

template <class T, class... Types>
concept one_of = (... || std::same_as<T, Types>);

template <class T>
inline constexpr bool is_optional = false;
template <class T>
inline constexpr bool is_optional<std::optional<T>> = true;

template <class T>
concept c_string = one_of<std::decay_t<T>, char *, const char *>;

/**
 * Text or bytes. A conversion to a string is not enough, because that of a JSON object compiles and then throws. A `u8`
 * literal is refused, because as a range it includes its NUL.
 */
template <class T>
concept byte_string =
    c_string<T> || (std::ranges::contiguous_range<T> && std::ranges::sized_range<T> &&
                    !std::same_as<std::decay_t<T>, const char8_t *> && !is_optional<std::remove_cvref_t<T>> &&
                    one_of<std::ranges::range_value_t<T>, char, signed char, unsigned char, char8_t, std::byte>);

template <byte_string Bytes>
std::string_view view_of(Bytes &&source) {
  if constexpr (c_string<Bytes>) {
    const char *text = source;
    return text ? text : std::string_view();
  } else {
    return {reinterpret_cast<const char *>(std::ranges::data(source)), std::ranges::size(source)};
  }
}

}  // namespace detail

/**
 * A handler's result with more than a value: `return cursus::output{.value = record.value(), .topic = "orders.eu"};`.
 * It owns its data.
 */
struct [[nodiscard]] output {
  /** A `std::string` that can also be initialised with a `string_view`, or a vector or span of bytes. */
  struct bytes : std::string {
    bytes() = default;
    // A template, so that a JSON object's conversion to a string, which would throw, does not compile.
    template <class Text>
      requires std::derived_from<std::remove_cvref_t<Text>, std::string> &&
               (!std::same_as<std::remove_cvref_t<Text>, bytes>)
    bytes(Text &&text) : std::string(std::forward<Text>(text)) {}
    bytes(const char *text) : std::string(detail::view_of(text)) {}
    bytes(const char *text, std::size_t count) : std::string(text, count) {}
    template <detail::byte_string Source>
      requires(!detail::c_string<Source> && !std::derived_from<std::remove_cvref_t<Source>, std::string>)
    bytes(Source &&source) : std::string(detail::view_of(source)) {}
  };

  bytes value{};
  /**
   * The key, which chooses the partition. The default is the input's key, or none if the input is a batch. With `""`,
   * the output has no key, and follows its input's partition.
   */
  std::optional<bytes> key{};
  /** One of the topics in `run_options::output_topic`. The default is the first, and any other name ends the run. */
  std::optional<bytes> topic{};
  /** A broker's retention stops at the first segment that has an event type. */
  bytes event_type{};
  bytes metadata{};

  bool operator==(const output &) const = default;

  /** Prints the value and the other fields that are set, as in `{.value = "v", .key = "k"}`. */
  template <class Traits, std::same_as<output> Output>
  friend std::basic_ostream<char, Traits> &operator<<(std::basic_ostream<char, Traits> &out, const Output &shown) {
    return out << std::format("{}", shown).c_str();
  }
};

namespace detail {

template <class T>
concept single_output = byte_string<T> || std::same_as<std::remove_cvref_t<T>, output>;

template <class T>
concept optional_output =
    single_output<T> || (is_optional<std::remove_cvref_t<T>> && single_output<decltype(*std::declval<T &>())>);

template <class T>
concept output_list = std::ranges::input_range<T> && optional_output<std::ranges::range_reference_t<T>>;

/** What a handler may return, apart from `void`. */
template <class T>
concept handler_result = optional_output<T> || output_list<T> ||
                         (is_optional<std::remove_cvref_t<T>> && output_list<decltype(*std::declval<T &>())>);

template <class Result>
void add_outputs(cursus_call_t *context, Result &&result) {
  if constexpr (std::same_as<std::remove_cvref_t<Result>, output>) {
    const auto &[value, key, topic, event_type, metadata] = result;
    cursus_output_t *added = cursus_call_add_output(context, value.data(), value.size());
    if (key) cursus_output_set_key(added, key->data(), key->size());
    if (topic) cursus_output_set_topic(added, topic->c_str());
    if (!event_type.empty()) cursus_output_set_event_type(added, event_type.data(), event_type.size());
    if (!metadata.empty()) cursus_output_set_metadata(added, metadata.data(), metadata.size());
  } else if constexpr (is_optional<std::remove_cvref_t<Result>>) {
    if (result) detail::add_outputs(context, *result);
  } else if constexpr (byte_string<Result>) {
    if constexpr (std::is_pointer_v<std::remove_cvref_t<Result>>) {
      if (!result) return;
    }
    const std::string_view value = detail::view_of(result);
    cursus_call_add_output(context, value.data(), value.size());
  } else {
    for (auto &&element : result) detail::add_outputs(context, element);
  }
}

}  // namespace detail

}  // namespace cursus

/** Formats an output's field as the string that it is, and not as a range of characters. */
template <>
struct std::formatter<cursus::output::bytes> : std::formatter<std::string_view> {};

/** Formats an output as `{.value = "v", .key = "k"}`. */
template <std::same_as<cursus::output> Output>
struct std::formatter<Output> : cursus::detail::text_formatter {
  template <class Context>
  auto format(const Output &shown, Context &context) const {
    std::string text = std::format("{{.value = {:?}", shown.value);
    if (shown.key) text += std::format(", .key = {:?}", *shown.key);
    if (shown.topic) text += std::format(", .topic = {:?}", *shown.topic);
    if (!shown.event_type.empty()) text += std::format(", .event_type = {:?}", shown.event_type);
    if (!shown.metadata.empty()) text += std::format(", .metadata = {:?}", shown.metadata);
    return text_.format(text + '}', context);
  }
};
