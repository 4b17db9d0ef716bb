#include "cli/client.hpp"

#include "base/node_name.hpp"
#include "cli/exit_code.hpp"
#include "cli/log.hpp"
#include "cli/typed_name.hpp"
#include "cli/visit.hpp"
#include "door/rpc_outcome.hpp"
#include "etf/json.hpp"
#include "etf/parse.hpp"
#include "etf/reader.hpp"
#include "face/reading.hpp"
#include "io/clock.hpp"
#include "io/cookie.hpp"
#include "io/epmd.hpp"
#include "pg/internal_groups.hpp"
#include "remora.hpp"

#include <fmt/format.h>

#include <algorithm>

namespace remora::cli {

namespace {

using etf::am;
using etf::make;
using etf::tup;

// nodes(Kind) of a peer, without us.
node::task<node::call_result> peers_of(node::self me, etf::atom peer, std::string_view kind,
                                       base::duration timeout) {
  auto const arguments = make(etf::lst(am(kind)));
  co_return co_await me.rpc(peer, "erlang", "nodes", arguments, timeout);
}

etf::term to_atoms(std::vector<std::string> const& names) {
  etf::builder b;
  b.list(names.size());
  for (auto const& n : names) b.atom(n);
  return b.nil().take();
}

} // namespace

int ping(client_options const& o, std::string const& node) {
  auto const started = io::now();
  return visit(o, node).run([&](node::self me) -> node::task<int> {
    auto const answer = co_await ask_presence(me, o, node);
    if (!answer) co_return refused(why_failed(fmt::format("pinging {}", node), answer.error().reason));
    if (!(*answer)->is_atom("yes"))
      co_return refused(fmt::format("{} answered {} instead of yes", node, etf::print(*answer)));
    double const ms = std::chrono::duration<double, std::milli>(io::now() - started).count();
    if (o.json) {
      etf::builder b;
      b.map(3).atom("node").binary(node).atom("answer").binary("pong").atom("ms").floating(ms);
      print_term(o, b.take());
    } else {
      print_line(fmt::format("pong from {} in {:.1f} ms", node, ms));
    }
    co_return exit_ok;
  });
}

int names(client_options const& o, std::string const& host) {
  if (host.empty()) return refused("HOST is empty; give a name or an address, or omit it", exit_usage);
  if (host.find('@') != std::string::npos)
    return refused(
        fmt::format("{0} is a node, and `names` takes a host; `remora registered {0}` lists its global "
                    "names, and `remora names {1}` the nodes of its host",
                    host, base::host_of(host)),
        exit_usage);
  auto const epmd_port = io::epmd_port_of(o.epmd_port);
  io::names_result found;
  bool const done = run_for(o, [&]() -> io::asio::awaitable<void> {
    io::dns_options const system;
    found = co_await io::names(host, epmd_port, system);
  });
  if (!done)
    return refused(fmt::format("epmd on {} port {} did not answer within {} s", host, epmd_port, o.timeout));
  if (!found.error.empty())
    return refused(found.error + (found.word == "no_epmd"
                                      ? "; start it with `epmd -daemon`, or give its port with --epmd-port"
                                  : found.word == "host_unknown"
                                      ? "; for a node's global names, use `remora registered NAME@HOST`"
                                      : ""));
  if (!o.json) {
    for (auto const& n : found.names) print_line(fmt::format("{} at port {}", n.name, n.port));
    return exit_ok;
  }
  etf::builder b;
  b.list(found.names.size());
  for (auto const& n : found.names) b.map(2).atom("name").binary(n.name).atom("port").integer(n.port);
  b.nil();
  print_term(o, b.take());
  return exit_ok;
}

int nodes(client_options const& o, std::string const& node) {
  return visit(o, node).run([&](node::self me) -> node::task<int> {
    auto const peer = etf::atom(node);
    auto const visible = co_await peers_of(me, peer, "visible", timeout_of(o));
    if (!visible)
      co_return refused(why_failed(fmt::format("asking {} for its nodes", node), visible.error().reason));
    auto const hidden = co_await peers_of(me, peer, "hidden", timeout_of(o));
    if (!hidden)
      co_return refused(
          why_failed(fmt::format("asking {} for its hidden nodes", node), hidden.error().reason));
    auto const seen = face::texts_in(*visible);
    auto unseen = face::texts_in(*hidden);
    std::erase(unseen, me.node().name().text());
    if (o.json) {
      etf::builder b;
      b.map(3).atom("node").binary(node);
      b.atom("visible").copy(to_atoms(seen)).atom("hidden").copy(to_atoms(unseen));
      print_term(o, b.take());
    } else {
      for (auto const& n : seen) print_line(n);
      for (auto const& n : unseen) print_line(n + " (hidden)");
    }
    co_return exit_ok;
  });
}

int call(client_options const& o, std::string const& node, std::string const& module,
         std::string const& function, std::vector<std::string> const& arguments) {
  for (auto const& name : {module, function}) // as an atom it would reach the node
    if (!etf::is_atom_text(base::as_bytes(name)))
      return refused(
          fmt::format("{} is not a valid atom; an atom has at most 255 characters, in UTF-8", name),
          exit_usage);
  std::vector<etf::term> terms;
  for (auto const& text : arguments) {
    auto parsed = etf::parse_arguments(text);
    if (!parsed)
      return refused(
          fmt::format("the argument {} is not an Erlang term: {}", text, etf::describe(parsed.error())),
          exit_usage);
    for (auto& t : *parsed) terms.push_back(std::move(t));
  }
  if (terms.size() > 255) return refused("a function has at most 255 arguments", exit_usage);
  return visit(o, node).run([&](node::self me) -> node::task<int> {
    auto const answer = co_await me.rpc(etf::atom(node), module, function, make(terms), timeout_of(o));
    if (answer) co_return print_term(o, *answer);
    auto const& reason = answer.error().reason;
    door::rpc_target const asked{etf::atom(node), etf::atom(module), etf::atom(function), terms.size()};
    co_return refused(
        why_failed(fmt::format("{}:{}/{} on {}", module, function, terms.size(), node), reason) +
        (door::is_missing_function(asked, reason) ? "" : "; the function may have run"));
  });
}

int whereis(client_options const& o, std::string const& ask, std::string const& name) {
  typed_name const wanted("name", name);
  return wanted.blame_syntax(visit(o, ask).run([&](node::self me) -> node::task<int> {
    for (auto const& reading : wanted.readings()) {
      auto const arguments = make(etf::lst(*reading));
      auto const found = co_await me.rpc(etf::atom(ask), "global", "whereis_name", arguments, timeout_of(o));
      if (!found)
        co_return refused(why_failed(fmt::format("asking {} for {}", ask, name), found.error().reason));
      if ((*found)->as_pid()) co_return print_term(o, *found);
    }
    co_return refused(fmt::format(
        "{} has no process registered as {}; `remora registered` lists the global names", ask, name));
  }));
}

int registered(client_options const& o, std::string const& node) {
  return visit(o, node).run([&](node::self me) -> node::task<int> {
    auto const names = co_await me.rpc(etf::atom(node), "global", "registered_names",
                                       make(std::vector<int>{}), timeout_of(o));
    if (!names)
      co_return refused(why_failed(fmt::format("asking {} for its names", node), names.error().reason));
    if (o.json) {
      co_return print_term(o, *names);
    }
    for (auto const name : face::items_in(*names)) print_term(o, name);
    co_return exit_ok;
  });
}

namespace {

// pg raises badarg for a scope that is not running.
std::string why_pg_failed(std::string const& node, std::string const& function, std::string const& scope,
                          etf::view reason) {
  if (is_raised(reason, "badarg"))
    return fmt::format("the pg scope {} is not running on {}; select another with --scope", scope, node);
  return why_failed(fmt::format("asking {} for pg:{}", node, function), reason);
}

int print_sorted(client_options const& o, std::vector<etf::view> const& items) {
  if (o.json) return print_term(o, make(items));
  std::vector<std::string> lines;
  lines.reserve(items.size());
  for (auto const item : items) lines.push_back(etf::print(item));
  std::sort(lines.begin(), lines.end());
  for (auto const& line : lines) print_line(line);
  return exit_ok;
}

bool is_scope(std::string const& scope) {
  if (!scope.empty() && etf::is_atom_text(base::as_bytes(scope))) return true;
  refused(fmt::format("--scope {} is not a valid scope name; use 1 to 255 characters", scope), exit_usage);
  return false;
}

struct pg_query {
  client_options const& o;
  std::string node;
  std::string scope;

