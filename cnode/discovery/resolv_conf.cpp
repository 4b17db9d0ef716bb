#include "discovery/resolv_conf.hpp"

#include "base/address.hpp"

#include <boost/algorithm/string/predicate.hpp>

#include <algorithm>
#include <charconv>
#include <span>

namespace remora::discovery {

namespace {

using conf_words = std::vector<std::string_view>;

// The words of each line that has any, up to a comment.
std::vector<conf_words> conf_lines(std::string_view text) {
  constexpr std::string_view blanks = " \t\r";
  std::vector<conf_words> out;
  while (!text.empty()) {
    auto line = text.substr(0, text.find('\n'));
    text.remove_prefix(std::min(text.size(), line.size() + 1));
    line = line.substr(0, line.find_first_of("#;"));
    conf_words words;
    for (auto at = line.find_first_not_of(blanks); at != std::string_view::npos;
         at = line.find_first_not_of(blanks, at + words.back().size()))
      words.push_back(line.substr(at, line.find_first_of(blanks, at) - at));
    if (!words.empty()) out.push_back(std::move(words));
  }
  return out;
}

std::vector<std::string> search_domains(std::span<std::string_view const> words) {
  std::vector<std::string> out;
  for (auto word : words) {
    if (word.starts_with('.')) word.remove_prefix(1);
    if (word.ends_with('.')) word.remove_suffix(1);
    out.emplace_back(word);
  }
  return out;
}

// The upper limits are those of resolv.conf(5).
void set_resolver_option(resolv_conf& conf, std::string_view word) {
  auto const number = [&](int min, int max) {
    auto const digits = word.substr(word.find(':') + 1);
    int value = 0;
    auto const read = std::from_chars(digits.data(), digits.data() + digits.size(), value);
    return read.ec == std::errc::result_out_of_range ? max : std::clamp(value, min, max);
  };
  if (word.starts_with("ndots:")) conf.ndots = static_cast<std::size_t>(number(0, 15));
  if (word.starts_with("timeout:")) conf.timeout = std::chrono::seconds(number(1, 30));
  if (word.starts_with("attempts:")) conf.attempts = number(1, 5);
  if (word == "rotate") conf.rotate = true;
  if (word == "use-vc") conf.use_vc = true;
  if (word == "edns0") conf.edns0 = true;
  if (word == "no-aaaa") conf.no_aaaa = true;
  if (word == "no-tld-query" || word == "no_tld_query") conf.no_tld_query = true;
}

} // namespace

resolv_conf read_resolv_conf(std::string_view text, resolver_environment const& environment) {
  resolv_conf out;
  for (auto const& line : conf_lines(text)) {
    auto const values = std::span(line).subspan(1);
    if (values.empty()) continue;
    if (line[0] == "nameserver" && base::read_address(values[0].substr(0, values[0].find('%'))))
      out.servers.emplace_back(values[0]);
    if (line[0] == "domain") out.search = search_domains(values.first(1));
    if (line[0] == "search") out.search = search_domains(values);
    if (line[0] == "options")
      for (auto const word : values) set_resolver_option(out, word);
  }
  if (out.servers.empty()) out.servers.emplace_back("127.0.0.1");
  if (environment.localdomain) {
    auto const lines = conf_lines(*environment.localdomain);
    out.search = lines.empty() ? std::vector<std::string>() : search_domains(lines.front());
  } else if (auto const dot = environment.hostname.find('.');
             out.search.empty() && dot != std::string::npos) {
    out.search = {environment.hostname.substr(dot + 1)};
  }
  for (auto const& line : conf_lines(environment.res_options))
    for (auto const word : line) set_resolver_option(out, word);
  return out;
}

std::string expand_host_alias(std::string_view aliases, std::string const& name) {
  if (name.find('.') != std::string::npos) return name;
  for (auto const& line : conf_lines(aliases))
    if (line.size() > 1 && boost::algorithm::iequals(line[0], name))
      return std::string(line[1]) + (line[1].ends_with('.') ? "" : ".");
  return name;
}

std::vector<search_name> search_names(std::string_view name, resolv_conf const& conf) {
  if (name.ends_with('.')) return {{std::string(name.substr(0, name.size() - 1)), true}};
  std::vector<search_name> out;
  auto const add = [&](std::string const& domain) {
    search_name one{std::string(name) + (domain.empty() ? "" : ".") + domain, domain.empty()};
    if (std::ranges::find(out, one) == out.end()) out.push_back(std::move(one));
  };
  auto const dots = static_cast<std::size_t>(std::ranges::count(name, '.'));
  if (dots >= conf.ndots) add("");
  for (auto const& domain : conf.search) add(domain);
  if (dots > 0 || conf.search.empty() || !conf.no_tld_query) add("");
  return out;
}

} // namespace remora::discovery
