#include "discovery/files.hpp"

#include "base/address.hpp"
#include "base/keyed_hash.hpp"
#include "base/node_name.hpp"
#include "base/text_file.hpp"
#include "base/utf8.hpp"
#include "discovery/node_name.hpp"

#include <boost/unordered/unordered_flat_set.hpp>

#include <fmt/format.h>

#include <algorithm>
#include <array>
#include <charconv>
#include <cstdint>
#include <utility>

namespace remora::discovery {

namespace {

// What is wrong is told by its line, never by what stands there: a file may be another one than was meant.
class collector {
public:
  explicit collector(std::size_t entries_max) : max_(entries_max) {}

  void wrong(std::size_t line, std::string_view what) {
    if (!out_.wrong) out_.wrong = fmt::format("line {}: {}", line, what);
  }
  void add(std::string entry, std::size_t line) {
    if (seen_.contains(entry)) return;
    if (out_.entries.size() >= max_) return wrong(line, fmt::format("more than {} entries", max_));
    seen_.insert(entry);
    out_.entries.push_back(std::move(entry));
  }
  file_content take() { return std::move(out_); }

private:
  std::size_t max_;
  file_content out_;
  boost::unordered_flat_set<std::string, base::keyed> seen_;
};

bool is_space(char c) { return static_cast<unsigned char>(c) <= ' '; } // As in erl_scan.

// The terms of .hosts.erlang, as far as hosts need Erlang's syntax.
class hosts_reader {
public:
  hosts_reader(std::string_view text, std::size_t entries_max) : left_(text), found_(entries_max) {}

