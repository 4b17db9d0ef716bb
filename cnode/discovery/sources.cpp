#include "discovery/sources.hpp"

#include "base/address.hpp"
#include "base/overload.hpp"
#include "discovery/node_name.hpp"
#include "discovery/types.hpp"

#include <fmt/format.h>

#include <algorithm>
#include <array>
#include <charconv>

namespace remora::discovery {

namespace {

constexpr std::array<std::string_view, 3> addressings{"ip", "pod", "hostname"};
constexpr base::setting::range ports{1, 65'535};

// The first, and how many more.
std::string some(std::vector<std::string> const& all) {
  if (all.empty()) return "none";
  auto const& first = all.front().empty() ? "this host" : all.front();
  return all.size() == 1 ? first : fmt::format("{} and {} more", first, all.size() - 1);
}

std::string base_at(std::string const& basename, std::string const& rest) {
  return basename.empty() ? rest : basename + "@" + rest;
}

} // namespace

std::string_view name_of(addressing a) { return addressings.at(static_cast<std::size_t>(a)); }

bool lists_all_nodes(source const& s) {
  return std::holds_alternative<dns_name>(s) || std::holds_alternative<dns_service>(s) ||
         std::holds_alternative<kubernetes>(s) || std::holds_alternative<kubernetes_dns>(s);
}

std::string_view tag_of(source const& s) {
  static constexpr auto tags =
      std::to_array<std::string_view>({"nodes", "epmd", "dns", "dns_srv", "kubernetes", "kubernetes_dns",
                                       "multicast", "hosts_file", "file", "custom"});
  static_assert(tags.size() == std::variant_size_v<source>);
  return tags.at(s.index());
}

std::string describe(source const& s) {
  return std::visit(base::overload{
                        [](node_list const& e) { return "nodes " + some(e.nodes); },
                        [](epmd_hosts const& e) { return "epmd " + some(e.hosts); },
                        [](dns_name const& e) { return "dns " + base_at(e.basename, e.hostname); },
                        [](dns_service const& e) { return "srv " + base_at(e.basename, e.service); },
                        [](kubernetes const& e) {
                          auto out = "kubernetes " + base_at(e.basename, e.ns);
                          if (!e.service.empty()) out += "/" + e.service;
                          if (!e.selector.empty()) out += "?" + e.selector;
                          return e.pods ? out + " (pods)" : out;
                        },
                        [](kubernetes_dns const& e) {
                          return "kubernetes-dns " +
                                 base_at(e.basename, fmt::format("{}.{}", e.service, e.ns));
                        },
                        [](multicast const& e) { return fmt::format("multicast {}:{}", e.group, e.port); },
                        [](hosts_file const& e) { return "hosts-file " + e.path; },
                        [](node_file const& e) { return "file " + e.path; },
                        [](custom const&) { return std::string("custom"); },
                    },
                    s);
}

// ---- settings

std::vector<base::setting> settings_of(source& s) {
  using all = std::vector<base::setting>;
  static constexpr std::string_view basename = "Part of the node names before the @. Default: this node's";
  static constexpr std::string_view domain = "Domain of the Kubernetes cluster";
  return std::visit(
      base::overload{
          [](node_list& n) -> all {
            return {{.key = "nodes", .at = &n.nodes, .help = "Node names, each as NAME@HOST"}};
          },
          [](epmd_hosts& e) -> all {
            return {{.key = "hosts", .at = &e.hosts, .help = "Hosts whose epmd is queried"}};
          },
          [](dns_name& d) -> all {
            return {
                {.key = "basename", .at = &d.basename, .help = basename},
                {.key = "hostname", .at = &d.hostname, .help = "Host name with an address for each node"}};
          },
          [](dns_service& d) -> all {
            return {{.key = "basename", .at = &d.basename, .help = basename},
                    {.key = "service", .at = &d.service, .help = "Name with an SRV record for each node"}};
          },
          [](kubernetes& k) -> all {
            return {
                {.key = "basename", .at = &k.basename, .help = basename},
                {.key = "namespace", .at = &k.ns, .help = "Namespace of the pods"},
                {.key = "selector",
                 .at = &k.selector,
                 .help = "Labels of Services, or of pods if no Service matches, as kubectl's -l takes them"},
                {.key = "service", .at = &k.service, .help = "Only the endpoints of this service"},
                {.key = "addressing",
                 .at = base::enumerator_at(k.how),
                 .help = "How the host part of node names is formed",
                 .words = addressings},
                {.key = "domain", .at = &k.domain, .help = domain},
                {.key = "server",
                 .at = &k.server,
                 .help = "API server, https://HOST[:PORT]. Default: the pod's"},
                {.key = "token_file",
                 .at = &k.token_file,
                 .help = "File with the token for the API server",
                 .confidential = true},
                {.key = "ca_file",
                 .at = &k.ca_file,
                 .help = "CA certificate file for the API server",
                 .confidential = true},
                {.key = "not_ready",
                 .at = &k.not_ready,
                 .help = "Whether pods that are not ready are connected, too"},
                {.key = "slices",
                 .at = &k.slices,
                 .help =
                     "Whether EndpointSlices are listed and watched if the role allows it; else Endpoints"},
                {.key = "pods",
                 .at = &k.pods,
                 .help = "Whether the selector is matched against pods only, and no Service is consulted"}};
          },
          [](kubernetes_dns& k) -> all {
            return {{.key = "basename", .at = &k.basename, .help = basename},
                    {.key = "service", .at = &k.service, .help = "The headless service"},
                    {.key = "namespace", .at = &k.ns, .help = "Namespace of the service"},
                    {.key = "domain", .at = &k.domain, .help = domain}};
          },
          [](multicast& m) -> all {
            return {{.key = "group", .at = &m.group, .help = "Address of the group"},
                    {.key = "port", .at = &m.port, .help = "UDP port of the group", .fits = ports},
                    {.key = "secret", .at = &m.secret, .help = "The same on all nodes", .confidential = true},
                    {.key = "interface", .at = &m.interface, .help = "Network interface, by name or address"},
                    {.key = "ttl", .at = &m.ttl, .help = "Multicast TTL", .fits = {1, 255}}};
          },
          [](hosts_file& f) -> all {
            return {
                {.key = "path", .at = &f.path, .help = "A file like .hosts.erlang", .confidential = true}};
          },
          [](node_file& f) -> all {
            return {{.key = "path",
                     .at = &f.path,
                     .help = "A file with one node per line",
                     .confidential = true}};
          },
          [](custom&) -> all { return {}; }},
      s);
}

// ---- what can be used

namespace {

using wrong = std::optional<wrong_option>;

wrong in_source(std::string text) { return wrong_option{"sources", std::move(text)}; }

wrong check_basename(std::string const& name, std::string_view of) {
  if (name.empty() || is_basename(name)) return {};
  return in_source(fmt::format("{}: `{}` is not valid before the @ of a node name", of, name));
}
wrong check_host(std::string const& host, std::string_view of, std::string_view what) {
  if (host.starts_with('[') && host.find(':') != std::string::npos && make_node_name("any", host)) return {};
  if (is_host(host.ends_with('.') ? std::string_view(host).substr(0, host.size() - 1) : host)) return {};
  return in_source(host.empty() ? fmt::format("{} needs a {}", of, what)
                                : fmt::format("{}: `{}` is not a valid {}", of, host, what));
}
// A name of Kubernetes (RFC 1123): it becomes a part of a path and of host names.
wrong check_label(std::string const& name, std::string_view of, std::string_view what) {
  bool const right = !name.empty() && name.size() <= 253 && std::all_of(name.begin(), name.end(), [](char c) {
    return (c >= 'a' && c <= 'z') || (c >= '0' && c <= '9') || c == '-' || c == '.';
  });
  if (right) return {};
  return in_source(name.empty()
                       ? fmt::format("{} needs a {}", of, what)
                       : fmt::format("{}: `{}` is not a valid {}; use lower-case letters, digits, - and .",
                                     of, name, what));
}
wrong check_path(std::string const& path, std::string_view of) {
  if (!path.empty() && path.find('\0') == std::string::npos) return {};
  return in_source(fmt::format("{} needs a path", of));
}
wrong first(std::initializer_list<wrong> all) {
  for (auto const& w : all)
    if (w) return w;
  return {};
}

// https://HOST[:PORT], the host perhaps an IPv6 literal in brackets.
bool is_server(std::string_view url) {
  constexpr std::string_view scheme = "https://";
  if (!url.starts_with(scheme)) return false;
  url.remove_prefix(scheme.size());
  auto const end = url.starts_with('[') ? url.find(']') : std::string_view::npos;
  if (url.starts_with('[')) {
    if (end == std::string_view::npos || !base::read_address(url.substr(1, end - 1))) return false;
    url = url.substr(end + 1);
    return url.empty() || (url.starts_with(':') && is_host(url));
  }
  return is_host(url) && std::count(url.begin(), url.end(), ':') <= 1;
}

struct source_check {
  limits const& limit;

