#include "base/utf8.hpp"

#include <boost/locale/utf.hpp>
#include <fmt/format.h>

#include <algorithm>
#include <iterator>

namespace remora::base {

namespace utf = boost::locale::utf;

std::size_t utf8_size(bytes_view text) { return first_code_point(as_text(text)).size; }

code_point first_code_point(std::string_view text) {
  if (text.empty()) return {};
  auto const* next = text.data();
  auto const value = utf::utf_traits<char>::decode(next, text.data() + text.size());
  if (value == utf::illegal || value == utf::incomplete) return {.value = as_bytes(text)[0], .size = 0};
  return {.value = value, .size = static_cast<std::size_t>(next - text.data())};
}

bool is_utf8(std::string_view text) {
  auto const* const end = text.data() + text.size();
  for (auto const* next = text.data(); next != end;)
    if (!utf::is_valid_codepoint(utf::utf_traits<char>::decode(next, end))) return false;
  return true;
}

std::string to_valid_utf8(std::string_view text) {
  std::string out;
  out.reserve(text.size());
  while (!text.empty()) {
    std::size_t const size = utf8_size(as_bytes(text));
    if (size == 0)
      out += "\ufffd";
    else
      out += text.substr(0, size);
    text.remove_prefix(size == 0 ? 1 : size);
  }
  return out;
}

bool is_control(std::uint32_t c) {
  bool const c0_or_c1 = c < 0x20 || (c >= 0x7f && c <= 0x9f);
  bool const separator_or_embedding = c >= 0x2028 && c <= 0x202e;
  bool const mark_or_isolate = c == 0x061c || c == 0x200e || c == 0x200f || (c >= 0x2066 && c <= 0x2069);
  return c0_or_c1 || separator_or_embedding || mark_or_isolate;
}

bool has_control(std::string_view utf8) {
  // Names of nodes are looked at with every message; nearly all of them are plain ASCII.
  bool const plain = std::all_of(utf8.begin(), utf8.end(), [](char c) { return c >= 0x20 && c < 0x7f; });
  if (plain) return false;
  while (!utf8.empty()) {
    auto const c = first_code_point(utf8);
    if (is_control(c.value)) return true;
    utf8.remove_prefix(c.size == 0 ? 1 : c.size);
  }
  return false;
}

namespace {

void append_escape(std::string& out, std::uint32_t c) {
  switch (c) {
  case '\n': out += "\\n"; break;
  case '\r': out += "\\r"; break;
  case '\t': out += "\\t"; break;
  case 0x1b: out += "\\e"; break;
  default: out += fmt::format("\\x{{{:X}}}", c);
  }
}

} // namespace

std::string to_line(std::string_view text) {
  std::string out;
  out.reserve(text.size());
  while (!text.empty()) {
    auto const c = first_code_point(text);
    std::size_t const size = c.size == 0 ? 1 : c.size;
    if (c.size == 0 || is_control(c.value))
      append_escape(out, c.value); // of what is no sequence, the byte
    else
      out += text.substr(0, size);
    text.remove_prefix(size);
  }
  return out;
}

std::string to_json_line(std::string_view json) {
  std::string out;
  out.reserve(json.size());
  while (!json.empty()) {
    auto const c = first_code_point(json);
    std::size_t const size = c.size == 0 ? 1 : c.size;
    if (c.size == 0)
      out += "\ufffd";
    else if (is_control(c.value))
      out += fmt::format("\\u{:04x}", c.value);
    else
      out += json.substr(0, size);
    json.remove_prefix(size);
  }
  return out;
}

bool append_utf8(std::string& out, std::uint32_t c) {
  if (!utf::is_valid_codepoint(c)) return false;
  utf::utf_traits<char>::encode(c, std::back_inserter(out));
  return true;
}

std::string latin1_to_utf8(bytes_view text) {
  std::string out;
  out.reserve(text.size());
  for (std::uint8_t const c : text) append_utf8(out, c);
  return out;
}

} // namespace remora::base
