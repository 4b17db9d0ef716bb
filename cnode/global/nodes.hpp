// The other nodes, as the registry sees them: which are connected, which are about to join, and which are known
// (protocol.md 7.1). A node can be known without a connection: other members have told of it, and it is still dialled.
#pragma once

#include "etf/atom.hpp"

#include <algorithm>
#include <cstdint>
#include <map>
#include <optional>
#include <set>

namespace remora::global {

class nodes_table {
public:
  using versions = std::map<etf::atom, int>; // with their protocol versions

  versions const& known() const { return known_; }
  versions const& pending() const {
    return pending_;
  } // their init_connect is here, and the locker works on it
  std::set<etf::atom> const& synced() const { return synced_; }
  std::map<etf::atom, std::uint32_t> const& up() const { return up_; } // visible peers, with their creations
  bool is_up(etf::atom const& n) const { return up_.contains(n); }
  bool is_known(etf::atom const& n) const { return known_.contains(n); }
  bool is_app(etf::atom const& n) const { return apps_.contains(n); }
  std::optional<etf::atom> app() const {
    return apps_.empty() ? std::nullopt : std::optional(*apps_.begin());
  }

  // It has begun to join on this connection, which a VM with `connect_all false` never does.
  bool does_app_join() const { return does_app_join_; }
  bool has_had_app() const { return has_had_app_; } // The same, on any connection.

  // It stays true while a failed attempt is begun again.
  bool has_begun_to_join(etf::atom const& n) const { return begun_.contains(n); }

  // Nobody is about to join, and all that others have told of are there.
  bool whole() const {
    return pending_.empty() && std::ranges::all_of(known_, [&](auto const& n) { return is_up(n.first); });
  }
  bool knows_others() const {
    return std::ranges::any_of(known_, [&](auto const& n) { return !is_app(n.first); });
  }

  // An application that this node serves is on the same side of a partition as this node.
  void connected(etf::atom const& n, std::uint32_t creation, bool is_app) {
    up_[n] = creation;
    if (is_app) apps_.insert(n);
    if (is_known(n)) note_join(n);
  }
  void disconnected(etf::atom const& n) {
    up_.erase(n);
    vm_of_.erase(n);
    only_dials_.erase(n);
    if (apps_.erase(n) > 0) does_app_join_ = false;
  }

  // A companion says whose it is soon after it has connected.
  void note_companion(etf::atom const& n, etf::atom const& vm) {
    if (is_up(n)) vm_of_.insert_or_assign(n, vm);
  }
  std::optional<etf::atom> vm_of(etf::atom const& n) const {
    auto const found = vm_of_.find(n);
    return found == vm_of_.end() ? std::nullopt : std::optional(found->second);
  }
  void note_only_dials(etf::atom const& n) {
    if (is_up(n)) only_dials_.insert(n);
  }
  bool only_dials(etf::atom const& n) const { return only_dials_.contains(n); }

  void begin_to_join(etf::atom const& n, int version) {
    pending_[n] = version;
    begun_.insert(n);
    note_join(n);
  }
  bool stop_joining(etf::atom const& n) { return pending_.erase(n) > 0; } // whether it had begun
  void in_sync(etf::atom const& n) {
    pending_.erase(n);
    synced_.insert(n);
  }
  bool learn(etf::atom const& n, int version) {
    note_join(n);
    return known_.emplace(n, version).second;
  } // false: known already
  void forget(etf::atom const& n) {
    known_.erase(n);
    synced_.erase(n);
    begun_.erase(n);
  }

  // A connection that is closed on purpose: its loss is not reported to others.
  void expect_loss(etf::atom const& n) { removing_.insert(n); }
  bool take_expected_loss(etf::atom const& n) { return removing_.erase(n) > 0; }

private:
  void note_join(etf::atom const& n) {
    if (is_app(n)) does_app_join_ = has_had_app_ = true;
  }

  bool does_app_join_ = false;
  bool has_had_app_ = false;
  versions known_;
  versions pending_;
  std::set<etf::atom> begun_;
  std::set<etf::atom> synced_;
  std::map<etf::atom, std::uint32_t> up_;
  std::map<etf::atom, etf::atom> vm_of_;
  std::set<etf::atom> only_dials_;
  std::set<etf::atom> apps_;
  std::set<etf::atom> removing_;
};

} // namespace remora::global
