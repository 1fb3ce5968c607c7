// Gives work.c a JSON parser.

#include <cstddef>
#include <cstdint>

#include <nlohmann/json.hpp>

// Parses the text into a document, as the other languages' programs do. Returns whether it is valid.
extern "C" bool parse_json(const std::uint8_t *text, std::size_t length) {
  return !nlohmann::json::parse(text, text + length, nullptr, /*allow_exceptions=*/false).is_discarded();
}
