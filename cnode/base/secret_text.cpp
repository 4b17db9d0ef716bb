#include "base/secret_text.hpp"

#include "base/secret_doubts.hpp"
#include "base/utf8.hpp"

#include <fmt/format.h>
#include <openssl/crypto.h>

#include <algorithm>
#include <optional>

namespace remora::base {

namespace {

constexpr std::string_view blanks = " \t";

bool is_comment(std::string_view line) {
  line = trim(line);
  if (line.starts_with("; ") || line.starts_with("// ")) return true;
  if (!line.starts_with('%')) return line.starts_with('#');
  return line.find_first_of(blanks) != std::string_view::npos ||
         line.find_first_not_of("%-=") == std::string_view::npos;
}

bool has_binary_bytes(std::string_view text) {
  return std::ranges::any_of(text, [](unsigned char c) { return c < '\t' || (c > '\r' && c < ' '); });
}

std::string_view without_trailing(std::string_view text, std::string_view characters) {
  return text.substr(0, text.find_last_not_of(characters) + 1);
}

std::string_view value_in(std::string_view line) {
  constexpr std::size_t word_bytes_min = 16;
  line = trim(line);
  auto const word = line.substr(0, line.find_first_of(blanks));
  auto const rest = trim(line.substr(word.size()));
  if (word.size() < word_bytes_min || !(rest.empty() || rest.starts_with('#') || rest.starts_with('%')))
    return line;
  bool const quoted =
      (word.front() == '"' || word.front() == '\'') && word.find(word.front(), 1) == word.size() - 1;
  return quoted ? word.substr(1, word.size() - 2) : word;
}

// Colour codes or NUL padding would make a text file pass for binary, and its comments for a part of the secret.
std::optional<text_error> find_damaged_line(std::vector<text_line> const& lines) {
  for (auto const& line : lines) {
    if (line.text.find("\x1b[") != std::string_view::npos)
      return text_error{line.number, "there is a terminal escape sequence; save the file without colours"};
    auto const unpadded = without_trailing(line.text, std::string_view("\r\0", 2));
    if (unpadded.size() < line.text.size() && line.text.find('\0') != std::string_view::npos &&
        !has_binary_bytes(unpadded) && (lines.size() > 1 || !unpadded.empty()))
      return text_error{line.number, "the line ends with a NUL byte; remove it"};
  }
  return std::nullopt;
}

// The decoded lines of a file, which are wiped when it goes out of scope.
class secret_lines {
public:
  explicit secret_lines(std::string_view bytes) : decoded_(decode_text(bytes)) {
    // Random bytes may start like UTF-16, but they do not have its many NUL bytes.
    bool const marked = bytes.starts_with("\xff\xfe") || bytes.starts_with("\xfe\xff");
    bool const wide =
        marked && static_cast<std::size_t>(std::ranges::count(bytes, '\0')) * 4 + 2 >= bytes.size();
    if (!decoded_ && wide) error = decoded_.error();
    if (!decoded_ || (marked && !wide)) return;
    all = lines_of(*decoded_);
    if (is_utf8(*decoded_)) error = find_damaged_line(all);
    std::ranges::copy_if(all, std::back_inserter(values),
                         [](auto const& line) { return !is_comment(line.text); });
    is_text = wide || (!has_binary_bytes(*decoded_) &&
                       std::ranges::all_of(values, [](auto const& line) { return is_utf8(line.text); }));
  }
  secret_lines(secret_lines const&) = delete;
  secret_lines& operator=(secret_lines const&) = delete;
  ~secret_lines() {
    if (decoded_) OPENSSL_cleanse(decoded_->data(), decoded_->size());
  }

  // A generated password that is alone in its file may start with a comment character.
  std::vector<text_line> const& values_or_only_line() const {
    if (all.size() != 1) return values;
    auto const line = trim(all.front().text);
    auto const second = line.find_first_not_of("#%;/");
    return second == std::string_view::npos || line[second] == ' ' || line[second] == '\t' ? values : all;
  }

  // `used` are lines of this file.
  std::optional<text_error> check_meaning(std::vector<text_line> used, text_warning const& warn) const {
    for (auto& line : used) line.text = value_in(line.text);
    auto const found = is_text ? find_doubt(used, all) : std::nullopt;
    if (found && found->is_error) return found->where;
    if (found && warn) warn(found->where);
    return std::nullopt;
  }

