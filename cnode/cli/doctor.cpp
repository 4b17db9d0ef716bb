// remora doctor [NODE]: looks for what goes wrong in practice, in the order in which it has to work, and says of each what to
// do. Without NODE only this machine decides the exit code. What can be found in the nodes' own words is in face/diagnosis.
#include "base/node_name.hpp"
#include "cli/output.hpp"
#include "cli/settings.hpp"
#include "cli/status.hpp"
#include "cli/visit.hpp"
#include "etf/builder.hpp"
#include "face/diagnosis.hpp"
#include "face/reading.hpp"
#include "face/reasons.hpp"
#include "face/services.hpp"
#include "face/views.hpp"
#include "face/vm_calls.hpp"
#include "io/cookie.hpp"
#include "io/epmd.hpp"
#include "io/resolve.hpp"
#include "io/tls.hpp"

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
constexpr auto remora_restart_time = std::chrono::seconds(2);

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

// It needs no connection, so it still works after an expiry. The node warns of its own certificates, and a
// command's may be short-lived on purpose.
void check_own_chain(client_options const& o, io::tls_peers peers, std::vector<finding>& out) {
  auto const tls = read_tls(o.tls);
  if (!tls || !*tls) return; // The visit reports options that are wrong.
  auto const first = io::own_expiry(**tls, peers);
  if (!first) return out.push_back({"TLS files", health::ill, first.error()});
  if (!io::verifies_peers(**tls))
    return out.push_back({"TLS files", health::well,
                          fmt::format("this command's {}; {}", first->describe(), face::unverified_note)});
  bool const has_expired = first->has_passed();
  out.push_back({"TLS files", has_expired ? health::ill : health::well, "this command's " + first->describe(),
                 has_expired ? todo_for("certificate_ends") : std::string()});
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
      io::add_loopback_if_here(at.addresses);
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
  bool const is_ipv6 = at.error.empty() && !at.addresses.empty() &&
                       std::ranges::all_of(at.addresses, [](auto const& address) { return address.is_v6(); });
  return {"port", health::ill,
          at.port == 0 ? error
                       : fmt::format("port {} of {} does not accept connections: {}", at.port, node, error),
          is_ipv6 ? std::string(face::ipv6_todo) : todo_for(at.error.empty() ? "unreachable" : at.word)};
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

// Its supervisor may be restarting remora, so the VM is asked twice.
node::task<bool> has_remora_stopped(node::self me, client_options o, std::string vm) {
  auto const none = etf::make(std::vector<int>{});
  for (bool const is_last : {false, true}) {
    auto const answer = co_await me.rpc(etf::atom(vm), "remora_state", "has_stopped", none, timeout_of(o));
    if (!answer || !(*answer)->is_atom("true")) co_return false;
    if (!is_last) co_await me.sleep(remora_restart_time);
  }
  co_return true;
}

node::task<> check_vm_without_companion(node::self me, client_options o, std::string vm,
                                        std::vector<finding>& out) {
  bool const has_stopped = co_await has_remora_stopped(me, o, vm);
  if (has_stopped)
    out.push_back(
        {"remora", health::ill, fmt::format("remora has stopped on {}, but the VM still runs", vm),
         "unless that was intended, its supervisor has given up: read the VM's log, and restart the VM"});
  else
    out.push_back({"cluster", health::unknown, lacks_companion(vm), "query a node that runs remora"});
  auto const services = co_await face::ask_services(me, vm);
  face::examine_services(*services, out);
}

std::string todo_for_failure(visit::failure cause, bool follows_vm) {
  switch (cause) {
  case visit::failure::unanswered: return todo_for(node::closed_unanswered);
  case visit::failure::needs_tls:
    return "give this command the node's --dist-tls-optfile, or REMORA_TLS_OPTFILE";
  case visit::failure::refused: return "both sides need certificates that are valid for each other";
  case visit::failure::expired: return todo_for("certificate_ends");
  case visit::failure::other: break;
  }
  return follows_vm ? "read the VM's log"
                    : "check the cookie, then TLS, then whether the node is hung; a hung VM's companion "
                      "still answers, and native.restart in its VM replaces a hung native service";
}

struct visited_node {
  std::optional<std::string> companion;
  io::tls_peers peers = io::tls_peers::any; // Only a remora node that answers can show that it has no VM.
};

// Adds what the node and its peers report. For a VM with a companion, it returns that companion instead.
visited_node ask_nodes(client_options const& o, std::string const& node, bool follows_vm,
                       std::vector<finding>& out) {
  visited_node visited;
  visit guest(o, node);
  if (follows_vm) guest.trust_cookie();
  guest.on_failure([&](std::string const& why) {
    out.push_back({"connection", health::ill, why, todo_for_failure(guest.cause(), follows_vm)});
  });
  guest.run([&](node::self me) -> node::task<int> {
    out.push_back({"connection", health::well, "it accepts the cookie and answers"});
    visited.companion = co_await companion_of(me, o, node);
    if (visited.companion) co_return exit_ok;
    auto const none = etf::make(std::vector<int>{});
    auto const report = co_await me.rpc(etf::atom(node), "remora", "status", none, timeout_of(o));
    auto views = co_await me.rpc(etf::atom(node), "remora", "views", none, timeout_of(o) + face::view_time);
    if (views && face::needs_confirmation(*views)) {
      auto const time = timeout_of(o) + face::confirmation_time;
      auto confirmed = co_await me.rpc(etf::atom(node), "remora", "confirmed_views", none, time);
      if (confirmed) views = std::move(confirmed);
    }
    if (report && views) {
      if (face::part_of(*report, "vm").empty()) visited.peers = io::tls_peers::native;
      for (auto& f : face::examine(*report, *views)) out.push_back(std::move(f));
      if (!face::text_of(face::part_of(*report, "election"), "lease_holder").empty())
        out.push_back(co_await check_standby(me, o, node));
      auto const services = co_await services_of_companion(me, o, node);
      face::examine_services(*services, out);
    } else if (auto const& failed = report ? views : report; !is_undefined(failed.error().reason)) {
      out.push_back({"cluster", health::ill, why_failed("asking for its status", failed.error().reason)});
    } else {
      co_await check_vm_without_companion(me, o, node, out);
    }
    co_return exit_ok;
  });
  return visited;
}

visited_node check_node(client_options const& o, std::string const& node, bool follows_vm,
                        std::vector<finding>& out) {
  out.push_back(check_port(o, node));
  return out.back().is == health::well ? ask_nodes(o, node, follows_vm, out) : visited_node{};
}

io::tls_peers check_node_and_companion(client_options const& o, std::string const& node,
                                       std::vector<finding>& out) {
  auto const [companion, peers] = check_node(o, node, false, out);
  if (!companion) return peers;
  out.push_back({"companion", health::well, fmt::format("that of {} is {}", node, *companion)});
  check_node(options_for_companion(o, *companion), *companion, true, out);
  return peers;
}

int exit_code_of(std::vector<finding> const& found) {
  return std::ranges::count(found, health::ill, &finding::is) > 0 ? exit_failed : exit_ok;
}

void print_findings(client_options const& o, std::vector<finding> const& found) {
  auto const on = this_terminal();
  if (o.json)
    print_term(o, face::findings_term(found));
  else
    write_output(
        face::show_findings(found).finish({.colours = on.colours, .width = on.width, .wraps = true}));
}

} // namespace

