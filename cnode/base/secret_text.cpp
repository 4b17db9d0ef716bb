#include "base/secret_text.hpp"

#include "base/utf8.hpp"

#include <fmt/format.h>
#include <openssl/crypto.h>

#include <algorithm>
#include <array>
#include <optional>

namespace remora::base {

namespace {

constexpr std::string_view blanks = " \t";
constexpr std::size_t wrapped_columns_min = 60;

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

// Hex is a part of this alphabet.
bool is_base64(std::string_view value) {
  constexpr std::string_view alphabet = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";
  auto const data = without_trailing(value, "=");
  return !data.empty() && data.find_first_not_of(alphabet) == data.npos && value.size() - data.size() <= 2;
}

// Words and rulers of slashes are base64 too, but they have neither a digit nor its padding.
bool is_encoded_key(std::string_view value) {
  bool const is_padded = value.ends_with('=') && value.size() % 4 == 0;
  return is_base64(value) && (is_padded || value.find_first_of("0123456789") != value.npos);
}

// In wrapped base64 any line may begin with + or /. Elsewhere in a secret, such a line may be a note such as //old.
bool is_wrapped(std::vector<text_line> const& lines) {
  return std::all_of(lines.begin(), lines.end() - 1,
                     [](auto const& line) { return line.text.size() >= wrapped_columns_min; });
}

constexpr auto const* not_encoded =
    "each of several lines must be hex or base64, with a digit or padding; start a comment with #";

// One line of a secret that has several. The last line of wrapped base64 can be very short.
char const* find_wrong_part(std::string_view value, bool wrapped, bool is_last) {
  if (!(wrapped && is_last ? is_base64(value) : is_encoded_key(value))) return not_encoded;
  if (!wrapped && value.find_first_of("+/") == 0)
    return "only wrapped base64 may begin a line with + or /; start a comment with #";
  return nullptr;
}

text_error refusal(text_line const& line, std::string_view cause, std::string_view meant,
                   text_line const& to_mark) {
  return {line.number,
          fmt::format("{}, or if {}, put the line `# literal` above line {}", cause, meant, to_mark.number)};
}

char const* find_wrong_syntax(std::string_view value) {
  constexpr std::array quotes{"\u201c", "\u201d", "\u2018", "\u2019", "\u201e", "\u00ab"};
  constexpr std::string_view of_names = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz_-";
  if (std::ranges::any_of(quotes, [value](auto const* quote) { return value.starts_with(quote); }))
    return "the value is in curly quotes; remove them";
  if ((value.starts_with(';') || value.starts_with("//")) && value.find(' ') != value.npos)
    return "this looks like a comment; start comments with #";
  if (value.starts_with("export ")) value = trim(value.substr(value.find(' ')));
  auto const name = value.substr(0, value.find_first_not_of(of_names));
  auto const rest = trim(value.substr(name.size()));
  bool const assigns = name.size() >= 3 && (rest.starts_with('=') || rest.starts_with(": ")) &&
                       rest.find_first_not_of('=') != std::string_view::npos; // Base64 may end in padding.
  return assigns ? "this looks like NAME=value; leave only the value" : nullptr;
}

// The decoded lines of a file, which are wiped when it goes out of scope.
class secret_lines {
public:
  explicit secret_lines(std::string_view bytes) : decoded_(decode_text(bytes)) {
    // Random bytes may start with the mark of UTF-16, but they do not have its many NUL bytes.
    if (is_wide_text(bytes)) error = decoded_.error();
    if (!decoded_) return;
    all = lines_of(*decoded_);
    if (is_utf8(*decoded_)) error = find_damaged_line(all);
    std::ranges::copy_if(all, std::back_inserter(values),
                         [](auto const& line) { return !is_comment(line.text); });
    is_text = !has_binary_bytes(*decoded_) &&
              std::ranges::all_of(values, [](auto const& line) { return is_utf8(line.text); });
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

  bool is_literal(text_line const& line) const {
    auto const found = std::ranges::lower_bound(all, line.number, {}, &text_line::number);
    return found != all.begin() && trim(std::prev(found)->text) == "# literal";
  }

  std::optional<text_error> check_only_value(text_line const& line) const {
    auto const* const cause = find_wrong_syntax(value_in(line.text));
    if (!is_text || cause == nullptr || is_literal(line)) return std::nullopt;
    return refusal(line, cause, "it is meant as it stands", line);
  }

  std::optional<text_error> check_keys() const {
    if (!is_text) return std::nullopt;
    if (values.size() == 1) return check_only_value(values.front());
    for (auto const& line : values)
      if (!is_literal(line) && !is_encoded_key(value_in(line.text)))
        return refusal(line, not_encoded, "it is meant as it stands", line);
    return std::nullopt;
  }

  // The mark belongs above the first line, because one between the lines would change the secret.
  std::optional<text_error> check_secret(std::vector<text_line> const& lines) const {
    if (lines.size() == 1) return check_only_value(lines.front());
    if (is_literal(lines.front())) return std::nullopt;
    bool const wrapped = is_wrapped(lines);
    for (auto const& line : lines)
      if (auto const* const cause = find_wrong_part(trim(line.text), wrapped, &line == &lines.back()))
        return refusal(line, cause, "all lines together are the secret", lines.front());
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

} // namespace

result<std::vector<std::string>, text_error> parse_keys(std::string_view bytes, std::size_t key_bytes_min,
                                                        std::size_t keys_max) {
  secret_lines const file(bytes);
  if (file.error) return *file.error;
  if (auto wrong = file.check_keys()) return *wrong;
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

result<found_secret, text_error> parse_secret(std::string_view bytes) {
  secret_lines const file(bytes);
  if (file.error) return *file.error;
  if (!file.is_text) return found_secret{1, std::string(without_trailing(without_utf8_mark(bytes), "\r\n"))};
  auto const& lines = file.values_or_only_line();
  if (lines.empty()) return found_secret{};
  if (auto wrong = file.check_secret(lines)) return *wrong;
  std::string_view const all(lines.front().text.begin(), lines.back().text.end());
  return found_secret{lines.front().number, std::string(lines.size() == 1 ? value_in(all) : trim(all))};
}

result<found_secret, text_error> parse_cookie(std::string_view bytes) {
  secret_lines const file(bytes);
  if (file.error) return *file.error;
  auto const& lines = file.values_or_only_line();
  if (lines.empty()) return found_secret{};
  if (lines.size() > 1)
    return text_error{lines[1].number, "there is more than one line; leave only the cookie"};
  if (auto wrong = file.check_only_value(lines.front())) return *wrong;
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
