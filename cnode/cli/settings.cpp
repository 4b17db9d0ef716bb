#include "cli/settings.hpp"

#include "base/duration_text.hpp"
#include "base/own_name.hpp"
#include "cli/log.hpp"
#include "cli/together.hpp"
#include "etf/reader.hpp"
#include "io/cookie.hpp"
#include "io/listeners.hpp"
#include "io/postgres.hpp"
#include "io/secret_file.hpp"

#include <fmt/format.h>

#include <algorithm>
#include <array>
#include <cstdlib>
#include <optional>
#include <unistd.h>

namespace remora::cli {

namespace {

using base::setting;
using texts = std::vector<std::string>;

constexpr std::array<std::string_view, 1> lifelines{"stdin"};
constexpr std::array<std::string_view, 6> log_levels{"debug", "info", "notice", "warning", "error", "none"};
constexpr std::array<std::string_view, 3> log_formats{"text", "json", "term"};
constexpr std::array<std::string_view, 3> addressings{"ip", "pod", "hostname"};
constexpr std::array<std::string_view, 3> auto_connects{"always", "once", "never"};
constexpr setting::range bytes{1, 1e12};

std::vector<setting> node_settings(settings& s) {
  auto& n = s.node;
  auto& wire = n.limits.connection;
  return {
      {.key = "name",
       .at = &s.name,
       .help = "Long node name; other nodes must be able to reach its host",
       .value = "NAME@HOST"},
      {.key = "sname",
       .at = &s.sname,
       .help = "Short node name, on this machine's host name",
       .value = "NAME"},
      {.key = "hidden", .at = &n.hidden, .help = "Do not appear in nodes() of peers"},
      {.key = "app_node",
       .at = &n.app_nodes,
       .help = "The application's VM, which may configure, stop and act through this node; may be repeated",
       .value = "NAME@HOST"},
      {.key = "cluster_id",
       .at = &s.cluster_id,
       .help = "Connect only to nodes that publish the same cluster id in epmd"},
      {.key = "require",
       .at = &s.require,
       .help = "Connect only to nodes that publish the same value, such as release=1.4; may be repeated",
       .value = "KEY=VALUE"},
      {.key = "cookie_file",
       .at = &s.cookie_file,
       .help = "Cookie file, or - for the first line of standard input. Default: REMORA_COOKIE, then "
               "~/.erlang.cookie",
       .value = "PATH"},
      {.key = "listen",
       .at = &n.listen,
       .help = "IP address to listen on. Default: loopback if the node's host is loopback, otherwise all "
               "addresses",
       .value = "ADDRESS"},
      {.key = "port",
       .at = &n.port,
       .help = "Port to listen on",
       .fits = {1, 65'535},
       .zero = "chosen by the system"},
      {.key = "port_min",
       .at = &n.port_min,
       .help = "Without --port, the lowest port to listen on, as OTP's inet_dist_listen_min",
       .fits = {1, 65'535},
       .zero = "any"},
      {.key = "port_max",
       .at = &n.port_max,
       .help = "Without --port, the highest port to listen on",
       .fits = {1, 65'535},
       .zero = "--port-min"},
      {.key = "companion_port",
       .at = &n.companion_port,
       .help = "With --no-epmd, the port of nodes whose name ends in _remora",
       .fits = {1, 65'535},
       .zero = "--port"},
      {.key = "dial_from",
       .at = &n.dial_from,
       .help = "Source IP address of outgoing connections. Default: chosen by the system",
       .value = "ADDRESS"},
      {.key = "epmd_port",
       .at = &n.epmd_port,
       .help = "epmd port, on this host and on others",
       .fits = {1, 65'535},
       .zero = "ERL_EPMD_PORT, then 4369"},
      {.key = "no_epmd",
       .at = &s.no_epmd,
       .help = "Run without epmd: every node of the cluster listens on --port"},
      {.key = "net_ticktime",
       .at = &n.net_tick_time,
       .help = "Seconds of silence after which a peer is disconnected; must match on all nodes and VMs",
       .fits = {1, dist::tick_seconds_max},
       .value = "SECONDS"},
      {.key = "net_setuptime",
       .at = &n.net_setup_time,
       .help = "Timeout for connecting, and for each handshake phase",
       .fits = {0.001, 120}},
      {.key = "lifeline",
       .at = &s.lifeline,
       .help = "Shut down when standard input closes, as it does when the parent process exits",
       .words = lifelines},
      {.key = "drain_timeout",
       .at = &n.drain_time,
       .help = "On SIGTERM, time allowed to hand off leadership and finish pending calls",
       .fits = {0.001, 86'400},
       .zero = "do not drain"},
      {.key = "pg_scope",
       .at = &n.pg_scopes,
       .help = "pg scope to join in addition to `pg`; may be repeated",
       .value = "SCOPE"},
      {.key = "connect_all",
       .at = &n.registry->connect_all,
       .help = "OTP's kernel parameter of this name; if false, peers are not introduced to each other and "
               "global names stay local"},
      {.key = "dist_auto_connect",
       .at = base::enumerator_at(n.dist_auto_connect),
       .help =
           "Whether a message or monitor connects to its node; `once` does not after a connection was lost",
       .words = auto_connects},
      {.key = "prevent_overlapping_partitions",
       .at = &n.registry->prevent_overlapping_partitions,
       .help = "OTP's kernel parameter of this name; must match on all nodes"},
      {.key = "global_call_timeout",
       .at = &n.registry->call_timeout,
       .help = "Timeout for each node's reply during a global registration",
       .fits = {0.01, 3'600}},
      {.key = "global_drop_frozen",
       .at = &n.registry->drop_frozen,
       .help = "Disconnect a node that exceeds --global-call-timeout"},
      {.key = "log_level", .at = &s.log_level, .help = "Minimum log level", .words = log_levels},
      {.key = "log_format",
       .at = &s.log_format,
       .help = "Plain text, one JSON object per line, or terms for an Erlang port",
       .words = log_formats},
      {.key = "debuggable",
       .at = &s.debuggable,
       .help = "Allow core dumps and debuggers, which expose the cookie and all keys"},
      {.key = "busy_wait",
       .at = &s.busy_wait,
       .help = "Microseconds to spin for an expected request before sleeping, which lowers call latency",
       .fits = {0, 1'000},
       .value = "MICROSECONDS"},
      {.key = "outbox_high_mark",
       .at = &wire.out.high_mark,
       .help = "Bytes queued for one peer above which senders are suspended",
       .fits = bytes},
      {.key = "outbox_low_mark",
       .at = &wire.out.low_mark,
       .help = "Bytes queued for one peer below which senders resume",
       .fits = bytes},
      {.key = "outbox_bytes_max",
       .at = &wire.out.bytes_max,
       .help = "Bytes queued for one peer above which its connection is closed",
       .fits = bytes},
      {.key = "message_bytes_max",
       .at = &wire.in.message_bytes_max,
       .help = "Maximum size of an incoming message",
       .fits = bytes},
      {.key = "fragmented_bytes_max",
       .at = &wire.in.fragmented_bytes_max,
       .help = "Maximum total size of the large messages that are arriving from one peer at the same time",
       .fits = bytes},
      {.key = "mailbox_bytes_max",
       .at = &n.limits.mailbox_bytes_max,
       .help = "Bytes in one mailbox above which reading from its senders pauses",
       .fits = bytes},
      {.key = "processes_max",
       .at = &n.limits.processes_max,
       .help = "Maximum number of native processes",
       .fits = {1, 1e9}},
  };
}

std::vector<setting> discovery_settings(settings& s) {
  auto& o = s.sources;
  auto all = settings_of(s.discovery);
  std::vector<setting> const more = {
      {.key = "allow_user",
       .at = &o.allow_users,
       .help = "User (name or uid) whose local nodes may be discovered; may be repeated. Default: this user",
       .value = "USER"},
      {.key = "secret_file",
       .at = &o.secret_file,
       .help = "Multicast secret file (mode 0600). Default: REMORA_DISCOVERY_SECRET",
       .value = "PATH"},
      {.key = "interface", .at = &o.interface, .help = "Multicast network interface, by name or address"},
      {.key = "kubernetes_server",
       .at = &o.kubernetes_server,
       .help = "Kubernetes API server, https://HOST[:PORT]. Default: the pod's",
       .value = "URL",
       .option = "kubernetes-server"},
      {.key = "kubernetes_token_file",
       .at = &o.kubernetes_token_file,
       .help = "Bearer token file for the API server",
       .value = "PATH",
       .option = "kubernetes-token-file"},
      {.key = "kubernetes_ca_file",
       .at = &o.kubernetes_ca_file,
       .help = "CA certificate file for the API server",
       .value = "PATH",
       .option = "kubernetes-ca-file"},
      {.key = "kubernetes_addressing",
       .at = &o.kubernetes_addressing,
       .help = "How the host part of node names is formed. Default: ip",
       .words = addressings,
       .option = "kubernetes-addressing"},
      {.key = "kubernetes_domain",
       .at = &o.kubernetes_domain,
       .help = "Kubernetes cluster domain. Default: cluster.local",
       .option = "kubernetes-domain"},
  };
  all.insert(all.end(), more.begin(), more.end());
  all.insert(all.begin(), {.key = "discover",
                           .at = &o.words,
                           .help = "Discovery source; may be repeated",
                           .value = "SOURCE",
                           .option = "discover"});
  return all;
}

// The settings of a service that rests until it is started.
std::vector<setting> with_start(std::vector<setting> all, bool& start, std::string_view help,
                                std::string_view option) {
  all.insert(all.begin(), {.key = "start", .at = &start, .help = help, .option = option});
  return all;
}

std::vector<setting> metrics_settings(runtime_options& n) {
  return {
      {.key = "listen",
       .at = &n.metrics,
       .help = "Serve Prometheus metrics, /healthz, /readyz and the dashboard over HTTP; on loopback unless "
               "an address is given",
       .value = "[ADDRESS:]PORT",
       .option = "metrics"},
      {.key = "token_file",
       .at = &n.metrics_token_file,
       .help = "File with the token that HTTP clients must send; required on any address but loopback",
       .value = "PATH"},
  };
}

std::string with_dashes(std::string_view key) {
  std::string out(key);
  std::replace(out.begin(), out.end(), '_', '-');
  return out;
}

using result = base::result<runtime_options, std::string>;
result wrong(std::string why) { return {boost::system::in_place_error, std::move(why)}; }

// What a core says of options that are right one by one, by the name that the user knows.
std::string refusal(settings const& s, std::string_view section_name, base::wrong_option const& w) {
  auto copy = s;
  for (auto const& in : sections_of(copy))
    for (auto const& one : in.all)
      if (in.name == section_name && one.key == w.key)
        return fmt::format("{}: {}", written(s, option_name(in, one)), w.text);
  return fmt::format("{}: {}", section_name, w.text); // the sources
}

// name@host of what --name or --sname say.
base::result<std::string, std::string> full_name(settings const& s) {
  auto const bad = [](std::string why) {
    return base::result<std::string, std::string>(boost::system::in_place_error, std::move(why));
  };
  if (s.name.empty() == s.sname.empty())
    return bad("give the node one name: --name NAME@HOST (long) or --sname NAME (short)");
  auto full = s.name.empty() ? s.sname : s.name;
  bool const has_host = full.find('@') != std::string::npos;
  if (!has_host && !s.name.empty())
    return bad(fmt::format("--name {} has no host; write {}@HOST as other nodes reach it, or use --sname",
                           full, full));
  if (!has_host) full = fmt::format("{}@{}", full, short_host());
  if (!etf::is_node_text(full) || full.find(' ') != std::string::npos) // no host has one
    return bad(fmt::format(
        "{} is not a valid node name; use NAME@HOST, with at most 255 characters, one @ and no spaces",
        full));
  if (auto const why = base::find_wrong_in_own_name(full)) return bad(*why);
  bool const dotted = full.find('.', full.find('@')) != std::string::npos;
  if (!s.sname.empty() && dotted)
    return bad(fmt::format("--sname {} has a long host; use --name for it", full));
  return {boost::system::in_place_value, std::move(full)};
}

// Each may be several, with commas between them.
texts split_all(texts const& some) {
  texts out;
  for (auto const& one : some)
    for (std::size_t from = 0; from <= one.size();) {
      auto const to = std::min(one.find(',', from), one.size());
      out.push_back(one.substr(from, to - from));
      from = to + 1;
    }
  return out;
}

// What this node says of itself, and wants of others.
base::result<dist::kind, std::string> read_kind(settings const& s) {
  dist::kind out;
  if (!s.cluster_id.empty()) out.emplace(dist::cluster_id_key, s.cluster_id);
  for (auto const& text : s.require) {
    auto const equals = text.find('=');
    bool const fresh =
        equals != std::string::npos && out.emplace(text.substr(0, equals), text.substr(equals + 1)).second;
    if (!fresh)
      return fmt::format("{}: {} is not a valid requirement; write KEY=VALUE, and use each KEY once",
                         written(s, "require"), text);
  }
  if (auto const why = dist::find_wrong(out))
    return fmt::format("{}: {}", written(s, s.require.empty() ? "cluster-id" : "require"), *why);
  if (!out.empty() && s.no_epmd)
    return fmt::format("{} cannot be used with --no-epmd, because nodes publish it in epmd",
                       written(s, s.cluster_id.empty() ? "require" : "cluster-id"));
  return out;
}

base::result<hosts::discovery_settings, std::string> to_discovery(settings const& s) {
  using discovered = base::result<hosts::discovery_settings, std::string>;
  auto const refuse = [](std::string why) {
    return discovered(boost::system::in_place_error, std::move(why));
  };
  auto const& o = s.sources;
  auto out = s.discovery;
  auto& core = out.core;
  if (!s.written.contains("discover-dial-timeout")) core.dial_timeout = s.node.net_setup_time;
  auto all = o.configured;
  for (auto const& word : o.words) {
    auto source = parse_source(word);
    if (!source) return refuse(source.error());
    all.push_back({.source = std::move(*source)});
  }
  auto const or_else = [](std::string& into, std::string const& value) {
    if (into.empty()) into = value;
  };
  for (auto& [source, secret_file] : all) {
    if (auto* const m = std::get_if<discovery::multicast>(&source)) {
      or_else(m->interface, o.interface);
      or_else(secret_file, o.secret_file);
      char const* const given = std::getenv("REMORA_DISCOVERY_SECRET");
      if (secret_file.empty() && given == nullptr)
        return refuse("a multicast group needs a secret: give one with --discover-secret-file or "
                      "REMORA_DISCOVERY_SECRET, the same on all nodes");
      auto secret = secret_file.empty()
                        ? base::result<std::string, std::string>(boost::system::in_place_value, given)
                        : io::read_discovery_secret(secret_file);
      if (!secret) return refuse(secret.error());
      m->secret = std::move(*secret);
    }
    if (auto* const k = std::get_if<discovery::kubernetes>(&source)) {
      or_else(k->server, o.kubernetes_server);
      or_else(k->token_file, o.kubernetes_token_file);
      or_else(k->ca_file, o.kubernetes_ca_file);
      if (!o.kubernetes_domain.empty()) k->domain = o.kubernetes_domain;
      for (auto const a :
           {discovery::addressing::ip, discovery::addressing::pod, discovery::addressing::hostname})
        if (o.kubernetes_addressing == discovery::name_of(a)) k->how = a;
    }
    if (auto* const k = std::get_if<discovery::kubernetes_dns>(&source);
        k != nullptr && !o.kubernetes_domain.empty())
      k->domain = o.kubernetes_domain;
    core.sources.push_back(std::move(source));
  }
  return discovered(boost::system::in_place_value, std::move(out));
}

std::vector<base::setting> scope_settings(runtime_options& n) {
  std::vector<base::setting> all{{.key = "scope",
                                  .at = &n.scopes,
                                  .help = "Native scope to join at startup; may be repeated",
                                  .value = "SCOPE",
                                  .option = "scope"}};
  for (auto& one : scope::settings_of(n.scope)) all.push_back(std::move(one));
  return all;
}

// Takes the URL of the lease from the environment, unless one is written. Returns the error, if any.
std::optional<std::string> complete_database(settings const& s, hosts::election_settings& election) {
  auto& url = election.postgres_url;
  auto const place = url.empty() ? "REMORA_POSTGRES_URL or DATABASE_URL" : written(s, "postgres-url");
  if (election.core.postgres_lease.empty())
    return url.empty() ? std::nullopt : std::optional(place + " needs the name of a lease: --postgres-lease");
  if (auto const why = find_wrong_lease_name(election.core.postgres_lease))
    return fmt::format("{} {}", written(s, "postgres-lease"), *why);
  if (url.empty()) url = postgres_url_of_environment();
  if (url.empty())
    return fmt::format("{} needs a database: set {}, or postgres-url", written(s, "postgres-lease"), place);
  auto const why = io::find_wrong_postgres_url(url, place != "--postgres-url");
  return why ? std::optional(fmt::format("{}: {}", place, *why)) : std::nullopt;
}

bool is_scope_name(std::string_view text) {
  return !text.empty() && text != "undefined" && etf::is_atom_text(base::as_bytes(text));
}

} // namespace

std::vector<section> sections_of(settings& s) {
  auto& n = s.node;
  return {
      {.name = "", .prefix = "", .all = node_settings(s)},
      {.name = "tls", .prefix = "dist-tls-", .all = settings_of(s.tls)},
      {.name = "metrics", .prefix = "metrics-", .all = metrics_settings(n)},
      {.name = "discovery", .prefix = "discover-", .all = discovery_settings(s)},
      {.name = "membership",
       .prefix = "membership-",
       .all =
           with_start(settings_of(n.membership), n.start_membership,
                      "Start membership at startup, instead of on the application's request", "membership")},
      {.name = "election",
       .prefix = "election-",
       .all = with_start(settings_of(n.election), n.start_election,
                         "Start elections at startup, instead of on the application's request", "election")},
      {.name = "scopes", .prefix = "scope-", .all = scope_settings(n)},
  };
}

std::string option_name(section const& in, setting const& s) {
  return s.option.empty() ? std::string(in.prefix) + with_dashes(s.key) : std::string(s.option);
}

// As the option, which may have the section's prefix.
std::string file_name(section const& in, setting const& s) {
  auto const option = option_name(in, s);
  if (option == in.name) return with_dashes(s.key);
  return option.starts_with(in.prefix) ? option.substr(in.prefix.size()) : option;
}

std::string written(settings const& s, std::string const& option) {
  auto const found = s.written.find(option);
  return found != s.written.end() ? found->second : "--" + option;
}

std::optional<std::string> apply_setting(settings& into, section const& in, base::setting const& s,
                                         base::written const& value, std::string const& place) {
  if (auto const problem = base::assign(s, value, base::time_unit::seconds))
    return fmt::format("{} {}", place, *problem);
  auto const option = option_name(in, s);
  into.written[option] = place;
  into.warnings.erase(option);
  if (!base::seconds_per_unit(s)) return std::nullopt;
  settings defaults;
  for (auto const& other : sections_of(defaults))
    for (auto const& one : other.all)
      if (other.name == in.name && one.key == s.key)
        if (auto const warning = base::milliseconds_warning(one, value))
          into.warnings[option] = fmt::format("{} {}", place, *warning);
  return std::nullopt;
}

std::optional<std::string> find_wrong_lease_name(std::string const& name) {
  if (!name.starts_with("--") && name.find("://") == std::string::npos) return std::nullopt;
  return "takes the name of the lease, such as my-app, and no flag or URL";
}

std::string postgres_url_of_environment() {
  for (char const* const name : {"REMORA_POSTGRES_URL", "DATABASE_URL"})
    if (char const* const value = std::getenv(name); value != nullptr && *value != '\0') return value;
  return {};
}

std::string short_host() {
  std::array<char, 256> host{};
  if (gethostname(host.data(), host.size() - 1) != 0) return "localhost";
  std::string const name(host.data());
  return name.substr(0, name.find('.'));
}

result to_runtime_options(settings const& s) {
  auto out = s.node;
  auto const name = full_name(s);
  if (!name) return wrong(name.error());
  out.name = *name;
  if (s.no_epmd && out.port == 0)
    return wrong("--no-epmd needs --port: without epmd every node listens on the same known port");
  out.epmd = !s.no_epmd;
  if (out.port_max != 0 && (out.port_min == 0 || out.port_min > out.port_max))
    return wrong(fmt::format("{} needs a --port-min that is not above it", written(s, "port-max")));
  auto const kind = read_kind(s);
  if (!kind) return wrong(kind.error());
  out.kind = *kind;
  out.lifeline_stdin = !s.lifeline.empty();
  out.busy_wait = std::chrono::microseconds(s.busy_wait);
  for (auto const& app : out.app_nodes)
    if (!etf::is_node_text(app))
      return wrong(fmt::format("{}: {} is not a valid node name; a node name is NAME@HOST",
                               written(s, "app-node"), app));
  for (auto const& [all, option] : {std::pair(&out.pg_scopes, "pg-scope"), std::pair(&out.scopes, "scope")})
    for (auto const& scope : *all)
      if (!is_scope_name(scope))
        return wrong(fmt::format("{}: {} is not a valid scope name; use 1 to 255 characters",
                                 written(s, option), scope));
  out.pg_scopes.insert(out.pg_scopes.begin(), "pg");
  std::sort(out.pg_scopes.begin() + 1, out.pg_scopes.end());
  out.pg_scopes.erase(std::unique(out.pg_scopes.begin(), out.pg_scopes.end()), out.pg_scopes.end());
  auto& wire = out.limits.connection;
  if (wire.out.low_mark > wire.out.high_mark || wire.out.high_mark > wire.out.bytes_max)
    return wrong("outbox-low-mark, outbox-high-mark and outbox-bytes-max must not decrease");
  // However small messages have to be, a fragment has 64 KiB, and a header of 255 atoms and a control message before them.
  wire.in.frame_bytes_max = wire.in.message_bytes_max + (std::size_t{1} << 20U);
  if (s.written.contains("fragmented-bytes-max") && wire.in.fragmented_bytes_max < wire.in.message_bytes_max)
    return wrong("fragmented-bytes-max must be at least message-bytes-max");
  wire.in.fragmented_bytes_max = std::max(wire.in.fragmented_bytes_max, wire.in.message_bytes_max);

  auto tls = read_tls(s.tls);
  if (!tls) return wrong(tls.error());
  out.tls = std::move(*tls);
  for (auto const& text : s.sources.allow_users) {
    auto const user = io::find_user(text);
    if (!user) return wrong(fmt::format("{}: {}", written(s, "discover-allow-user"), user.error()));
    out.discovery_users.insert(*user);
  }
  auto discovery = to_discovery(s);
  if (!discovery) return wrong(discovery.error());
  out.discovery =
      std::move(*discovery); // without a source it is begun by the application, over what is set here
  if (auto const w = swim::find_wrong(out.membership.core)) return wrong(refusal(s, "membership", *w));
  auto& election = out.election;
  election.core.voters = split_all(election.core.voters);
  if (auto const w = raft::find_wrong(election.core)) return wrong(refusal(s, "election", *w));
  bool const bootstraps = !election.core.voters.empty() || election.core.bootstrap_expect > 0;
  if (bootstraps && election.state_dir.empty() && !election.core.observer)
    return wrong("--voters and --bootstrap-expect need --state-dir: a voter keeps its vote in a file there");
  if (auto const refused = complete_database(s, election)) return wrong(*refused);
  out.start_election |= bootstraps || raft::chooses_voters(election.core);
  if (auto const refused = find_contradiction(s, out)) return wrong(*refused);

  if (!out.cookie.empty()) return out; // The C API takes it as an argument.
  auto cookie = io::find_cookie(s.cookie_file);
  if (!cookie) return wrong(cookie.error());
  out.cookie = std::move(*cookie);
  return {boost::system::in_place_value, std::move(out)};
}

} // namespace remora::cli
