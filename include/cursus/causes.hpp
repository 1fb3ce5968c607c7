// Walks and describes the exception of a handler and its nested causes. Part of cursus_consumer.hpp.

#pragma once

#include <cstddef>
#include <cstdlib>
#include <exception>
#include <memory>
#include <string>
#include <string_view>
#include <system_error>
#include <typeinfo>
#include <vector>

#if !defined(_MSC_VER) && __has_include(<cxxabi.h>)
#define CURSUS_HAS_CXXABI
#define CURSUS_QUOTE(text) #text
#define CURSUS_SYMBOL(prefix, name) __asm__(CURSUS_QUOTE(prefix) name)
#endif

namespace [[gnu::visibility("default")]] cursus {
namespace detail {

#if defined(CURSUS_HAS_CXXABI)
// Two functions of <cxxabi.h>, which would bring the global name `abi` into the program. They have other names here,
// because the standard libraries declare them differently, and the program may include that header too.
const std::type_info *current_exception_type() noexcept
    CURSUS_SYMBOL(__USER_LABEL_PREFIX__, "__cxa_current_exception_type");
char *demangle(const char *name, char *buffer, std::size_t *length, int *status)
    CURSUS_SYMBOL(__USER_LABEL_PREFIX__, "__cxa_demangle");
#endif

/** The exception that `std::throw_with_nested` has attached to this one, or null. */
inline std::exception_ptr nested_cause(const std::exception_ptr &outer) {
  try {
    std::rethrow_exception(outer);
  } catch (const std::nested_exception &wrapper) {
    return wrapper.nested_ptr();
  } catch (...) {
    return nullptr;
  }
}

/** An exception and its causes, outermost first. */
inline std::vector<std::exception_ptr> cause_chain(std::exception_ptr link) {
  // The limit ends a cycle. Comparing the links would not, because MSVC copies an exception to rethrow it.
  constexpr std::size_t max_links = 32;
  std::vector<std::exception_ptr> chain;
  while (link && chain.size() < max_links) {
    chain.push_back(link);
    link = nested_cause(link);
  }
  return chain;
}

/** The compiler's name for the type of the exception being handled, or else empty. `caught` may be null. */
inline std::string raw_type_name([[maybe_unused]] const std::exception *caught) {
#if defined(CURSUS_HAS_CXXABI)
  // Unlike `typeid`, this works for any thrown type, even from a library that was built without RTTI.
  const std::type_info *type = detail::current_exception_type();
  if (!type) return {};
  const auto release = [](char *text) { std::free(text); };
  const std::unique_ptr<char, decltype(release)> name(detail::demangle(type->name(), nullptr, nullptr, nullptr),
                                                      release);
  return name ? name.get() : type->name();
#elif defined(__cpp_rtti) || defined(_CPPRTTI)
  return caught ? typeid(*caught).name() : "";
#else
  return {};
#endif
}

inline void remove_prefix(std::string &text, std::string_view prefix) {
  if (text.compare(0, prefix.size(), prefix) == 0) text.erase(0, prefix.size());
}

/** Like `raw_type_name`, but the type as the program spells it. */
inline std::string type_name(const std::exception *caught) {
  std::string name = raw_type_name(caught);
  // The classes that `std::throw_with_nested` derives from its argument in libstdc++, libc++ and MSVC's library.
  for (const std::string_view wrapper : {"::_Nested_exception<", "::__nested<", "::_With_nested"}) {
    const bool is_wrapped = name.find(wrapper) < name.find('<');
    if (!is_wrapped) continue;
    name.erase(0, name.find('<') + 1);
    name.erase(name.find_last_not_of(' ', name.size() - 2) + 1);
  }
  remove_prefix(name, "class ");
  remove_prefix(name, "struct ");
  return name;
}

/** Describes one exception without its causes. */
inline std::string describe_link(const std::exception_ptr &link) {
  try {
    std::rethrow_exception(link);
  } catch (const std::exception &exception) {
    const std::string type = type_name(std::addressof(exception));
    const std::string message = exception.what() ? exception.what() : "";
    // This library's own classes only say how to treat the failure.
    const bool is_ours =
        type == "cursus::permanent_error" || type == "cursus::retry_after_error" || type == "cursus::unavailable_error";
    if (message.empty() || message == type) return type;
    return type.empty() || is_ours ? message : type + ": " + message;
  } catch (const char *text) {
    return text ? text : "a null pointer";
  } catch (const std::string &text) {
    return text;
  } catch (std::string_view text) {
    return std::string(text);
  } catch (...) {
    const std::string type = type_name(nullptr);
    return type.empty() ? "an exception that is not a std::exception" : "an exception of type " + type;
  }
}

/** Describes an exception and its causes. The library splits the text at the separator to shorten each link. */
inline std::string describe(const std::exception_ptr &thrown) {
  std::string text;
  for (const auto &link : cause_chain(thrown)) {
    if (!text.empty()) text += "; caused by ";
    text += describe_link(link);
  }
  return text;
}

/** The type of an exception, or else empty. */
inline std::string type_of(const std::exception_ptr &thrown) {
  try {
    std::rethrow_exception(thrown);
  } catch (const std::exception &exception) {
    return type_name(std::addressof(exception));
  } catch (...) {
    return type_name(nullptr);
  }
}

/** The code of the first `std::system_error` among an exception and its causes, or else empty. */
inline std::string code_of(const std::exception_ptr &thrown) {
  for (const auto &link : cause_chain(thrown)) {
    try {
      std::rethrow_exception(link);
    } catch (const std::system_error &exception) {
      return std::to_string(exception.code().value());
    } catch (...) {
      continue;
    }
  }
  return {};
}

/** The number that the C functions take for this code: an `errno` value, or on Windows a system error code. Else 0. */
inline int error_number(const std::error_code &code) {
  // Standalone Asio has its own category for the system's codes, which it does not always map to those of `errno`.
  const bool is_from_asio = std::string_view(code.category().name()) == "asio.system";
  if (is_from_asio || code.category() == std::system_category()) return code.value();
#if defined(_WIN32)
  // The numbers of the generic category are not the system's there.
  constexpr int disk_full = 112;
  return code == std::errc::no_space_on_device ? disk_full : 0;
#else
  // A library's own category can map its codes to those of `errno`.
  const std::error_condition condition = code.default_error_condition();
  return condition.category() == std::generic_category() ? condition.value() : 0;
#endif
}

/** The `error_number` of a `std::system_error`, or 0 for any other exception. */
inline int error_number(const std::exception_ptr &link) {
  try {
    std::rethrow_exception(link);
  } catch (const std::system_error &exception) {
    return detail::error_number(exception.code());
  } catch (...) {
    return 0;
  }
}

}  // namespace detail
}  // namespace cursus

#undef CURSUS_HAS_CXXABI
#undef CURSUS_QUOTE
#undef CURSUS_SYMBOL
