// Where the stream of changes (door/mirror.hpp) comes from: names, groups and peers.
#include "door/topics.hpp"

#include "etf/reader.hpp"

namespace remora::door {

namespace {

// Reasons are words; whatever else one may be is still told, as what it is.
std::string_view as_word(node::peer_down const& e) {
  std::string_view const word = e.word.empty() ? e.reason : e.word;
  return !word.empty() && etf::is_atom_text(base::as_bytes(word)) ? word : "connection_closed";
}

void watch_nodes(node::core& node, router const& requests) {
  auto& to = requests.mirror();
  node.observe_peers([&to](node::effect const& e) {
    if (auto const* const up = std::get_if<node::peer_up>(&e)) to.node_up(up->node, up->hidden);
    if (auto const* const down = std::get_if<node::peer_down>(&e)) to.node_down(down->node, as_word(*down));
  });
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

void install_feeds(node::core& node, router& requests, hosts::groups g,
                   std::optional<hosts::names> const& n) {
  watch_nodes(node, requests);
  watch_groups(requests, g);
  if (n) watch_names(requests, *n);
  requests.on_snapshot([&node, g, n](mirror_changes& now) {
    for (auto const& peer : node.peers(true, false)) now.node_up(peer, false);
    for (auto const& peer : node.peers(false, true)) now.node_up(peer, true);
    for (auto const& name : g.scopes()) {
      now.scope_started(name);
      for (auto const group : g.find(name)->groups())
        now.joined(name, group, members_for(now, g, name, group));
    }
    if (n) n->for_each([&now](etf::view name, etf::pid const& pid) { now.named(name, pid); });
  });
}

} // namespace remora::door
