// remora doctor [NODE]: looks for what goes wrong in practice, in the order in which it has to work, and says of each what to
// do. Without NODE only this machine is looked at. What can be found in the nodes' own words is in face/diagnosis.
#include "base/node_name.hpp"
#include "cli/output.hpp"
#include "cli/settings.hpp"
#include "cli/status.hpp"
#include "cli/visit.hpp"
#include "etf/builder.hpp"
#include "face/diagnosis.hpp"
#include "face/reading.hpp"
#include "face/reasons.hpp"
#include "io/cookie.hpp"
#include "io/epmd.hpp"
#include "io/resolve.hpp"

#include <fmt/format.h>

#include <algorithm>
#include <cstdio>
#include <sys/resource.h>

namespace remora::cli {

namespace {

using face::finding;
using face::health;

constexpr rlim_t descriptors_min =
    4'096; // a connection each; distributions begin with 1,024 and allow far more

std::string todo_for(std::string_view word) {
  auto const* const known = face::find_reason(word);
  return std::string(known != nullptr ? known->todo : std::string_view());
}

finding check_cookie(client_options const& o) {
  auto const cookie = io::find_cookie(o.cookie_file);
  if (!cookie)
    return {"cookie", health::ill, cookie.error(),
            "put the cluster's cookie in a file that only this user can read"};
  return {"cookie", health::well, "found, and private to this user"};
}

finding check_descriptors() {
  rlimit files{};
  if (::getrlimit(RLIMIT_NOFILE, &files) != 0)
    return {"open files", health::unknown, "the limit cannot be read"};
  auto const text = fmt::format("the limit is {}", files.rlim_max);
  if (files.rlim_max >= descriptors_min) return {"open files", health::well, text};
  return {"open files", health::ill, text,
          "each connection needs one; raise LimitNOFILE in the systemd unit, or ulimit -Hn"};
}

finding check_epmd(client_options const& o, std::string const& host) {
  auto const port = io::epmd_port_of(o.epmd_port);
  io::names_result found;
  bool const done = run_for(o, [&]() -> io::asio::awaitable<void> {
    io::dns_options const system;
    found = co_await io::names(host, port, system);
  });
  if (!done)
    return {"epmd", health::ill, fmt::format("epmd on {} port {} did not answer in time", host, port),
            todo_for("no_epmd")};
  if (!found.error.empty()) return {"epmd", health::ill, found.error, todo_for(found.word)};
  return {"epmd", health::well,
          fmt::format("it answers on {} port {}, and knows {} nodes", host, port, found.names.size())};
}

finding check_host(client_options const& o, std::string const& host) {
  io::resolved found;
  run_for(o, [&]() -> io::asio::awaitable<void> {
    io::dns_options const system;
    found = co_await io::resolve(host, system);
  });
  if (found.addresses.empty())
    return {"host", health::ill,
            fmt::format("{} cannot be resolved: {}", host,
                        found.error.empty() ? "no answer in time" : found.error),
            todo_for("host_unknown")};
  return {"host", health::well, fmt::format("{} is {}", host, found.addresses.front().to_string())};
}

// Where the node listens, by epmd or --port, and whether anybody accepts there.
finding check_port(client_options const& o, std::string const& node) {
  io::lookup_result at;
  std::string error = "no answer in time";
  run_for(o, [&]() -> io::asio::awaitable<void> {
    io::dns_options const system;
    if (o.port != 0) {
      auto host = co_await io::resolve(std::string(base::host_of(node)), system);
      at.addresses = std::move(host.addresses);
      at.port = o.port;
    } else {
      at = co_await io::lookup(node, io::epmd_port_of(o.epmd_port), system);
    }
    if (!at.error.empty()) {
      error = at.error;
      co_return;
    }
    auto reached = co_await io::connect_any(at.addresses, at.port);
    error = reached.socket.is_open() ? std::string() : reached.error;
  });
  if (error.empty())
    return {"port", health::well, fmt::format("{} accepts connections on port {}", node, at.port)};
  return {"port", health::ill,
          at.port == 0 ? error
                       : fmt::format("port {} of {} does not accept connections: {}", at.port, node, error),
          todo_for(at.error.empty() ? "unreachable" : at.word)};
}

// To be a standby is no fault, so the node's problems do not say what it waits for.
node::task<finding> check_standby(node::self me, client_options o, std::string node) {
  auto const request = etf::make(etf::tup(etf::am("election"), etf::am("status")));
  auto const answer = co_await ask_door(me, o, node, request);
  auto const status = value_of(answer);
  auto const why = status ? face::text_of(*status, "why_no_leader") : std::string();
  finding found{"lease", health::well, "this node is a standby"};
  if (!why.empty()) found.text += ": " + why;
  co_return found;
}

// What the node and its peers say. None: nobody was reached, and that is a finding.
void ask_nodes(client_options const& o, std::string const& node, std::vector<finding>& out) {
  visit guest(o, node);
  guest.on_failure([&](std::string const& why) {
    out.push_back(
        {"connection", health::ill, why, "check the cookie, then TLS, then whether the node is hung"});
  });
  guest.run([&](node::self me) -> node::task<int> {
    out.push_back({"connection", health::well, "it accepts the cookie and answers"});
    auto const none = etf::make(std::vector<int>{});
    auto const report = co_await me.rpc(etf::atom(node), "remora", "status", none, timeout_of(o));
    auto const views = co_await me.rpc(etf::atom(node), "remora", "views", none, timeout_of(o));
    if (report && views) {
      for (auto& f : face::examine(*report, *views)) out.push_back(std::move(f));
      if (!face::text_of(face::part_of(*report, "election"), "lease_holder").empty())
        out.push_back(co_await check_standby(me, o, node));
    } else if (report && face::is_of_first_release(*report)) {
      out.push_back({"release", health::unknown,
                     fmt::format("it runs an older release ({}), which cannot report other nodes' views",
                                 face::text_of(*report, "version"))});
    } else if (auto const& failed = report ? views : report; !is_undefined(failed.error().reason)) {
      out.push_back({"cluster", health::ill, why_failed("asking for its status", failed.error().reason)});
    } else {
      out.push_back({"cluster", health::unknown,
                     "it is not a remora node, so it cannot report other nodes' views",
                     "query an application's companion instead"});
    }
    co_return exit_ok;
  });
}

} // namespace

int doctor(client_options const& o, std::string const& node) {
  std::vector<finding> found{check_descriptors(), check_cookie(o)};
  if (node.empty()) {
    found.push_back(check_epmd(o, "127.0.0.1"));
    found.push_back(check_host(o, short_host()));
  } else if (auto const at = node.find('@'); at == std::string::npos) {
    return refused(fmt::format("{} is not a valid node name; a node name is NAME@HOST", node), exit_usage);
  } else {
    auto const host = node.substr(at + 1);
    found.push_back(check_host(o, host));
    if (found.back().is == health::well && o.port == 0) found.push_back(check_epmd(o, host));
    if (found.back().is == health::well) found.push_back(check_port(o, node));
    if (found.back().is == health::well) ask_nodes(o, node, found);
  }
  auto const on = this_terminal();
  if (o.json)
    print_term(o, face::findings_term(found));
  else
    write_output(
        face::show_findings(found).finish({.colours = on.colours, .width = on.width, .wraps = true}));
  bool const ill =
      std::any_of(found.begin(), found.end(), [](finding const& f) { return f.is == health::ill; });
  return ill ? exit_failed : exit_ok;
}

} // namespace remora::cli