int doctor(client_options const& o, std::string const& node) {
  if (node.find('@') == std::string::npos)
    return refused(fmt::format("{} is not a valid node name; a node name is NAME@HOST", node), exit_usage);
  std::string const host(base::host_of(node));
  std::vector<finding> of_node{check_host(o, host)};
  auto peers = io::tls_peers::any;
  if (of_node.back().is == health::well && o.port == 0) of_node.push_back(check_epmd(o, host));
  if (of_node.back().is == health::well) peers = check_node_and_companion(o, node, of_node);
  std::vector<finding> found{check_descriptors(), check_cookie(o)};
  check_own_chain(o, peers, found);
  found.insert(found.end(), of_node.begin(), of_node.end());
  print_findings(o, found);
  return exit_code_of(found);
}

int doctor_here(client_options o, std::string usual_node) {
  std::vector<finding> found{check_descriptors(), check_cookie(o)};
  if (o.port == 0) found.push_back(check_epmd(o, "127.0.0.1"));
  found.push_back(check_host(o, short_host()));
  std::vector<finding> of_node;
  auto peers = io::tls_peers::any;
  if (usual_node.empty())
    if (auto const here = find_node_here(o, usual_node); !here)
      of_node.push_back({"node", health::unknown, here.error()});
  if (!usual_node.empty()) {
    of_node.push_back({"node", health::well,
                       fmt::format("the next checks are of {}; name it to get their exit code", usual_node)});
    peers = check_node_and_companion(o, usual_node, of_node);
  }
  check_own_chain(o, peers, found);
  int const code = exit_code_of(found);
  found.insert(found.end(), of_node.begin(), of_node.end());
  print_findings(o, found);
  return code;
}

} // namespace remora::cli
