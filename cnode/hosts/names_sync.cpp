#include "hosts/names_sync.hpp"

namespace remora::hosts {

node::task<std::optional<etf::atom>> names_sync::wait(node::self me, global::state const& tables,
                                                      std::optional<etf::atom> only,
                                                      base::time_point deadline) {
  while (true) {
    auto const awaited = find_unjoined(me, tables, only).awaited;
    if (awaited.empty()) co_return std::nullopt;
    if (me.node().now() >= deadline) co_return awaited.front();
    co_await me.sleep(poll_interval);
  }
}

names_sync::unjoined names_sync::find_unjoined(node::self me, global::state const& tables,
                                               std::optional<etf::atom> const& only) {
  auto const& node = me.node();
  unjoined out;
  if (node.options().hidden) return out;
  std::erase_if(inquiries_, [&](auto const& entry) { return !node.connected(entry.first.text()); });
  for (auto const& peer : node.figures()) {
    if (peer.where != node::peer_figures::state::up || peer.hidden) continue;
    auto const name = etf::atom::recent(peer.name);
    if (tables.nodes.is_known(name) || (only && *only != name)) continue;
    // A peer that was connected just now may not have said yet that it is a companion.
    bool const may_join = only || tables.may_join(name);
    auto& list = may_join && is_awaited(me, tables, name, peer.connection) ? out.awaited : out.outsiders;
    list.push_back(name);
  }
  return out;
}

bool names_sync::is_awaited(node::self me, global::state const& tables, etf::atom const& peer,
                            std::uint64_t connection) {
  if (tables.nodes.pending().contains(peer)) return true;
  auto const found = inquiries_.find(peer);
  if (found == inquiries_.end() || found->second.connection != connection) {
    inquiries_.insert_or_assign(peer, inquiry{connection});
    me.spawn([all = shared_from_this(), peer, connection](node::self worker) {
      return all->inquire(worker, peer, connection);
    });
    return true;
  }
  auto const& asked = found->second;
  if (!asked.answered_at) return true;
  // Without an attempt under way, only a repair may bring the names (global/mutual.hpp).
  return (asked.knows_us || tables.nodes.has_begun_to_join(peer)) &&
         me.node().now() < *asked.answered_at + tables.opts.call_timeout;
}

node::task<> names_sync::inquire(node::self me, etf::atom peer, std::uint64_t connection) {
  if (!me.node().connected(peer.text())) co_return; // The call would dial it.
  auto call = me.call({global::server_name, peer.text()}, etf::make(etf::am("get_known")), time_max);
  auto const answer = co_await std::move(call);
  co_await me.sleep(poll_interval); // Our name server reads the peer's earlier messages meanwhile.
  auto const found = inquiries_.find(peer);
  if (found == inquiries_.end() || found->second.connection != connection) co_return;
  if (!answer && answer.error().reason->is_atom("timeout")) {
    inquiries_.erase(found);
    co_return;
  }
  found->second.answered_at = me.node().now();
  auto members = answer ? (*answer)->list() : std::nullopt;
  while (auto const member = members ? members->next() : std::nullopt)
    if (member->is_atom(me.node().name().text())) found->second.knows_us = true;
}

} // namespace remora::hosts
