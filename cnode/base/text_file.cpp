#include "base/text_file.hpp"

#include "base/utf8.hpp"

#include <fmt/format.h>
#include <openssl/crypto.h>

#include <algorithm>
#include <array>
#include <cstdint>
#include <optional>

namespace remora::base {

namespace {

struct wide_encoding {
  std::size_t width = 2; // Bytes in a code unit.
  bool big_endian = false;

  std::uint32_t take_unit(std::string_view& bytes) const {
    std::uint32_t unit = 0;
    for (std::size_t i = 0; i < width; ++i)
      unit = (unit << 8U) | static_cast<unsigned char>(bytes[big_endian ? i : width - 1 - i]);
    bytes.remove_prefix(width);
    return unit;
  }
};

// Without a byte order mark, UTF-16 shows in that most of its code units are ASCII characters.
bool is_mostly_ascii(std::string_view bytes, wide_encoding encoding) {
  auto const units = bytes.size() / encoding.width;
  std::size_t ascii = 0;
  while (bytes.size() >= encoding.width) {
    auto const unit = encoding.take_unit(bytes);
    if ((unit >= ' ' && unit <= '~') || unit == '\n' || unit == '\r' || unit == '\t') ++ascii;
  }
  return ascii * 2 > units;
}

std::optional<wide_encoding> wide_encoding_of(std::string_view bytes) {
  constexpr std::uint32_t byte_order_mark = 0xfeff;
  // UTF-32 comes first, because its little-endian mark starts with that of UTF-16.
  for (wide_encoding const encoding : {wide_encoding{4, false}, {4, true}, {2, false}, {2, true}})
    if (auto rest = bytes; rest.size() >= encoding.width && encoding.take_unit(rest) == byte_order_mark)
      return encoding;
  for (wide_encoding const encoding : {wide_encoding{2, false}, {2, true}})
    if (is_mostly_ascii(bytes, encoding)) return encoding;
  return std::nullopt;
}

// Stops and returns false at the first code unit that is cut short or is not a character.
bool append_wide(std::string& out, std::string_view bytes, wide_encoding encoding) {
  while (bytes.size() >= encoding.width) {
    auto code = encoding.take_unit(bytes);
    if (encoding.width == 2 && code >= 0xd800 && code < 0xdc00 && bytes.size() >= 2) {
      auto const low = encoding.take_unit(bytes);
      if (low < 0xdc00 || low > 0xdfff) return false;
      code = 0x10000 + ((code - 0xd800) << 10U) + (low - 0xdc00);
    }
    if (code == 0 || !append_utf8(out, code)) return false;
  }
  return bytes.empty();
}

void normalize_lines(std::string& text) {
  constexpr std::string_view mark = "\ufeff";
  std::size_t size = 0;
  for (std::string_view rest = text; !rest.empty();) {
    if ((size == 0 || text[size - 1] == '\n') &&
        rest.starts_with(mark)) { // `cat` joins files with their marks.
      rest.remove_prefix(mark.size());
      continue;
    }
    char const c = rest.front();
    rest.remove_prefix(rest.starts_with("\r\n") ? 2 : 1);
    text[size++] = c == '\r' ? '\n' : c;
  }
  OPENSSL_cleanse(text.data() + size, text.size() - size);
  text.resize(size);
}

} // namespace

result<std::string, text_error> decode_text(std::string_view bytes) {
  auto const wide = wide_encoding_of(bytes);
  std::string text;
  text.reserve(wide ? bytes.size() / 2 * 3 : bytes.size());
  if (!wide) text.append(bytes);
  bool const complete = !wide || append_wide(text, bytes, *wide);
  if (text.find('\0') == std::string::npos) normalize_lines(text);
  if (complete) return {boost::system::in_place_value, std::move(text)};
  auto const line = 1 + static_cast<std::size_t>(std::count(text.begin(), text.end(), '\n'));
  OPENSSL_cleanse(text.data(), text.size());
  return text_error{line, fmt::format("invalid UTF-{}; save the file as UTF-8", wide->width * 8)};
}

std::string_view trim(std::string_view text) {
  static constexpr std::array<std::string_view, 9> spaces{" ",  "\t",     "\n",     "\r",    "\f",
                                                          "\v", "\u00a0", "\u200b", "\ufeff"};
  for (auto before = std::string_view::npos; text.size() != before;) {
    before = text.size();
    for (auto const space : spaces) {
      if (text.starts_with(space)) text.remove_prefix(space.size());
      if (text.ends_with(space)) text.remove_suffix(space.size());
    }
  }
  return text;
}

std::vector<text_line> lines_of(std::string_view text) {
  std::vector<text_line> lines;
  for (std::size_t number = 1; !text.empty(); ++number) {
    auto const line = text.substr(0, text.find('\n'));
    text.remove_prefix(std::min(line.size() + 1, text.size()));
    if (!trim(line).empty()) lines.push_back({number, line});
  }
  return lines;
}

} // namespace remora::base
