#include "discovery/files.hpp"

#include "base/address.hpp"
#include "base/keyed_hash.hpp"
#include "base/node_name.hpp"
#include "base/text_file.hpp"
#include "base/utf8.hpp"
#include "discovery/node_name.hpp"
#include "etf/parse.hpp"

#include <boost/unordered/unordered_flat_set.hpp>

#include <fmt/format.h>

#include <algorithm>
#include <array>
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

// The text of an atom or a string that ends with its dot.
std::optional<std::string> host_in(std::string_view term) {
  auto const parsed = etf::parse(term);
  if (!parsed || !term.ends_with('.')) return std::nullopt;
  etf::view const value = *parsed;
  if (auto const atom = value.atom_text()) return std::string(*atom);
  return term.starts_with('"') ? value.text() : std::nullopt;
}

std::string_view without_comment(std::string_view line) {
  if (line.starts_with(';') || line.starts_with("//")) return {};
  for (std::size_t i = 0; i < line.size(); ++i)
    if ((line[i] == '#' || line[i] == '%') &&
        (i == 0 || is_space(line[i - 1]) ||
         std::string_view(".,;[]'\"").find(line[i - 1]) != std::string_view::npos))
      return line.substr(0, i);
  return line;
}

// After a quote, a bracket, an address or another dot, it can only end an Erlang term.
bool is_dot_of_host(std::string_view host, std::string_view own_host) {
  auto const bare = without_trailing_dot(host);
  bool const is_quoted = bare.ends_with("\u2019") || bare.ends_with("\u201d"); // is_host() takes these.
  return is_host(bare) && !is_quoted && with_own_ending(bare, own_host) == host;
}

// Removes the syntax around a name that was copied from a list in Erlang, Elixir, JSON or YAML.
std::string_view bare_name(std::string_view item, std::string_view own_host) {
  static constexpr std::array<std::pair<std::string_view, std::string_view>, 5> quotes{
      {{"'", "'"}, {"\"", "\""}, {":\"", "\""}, {"\u2018", "\u2019"}, {"\u201c", "\u201d"}}};
  item = base::trim(item);
  if (item.starts_with("- ") || item.starts_with('[')) item = base::trim(item.substr(1));
  if (item.ends_with('.') && !is_dot_of_host(base::host_of(item), own_host))
    item = base::trim(item.substr(0, item.size() - 1));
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
    return is_host(without_trailing_dot(host))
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
  if (!decoded) return unreadable(decoded.error());
  collector found(entries_max);
  for (auto const& line : base::lines_of(*decoded))
    // No host name has a % or a space.
    for (auto rest = base::trim(line.text.substr(0, line.text.find('%'))); !rest.empty();) {
      auto const term = rest.substr(0, std::min({rest.find(". "), rest.find(".\t"), rest.size()}) + 1);
      rest = base::trim(rest.substr(term.size()));
      auto host = host_in(term);
      if (!host || !is_host(without_trailing_dot(*host))) {
        found.wrong(line.number, host ? "it has no host name" : "it is not 'host'. with its dot");
        break;
      }
      found.add(std::move(*host), line.number);
    }
  return found.take();
}

file_content read_node_file(std::string_view text, std::size_t entries_max, std::string_view own_host) {
  auto const decoded = base::decode_text(text);
  if (!decoded) return unreadable(decoded.error());
  collector found(entries_max);
  for (auto const& line : base::lines_of(*decoded))
    for (auto rest = without_comment(base::trim(line.text)); !rest.empty();) {
      auto const item = rest.substr(0, rest.find_first_of(",;"));
      rest.remove_prefix(std::min(item.size() + 1, rest.size()));
      auto const name = bare_name(item, own_host);
      if (name.empty()) continue;
      if (auto const why = find_wrong_in_listed_name(name))
        found.wrong(line.number, *why);
      else
        found.add(std::string(name), line.number);
    }
  return found.take();
}

} // namespace remora::discovery
