#include "dist/pem.hpp"

#include "base/text_file.hpp"

#include <fmt/format.h>

#include <algorithm>
#include <optional>
#include <utility>

namespace remora::dist {

namespace {

constexpr std::string_view pem_begin = "-----BEGIN ";
constexpr std::string_view pem_dashes = "-----";
constexpr std::size_t pem_columns = 64;
constexpr std::size_t pem_label_max = 64;

std::size_t count_lines(std::string_view text) {
  return static_cast<std::size_t>(std::ranges::count(text, '\n'));
}

bool is_blank_line(std::string_view text) {
  auto const end = text.find_first_not_of(" \t\r");
  return end != std::string_view::npos && text[end] == '\n';
}

bool is_base64(char c) {
  return (c >= 'A' && c <= 'Z') || (c >= 'a' && c <= 'z') || (c >= '0' && c <= '9') || c == '+' || c == '/' ||
         c == '=';
}

// Takes the next word off the text. It is empty at the end.
std::string_view take_word(std::string_view& text) {
  for (text = base::trim(text); text.starts_with("\\n") || text.starts_with("\\r");)
    text = base::trim(text.substr(2));
  auto const word = text.substr(0, text.find_first_of(" \t\r\n\\\xC2", 1));
  text.remove_prefix(word.size());
  return word;
}

// Fills in the block's text, or returns the line that is damaged.
std::optional<std::size_t> rewrap(std::string_view const body, pem_block& block) {
  block.text.reserve(
      2 * (body.size() + pem_label_max)); // One allocation, so that wiping it leaves no copy of a key.
  block.text.append(pem_begin).append(block.label).append("-----\n");
  std::size_t column = 0;
  auto rest = body;
  for (auto word = take_word(rest); !word.empty(); word = take_word(rest)) {
    if (word == "Proc-Type:" || word == "DEK-Info:") {
      block.is_encrypted = true;
      block.text += fmt::format("{} {}\n{}", word, take_word(rest), word == "DEK-Info:" ? "\n" : "");
      continue;
    }
    if (!std::ranges::all_of(word, is_base64))
      return block.line + count_lines(body.substr(0, static_cast<std::size_t>(word.data() - body.data())));
    for (char const c : word) {
      block.text += c;
      if (++column % pem_columns == 0) block.text += '\n';
    }
  }
  block.text.append(column % pem_columns == 0 ? "" : "\n")
      .append("-----END ")
      .append(block.label)
      .append("-----\n");
  return std::nullopt;
}

std::string why_no_block(std::string_view text) {
  auto const content = base::trim(text);
  if (content.empty()) return "is empty";
  if (text.size() > 1 && text[0] == '\x30' &&
      (text[1] == '\x77' || static_cast<unsigned char>(text[1]) > 0x7FU ||
       static_cast<unsigned char>(text[1]) == text.size() - 2))
    return "is binary DER or PKCS #12, not PEM; convert it, for example with `openssl x509 -inform DER`";
  if (content.starts_with("LS0tLS1CRUdJT"))
    return "is PEM that was encoded once more; decode it with `base64 -d`";
  if (text.find('\0') != std::string_view::npos) return "is binary or UTF-16, not PEM; save it as plain text";
  return "is not PEM: it has no line -----BEGIN ...-----";
}

} // namespace

base::result<std::vector<pem_block>, std::string> read_pem(std::string_view text) {
  std::vector<pem_block> blocks;
  std::size_t line = 1;
  std::size_t counted = 0;
  std::size_t line_start = 0;
  std::optional<bool> is_comment; // Of the current line, which may have many markers.
  for (auto at = text.find(pem_begin); at != std::string_view::npos; at = text.find(pem_begin, at + 1)) {
    auto const passed = text.substr(counted, at - counted);
    line += count_lines(passed);
    if (auto const last = passed.rfind('\n'); last != std::string_view::npos) {
      line_start = counted + last + 1;
      is_comment.reset();
    }
    counted = at;
    if (!is_comment) {
      auto const before = base::trim(text.substr(line_start, at - line_start));
      is_comment = before.starts_with('#') || before.starts_with('%') || before.starts_with("//");
    }
    if (*is_comment) continue;

    auto const rest = text.substr(at + pem_begin.size());
    auto const label_size = rest.substr(0, pem_label_max).find(pem_dashes);
    if (label_size == std::string_view::npos)
      return fmt::format("has a damaged BEGIN marker in line {}", line);
    pem_block block{.label = std::string(rest.substr(0, label_size)),
                    .line = line,
                    .starts_line =
                        at == line_start && is_blank_line(rest.substr(label_size + pem_dashes.size())),
                    .is_encrypted = rest.starts_with("ENCRYPTED"),
                    .text = {}};
    auto const body = rest.substr(label_size + pem_dashes.size());
    auto const end = body.find(pem_dashes);
    if (end == std::string_view::npos || !body.substr(end).starts_with("-----END"))
      return fmt::format("is truncated: the block that begins in line {} has no END line", line);
    if (auto const damaged = rewrap(body.substr(0, end), block))
      return fmt::format("has a character in line {} that is not base64", *damaged);
    blocks.push_back(std::move(block));
  }
  if (blocks.empty()) return why_no_block(text);
  return blocks;
}

} // namespace remora::dist
