// What the application beside us asks about this node and its peers:
//
//   hello                    {ok, #{protocol, version, node, creation, scopes, os_pid, owner}}: whether the asking node is
//   {connect, Node}          ok | {error, Reason}: one word, what the dial or the handshake ended with
//                              host_unknown, no_epmd, epmd_failed, not_registered, other_cluster, unreachable; timeout;
//                              closed_unanswered (before the first byte, as a proxy does),
//                              handshake_closed (most likely the cookies differ), bad_cookie, wrong_name, not_allowed,
//                              name_in_use (there, by a node that lives), missing_flags, malformed; bad_name,
//                              system_limit, leaving, connection_closed
//   {disconnect, Node}       ok | {error, not_connected}
//   {ping, Node}             pong | pang, as net_adm:ping/1
//   {nodes, Which}           [Node]; Which is visible, hidden or connected
//
// A disconnect is told to the peer's name server first, as `global` does where it parts two nodes: neither of
// them reports a lost connection then, for which all others would drop both (global.erl, remove_connection).
#include "door/answers.hpp"
#include "door/topics.hpp"

namespace remora::door {

using etf::am;
using etf::atoms;
using etf::make;

namespace {

constexpr int protocol = 2; // of the door's requests; more with every change that a shim must know of

etf::term hello(node::core const& node, otp::about const& program, hosts::groups const& g, ticket const& to) {
  etf::builder b;
  b.tuple(2).atom("ok").map(9);
  b.atom("protocol").integer(protocol);
  b.atom("version").binary(program.version);
  b.atom("node").atom(node.name());
  b.atom("creation").unsigned_integer(node.creation());
  b.atom("scopes").copy(atoms(g.scopes()));
  b.atom("os_pid").integer(program.os_pid);
  auto const asking = to.speaker();
  b.atom("owner").boolean(asking && node.is_owner(*asking));
  b.atom("entries").boolean(true);
  b.atom("hidden").boolean(node.options().hidden);
  return b.take();
}

std::optional<etf::atom> node_of(etf::view request) {
  auto const name = request.element(1)->atom_text();
  return name ? std::optional(etf::atom(*name)) : std::nullopt;
}

// A registration before the join would be granted, and the conflict could then kill the name's running holder.
node::task<etf::term> reach_and_join(node::self me, std::optional<hosts::names> n, etf::atom peer) {
  auto const reached = co_await me.reach(peer);
  if (reached && n) co_await n->await_join(me, peer);
  co_return reached ? make(am("ok")) : error(reached.error().word);
}

answer connect(node::self me, ticket const& to, std::optional<hosts::names> const& n, etf::view request) {
  auto const peer = node_of(request);
  if (!peer) return error("badarg");
  if (*peer == me.node().name()) return make(am("ok"));
  bool const room = spawn_for(me, to, [to, n, peer = *peer](node::self worker) -> node::task<> {
    bool const was_parted = n && n->is_kept_apart(peer);
    auto result = co_await reach_and_join(worker, n, peer);
    // A busy name server reads the notice of that parting late, and closes the new connection instead.
    // The peer is still kept apart if the dial has failed, or after another `disconnect` request.
    if (was_parted && !n->is_kept_apart(peer) && !worker.node().connected(peer.text()))
      result = co_await reach_and_join(worker, n, peer);
    to.reply(result);
  });
  return room ? std::nullopt : answer(error("system_limit"));
}

answer ping(node::self me, ticket const& to, etf::view request) {
  auto const peer = node_of(request);
  if (!peer) return error("badarg");
  bool const room = spawn_for(me, to, [to, peer = *peer](node::self worker) -> node::task<> {
    bool const there = co_await otp::ping_node(worker, peer);
    to.reply(make(am(there ? "pong" : "pang")));
  });
  return room ? std::nullopt : answer(error("system_limit"));
}

answer disconnect(node::self me, std::optional<hosts::names> const& n, etf::view request) {
  auto const peer = node_of(request);
  if (!peer) return error("badarg");
  if (!me.node().connected(peer->text())) return error("not_connected");
  if (n) {
    n->keep_apart(*peer);
    n->part(*peer);
  }
  me.node().disconnect(peer->text(), "disconnect");
  return make(am("ok"));
}

// A hidden companion has its VM do these three, because the VM's connections are the cluster. As in discovery, the VM dials
// only a node that has proved itself to the companion.
node::task<etf::term> through_vm(node::self me, hosts::gateway way, std::string what, std::string peer) {
  if (what != "disconnect") {
    auto const reached = co_await way.reach(me, peer);
    if (!reached) co_return what == "ping" ? make(am("pang")) : error(reached.error().word);
    if (way.is_hidden_companion(peer)) co_return make(am(what == "ping" ? "pong" : "ok"));
  }
  auto const companion = way.companion_of(peer);
  auto const arguments = make(etf::lst(am(peer)));
  auto const done = co_await me.rpc(etf::atom(way.vm()), "remora_gateway", what, arguments, std::nullopt);
  if (what == "disconnect") {
    bool const was_connected = me.node().connected(peer);
    me.node().disconnect(peer, "disconnect");
    if (companion) me.node().disconnect(*companion, "disconnect");
    if (was_connected || companion) co_return ok();
  }
  co_return done ? *done : error("connection_closed");
}

// A request about this node or its VM is the same in both modes.
router::handler by_mode(std::optional<hosts::gateway> const& way, router::handler directly) {
  return [way, directly = std::move(directly)](node::self me, ticket const& to, etf::view request) -> answer {
    auto const peer = node_of(request);
    if (!way || !way->attached() || !peer || *peer == me.node().name() || peer->text() == way->vm())
      return directly(me, to, request);
    std::string const what(*request.element(0)->atom_text());
    bool const room = spawn_for(me, to, [to, way, what, peer](node::self worker) -> node::task<> {
      auto const said = co_await through_vm(worker, *way, what, std::string(peer->text()));
      to.reply(said);
    });
    return room ? std::nullopt : answer(error("system_limit"));
  };
}

answer nodes(node::core const& node, etf::view request) {
  auto const kind = *request.element(1);
  bool const all = kind.is_atom("connected");
  if (!all && !kind.is_atom("visible") && !kind.is_atom("hidden")) return error("badarg");
  return atoms(node.peers(all || kind.is_atom("visible"), all || kind.is_atom("hidden")));
}

} // namespace

void install_cluster(node::core& node, router& requests, otp::about const& program, hosts::groups const& g,
                     std::optional<hosts::names> const& n, std::optional<hosts::gateway> const& way) {
  auto& us = node;
  requests.on("hello", 0, [&us, program, g](node::self, ticket const& to, etf::view) -> answer {
    return hello(us, program, g, to);
  });
  requests.on("connect", 2, by_mode(way, [n](node::self me, ticket const& to, etf::view request) {
                return connect(me, to, n, request);
              }));
  requests.on("global_outsiders", 0, [n](node::self me, ticket const&, etf::view) -> answer {
    return make(n ? n->outsiders(me) : std::vector<etf::atom>());
  });
  requests.on("ping", 2, by_mode(way, ping));
  requests.on("disconnect", 2, by_mode(way, [n](node::self me, ticket const&, etf::view request) {
                return disconnect(me, n, request);
              }));
  requests.on("nodes", 2, [&us](node::self, ticket const&, etf::view request) { return nodes(us, request); });
}

} // namespace remora::door