  wrong operator()(node_list const& s) const {
    if (s.nodes.size() > limit.nodes_max)
      return in_source(
          fmt::format("nodes: {} of them, at most {} can be listed", s.nodes.size(), limit.nodes_max));
    for (auto const& node : s.nodes)
      if (!is_node_name(node))
        return in_source(fmt::format("nodes: `{}` is not a valid node name (name@host)", node));
    return {};
  }
  wrong operator()(epmd_hosts const& s) const {
    if (s.hosts.empty()) return in_source("epmd needs a host");
    if (s.hosts.size() > limit.hosts_max)
      return in_source(
          fmt::format("epmd: {} hosts, at most {} can be asked", s.hosts.size(), limit.hosts_max));
    for (auto const& host : s.hosts)
      if (!host.empty())
        if (auto w = check_host(host, "epmd", "host")) return w;
    return {};
  }
  wrong operator()(dns_name const& s) const {
    return first({check_basename(s.basename, "dns"), check_host(s.hostname, "dns", "host name")});
  }
  wrong operator()(dns_service const& s) const {
    return first({check_basename(s.basename, "srv"), check_host(s.service, "srv", "service name")});
  }
  wrong operator()(kubernetes const& s) const {
    constexpr std::string_view of = "kubernetes";
    if (auto w = first({check_basename(s.basename, of), check_label(s.ns, of, "namespace"),
                        check_label(s.domain, of, "cluster domain")}))
      return w;
    if (!s.service.empty())
      if (auto w = check_label(s.service, of, "service")) return w;
    if (s.pods && !s.service.empty() && s.how != addressing::hostname)
      return in_source(
          "kubernetes: with `pods`, a service only applies to addressing `hostname`; leave it out");
    if (s.pods && !s.slices) return in_source("kubernetes: `pods` lists no Endpoints; leave out `slices`");
    if (!is_server(s.server))
      return in_source(
          "kubernetes needs the API server's address, https://HOST[:PORT]: give it, or run in a pod, where "
          "KUBERNETES_SERVICE_HOST and KUBERNETES_SERVICE_PORT name it");
    if (s.token_file.empty()) return in_source("kubernetes needs a file with the token");
    if (s.ca_file.empty()) return in_source("kubernetes needs a file with the certificates to trust");
    return {};
  }
  wrong operator()(kubernetes_dns const& s) const {
    constexpr std::string_view of = "kubernetes-dns";
    return first({check_basename(s.basename, of), check_label(s.ns, of, "namespace"),
                  check_label(s.service, of, "service"), check_label(s.domain, of, "cluster domain")});
  }
  wrong operator()(multicast const& s) const {
    auto const group = base::read_address(s.group);
    if (!group || !group->is_multicast())
      return in_source(fmt::format(
          "multicast: `{}` is not a valid group: 224.0.0.0 to 239.255.255.255, or ff00::/8", s.group));
    if (s.port == 0) return in_source("multicast needs a port");
    if (s.secret.empty()) return in_source("multicast needs a secret, the same on all nodes");
    return {};
  }
  wrong operator()(hosts_file const& s) const { return check_path(s.path, "hosts-file"); }
  wrong operator()(node_file const& s) const { return check_path(s.path, "file"); }
  wrong operator()(custom const&) const { return {}; }
};

} // namespace

wrong find_wrong(source const& s, limits const& limit) { return std::visit(source_check{limit}, s); }

// ---- short words

namespace {

std::vector<std::string> split(std::string_view text, char at) {
  std::vector<std::string> out;
  while (!text.empty()) {
    auto const end = text.find(at);
    out.emplace_back(text.substr(0, end));
    text = end == std::string_view::npos ? std::string_view() : text.substr(end + 1);
  }
  return out;
}

// BASE@REST, or REST alone.
std::pair<std::string, std::string> split_base(std::string_view text) {
  auto const at = text.find('@');
  if (at == std::string_view::npos) return {"", std::string(text)};
  return {std::string(text.substr(0, at)), std::string(text.substr(at + 1))};
}

std::uint16_t read_port(std::string_view text) { // 0: it is none
  std::uint16_t port = 0;
  auto const [end, problem] = std::from_chars(text.data(), text.data() + text.size(), port);
  return problem == std::errc() && end == text.data() + text.size() ? port : std::uint16_t{0};
}

source nodes_of(std::string_view rest) { return node_list{split(rest, ',')}; }
source hosts_of(std::string_view rest) { return epmd_hosts{split(rest, ',')}; }

source dns_of(std::string_view rest) {
  auto [base, host] = split_base(rest);
  return dns_name{std::move(base), std::move(host)};
}

source srv_of(std::string_view rest) {
  auto [base, service] = split_base(rest);
  return dns_service{std::move(base), std::move(service)};
}

// BASE@NAMESPACE[/SERVICE][?SELECTOR]; what stands behind ? may have an @ of its own.
source kubernetes_of(std::string_view rest) {
  auto const question = rest.find('?');
  auto [base, where] = split_base(rest.substr(0, question));
  kubernetes k;
  k.basename = std::move(base);
  if (question != std::string_view::npos) k.selector = rest.substr(question + 1);
  auto const slash = where.find('/');
  k.ns = where.substr(0, slash);
  if (slash != std::string::npos) k.service = where.substr(slash + 1);
  return k;
}

source kubernetes_pods_of(std::string_view rest) {
  auto out = kubernetes_of(rest);
  std::get<kubernetes>(out).pods = true;
  return out;
}

source kubernetes_dns_of(std::string_view rest) {
  auto [base, where] = split_base(rest);
  auto const dot = where.find('.');
  kubernetes_dns k;
  k.basename = std::move(base);
  k.service = where.substr(0, dot);
  if (dot != std::string::npos) k.ns = where.substr(dot + 1);
  return k;
}

source group_of(std::string_view rest) {
  auto const colon = rest.rfind(':');
  multicast m;
  m.group = rest.substr(0, colon);
  if (m.group.starts_with('[') && m.group.ends_with(']')) m.group = m.group.substr(1, m.group.size() - 2);
  m.port = colon == std::string_view::npos ? std::uint16_t{0} : read_port(rest.substr(colon + 1));
  return m;
}

constexpr std::array<source_kind, 11> kinds{{
    {"local-epmd", "", [](std::string_view) -> source { return epmd_hosts{{""}}; }},
    {"nodes", "NAME@HOST,..", nodes_of},
    {"epmd", "HOST,..", hosts_of},
    {"dns", "[BASE@]HOSTNAME", dns_of},
    {"srv", "[BASE@]SERVICE", srv_of},
    {"hosts-file", "PATH", [](std::string_view rest) -> source { return hosts_file{std::string(rest)}; }},
    {"file", "PATH", [](std::string_view rest) -> source { return node_file{std::string(rest)}; }},
    {"kubernetes", "[BASE@]NAMESPACE[/SERVICE][?SELECTOR]", kubernetes_of},
    {"kubernetes-pods", "[BASE@]NAMESPACE[?SELECTOR]", kubernetes_pods_of},
    {"kubernetes-dns", "[BASE@]SERVICE.NAMESPACE", kubernetes_dns_of},
    {"multicast", "GROUP:PORT", group_of},
}};

} // namespace

std::span<source_kind const> source_kinds() { return kinds; }

source_kind const* find_source_kind(std::string_view name) {
  auto const* const found =
      std::find_if(kinds.begin(), kinds.end(), [&](auto const& k) { return k.name == name; });
  return found != kinds.end() ? found : nullptr;
}

} // namespace remora::discovery
