// OTP's dist_auto_connect (net_kernel.erl): whether a signal to an unconnected node makes a connection.
//
// A companion acts for its VM, so it may also dial the nodes that its VM is connected to.
#include "node/core.hpp"

#include <algorithm>

namespace remora::node {

namespace {

bool lists_node(etf::view nodes, etf::atom const& name) {
  for (auto list = nodes.list(); list && list->left() > 0;)
    if (list->next()->is_atom(name.text())) return true;
  return false;
}

} // namespace

void core::set_auto_connect(node::auto_connect mode) {
  options_.dist_auto_connect = mode;
  if (mode != auto_connect::once) barred_.clear();
}

void core::bar(peer const& lost) {
  if (options_.dist_auto_connect == auto_connect::once && !lost.command &&
      barred_.size() < options_.limits.peers_max)
    barred_.insert(lost.name);
}

bool core::is_barred(etf::atom const& name) const {
  // A full set may lack a node that was lost, so it bars all.
  return options_.dist_auto_connect == auto_connect::never || barred_.contains(name) ||
         barred_.size() >= options_.limits.peers_max;
}

peer* core::want_peer_for_signal(etf::atom const& name) {
  if (auto* const p = find_peer(name.text())) return p;
  if (!is_barred(name) || name == dials_us_) return want_peer(name);
  auto const vm = std::ranges::find_if(owners_, [&](auto const& owner) { return connected(owner.text()); });
  if (vm == owners_.end() || !may_add_peer(name)) return nullptr;
  auto& p = new_peer(name);
  await(p, options_.setup_time);
  p.needs_consent = true;
  spawn([this, vm = *vm, name](self me) { return seek_consent(me, vm, name); });
  return &p;
}

task<> core::seek_consent(self me, etf::atom vm, etf::atom name) {
  auto const arguments = etf::make(etf::lst(etf::am("connected")));
  auto const nodes = co_await me.rpc(vm, "erlang", "nodes", arguments, options_.setup_time);
  auto const* const p = find_peer(name.text());
  if (p == nullptr || !p->needs_consent) co_return;
  if (nodes && lists_node(**nodes, name))
    connect(name);
  else
    tell_noconnection(*take_peer(name), {.word = "not_allowed"});
}

} // namespace remora::node
