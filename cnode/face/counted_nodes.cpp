#include "face/counted_nodes.hpp"

#include "swim/losses.hpp"

#include <algorithm>

namespace remora::face {

namespace {

// A source that fails keeps the nodes of its last complete answer.
bool lists_all_nodes(discovery::status const& discovery) {
  return !discovery.nodes.empty() && std::ranges::all_of(discovery.sources, [](auto const& s) {
    return s.answered && s.lists_all_nodes;
  });
}

// A node leaves epmd when it exits, but its source takes a few polls to drop it.
bool has_left_epmd(discovery::node_status const& node) {
  auto const& link = node.companion ? node.companion : node.app;
  return node.is_only_in_epmd && link && !link->up &&
         (link->reason == "connection_closed" || link->reason == "not_registered");
}

} // namespace

counted_nodes::counted_nodes(hosts::membership const& membership, std::vector<swim::member> const& members,
                             discovery::status const& discovery)
    : membership_(membership), members_(members), is_listing_complete_(lists_all_nodes(discovery)),
      is_outnumbered_(membership.is_outnumbered()) {
  for (auto const& one : discovery.nodes)
    if (!has_left_epmd(one)) listed_.insert(one.node);
  for (auto const& vm : members_) {
    if (vm.companion.empty()) continue;
    if (listed_.contains(vm.node)) listed_.insert(vm.companion);
    if (listed_.contains(vm.companion)) listed_.insert(vm.node);
  }
}

bool counted_nodes::counts(swim::member const& member) const {
  if (member.status == swim::status::left) return false;
  bool const is_listed = listed_.contains(member.node);
  if (member.kind == swim::kind::beam && member.companion.empty()) return is_listed;
  // A VM that stops without a drain is reported as dead, but its companion leaves. Membership forgets that
  // companion after ten minutes, and a dead one only together with its VM.
  auto const* const participant = participant_of(member);
  if (participant == nullptr || participant->status == swim::status::left)
    return is_listed && member.status == swim::status::alive;
  if (member.status != swim::status::dead || is_listed) return true;
  return !is_listing_complete_ && membership_.is_lost(member.node);
}

bool counted_nodes::counts_for_majority(swim::member const& member) const {
  if (!counts(member)) return false;
  return member.status != swim::status::dead || listed_.contains(member.node) || is_outnumbered_;
}

bool counted_nodes::has_just_stopped(discovery::node_status const& node) const {
  if (has_left_epmd(node)) return true;
  auto const* const member = find(node.node);
  auto const* const participant = member != nullptr ? participant_of(*member) : nullptr;
  return participant != nullptr && participant->status == swim::status::left &&
         participant->for_so_long < swim::losses::written_off_after;
}

swim::member const* counted_nodes::find(std::string_view node) const {
  auto const found = std::ranges::lower_bound(members_, node, {}, &swim::member::node);
  return found != members_.end() && found->node == node ? &*found : nullptr;
}

// The member itself if it takes part in membership, and otherwise its companion.
swim::member const* counted_nodes::participant_of(swim::member const& member) const {
  return member.kind == swim::kind::remora ? &member : find(member.companion);
}

} // namespace remora::face
