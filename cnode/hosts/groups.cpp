#include "hosts/groups.hpp"

#include "base/check.hpp"
#include "base/in_order.hpp"
#include "base/keyed_hash.hpp"
#include "dist/flags.hpp"
#include "etf/normal.hpp"
#include "hosts/core_host.hpp"
#include "hosts/releases.hpp"
#include "node/server.hpp"

#include <boost/unordered/unordered_flat_map.hpp>
#include <boost/unordered/unordered_flat_set.hpp>

#include <algorithm>
#include <map>
#include <string>
#include <utility>

namespace remora::hosts {

// One scope: a server that hands what it gets to the core. Its methods are also called from outside of its
// coroutine, by the facade: what it sends carries its pid all the same.
class groups::process : public node::server {
public:
  process(std::string_view name, pg::limits const& limits, std::shared_ptr<observers<change const&>> told,
          std::shared_ptr<releases> releases)
      : name_(name), limits_(limits), told_(std::move(told)), releases_(std::move(releases)) {}

  void attach(node::self me) {
    me_.emplace(me);
    me.node().guard_process(me.pid()); // with it go the memberships of the application
    run_ = std::make_unique<core_host<pg::scope, std::vector<pg::effect>>>(name_, me.pid(), limits_,
                                                                           &me.node().ledger());
    run_->core.keep_changes();
  }
  void init(node::self me) override {
    attach(me); // again: before the node ran the pid had no creation
    me.monitor_nodes(true);
    pg::started event;
    for (auto const& name : me.node().peers(true, false)) event.nodes.push_back(seen(me, name));
    handle(event);
  }
  // The gen calls of an OTP scope are for its own node; another node's are not answered (pg.erl crashes).
  answer handle_call(node::self, node::caller const&, etf::view) override { return std::nullopt; }
  void handle_cast(node::self me, etf::view) override { hear(me); }
  void handle_info(node::self me, etf::view message) override {
    if (auto const pair = message.tuple<2>()) {
      if ((*pair)[0].is_atom("nodedown")) return;
      if (auto const node = (*pair)[1].atom_text(); node && (*pair)[0].is_atom("nodeup"))
        return handle(seen(me, *node));
    }
    if (auto const down = message.tuple<5>(); down && (*down)[0].is_atom("DOWN"))
      if (auto const ref = (*down)[1].as_reference()) return on_down(*ref, *down);
    hear(me);
  }
  etf::term state() const override {
    return etf::make(etf::tup(etf::am("state"), scope().name(), scope().group_count(), scope().local_count(),
                              scope().peer_count()));
  }

