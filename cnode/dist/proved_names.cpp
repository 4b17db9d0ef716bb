#include "dist/proved_names.hpp"

#include "base/address.hpp"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>

namespace remora::dist {

namespace {

char lower(char c) { return c >= 'A' && c <= 'Z' ? static_cast<char>(c - 'A' + 'a') : c; }

bool same_host(std::string_view a, std::string_view b) {
  return std::equal(a.begin(), a.end(), b.begin(), b.end(),
                    [](char x, char y) { return lower(x) == lower(y); });
}

bool is_host(std::string_view proved, std::string_view host) {
  if (auto const address = base::read_address(host)) return base::read_address(proved) == address;
  if (!proved.starts_with("*.")) return same_host(proved, host);
  auto const first_dot = host.find('.');
  return first_dot != std::string_view::npos && first_dot > 0 &&
         same_host(proved.substr(1), host.substr(first_dot));
}

} // namespace

bool proves(proved_names const& proved, std::string_view node) {
  if (!proved) return true;
  auto const at = node.find('@');
  auto const host = at == std::string_view::npos ? node : node.substr(at + 1);
  return std::any_of(proved->begin(), proved->end(), [&](std::string const& one) {
    auto const of_node = one.find('@');
    if (of_node == std::string::npos) return is_host(one, host);
    return at != std::string_view::npos && std::string_view(one).substr(0, of_node) == node.substr(0, at) &&
           is_host(std::string_view(one).substr(of_node + 1), host);
  });
}

std::string provable_host(std::vector<std::string> const& hosts, std::string_view wanted) {
  if (hosts.empty() || proves(hosts, wanted)) return std::string(wanted);
  auto const exact = std::ranges::find_if(hosts, [](auto const& host) { return !host.starts_with("*."); });
  return exact != hosts.end() ? *exact : "remora" + hosts.front().substr(1);
}

std::string why_not_proved(std::vector<std::string> const& proved, std::string_view node) {
  return fmt::format("its certificate is for {}, and not for {}; remora needs the host in subjectAltName in "
                     "both directions, unless "
                     "the client options have server_name_indication",
                     proved.empty() ? "no node" : fmt::to_string(fmt::join(proved, ", ")), node);
}

proved_names names_of_caller(tls_options const& options, certificate_names const& names) {
  if (options.names == tls_names::node) return names.nodes;
  auto const& expected = options.client.server_name;
  if (expected && (expected->empty() || proves(names.hosts, *expected))) return std::nullopt;
  return names.hosts;
}

std::string why_callee_is_refused(tls_options const& options, certificate_names const& names,
                                  std::string_view node) {
  if (options.names == tls_names::node && !proves(names.nodes, node))
    return why_not_proved(names.nodes, node);
  auto const expected = options.client.server_name.value_or(std::string(node));
  if (expected.empty()) return {};
  if (!proves(names.hosts, expected)) return why_not_proved(names.hosts, expected);
  auto exact = names.hosts;
  std::erase_if(exact, [](std::string const& host) { return host.starts_with("*."); });
  if (options.client.matches_wildcards.value_or(true) || proves(exact, expected)) return {};
  return fmt::format("its certificate covers {} only by a wildcard, which needs customize_hostname_check "
                     "with the https rule",
                     expected);
}

} // namespace remora::dist
