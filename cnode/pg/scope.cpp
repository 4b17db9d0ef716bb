// The scope: pg.erl's state machine, handler by handler (lib/kernel/src/pg.erl; protocol.md 6).
#include "pg/scope.hpp"

#include "base/check.hpp"
#include "base/in_order.hpp"
#include "etf/builder.hpp"
#include "etf/normal.hpp"
#include "etf/print.hpp"
#include "pg/internal_groups.hpp"

#include <fmt/format.h>

#include <algorithm>
#include <utility>

namespace remora::pg {

struct scope::group {
  etf::term name; // in normal form; the key of groups_ lies in its bytes
  multiset all;
  multiset local;
  std::vector<etf::reference> subscribers;
  bool is_internal = false;
};

struct scope::peer {
  // It has had our sync: from then on it follows our joins and leaves.
  bool synced = false;
  std::uint32_t version = 0; // of what it is told
  boost::unordered_flat_map<group*, multiset> groups;
  std::size_t count = 0; // memberships in them
  base::tally kept;      // these
  etf::atom node;
  std::size_t own_count = 0; // It counts its own node's processes in the users' groups.

  bool is_own(group const& g, etf::pid const& pid) const { return !g.is_internal && pid.node == node; }
};

namespace {

// An update of this size takes no further change of a batch.
constexpr std::size_t update_bytes_full = 32U << 10U;

// Of a peer: its entry, and the monitor of its process.
constexpr std::size_t peer_bytes = 512;
// Each membership is in two multisets, its peer's and the group's, with a place in the list and one in the
// index. The text of its node counts each time: a scope may name pids of any node, one of each.
std::size_t membership_bytes(etf::pid const& p) {
  return 4 * (sizeof(etf::pid) + 2 * sizeof(std::uint32_t)) + p.node.text().size();
}
// With the name, though others may have it too: the last one would have to pay for all when the others go.
std::size_t group_bytes(etf::term const& name) { return 2 * sizeof(multiset) + 64 + name.size(); }

// Groups in the order of their names: an order of hashes of pointers is another in each run.
template <class Groups>
auto by_name(Groups& groups) {
  std::vector<typename Groups::pointer> out;
  out.reserve(groups.size());
  for (auto& entry : groups) out.push_back(&entry);
  std::sort(out.begin(), out.end(), [](auto const* a, auto const* b) {
    return base::as_text(a->first->name->bytes()) < base::as_text(b->first->name->bytes());
  });
  return out;
}

} // namespace

scope::scope(std::string_view name, etf::pid self, pg::limits limits, base::ledger* kept)
    : name_(name), self_(std::move(self)), limits_(limits), kept_(kept) {}

scope::~scope() = default;

void scope::handle(event const& e, base::time_point now, output& out) {
  now_ = now;
  send_update(out); // A peer that gets a sync now must not get the earlier changes too.
  std::visit([&](auto const& what) { on(what, out); }, e);
}

// init/1
void scope::on(started const& e, output& out) {
  for (auto const& node : e.nodes) on(node, out);
}

// OTP 25 dials here, 27 does not: a node that is gone again comes back by itself.
void scope::on(node_up const& e, output& out) {
  out.emplace_back(send{.to = etf::destination(name_.text(), e.node.text()),
                        .message = write_discover(self_, e.takes_versions ? update_version : 0)});
}

void scope::on(received const& e, output& out) {
  auto const message = read(e.message);
  if (!message)
    return refuse(fmt::format("no message of pg: {}", etf::print(e.message, {.depth = 8, .bytes_max = 200})),
                  out);
  auto const& named = std::visit([](auto const& m) -> etf::pid const& { return m.scope; }, *message).node;
  if (named == self_.node) return refuse("a message in the name of this node", out);
  if (named != e.speaker)
    return refuse(fmt::format("{} speaks in the name of {}", e.speaker.text(), named.text()), out);
  std::visit([&](auto const& m) { on_message(m, out); }, *message);
}

void scope::on(watched_ended const& e, output& out) {
  watches_.erase(e.who);
  forget_peer(e.who, out);
  member_ended(e.who, out);
}

// Messages of other scopes.

void scope::on_message(discover const& m, output& out) {
  auto* p = find_peer(m.scope);
  bool const fresh = p == nullptr;
  if (fresh && peers_.size() >= limits_.peers_max) // it would wait for a sync, and for what follows it
    return refuse(fmt::format("more than {} scopes", limits_.peers_max), out);
  auto const version = std::min(m.version, update_version);
  out.emplace_back(send{.to = m.scope, .message = all_we_have(version)});
  if (fresh) {
    p = add_peer(m.scope, out);
    out.emplace_back(send{.to = m.scope, .message = write_discover(self_, version)});
  }
  p->synced = true;
  p->version = version;
}

void scope::on_message(sync const& m, output& out) {
  auto* p = find_peer(m.scope);
  if (p == nullptr) p = add_peer(m.scope, out);
  if (p != nullptr) replace(*p, m, out);
}

// A join or leave of a scope that is not known is ignored: it crossed the loss of its node, or precedes its
// discover, and the sync that follows says the same.
void scope::on_message(pg::join const& m, output& out) {
  auto* const p = find_peer(m.scope);
  if (p == nullptr || m.pids.empty()) return;
  auto* const g = find_or_add(m.group);
  if (g == nullptr) return refuse("a join beyond the limits of groups", out);
  take(*p, *g, m.pids, out);
  drop_if_empty(*g);
}

void scope::on_message(pg::leave const& m, output& out) {
  auto* const p = find_peer(m.scope);
  if (p == nullptr) return;
  if (!m.groups.empty() && m.pids.size() > limits_.leave_pairs_max / m.groups.size() && m.pids.size() > 1 &&
      m.groups.size() > 1)
    return refuse(fmt::format("a leave of {} processes from {} groups", m.pids.size(), m.groups.size()), out);
  for (auto const name : m.groups) drop(*p, name, m.pids, out);
}

void scope::on_message(pg::update const& m, output& out) {
  auto* const p = find_peer(m.scope);
  if (p == nullptr) return;
  for (auto const& change : m.groups) {
    if (!change.joined.empty()) {
      if (auto* const g = find_or_add(change.group)) {
        take(*p, *g, change.joined, out);
        drop_if_empty(*g);
      } else {
        refuse("a join beyond the limits of groups", out);
      }
    }
    if (!change.left.empty()) drop(*p, change.group, change.left, out);
  }
}

void scope::drop(peer& from, etf::view name, std::span<etf::pid const> pids, output& out) {
  auto* const g = find(name);
  if (g == nullptr) return;
  auto const of = from.groups.find(g);
  if (of == from.groups.end()) return;
  std::vector<etf::pid> left;
  for (auto const& pid : pids) {
    if (!of->second.remove(pid)) continue;
    g->all.remove(pid);
    from.kept.take(membership_bytes(pid));
    left.push_back(pid);
    if (from.is_own(*g, pid)) --from.own_count;
  }
  from.count -= left.size();
  if (of->second.empty()) {
    from.kept.take(group_bytes(g->name));
    from.groups.erase(of);
  }
  tell(*g, "leave", left, out);
  drop_if_empty(*g);
}

void scope::take(peer& from, group& g, std::span<etf::pid const> pids, output& out) {
  auto const room = limits_.memberships_per_peer_max - from.count;
  if (pids.size() > room) refuse(fmt::format("more than {} memberships", from.count + room), out);
  pids = pids.first(std::min(pids.size(), room));
  if (pids.empty()) return;
  auto const [mine, fresh] = from.groups.try_emplace(&g);
  if (fresh) from.kept.add(group_bytes(g.name));
  for (auto const& pid : pids) {
    mine->second.add(pid);
    g.all.add(pid);
    from.kept.add(membership_bytes(pid));
    if (from.is_own(g, pid)) ++from.own_count;
  }
  from.count += pids.size();
  tell(g, "join", pids, out);
}

namespace {
// What is in `a` and not in `b`.
std::vector<etf::pid> without(multiset const& a, multiset b) {
  std::vector<etf::pid> out;
  for (auto const& pid : a.all())
    if (!b.remove(pid)) out.push_back(pid);
  return out;
}
} // namespace

// handle_sync/6: what it says now is all that it has; subscribers hear of the difference.
void scope::replace(peer& from, sync const& m, output& out) {
  auto old = std::exchange(from.groups, {});
  from.count = from.own_count = 0;
  from.kept.take(from.kept.bytes() - std::min(from.kept.bytes(), peer_bytes));
  for (auto const& [name, pids] : m.groups) {
    if (pids.empty()) continue;
    auto* const g = find_or_add(name);
    if (g == nullptr) {
      refuse("a sync beyond the limits of groups", out);
      continue;
    }
    auto const [entry, fresh] = from.groups.try_emplace(g);
    if (fresh) from.kept.add(group_bytes(g->name));
    auto& now = entry->second;
    for (auto const& pid : pids) {
      if (from.count >= limits_.memberships_per_peer_max) {
        refuse(fmt::format("more than {} memberships", from.count), out);
        break;
      }
      now.add(pid);
      from.kept.add(membership_bytes(pid));
      ++from.count;
      if (from.is_own(*g, pid)) ++from.own_count;
    }
  }
  for (auto* const entry : by_name(from.groups)) {
    auto& [g, now] = *entry;
    auto const before = old.find(g);
    auto const added =
        before == old.end() ? std::vector(now.all().begin(), now.all().end()) : without(now, before->second);
    for (auto const& pid : added) g->all.add(pid);
    tell(*g, "join", added, out);
  }
  for (auto* const entry : by_name(old)) {
    auto& [g, before] = *entry;
    auto const now = from.groups.find(g);
    auto const removed = now == from.groups.end() ? std::vector(before.all().begin(), before.all().end())
                                                  : without(before, now->second);
    for (auto const& pid : removed) g->all.remove(pid);
    tell(*g, "leave", removed, out);
    if (now == from.groups.end()) drop_if_empty(*g);
  }
  // Groups for whose members there was no room.
  std::vector<group*> empty;
  for (auto const& [g, now] : from.groups)
    if (now.empty()) empty.push_back(g);
  for (auto* const g : empty) {
    from.kept.take(group_bytes(g->name));
    from.groups.erase(g);
    drop_if_empty(*g);
  }
}

// Peers.

scope::peer* scope::find_peer(etf::pid const& who) {
  auto const found = peers_.find(who);
  return found != peers_.end() ? found->second.get() : nullptr;
}

scope::peer* scope::add_peer(etf::pid const& who, output& out) {
  if (peers_.size() >= limits_.peers_max) {
    refuse(fmt::format("more than {} scopes", limits_.peers_max), out);
    return nullptr;
  }
  hold(who, out);
  auto& fresh = *peers_.emplace(who, std::make_unique<peer>()).first->second;
  if (kept_ != nullptr) fresh.kept = base::tally(kept_->of(who.node.text()));
  fresh.kept.add(peer_bytes);
  fresh.node = who.node;
  return &fresh;
}

void scope::forget_peer(etf::pid const& who, output& out) {
  auto const found = peers_.find(who);
  if (found == peers_.end()) return;
  auto const gone = std::move(found->second);
  peers_.erase(found);
  for (auto* const entry : by_name(gone->groups)) {
    auto const& [g, pids] = *entry;
    for (auto const& pid : pids.all()) g->all.remove(pid);
    tell(*g, "leave", pids.all(), out);
    drop_if_empty(*g);
  }
}

// Sends to the peers of one version. The message is made only if there is one.
template <class Write>
void scope::broadcast(std::uint32_t version, Write write, output& out) {
  auto const wants = [version](auto const& entry) {
    return entry.second->synced && entry.second->version == version;
  };
  if (std::none_of(peers_.begin(), peers_.end(), wants)) return;
  etf::term const message = write();
  for (auto const* const entry : base::in_order(peers_))
    if (wants(*entry)) out.emplace_back(send{.to = entry->first, .message = message});
}

void scope::tell_joined(etf::view name, std::span<etf::pid const> pids, bool list, output& out) {
  add_update({&name, 1}, pids, {}, out);
  auto const write = [&] { return write_join(self_, name, pids, list); };
  broadcast(0, write, out);
}

void scope::tell_left(std::span<etf::view const> names, std::span<etf::pid const> pids, bool list,
                      output& out) {
  add_update(names, {}, pids, out);
  auto const write = [&] { return write_leave(self_, pids, list, names); };
  broadcast(0, write, out);
}

void scope::add_update(std::span<etf::view const> names, std::span<etf::pid const> joined,
                       std::span<etf::pid const> left, output& out) {
  update_.add(names, joined, left);
  if (!is_batching_ || update_.bytes() >= update_bytes_full) send_update(out);
}

void scope::send_update(output& out) {
  if (update_.bytes() == 0) return;
  auto const write = [this] { return update_.write(self_); };
  broadcast(update_version, write, out);
  update_ = {};
}

void scope::end_batch(output& out) {
  is_batching_ = false;
  send_update(out);
}

etf::term scope::all_we_have(std::uint32_t version) const {
  auto const ours = local_groups();
  etf::builder b;
  b.tuple(2).atom("$gen_cast");
  if (version >= update_version)
    b.tuple(4).atom("local_data").pid(self_).integer(version).map(ours.size());
  else
    b.tuple(3).atom("sync").pid(self_).list(ours.size());
  for (auto const name : ours) {
    if (version < update_version) b.tuple(2);
    b.copy(name);
    put_pids(b, local_members(name));
  }
  if (version < update_version) b.nil();
  return b.take();
}

// Requests of this node.

joined scope::join(etf::view name, std::span<etf::pid const> pids, bool list, output& out) {
  if (pids.empty()) return joined::ok; // OTP would show an empty group on all nodes
  if (pids.size() > limits_.memberships_local_max - local_count_) return joined::limit;
  auto* const g = find_or_add(name);
  if (g == nullptr) return joined::limit;
  for (auto const& pid : pids) {
    auto& mine = local_[pid];
    if (mine.empty()) hold(pid, out);
    mine.push_back(g);
    g->local.add(pid);
    g->all.add(pid);
  }
  local_changed(*g);
  local_count_ += pids.size();
  tell(*g, "join", pids, out);
  tell_joined(g->name, pids, list, out);
  return joined::ok;
}

bool scope::leave(etf::view name, std::span<etf::pid const> pids, bool list, output& out) {
  auto* const g = find(name);
  if (g == nullptr) return false;
  std::vector<etf::pid> left;
  for (auto const& pid : pids) {
    if (!g->local.remove(pid)) continue;
    g->all.remove(pid);
    auto const mine = local_.find(pid);
    mine->second.erase(std::find(mine->second.begin(), mine->second.end(), g));
    if (mine->second.empty()) {
      local_.erase(mine);
      release(pid, out);
    }
    left.push_back(pid);
  }
  if (left.empty()) return false;
  local_changed(*g);
  local_count_ -= left.size();
  tell(*g, "leave", left, out);
  etf::view const group_name = g->name;
  tell_left({&group_name, 1}, left, list, out);
  drop_if_empty(*g);
  return true;
}

// handle_info 'DOWN' of a local pid: one entry for each of its memberships.
void scope::member_ended(etf::pid const& who, output& out) {
  auto const found = local_.find(who);
  if (found == local_.end()) return;
  auto const mine = std::move(found->second);
  local_.erase(found);
  std::vector<etf::view> names;
  for (auto* const g : mine) {
    g->local.remove(who);
    g->all.remove(who);
    local_changed(*g);
    tell(*g, "leave", {&who, 1}, out);
    names.push_back(g->name);
  }
  local_count_ -= mine.size();
  tell_left(names, {&who, 1}, false, out);
  auto distinct = mine;
  std::sort(distinct.begin(), distinct.end());
  distinct.erase(std::unique(distinct.begin(), distinct.end()), distinct.end());
  for (auto* const g : distinct) drop_if_empty(*g);
}

std::span<etf::pid const> scope::members(etf::view name) const {
  auto const* const g = find(name);
  return g != nullptr ? g->all.all() : std::span<etf::pid const>();
}

std::span<etf::pid const> scope::local_members(etf::view name) const {
  auto const* const g = find(name);
  return g != nullptr ? g->local.all() : std::span<etf::pid const>();
}

std::vector<etf::view> scope::groups() const {
  std::vector<etf::view> out;
  for (auto const* const entry : base::in_order(groups_))
    if (!entry->second->all.empty()) out.emplace_back(entry->second->name);
  return out;
}

std::vector<etf::view> scope::internal_groups() const {
  std::vector<etf::view> out;
  for (auto const& [text, g] : internal_groups_)
    if (!g->all.empty()) out.emplace_back(g->name);
  return out;
}

std::size_t scope::user_local_count(std::string_view vm) const {
  auto count = local_count_;
  for (auto const& [who, one] : peers_)
    if (who.node.text() == vm) count += one->own_count;
  for (auto const& [text, g] : internal_groups_) count -= g->local.all().size();
  return count;
}

std::vector<etf::view> scope::local_groups() const {
  std::vector<etf::view> out;
  for (auto const& [text, g] : local_groups_) out.emplace_back(g->name);
  return out;
}

void scope::local_changed(group& g) {
  auto const key = base::as_text(g.name->bytes());
  if (g.local.empty())
    local_groups_.erase(key);
  else
    local_groups_.emplace(key, &g);
}

etf::term scope::snapshot() const {
  auto const names = groups();
  etf::builder b;
  b.map(names.size());
  for (auto const name : names) {
    b.copy(name);
    put_pids(b, members(name));
  }
  return b.take();
}

// Subscriptions.

bool scope::subscribe(etf::reference const& ref, etf::pid const& who, std::optional<etf::view> name) {
  if (subscriptions_.size() >= limits_.subscriptions_max) return false;
  group* of = nullptr;
  if (name) {
    of = find_or_add(*name);
    if (of == nullptr) return false;
    of->subscribers.push_back(ref);
  } else {
    scope_subscribers_.push_back(ref);
  }
  subscriptions_.emplace(ref, subscription{.who = who, .of = of});
  return true;
}

bool scope::unsubscribe(etf::reference const& ref) {
  auto const found = subscriptions_.find(ref);
  if (found == subscriptions_.end()) return false;
  auto* const of = found->second.of;
  subscriptions_.erase(found);
  std::erase(of != nullptr ? of->subscribers : scope_subscribers_, ref);
  if (of != nullptr) drop_if_empty(*of);
  return true;
}

void scope::tell(group const& g, std::string_view what, std::span<etf::pid const> pids, output& out) {
  if (pids.empty()) return;
  if (keeps_changes_)
    changes_.push_back(
        {.joined = what == "join", .group = g.name, .pids = std::vector(pids.begin(), pids.end())});
  auto const one = [&](etf::reference const& ref) {
    etf::builder b;
    b.tuple(4).reference(ref).atom(what).copy(g.name);
    put_pids(b, pids);
    out.emplace_back(notify{.subscriber = subscriptions_.find(ref)->second.who, .event = b.take()});
  };
  for (auto const& ref : g.subscribers) one(ref);
  for (auto const& ref : scope_subscribers_) one(ref);
}

// Groups.

scope::group* scope::find(etf::view name) const {
  etf::term normal;
  if (!etf::is_normal(name)) {
    normal = etf::normalised(name);
    name = normal;
  }
  auto const found = groups_.find(base::as_text(name.bytes()));
  return found != groups_.end() ? found->second.get() : nullptr;
}

scope::group* scope::find_or_add(etf::view name) {
  if (name.bytes().size() > limits_.group_bytes_max) return nullptr;
  if (auto* const found = find(name)) return found;
  auto normal = etf::normalised(name);
  if (groups_.size() >= limits_.groups_max || normal.size() > limits_.names_bytes_max - names_bytes_)
    return nullptr;
  names_bytes_ += normal.size();
  auto fresh = std::make_unique<group>();
  fresh->name = std::move(normal);
  auto const key = base::as_text(fresh->name->bytes());
  fresh->is_internal = is_internal_group(*fresh->name);
  if (fresh->is_internal) internal_groups_.emplace(key, fresh.get());
  return groups_.emplace(key, std::move(fresh)).first->second.get();
}

void scope::drop_if_empty(group& g) {
  if (!g.all.empty() || !g.subscribers.empty()) return;
  names_bytes_ -= g.name.size();
  auto const found = groups_.find(base::as_text(g.name->bytes()));
  auto const last = std::move(found->second); // the key lies in it
  if (last->is_internal) internal_groups_.erase(found->first);
  groups_.erase(found);
}

// Watches: a process is watched once, however many reasons there are.

void scope::hold(etf::pid const& who, output& out) {
  if (++watches_[who] == 1) out.emplace_back(watch{who});
}

void scope::release(etf::pid const& who, output& out) {
  auto const found = watches_.find(who);
  base::check(found != watches_.end(), "pg: released what was held");
  if (--found->second > 0) return;
  watches_.erase(found);
  out.emplace_back(unwatch{who});
}

// A peer that says much that is wrong must not fill the log.
void scope::refuse(std::string why, output& out) {
  if (told_ && now_ - *told_ < limits_.log_pause) {
    ++untold_;
    return;
  }
  if (untold_ > 0) why += fmt::format(" ({} more like it before)", untold_);
  told_ = now_;
  untold_ = 0;
  out.emplace_back(refused{std::move(why)});
}

} // namespace remora::pg