  void handle(pg::event const& event) {
    run_->core.handle(event, me_->node().now(), run_->out);
    carry_out();
  }
  outcome join(etf::view group, std::span<etf::pid const> who, bool list,
               std::function<void()> const& accepted) {
    auto const done = run_->core.join(group, who, list, run_->out);
    tell_changes();
    if (accepted && done == pg::joined::ok) accepted();
    carry_out();
    return done == pg::joined::ok ? outcome::ok : outcome::limit;
  }
  outcome leave(etf::view group, std::span<etf::pid const> who, bool list) {
    bool const done = run_->core.leave(group, who, list, run_->out);
    carry_out();
    return done ? outcome::ok : outcome::not_joined;
  }
  outcome join_logged(etf::view group, std::span<etf::pid const> who, etf::pid const& keeper) {
    if (!keeper_) keeper_ = me_->monitor(keeper);
    // The VM has checked the limit, so stale memberships must not cause a refusal. The replay joins the others again.
    if (scope().local_count() + who.size() > limits_.memberships_local_max) leave_stale();
    std::vector<etf::pid> fresh(who.begin(), who.end());
    if (!stale_.empty())
      if (auto const found = stale_.find(std::string(base::as_text(etf::normalised(group)->bytes())));
          found != stale_.end())
        std::erase_if(fresh, [&](auto const& pid) { return found->second.pids.remove(pid); });
    std::vector<etf::pid> added;
    for (auto const& pid : fresh)
      if (logged_.insert(pid).second) added.push_back(pid);
    auto const done = run_->core.join(group, fresh, fresh.size() > 1, run_->out);
    if (done != pg::joined::ok)
      for (auto const& pid : added) logged_.erase(pid);
    tell_changes(true);
    carry_out();
    return done == pg::joined::ok ? outcome::ok : outcome::limit;
  }
  outcome leave_logged(etf::view group, std::span<etf::pid const> who) {
    bool const done = run_->core.leave(group, who, who.size() > 1, run_->out);
    tell_changes(true);
    carry_out();
    return done ? outcome::ok : outcome::not_joined;
  }
  void begin_batch() { run_->core.begin_batch(); }
  void end_batch() {
    run_->core.end_batch(run_->out);
    carry_out();
  }
  bool is_logged(etf::pid const& who) const { return logged_.contains(who); }
  void mark_stale() {
    stale_.clear();
    for (auto const group : scope().local_groups()) {
      stale_group members{.name = etf::term(group), .pids = {}};
      for (auto const& pid : scope().local_members(group))
        if (is_logged(pid)) members.pids.add(pid);
      if (!members.pids.empty()) stale_.emplace(base::as_text(group.bytes()), std::move(members));
    }
  }
  void leave_stale() {
    for (auto const& [bytes, group] : std::exchange(stale_, {})) leave_logged(group.name, group.pids.all());
  }
  std::optional<etf::reference> subscribe(etf::pid const& who, std::optional<etf::view> group) {
    auto const ref = me_->monitor(who);
    if (run_->core.subscribe(ref, who, group)) return ref;
    me_->demonitor(ref);
    return std::nullopt;
  }
  bool unsubscribe(etf::reference const& ref) {
    bool const was = run_->core.unsubscribe(ref);
    if (was) me_->demonitor(ref);
    return was;
  }
  pg::scope const& scope() const { return run_->core; }
  node::self& me() { return *me_; }

private:
  // OTP 29 is known by this flag, and its pg speaks of versions.
  static pg::node_up seen(node::self const& me, std::string_view node) {
    return {.node = etf::atom(node), .takes_versions = me.node().shares(node, dist::flag::native_records)};
  }
  void hear(node::self const& me) {
    auto const before = scope().peer_count();
    handle(pg::received{*me.raw().current, me.speaker()});
    if (scope().peer_count() > before) releases_->met(me, std::string(me.speaker().text()));
  }
  void leave_all_logged() {
    mark_stale();
    leave_stale();
  }
  // If only the connection is lost, other nodes must not hear that the members have left. The VM reconnects within this
  // time, or `global` has dropped this node.
  void await_keeper(etf::pid const& keeper) {
    static constexpr auto reconnect_time = std::chrono::milliseconds(500);
    me_->spawn([this, scope = me_->pid(), keeper](node::self me) -> node::task<> {
      co_await me.sleep(reconnect_time);
      if (auto const* const p = me.node().find_process(scope); p == nullptr || p->dying || keeper_) co_return;
      if (me.node().connected(keeper.node.text()))
        keeper_ = me_->monitor(keeper);
      else
        leave_all_logged();
    });
  }
  void on_down(etf::reference const& ref, std::array<etf::view, 5> const& down) {
    if (ref == keeper_) {
      keeper_.reset();
      auto const keeper = down[3].as_pid();
      return keeper && down[4].is_atom("noconnection") ? await_keeper(*keeper) : leave_all_logged();
    }
    if (auto const watched = watched_.find(ref); watched != watched_.end()) {
      auto const who = watched->second;
      watched_.erase(watched);
      watches_.erase(who);
      logged_.erase(who);
      return handle(pg::watched_ended{who});
    }
    run_->core.unsubscribe(ref);
  }