  node::task<node::call_result> ask(node::self me, std::string module, std::string function,
                                    etf::term arguments) const {
    co_return co_await me.rpc(etf::atom(node), module, function, arguments, timeout_of(o));
  }

  // OTP 29.0.1 goes on listing groups that have lost their members, so the package is asked if the node has it.
  node::task<int> list_groups(node::self me, etf::term listed) const {
    auto const arguments = make(etf::lst(am(scope)));
    auto const in_use = co_await ask(me, "remora_pg", "groups", arguments);
    auto groups = face::items_in(in_use ? *in_use : listed);
    std::erase_if(groups, pg::is_internal_group);
    if (groups.empty()) complain(fmt::format("{} has no groups in the pg scope {}", node, scope));
    co_return print_sorted(o, groups);
  }

  node::task<int> list_members(node::self me, typed_name group) const {
    for (auto const& reading : group.readings()) {
      auto const arguments = make(etf::lst(am(scope), *reading));
      auto const found = co_await ask(me, "pg", "get_members", arguments);
      if (!found) co_return refused(why_pg_failed(node, "get_members", scope, found.error().reason));
      if (auto const members = face::items_in(*found); !members.empty()) co_return print_sorted(o, members);
    }
    complain(fmt::format("{} has no members of the group {} in the pg scope {}", node, group.text(), scope));
    co_return group.is_term() ? print_sorted(o, {}) : exit_usage;
  }
};

} // namespace

int groups(client_options const& o, std::string const& node, std::string const& scope,
           std::string const& group) {
  if (!is_scope(scope)) return exit_usage;
  typed_name const wanted("group", group);
  pg_query query{o, node, scope};
  auto const list = [&](node::self me) -> node::task<int> {
    // A scope that does not run has no members either, and only this question fails.
    auto const arguments = make(etf::lst(am(scope)));
    auto const listed = co_await query.ask(me, "pg", "which_groups", arguments);
    if (!listed) co_return refused(why_pg_failed(query.node, "which_groups", scope, listed.error().reason));
    if (group.empty()) co_return co_await query.list_groups(me, *listed);
    co_return co_await query.list_members(me, wanted);
  };
  int const code = visit_companion(o, query.node, list, exit_failed, scope);
  // A text that names no group is a usage error unless it is a term.
  if (code == exit_ok || group.empty() || wanted.is_term()) return code;
  return wanted.blame_syntax(exit_usage);
}

} // namespace remora::cli
