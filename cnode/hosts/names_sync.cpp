#include "hosts/names_sync.hpp"

#include <chrono>

namespace remora::hosts {

namespace {

constexpr auto sync_interval = std::chrono::milliseconds(5);
constexpr auto sync_time_max = std::chrono::seconds(30);

// A VM with `connect_all false` never joins. Its name server answers, unlike that of a VM that hangs.
node::task<bool> name_server_answers(node::self me, std::string peer, base::duration timeout) {
  auto call = me.call({global::server_name, peer}, etf::make(etf::am("get_protocol_version")), timeout);
  auto const answer = co_await std::move(call);
  co_return answer || !answer.error().reason->is_atom("timeout");
}

} // namespace

// A name server hears of a connection before any request on it. So by its answer, it has begun to join, or knows this
// node through a third one, or never will.
node::task<> wait_for_join(node::self me, global::state const& tables, etf::atom peer) {
  auto& node = me.node();
  auto const deadline = node.now() + tables.opts.call_timeout;
  auto const is_awaited = [&] {
    return node.connected(peer.text()) && !tables.nodes.is_known(peer) && node.now() < deadline;
  };
  if (!is_awaited() || node.options().hidden || node.is_hidden(peer.text())) co_return;
  auto call =
      me.call({global::server_name, peer.text()}, etf::make(etf::am("get_known")), tables.opts.call_timeout);
  auto const answer = co_await std::move(call);
  if (!answer) co_return;
  co_await me.sleep(sync_interval); // Our name server reads the peer's earlier messages meanwhile.
  bool joins = tables.nodes.pending().contains(peer);
  auto members = (*answer)->list();
  while (auto const member = members ? members->next() : std::nullopt)
    joins = joins || member->is_atom(tables.us.text());
  while (joins && is_awaited()) co_await me.sleep(sync_interval);
}

node::task<std::optional<etf::atom>> names_sync::wait(node::self me, global::state const& tables) {
  auto& node = me.node();
  auto const deadline = node.now() + sync_time_max;
  while (is_starting_() && node.now() < deadline) co_await me.sleep(sync_interval);
  std::erase_if(answered_, [&](auto const& entry) { return !node.connected(entry.first); });
  while (auto const peer = find_awaited(node, tables)) {
    if (node.now() >= deadline) co_return etf::atom(peer->name);
    auto const known = answered_.find(peer->name);
    if (known != answered_.end() && known->second >= peer->since) {
      co_await me.sleep(sync_interval);
      continue;
    }
    bool const answers = co_await name_server_answers(me, peer->name, deadline - node.now());
    if (answers) answered_[peer->name] = node.now();
  }
  co_return std::nullopt;
}

std::optional<node::peer_figures> names_sync::find_awaited(node::core const& node,
                                                           global::state const& tables) const {
  for (auto const& peer : node.figures()) {
    if (peer.where != node::peer_figures::state::up || peer.hidden) continue;
    auto const name = etf::atom::recent(peer.name);
    if (tables.nodes.is_known(name) || !tables.may_join(name)) continue;
    auto const answer = answered_.find(peer.name);
    bool const stays_out = answer != answered_.end() && answer->second >= peer.since &&
                           node.now() >= answer->second + tables.opts.call_timeout;
    if (!stays_out || tables.nodes.pending().contains(name)) return peer;
  }
  return std::nullopt;
}

} // namespace remora::hosts