  void tell_changes(bool logged = false) {
    using what = change::what;
    for (auto const& c : run_->core.take_changes())
      told_->tell({.kind = c.joined ? what::joined : what::left,
                   .scope = name_,
                   .group = c.group,
                   .pids = c.pids,
                   .logged = logged});
  }
  void carry_out() {
    tell_changes();
    run_->carry_out([this](auto const& what) { perform(what); });
  }
  void perform(pg::send const& e) { me_->send(e.to, e.message, e.dial); }
  void perform(pg::notify const& e) { me_->send(e.subscriber, e.event, false); }
  void perform(pg::watch const& e) {
    if (is_logged(e.who)) return;
    auto const ref = me_->monitor(e.who);
    watches_.emplace(e.who, ref);
    watched_.emplace(ref, e.who);
  }
  void perform(pg::unwatch const& e) {
    auto const found = watches_.find(e.who);
    if (logged_.erase(e.who) > 0 && found == watches_.end()) return;
    base::check(found != watches_.end(), "groups: unwatch what is watched");
    me_->demonitor(found->second);
    watched_.erase(found->second);
    watches_.erase(found);
  }
  void perform(pg::refused const& e) {
    me_->node().tell(node::notice{.level = "warning", .text = "scope " + name_ + ": " + e.why});
  }

  std::string name_;
  pg::limits limits_;
  std::shared_ptr<observers<change const&>> told_;
  std::shared_ptr<releases> releases_;
  std::optional<node::self> me_;
  std::unique_ptr<core_host<pg::scope, std::vector<pg::effect>>> run_;
  boost::unordered_flat_map<etf::pid, etf::reference> watches_;
  boost::unordered_flat_map<etf::reference, etf::pid> watched_;

  struct stale_group {
    etf::term name;
    pg::multiset pids;
  };
  boost::unordered_flat_set<etf::pid> logged_;
  std::map<std::string, stale_group>
      stale_; // Not yet repeated by the replay, by the bytes of the group's name.
  std::optional<etf::reference> keeper_;
};

struct groups::shared {
  struct running {
    std::shared_ptr<groups::process> what;
    node::local_id id; // of its process; stays as it is when the node gets its creation
  };
  node::core& node;
  groups_limits limits;
  std::map<std::string, running, std::less<>> scopes;
  std::optional<node::self> supervisor;              // once it runs
  bool supervised;                                   // from the first scope on
  std::shared_ptr<observers<change const&>> changes; // those of all scopes
  std::shared_ptr<releases> met;
  std::optional<etf::pid> keeper{};
  std::optional<gateway> way{};

  void offer(std::string_view scope) const {
    if (way) way->send(*etf::make(etf::tup(etf::am("scope"), etf::am(scope))));
  }
  void tell(change::what kind, std::string_view scope) const {
    changes->tell({.kind = kind, .scope = scope});
  }

  groups::process* find(std::string_view name) const {
    auto const found = scopes.find(name);
    if (found == scopes.end()) return nullptr;
    auto const* const p = node.find_process(found->second.id);
    return p != nullptr && !p->dying ? found->second.what.get() : nullptr;
  }
  outcome start(std::string_view name);
  void watch(running const& r) {
    if (supervisor) supervisor->monitor(node.find_process(r.id)->pid);
  }
};

groups::outcome groups::shared::start(std::string_view name) {
  if (find(name) != nullptr) return outcome::ok;
  if (!node.name_is_free(name)) return outcome::name_taken;
  if (!scopes.contains(name) && scopes.size() >= limits.scopes_max) return outcome::limit;
  // What it was before it was killed is gone with it.
  if (scopes.contains(name)) tell(change::what::stopped, name);
  auto what = std::make_shared<groups::process>(name, limits.scope, changes, met);
  auto const pid = node.spawn(node::serve(what), name, "pg:init/1");
  auto* const p = node.find_process(pid);
  what->attach(node::self(node, *p));
  auto& r = scopes[std::string(name)];
  r = {.what = std::move(what), .id = p->id};
  watch(r);
  offer(name);
  tell(change::what::started, name);
  return outcome::ok;
}

// Starts again what was killed, and tells other remora nodes that a broadcast may come in one frame. A scope
// that was stopped is not in the table any more.
class groups::supervisor : public node::server {
public:
  explicit supervisor(std::weak_ptr<shared> all) : all_(std::move(all)) {}

