#include "discovery/node_name.hpp"

#include "base/address.hpp"
#include "base/utf8.hpp"

#include <algorithm>

namespace remora::discovery {

namespace {

constexpr std::size_t atom_chars_max = 255;

bool is_plain(std::string_view text) { // printable, one word
  return !text.empty() && text.find_first_of(" @") == std::string_view::npos && base::is_utf8(text) &&
         !base::has_control(text);
}

std::size_t characters(std::string_view utf8) {
  return static_cast<std::size_t>(std::count_if(
      utf8.begin(), utf8.end(), [](char c) { return (static_cast<unsigned char>(c) & 0xc0U) != 0x80; }));
}

} // namespace

bool is_basename(std::string_view text) { return is_plain(text) && characters(text) < atom_chars_max - 1; }

bool is_host(std::string_view text) {
  if (!is_plain(text) || characters(text) > atom_chars_max - 2) return false;
  if (text.front() == '.' || text.back() == '.' || text.find("..") != std::string_view::npos) return false;
  // DNS can answer with any bytes. What a host name can be, and nothing that a URL or a shell takes for more.
  return std::all_of(text.begin(), text.end(), [](char c) {
    return (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z') || (c >= '0' && c <= '9') || c == '.' ||
           c == '-' || c == '_' || c == ':' || static_cast<unsigned char>(c) >= 0x80;
  });
}

std::string_view without_trailing_dot(std::string_view host) {
  return host.substr(0, host.size() - (host.ends_with('.') ? 1 : 0));
}

std::string with_own_ending(std::string_view host, std::string_view own_host) {
  if (host.ends_with("..")) return std::string(host); // It stays invalid.
  std::string bare(without_trailing_dot(host));
  bool const is_address = bare.find(':') != std::string::npos || base::read_address(bare);
  return own_host.ends_with('.') && !is_address ? bare + '.' : bare;
}

bool is_node_name(std::string_view text) {
  auto const at = text.find('@');
  return at != std::string_view::npos && is_plain(text.substr(0, at)) && is_plain(text.substr(at + 1)) &&
         characters(text) <= atom_chars_max;
}

bool matches(std::string_view pattern, std::string_view name) {
  std::size_t p = 0;
  std::size_t n = 0;
  auto star = std::string_view::npos; // the last *, which takes as much as is needed
  std::size_t taken = 0;
  while (n < name.size()) {
    if (p < pattern.size() && pattern[p] == '*') {
      star = p++;
      taken = n;
    } else if (p < pattern.size() && (pattern[p] == '?' || pattern[p] == name[n])) {
      ++p;
      ++n;
    } else if (star != std::string_view::npos) {
      p = star + 1;
      n = ++taken;
    } else {
      return false;
    }
  }
  return pattern.find_first_not_of('*', p) == std::string_view::npos;
}

bool is_allowed(std::vector<std::string> const& patterns, std::string_view name) {
  return patterns.empty() ||
         std::ranges::any_of(patterns, [&](auto const& one) { return matches(one, name); });
}

std::optional<std::string> make_node_name(std::string_view basename, std::string_view host) {
  if (host.size() > 2 && host.front() == '[' && host.back() == ']') host = host.substr(1, host.size() - 2);
  std::string literal;
  if (host.find(':') != std::string_view::npos) {
    auto const address = base::read_address(host);
    if (!address) return std::nullopt;
    literal = base::write_address(*address);
    host = literal;
  }
  if (!is_host(without_trailing_dot(host))) return std::nullopt;
  std::string out(basename);
  out += '@';
  out += host;
  if (!is_node_name(out)) return std::nullopt;
  return out;
}

} // namespace remora::discovery