  file_content read() {
    for (skip(); !left_.empty(); skip()) {
      auto const line = line_;
      auto host = word();
      if (host && ends()) {
        if (is_host(*host))
          found_.add(std::move(*host), line);
        else
          found_.wrong(line, "it has no host name");
        continue;
      }
      found_.wrong(line, "it is not 'host'. with its dot");
      to_next_line();
    }
    return found_.take();
  }

private:
  char take() {
    char const c = left_.front();
    left_.remove_prefix(1);
    if (c == '\n') ++line_;
    return c;
  }
  void to_next_line() {
    while (!left_.empty() && take() != '\n') {
    }
  }
  void skip() { // spaces and comments
    while (!left_.empty() && (is_space(left_.front()) || left_.front() == '%'))
      left_.front() == '%' ? to_next_line() : static_cast<void>(take());
  }
  // An atom or a string; nothing is taken of what is neither.
  std::optional<std::string> word() {
    char const first = left_.front();
    if (first == '\'' || first == '"') return quoted(first);
    if (first < 'a' || first > 'z') return std::nullopt;
    std::string out;
    auto const belongs = [](char c) {
      return (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z') || (c >= '0' && c <= '9') || c == '_' ||
             c == '@';
    };
    while (!left_.empty() && belongs(left_.front())) out += take();
    return out;
  }
  std::optional<std::string> quoted(char quote) {
    auto const before = left_; // on one line: the number of the line stays
    take();
    std::string out;
    while (!left_.empty() && left_.front() != '\n') {
      char c = take();
      if (c == quote) return out;
      if (c == '\\' && !left_.empty() && left_.front() != '\n') c = escaped();
      out += c;
    }
    left_ = before;
    return std::nullopt;
  }
  // The character after a backslash. An escape that is not printable ASCII gives a space, which no host name has.
  char escaped() {
    bool const braces = left_.starts_with("x{");
    bool const hex = left_.starts_with('x');
    if (!hex && (left_.front() < '0' || left_.front() > '7')) {
      char const c = take();
      return std::string_view("bdefnrstv^").find(c) == std::string_view::npos ? c : ' ';
    }
    left_.remove_prefix(braces ? 2 : hex ? 1 : 0);
    auto const digits = left_.substr(0, braces ? left_.size() : hex ? 2 : 3);
    std::uint32_t code = 0;
    auto const read = std::from_chars(digits.data(), digits.data() + digits.size(), code, hex ? 16 : 8);
    left_.remove_prefix(static_cast<std::size_t>(read.ptr - digits.data()));
    if (braces && (!left_.starts_with('}') || take() != '}')) return ' ';
    return code > ' ' && code <= '~' ? static_cast<char>(code) : ' ';
  }
  // A dot ends a term when something empty follows (erl_scan).
  bool ends() {
    skip();
    if (left_.empty() || left_.front() != '.') return false;
    if (left_.size() > 1 && !is_space(left_[1]) && left_[1] != '%') return false;
    take();
    return true;
  }

  std::string_view left_;
  std::size_t line_ = 1;
  collector found_;
};

std::string_view without_comment(std::string_view line) {
  if (line.starts_with(';') || line.starts_with("//")) return {};
  for (std::size_t i = 0; i < line.size(); ++i)
    if ((line[i] == '#' || line[i] == '%') &&
        (i == 0 || is_space(line[i - 1]) ||
         std::string_view(".,;[]'\"").find(line[i - 1]) != std::string_view::npos))
      return line.substr(0, i);
  return line;
}

// Removes the syntax around a name that was copied from a list in Erlang, Elixir, JSON or YAML.
std::string_view bare_name(std::string_view item) {
  static constexpr std::array<std::pair<std::string_view, std::string_view>, 5> quotes{
      {{"'", "'"}, {"\"", "\""}, {":\"", "\""}, {"\u2018", "\u2019"}, {"\u201c", "\u201d"}}};
  item = base::trim(item);
  if (item.starts_with("- ") || item.starts_with('[')) item = base::trim(item.substr(1));
  if (item.ends_with('.')) item = base::trim(item.substr(0, item.size() - 1));
  if (item.ends_with(']') && item.find('[') == std::string_view::npos)
    item = base::trim(item.substr(0, item.size() - 1));
  for (auto const& [open, close] : quotes)
    if (item.size() > open.size() + close.size() && item.starts_with(open) && item.ends_with(close))
      return base::trim(item.substr(open.size(), item.size() - open.size() - close.size()));
  return item;
}

// Stricter than is_node_name(), because punctuation here is a mistake that would otherwise be dialled forever.
std::optional<std::string_view> find_wrong_in_listed_name(std::string_view name) {
  if (!is_node_name(name)) return "it is not a valid node name (name@host)";
  if (name.find_first_of("'\"`[]{}()<>=|$\\") != std::string_view::npos || name.find_first_of(":#%") == 0)
    return "the node name has a stray quote, bracket or other punctuation";
  for (auto rest = name; !rest.empty();) {
    auto const c = base::first_code_point(rest);
    if (c.value == 0xa0 || c.value == 0xfeff || (c.value >= 0x2000 && c.value <= 0x206f))
      return "the node name has an invisible character or typographic punctuation";
    rest.remove_prefix(c.size);
  }
  auto const host = base::host_of(name);
  if (host.find(':') == std::string_view::npos)
    return is_host(host.substr(0, host.size() - (host.ends_with('.') ? 1 : 0)))
               ? std::nullopt
               : std::optional<std::string_view>("the host is not a valid host name");
  if (base::read_address(host.substr(0, host.find('%')))) return std::nullopt;
  return "the host is not an IPv6 address, and a node name has no port";
}

file_content unreadable(base::text_error const& error) {
  return {.entries = {}, .wrong = fmt::format("line {}: {}", error.line, error.cause)};
}

} // namespace

file_content read_hosts_file(std::string_view text, std::size_t entries_max) {
  auto const decoded = base::decode_text(text);
  return decoded ? hosts_reader(*decoded, entries_max).read() : unreadable(decoded.error());
}

file_content read_node_file(std::string_view text, std::size_t entries_max) {
  auto const decoded = base::decode_text(text);
  if (!decoded) return unreadable(decoded.error());
  collector found(entries_max);
  for (auto const& line : base::lines_of(*decoded))
    for (auto rest = without_comment(base::trim(line.text)); !rest.empty();) {
      auto const item = rest.substr(0, rest.find_first_of(",;"));
      rest.remove_prefix(std::min(item.size() + 1, rest.size()));
      auto const name = bare_name(item);
      if (name.empty()) continue;
      if (auto const why = find_wrong_in_listed_name(name))
        found.wrong(line.number, *why);
      else
        found.add(std::string(name), line.number);
    }
  return found.take();
}

} // namespace remora::discovery