  void init(node::self me) override {
    auto const all = all_.lock();
    if (!all) return;
    all->supervisor.emplace(me);
    me.monitor_nodes(true);
    for (auto const& name : me.node().peers(true, false)) announce(me, name);
    for (auto const& [name, r] : all->scopes)
      if (all->find(name) != nullptr) all->watch(r);
  }
  answer handle_call(node::self, node::caller const&, etf::view) override { return std::nullopt; }
  void handle_info(node::self me, etf::view message) override {
    if (auto const pair = message.tuple<2>(); pair && (*pair)[0].is_atom("nodeup")) {
      if (auto const name = (*pair)[1].atom_text()) return announce(me, *name);
    }
    auto const all = all_.lock();
    auto const down = message.tuple<5>();
    if (!all || !down || !(*down)[0].is_atom("DOWN")) return;
    for (auto const& [name, r] : all->scopes)
      if (all->find(name) == nullptr) all->start(name);
  }

private:
  static void announce(node::self me, std::string_view name) {
    me.send(node::destination(node::fan_out_name, name), etf::make(etf::am("here")), false);
  }

  std::weak_ptr<shared> all_;
};

groups::groups(node::core& node, groups_limits limits)
    : all_(std::make_shared<shared>(shared{.node = node,
                                           .limits = limits,
                                           .scopes = {},
                                           .supervisor = {},
                                           .supervised = false,
                                           .changes = std::make_shared<observers<change const&>>(),
                                           .met = std::make_shared<releases>()})) {}

void groups::set_gateway(gateway const& way) {
  all_->way = way;
  way.observe([weak = std::weak_ptr(all_)](gateway::change const& c) {
    auto const all = weak.lock();
    if (!all || c.kind != gateway::change::what::attached) return;
    for (auto const& [name, r] : all->scopes) all->offer(name);
  });
}

groups::outcome groups::start_scope(std::string_view name) {
  if (!std::exchange(all_->supervised, true))
    all_->node.spawn(node::serve<supervisor>(all_), {}, "pg_sup:init/1");
  return all_->start(name);
}

groups::outcome groups::stop_scope(std::string_view name) {
  auto* const p = all_->find(name);
  if (p == nullptr) return outcome::no_scope;
  auto const pid = p->me().pid();
  auto me = p->me();
  all_->scopes.erase(all_->scopes.find(name));
  me.exit_other(pid, etf::make(etf::am("shutdown")));
  all_->tell(change::what::stopped, name);
  return outcome::ok;
}

std::vector<std::string> groups::scopes() const {
  std::vector<std::string> out;
  for (auto const& [name, r] : all_->scopes)
    if (all_->find(name) != nullptr) out.push_back(name);
  return out;
}

groups::outcome groups::join(std::string_view scope, etf::view group, etf::pid const& who) {
  return join(scope, group, {&who, 1}, {}, false);
}
groups::outcome groups::join(std::string_view scope, etf::view group, std::span<etf::pid const> who,
                             std::function<void()> const& accepted, bool list) {
  auto* const p = all_->find(scope);
  return p != nullptr ? p->join(group, who, list, accepted) : outcome::no_scope;
}
groups::outcome groups::leave(std::string_view scope, etf::view group, etf::pid const& who) {
  auto* const p = all_->find(scope);
  return p != nullptr ? p->leave(group, {&who, 1}, false) : outcome::no_scope;
}
groups::outcome groups::leave(std::string_view scope, etf::view group, std::span<etf::pid const> who) {
  auto* const p = all_->find(scope);
  return p != nullptr ? p->leave(group, who, true) : outcome::no_scope;
}

groups::outcome groups::join_logged(std::string_view scope, etf::view group, std::span<etf::pid const> who) {
  auto* const p = all_->find(scope);
  return p != nullptr && all_->keeper ? p->join_logged(group, who, *all_->keeper) : outcome::no_scope;
}
groups::outcome groups::leave_logged(std::string_view scope, etf::view group, std::span<etf::pid const> who) {
  auto* const p = all_->find(scope);
  return p != nullptr ? p->leave_logged(group, who) : outcome::no_scope;
}
bool groups::is_logged(std::string_view scope, etf::pid const& who) const {
  auto const* const p = all_->find(scope);
  return p != nullptr && p->is_logged(who);
}
void groups::begin_replay(etf::pid const& keeper) {
  all_->keeper = keeper;
  for (auto const& name : scopes()) all_->find(name)->mark_stale();
}
void groups::end_replay() {
  for (auto const& name : scopes()) all_->find(name)->leave_stale();
}
void groups::begin_batch(std::string_view scope) {
  if (auto* const p = all_->find(scope)) p->begin_batch();
}
void groups::end_batch(std::string_view scope) {
  if (auto* const p = all_->find(scope)) p->end_batch();
}

std::span<etf::pid const> groups::members(std::string_view scope, etf::view group) const {
  auto const* const s = find(scope);
  return s != nullptr ? s->members(group) : std::span<etf::pid const>();
}
std::span<etf::pid const> groups::local_members(std::string_view scope, etf::view group) const {
  auto const* const s = find(scope);
  return s != nullptr ? s->local_members(group) : std::span<etf::pid const>();
}
pg::scope const* groups::find(std::string_view scope) const {
  auto* const p = all_->find(scope);
  return p != nullptr ? &p->scope() : nullptr;
}

// A connection for which too much waits is given up, and all of a VM's members have one. So what would be too much by itself is
// sent to nobody.
base::result<std::size_t, groups::outcome>
groups::broadcast(node::self me, std::string_view scope, etf::view group, etf::term const& message, whom to) {
  auto const* const s = find(scope);
  if (s == nullptr) return outcome::no_scope;
  auto const members = to == whom::all ? s->members(group) : s->local_members(group);
  boost::unordered_flat_map<std::string_view, std::vector<etf::pid>, base::keyed> elsewhere;
  for (auto const& pid : members)
    if (pid.node != me.node().name()) elsewhere[pid.node.text()].push_back(pid);
  auto const most = me.node().options().limits.connection.out.bytes_max / 2;
  for (auto const& [node, pids] : elsewhere)
    if (me.copies_for(pids) * message.size() > most) return outcome::limit;
  for (auto const& pid : members)
    if (pid.node == me.node().name()) me.send(pid, message);
  for (auto const* const entry : base::in_order(elsewhere)) me.send_each(entry->second, message);
  return members.size();
}

base::result<groups::subscribed, groups::outcome> groups::monitor_scope(std::string_view scope,
                                                                        etf::pid const& who) {
  auto* const p = all_->find(scope);
  if (p == nullptr) return outcome::no_scope;
  auto const ref = p->subscribe(who, std::nullopt);
  if (!ref) return outcome::limit;
  return subscribed{.ref = *ref, .now = p->scope().snapshot()};
}

base::result<groups::subscribed, groups::outcome> groups::monitor(std::string_view scope, etf::view group,
                                                                  etf::pid const& who) {
  auto* const p = all_->find(scope);
  if (p == nullptr) return outcome::no_scope;
  auto const ref = p->subscribe(who, group);
  if (!ref) return outcome::limit;
  etf::builder now;
  pg::put_pids(now, p->scope().members(group));
  return subscribed{.ref = *ref, .now = now.take()};
}

bool groups::demonitor(std::string_view scope, etf::reference const& ref) {
  auto* const p = all_->find(scope);
  return p != nullptr && p->unsubscribe(ref);
}

std::optional<node::self> groups::process_of(std::string_view scope) const {
  auto* const p = all_->find(scope);
  return p != nullptr ? std::optional(p->me()) : std::nullopt;
}

void groups::observe(std::function<void(change const&)> told) { all_->changes->add(std::move(told)); }

} // namespace remora::hosts