  std::optional<text_error> error;
  bool is_text = false;
  std::vector<text_line> all;
  std::vector<text_line> values; // The lines that are not comments.

private:
  result<std::string, text_error> decoded_;
};

std::string_view without_utf8_mark(std::string_view bytes) {
  return bytes.substr(bytes.starts_with("\ufeff") ? 3 : 0);
}

// Random bytes are split only at LF, so that they give the same keys in every release.
std::vector<text_line> binary_keys(std::string_view bytes) {
  auto lines = lines_of(without_utf8_mark(bytes));
  for (auto& line : lines) line.text = without_trailing(line.text, "\r ");
  std::erase_if(lines, [](auto const& line) {
    return line.text.starts_with('#') || (is_comment(line.text) && is_utf8(line.text));
  });
  return lines;
}

// The last line of wrapped base64 can be so short that it spells a word by chance.
std::vector<text_line> without_base64_tail(std::vector<text_line> lines) {
  constexpr std::size_t wrapped_min = 60;
  constexpr std::string_view base64 = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/=";
  if (lines.size() > 1 && lines[lines.size() - 2].text.size() >= wrapped_min &&
      trim(lines.back().text).find_first_not_of(base64) == std::string_view::npos)
    lines.back().text = lines[lines.size() - 2].text;
  return lines;
}

} // namespace

result<std::vector<std::string>, text_error> parse_keys(std::string_view bytes, std::size_t key_bytes_min,
                                                        std::size_t keys_max, text_warning const& warn) {
  secret_lines const file(bytes);
  if (file.error) return *file.error;
  if (auto wrong = file.check_meaning(file.values, warn)) return *wrong;
  auto lines = file.is_text ? file.values : binary_keys(bytes);
  if (lines.size() > keys_max)
    return text_error{lines[keys_max].number,
                      fmt::format("there are {} keys; at most {} can be used", lines.size(), keys_max)};
  for (auto& line : lines) {
    if (file.is_text) line.text = value_in(line.text);
    if (line.text.size() < key_bytes_min)
      return text_error{line.number,
                        fmt::format("the key is too short; it needs at least {} characters", key_bytes_min)};
  }
  std::vector<std::string> keys;
  keys.reserve(lines.size());
  for (auto const& line : lines) keys.emplace_back(line.text);
  return keys;
}

result<found_secret, text_error> parse_secret(std::string_view bytes, text_warning const& warn) {
  secret_lines const file(bytes);
  if (file.error) return *file.error;
  if (!file.is_text) return found_secret{1, std::string(without_trailing(without_utf8_mark(bytes), "\r\n"))};
  auto const& lines = file.values_or_only_line();
  if (lines.empty()) return found_secret{};
  if (auto wrong = file.check_meaning(without_base64_tail(lines), warn)) return *wrong;
  std::string_view const all(lines.front().text.begin(), lines.back().text.end());
  auto const value = lines.size() == 1 ? value_in(all) : trim(all);
  auto const first = bytes.substr(0, bytes.find_first_of("\r\n"));
  text_line const bare{lines.front().number, value_in(lines.front().text)};
  bool const has_former = bare.number == 1 && first != value && is_utf8(first) &&
                          !is_likely_title(bare, std::span(lines).subspan(1));
  return found_secret{bare.number, std::string(value), std::string(has_former ? first : "")};
}

result<found_secret, text_error> parse_secret_or_first_line(std::string_view bytes,
                                                            text_warning const& warn) {
  auto whole = parse_secret(bytes, warn);
  if (whole || whole.error().line == 1) return whole;
  secret_lines const file(bytes);
  if (file.error || file.values.empty() || file.values.front().number != 1) return whole;
  auto first = parse_secret(bytes.substr(0, bytes.find_first_of("\r\n")));
  if (!first || !is_likely_generated({1, first->value})) return whole;
  warn({whole.error().line,
        "this line does not look like a secret, so only the first line is used; remove the others"});
  return first;
}

result<found_secret, text_error> parse_cookie(std::string_view bytes) {
  secret_lines const file(bytes);
  if (file.error) return *file.error;
  auto const& lines = file.values_or_only_line();
  if (lines.empty()) return found_secret{};
  if (lines.size() > 1)
    return text_error{lines[1].number, "there is more than one line; leave only the cookie"};
  if (auto wrong = file.check_meaning(lines, {})) return *wrong;
  return found_secret{lines.front().number, std::string(without_trailing(lines.front().text, blanks))};
}

result<found_secret, text_error> parse_otp_cookie(std::string_view bytes) {
  std::string_view const cookie(bytes.begin(),
                                std::ranges::find_if(bytes, [](char c) { return c < ' ' || c > '~'; }));
  auto const bad = bytes.find_first_not_of("\n\r ", cookie.size());
  if (bad == std::string_view::npos) return found_secret{1, std::string(cookie)};
  auto const line = 1 + static_cast<std::size_t>(std::ranges::count(bytes.substr(0, bad), '\n'));
  auto const* const found = bytes.starts_with("\ufeff")                  ? "a byte order mark"
                            : bytes.find('\0') != std::string_view::npos ? "UTF-16 or a NUL byte"
                            : bad > cookie.size()                        ? "more than one line"
                                                  : "a character that is not printable ASCII";
  return text_error{
      line, fmt::format("OTP does not accept {} in this file; save only the cookie, as ASCII", found)};
}

} // namespace remora::base
