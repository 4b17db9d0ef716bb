// Where the stream of changes (door/mirror.hpp) comes from: names, groups and peers.
#include "door/topics.hpp"

#include "etf/reader.hpp"

#include <memory>

namespace remora::door {

namespace {

// Reasons are words; whatever else one may be is still told, as what it is.
std::string_view as_word(node::peer_down const& e) {
  std::string_view const word = e.word.empty() ? e.reason : e.word;
  return !word.empty() && etf::is_atom_text(base::as_bytes(word)) ? word : "connection_closed";
}

// A hidden companion reports the visible peers of its VM as its own, so applications see the same nodes in both modes.
class node_feed {
public:
  node_feed(node::core const& node, std::optional<hosts::gateway> way) : node_(node), way_(std::move(way)) {}

  void tell_up(mirror_changes& to, std::string const& peer) const {
    bool const is_of_vm = way_ && way_->active() && (way_->vm_sees(peer) || peer == way_->vm());
    to.node_up(peer, !is_of_vm && node_.is_hidden(peer));
    auto const creation =
        way_ && way_->vm_sees(peer) ? way_->vm_peers().at(peer).creation : node_.creation_of(peer);
    if (creation != 0 && !node_.is_owner(etf::atom(peer)))
      to.changed(*etf::make(etf::tup(etf::am("creation"), etf::am(peer), creation)));
  }
  void tell_down(mirror_changes& to, std::string const& peer, std::string_view reason) const {
    if (way_ && way_->vm_sees(peer)) return;
    if (node_.connected(peer))
      tell_up(to, peer); // It is only hidden now.
    else
      to.node_down(peer, reason);
  }
  void tell_all(mirror_changes& to) const {
    for (bool const hidden : {false, true})
      for (auto const& peer : node_.peers(!hidden, hidden)) tell_up(to, peer);
    if (!way_) return;
    for (auto const& [peer, about] : way_->vm_peers())
      if (!node_.connected(peer)) tell_up(to, peer);
  }

private:
  node::core const& node_;
  std::optional<hosts::gateway> way_;
};

std::shared_ptr<node_feed> watch_nodes(node::core& node, router const& requests,
                                       std::optional<hosts::gateway> const& way) {
  auto& to = requests.mirror();
  auto feed = std::make_shared<node_feed>(node, way);
  node.observe_peers([&to, feed](node::effect const& e) {
    if (auto const* const up = std::get_if<node::peer_up>(&e)) feed->tell_up(to, up->node);
    if (auto const* const down = std::get_if<node::peer_down>(&e))
      feed->tell_down(to, down->node, as_word(*down));
  });
  if (way)
    way->observe([&to, weak = std::weak_ptr(feed)](hosts::gateway::change const& c) {
      using what = hosts::gateway::change::what;
      auto const now = weak.lock();
      if (now && (c.kind == what::vm_sees || c.kind == what::attached)) now->tell_up(to, c.node);
      if (now && c.kind == what::vm_lost) now->tell_down(to, c.node, c.reason);
    });
  return feed;
}

void watch_groups(router const& requests, hosts::groups& g) {
  auto& all = requests.mirror();
  g.observe([&all](hosts::groups::change const& c) {
    auto& to = c.logged ? all.echo() : all;
    switch (c.kind) {
    case hosts::groups::change::what::joined: return to.joined(c.scope, c.group, c.pids);
    case hosts::groups::change::what::left: return to.left(c.scope, c.group, c.pids);
    case hosts::groups::change::what::started: return to.scope_started(c.scope);
    case hosts::groups::change::what::stopped: return to.scope_stopped(c.scope);
    }
  });
}

// The owner knows the memberships that it has logged.
std::vector<etf::pid> members_for(mirror_changes const& reader, hosts::groups const& g,
                                  std::string_view scope, etf::view group) {
  pg::multiset logged;
  for (auto const& pid : g.local_members(scope, group))
    if (reader.is_for_owner() && g.is_logged(scope, pid)) logged.add(pid);
  std::vector<etf::pid> out;
  for (auto const& pid : g.members(scope, group))
    if (!logged.remove(pid)) out.push_back(pid);
  return out;
}

void watch_names(router const& requests, hosts::names const& n) {
  auto& to = requests.mirror();
  n.observe([&to](etf::view name, etf::pid const* pid) {
    if (pid != nullptr)
      to.named(name, *pid);
    else
      to.unnamed(name);
  });
}

} // namespace

void install_feeds(node::core& node, router& requests, hosts::groups g, std::optional<hosts::names> const& n,
                   std::optional<hosts::gateway> const& way) {
  auto const nodes = watch_nodes(node, requests, way);
  watch_groups(requests, g);
  if (n) watch_names(requests, *n);
  requests.on_snapshot([nodes, g, n](mirror_changes& now) {
    nodes->tell_all(now);
    for (auto const& name : g.scopes()) {
      now.scope_started(name);
      for (auto const group : g.find(name)->groups())
        now.joined(name, group, members_for(now, g, name, group));
    }
    if (n) n->for_each([&now](etf::view name, etf::pid const& pid) { now.named(name, pid); });
  });
}

} // namespace remora::door
