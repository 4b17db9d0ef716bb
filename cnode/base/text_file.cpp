#include "base/text_file.hpp"

#include <openssl/crypto.h>

#include <algorithm>
#include <array>

namespace remora::base {

namespace {

bool has_wide_mark(std::string_view bytes) {
  return bytes.starts_with("\xff\xfe") || bytes.starts_with("\xfe\xff");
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

bool is_wide_text(std::string_view bytes) {
  auto const zeros = static_cast<std::size_t>(std::ranges::count(bytes, '\0'));
  return has_wide_mark(bytes) ? 4 * zeros >= bytes.size() - 2 : 4 * zeros > bytes.size();
}

result<std::string, text_error> decode_text(std::string_view bytes) {
  if (has_wide_mark(bytes) || is_wide_text(bytes))
    return text_error{1, "this looks like UTF-16 or UTF-32; save the file as UTF-8"};
  std::string text(bytes);
  if (text.find('\0') == std::string::npos) normalize_lines(text);
  return {boost::system::in_place_value, std::move(text)};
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
