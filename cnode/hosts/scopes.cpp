#include "hosts/scopes.hpp"

#include "base/hkdf.hpp"
#include "etf/builder.hpp"
#include "hosts/core_host.hpp"
#include "hosts/peer_host.hpp"

#include <boost/container/small_vector.hpp>
#include <boost/unordered/unordered_flat_map.hpp>

#include <algorithm>
#include <map>
#include <optional>
#include <set>
#include <utility>

namespace remora::hosts {

namespace {

constexpr std::string_view scopes_process = "remora_scopes";

// The same on all nodes that share the cookie, and known to nobody else.
std::uint64_t content_key(std::string_view cookie) {
  auto const key = base::hkdf(base::as_bytes(cookie), "remora scopes", "hashes of entries");
  return base::load_be<std::uint64_t>(key.data());
}

} // namespace

struct scopes::shared : peer_host {
  struct run : core_host<scope::core, scope::effects> {
    run(std::string a_name, scope::identity self, scope::options const& o, std::uint64_t seed,
        scope::limits const& l)
        : core_host(std::move(self), o, seed, l), name(std::move(a_name)) {}
    std::string name;
  };
  using shared_run = std::shared_ptr<run>;
  struct beginning { // before the node runs
    scope::options options;
    bool restoring;
  };

  shared(node::core& a_node, scopes_limits l)
      : peer_host(a_node, scopes_process, "remora_scopes", "remora_scopes:init/1"), limits(l) {}

  scopes_limits limits;
  std::function<std::int64_t()> unix_ms{};
  std::optional<gateway> way{};
  etf::atom vm{};
  std::uint32_t vm_creation = 0;
  bool vm_replays = false;              // The VM keeps its entries, and replays them to the next companion.
  std::set<std::string> dead_vms{};     // For scopes that start later.
  std::optional<scope::vm_beat> beat{}; // The same. `resumed` lasts until the VM's replay has ended.
  std::map<std::string, shared_run, std::less<>> runs{};
  std::map<std::string, beginning, std::less<>> early{};
  node::destination there{scopes_process, std::string_view()};
  std::uint64_t last_id = 0;
  hosts::requests<scope::answer> requests{};
  observers<std::string_view, scope::news const&> told{};
  observers<std::string_view, bool> running_changed{};
  boost::unordered_flat_map<etf::reference, etf::pid> watched{}; // processes of this node
  boost::unordered_flat_map<etf::pid, etf::reference> watches{};

  // The process.
  void began() override;
  bool wants_peers() const override { return !runs.empty(); }
  void peer_came(std::string const& peer) override;
  void peer_went(std::string const& peer, std::string const& /*reason*/) override {
    handle_all(scope::peer_down{etf::atom(peer)});
  }
  void peer_said(std::string, std::string) override {} // scopes speak in terms, see hear_other()
  void peer_has_none(std::string const& peer) override { handle_all(scope::peer_absent{etf::atom(peer)}); }
  void hear_other(etf::term const& message) override;
  std::optional<base::time_point> next_deadline() const override;
  void tick() override;
  void ended() override { end_all(); }

  void begin(std::string const& name, beginning const& b);
  void end_all();
  void end(run& r, scope::stop const& how = {}); // it is in `runs` no more
  void down(etf::view message);
  shared_run find(std::string_view name) const {
    auto const found = runs.find(name);
    return found != runs.end() ? found->second : nullptr;
  }
  // Those that run now: somebody who hears what comes of it may start or stop one.
  boost::container::small_vector<shared_run, 4> all() const {
    boost::container::small_vector<shared_run, 4> out;
    for (auto const& [name, r] : runs) out.push_back(r);
    return out;
  }
  void handle(run& r, scope::event const& e);
  void handle_all(scope::event const& e) {
    for (auto const& r : all()) handle(*r, e);
  }
  template <class Request>
  bool ask(std::string_view scope, Request request, done answered);

  void perform(run& r, scope::send const& e);
  void perform(run& /*r*/, scope::answer const& e) { requests.answer(e.id, e); }
  void perform(run& r, scope::watch const& e);
  void perform(run& r, scope::unwatch const& e);
  void perform(run& r, scope::refused const& e);
  void perform(run& r, scope::ask_vm const& e);
  node::task<> ask_vm(node::self me, std::string name, etf::atom other_vm);
  void perform(run& r, scope::entered const& e) { told.tell(r.name, scope::news(&e)); }
  void perform(run& r, scope::left const& e) { told.tell(r.name, scope::news(&e)); }
  void perform(run& r, scope::lost const& e) { told.tell(r.name, scope::news(&e)); }
  void perform(run& r, scope::unreachable const& e) { told.tell(r.name, scope::news(&e)); }
};

// ---- the process

// A scope that was started before this process ran could neither ask its peers nor learn which of them are VMs.
void scopes::shared::began() {
  if (!runs.empty())
    for (auto const& peer : peers()) peer_came(peer);
  for (auto const& [name, b] : std::exchange(early, {})) begin(name, b);
}

void scopes::shared::begin(std::string const& name, beginning const& b) {
  auto const ms = unix_ms ? unix_ms() : base::ms_of(node().now() - node().started_at());
  auto const r = std::make_shared<run>(name,
                                       scope::identity{.scope = etf::atom(name),
                                                       .node = node().name(),
                                                       .vm = vm,
                                                       .vm_creation = vm_creation,
                                                       .content_key = content_key(node().options().cookie),
                                                       .unix_us = static_cast<std::uint64_t>(ms) * 1'000,
                                                       .restoring = b.restoring},
                                       b.options, node().random().next(), limits.scope);
  runs.emplace(name, r);
  running_changed.tell(name, true);
  if (beat) handle(*r, *beat);
  for (auto const& dead : dead_vms) handle(*r, scope::vm_verdict{etf::atom(dead), true});
  for (auto const& peer : peers()) {
    handle(*r, scope::peer_up{etf::atom(peer)});
    look_for(peer);
  }
}

void scopes::shared::end_all() {
  if (runs.empty()) return;
  scope::stop const how{.vm_stays = vm_replays && node().connected(vm.text())};
  for (auto const& [name, r] : std::exchange(runs, {})) end(*r, how);
}

void scopes::shared::end(run& r, scope::stop const& how) {
  handle(r, how);
  r.end();
  running_changed.tell(r.name, false);
}

// Its process is not at each peer: at no VM. Until that is known claims wait.
void scopes::shared::peer_came(std::string const& peer) {
  handle_all(scope::peer_up{etf::atom(peer)});
  look_for(peer);
}

void scopes::shared::hear_other(etf::term const& message) {
  if (auto const name = scope::scope_of(message)) {
    if (auto const r = find(*name)) return handle(*r, scope::received{self().speaker(), message});
    auto const said = (*message->tuple<3>())[2];
    if (said.arity().value_or(0) > 0 && said.element(0)->is_atom("have")) // who has it asks everybody, once
      self().send(node::destination(scopes_process, self().speaker().text()),
                  scope::writer(etf::atom(*name))(scope::none{}), false);
  } else if (auto const five = message->tuple<5>(); five && (*five)[0].is_atom("DOWN")) {
    down(message);
  }
}

void scopes::shared::down(etf::view message) {
  auto const five = *message.tuple<5>();
  auto const ref = five[1].as_reference();
  auto const found = ref ? watched.find(*ref) : watched.end();
  if (found == watched.end()) return;
  auto const who = found->second;
  watched.erase(found);
  watches.erase(who);
  handle_all(scope::ended{who});
}

std::optional<base::time_point> scopes::shared::next_deadline() const {
  std::optional<base::time_point> when;
  for (auto const& [name, r] : runs) when = base::earliest(when, r->core.next_deadline());
  return when;
}

void scopes::shared::tick() {
  for (auto const& r : all())
    if (auto const when = r->core.next_deadline(); when && *when <= node().now()) handle(*r, scope::tick{});
}

// ---- the cores

void scopes::shared::handle(run& r, scope::event const& e) {
  if (r.handle(e, node().now(), [&](auto const& one) { perform(r, one); })) rearm();
}

void scopes::shared::perform(run& /*r*/, scope::send const& e) {
  if (!running()) return;
  there.node = e.to;
  self().send(there, e.message, false);
}

// The VM tells the ends of its own.
void scopes::shared::perform(run& /*r*/, scope::watch const& e) {
  if (e.who.node != node().name() || !running() || watches.contains(e.who)) return;
  auto const ref = self().monitor(e.who);
  watched.emplace(ref, e.who);
  watches.emplace(e.who, ref);
}

// With several scopes it may have entries in another one, and is watched to its end.
void scopes::shared::perform(run& /*r*/, scope::unwatch const& e) {
  auto const found = watches.find(e.who);
  if (found == watches.end() || runs.size() > 1) return;
  if (running()) self().demonitor(found->second);
  watched.erase(found->second);
  watches.erase(found);
}

void scopes::shared::perform(run& r, scope::refused const& e) {
  node().tell(node::notice{.level = "warning",
                           .text = "scope " + r.name + ": " + scope::describe(scope::effect(e)),
                           .event = "scope_refused",
                           .fields = {{"peer", std::string(e.node.text())}}});
}

// The core asks again, so a question may be skipped.
void scopes::shared::perform(run& r, scope::ask_vm const& e) {
  if (!running() || node().process_count() >= node().options().limits.processes_max) return;
  self().spawn([all = shared_from_this(), this, name = r.name, other_vm = e.vm](node::self me) {
    return ask_vm(me, name, other_vm);
  });
}

// It never dials. `rpc:call` makes an answer of the exception in a VM where remora has stopped.
node::task<> scopes::shared::ask_vm(node::self me, std::string name, etf::atom other_vm) {
  if (way && (way->is_behind_vm(other_vm.text()) || node().connected(other_vm.text()))) {
    auto const call = etf::make(
        etf::lst(other_vm, etf::am("remora_scopes"), etf::am("is_started"), etf::lst(etf::am(name))));
    auto const answer = co_await way->rpc(me, other_vm, "rpc", "call", call, scope::ask_vm_interval);
    if (!answer || (*answer)->is_atom("true")) co_return;
  }
  if (auto const r = find(name)) handle(*r, scope::vm_lacks_scope{other_vm});
}

template <class Request>
bool scopes::shared::ask(std::string_view scope, Request request, done answered) {
  auto const r = find(scope);
  if (!r) return false;
  request.id = ++last_id;
  requests.add(request.id, std::move(answered));
  handle(*r, request);
  return true;
}

// ---- the facade

scopes::scopes(node::core& node, scopes_limits limits) : all_(std::make_shared<shared>(node, limits)) {}
void scopes::set_clock(std::function<std::int64_t()> unix_ms) { all_->unix_ms = std::move(unix_ms); }
void scopes::set_gateway(gateway const& way) { all_->way = way; }

scopes::started scopes::start(std::string_view scope, scope::options const& o, bool restoring) {
  auto& a = *all_;
  if (a.runs.contains(scope) || a.early.contains(scope)) return started::running;
  if (a.runs.size() + a.early.size() >= a.limits.scopes_max) return started::limit;
  a.need_peers();
  shared::beginning const b{.options = o, .restoring = restoring};
  if (a.node().creation() != 0)
    a.begin(std::string(scope), b);
  else
    a.early.emplace(std::string(scope), b);
  return started::ok;
}

bool scopes::stop(std::string_view scope) {
  auto const r = all_->find(scope);
  if (!r) return false;
  all_->runs.erase(r->name);
  all_->end(*r);
  return true;
}
void scopes::stop_all() { all_->end_all(); }

std::vector<std::string> scopes::names() const {
  std::vector<std::string> out;
  for (auto const& [name, r] : all_->runs) out.push_back(name);
  return out;
}
scope::core const* scopes::find(std::string_view scope) const {
  auto const r = all_->find(scope);
  return r ? &r->core : nullptr;
}

std::size_t scopes::count() const { return all_->runs.size(); }
bool scopes::are_whole() const {
  return std::ranges::all_of(all_->runs, [](auto const& one) { return one.second->core.is_whole(); });
}
bool scopes::are_all_vms_among(std::set<etf::atom> const& nodes) const {
  return std::ranges::all_of(all_->runs, [&](auto const& one) {
    return std::ranges::all_of(one.second->core.vms_with_entries(),
                               [&](auto const& vm) { return nodes.contains(vm); });
  });
}
void scopes::recheck() { all_->handle_all(scope::recheck{}); }

bool scopes::put(std::string_view scope, scope::put p, done answered) {
  return all_->ask(scope, std::move(p), std::move(answered));
}
bool scopes::drop(std::string_view scope, scope::drop d, done answered) {
  return all_->ask(scope, std::move(d), std::move(answered));
}
bool scopes::restore(std::string_view scope, std::vector<scope::restore> const& all) {
  auto const r = all_->find(scope);
  if (!r) return false;
  for (auto const& one : all) all_->handle(*r, one);
  return true;
}
bool scopes::restore(std::string_view scope, scope::restore entry, done answered) {
  return all_->ask(scope, std::move(entry), std::move(answered));
}
// To a core, a replay is the same as a VM that lost its connection and is back.
void scopes::begin_replay(std::string const& vm, std::uint32_t creation) {
  all_->vm_replays = true;
  vm_here(vm, creation);
  vm_gone();
  vm_here(vm, creation);
}
void scopes::end_replay() {
  if (all_->beat) all_->beat->resumed = false;
  all_->handle_all(scope::restored{});
}
bool scopes::restored(std::string_view scope) {
  auto const r = all_->find(scope);
  if (r) all_->handle(*r, scope::restored{});
  return r != nullptr;
}
void scopes::ended(std::vector<etf::pid> const& all) {
  for (auto const& who : all) all_->handle_all(scope::ended{who});
}

void scopes::observe(std::function<void(std::string_view, scope::news const&)> told) {
  all_->told.add(std::move(told));
}
void scopes::observe_running(std::function<void(std::string_view, bool)> told) {
  all_->running_changed.add(std::move(told));
}

void scopes::vm_here(std::string const& vm, std::uint32_t creation) {
  all_->vm = etf::atom(vm);
  all_->vm_creation = creation;
  all_->handle_all(scope::vm_here{all_->vm, creation});
}
void scopes::vm_gone() { all_->handle_all(scope::vm_gone{}); }
void scopes::vm_beat(bool resumed) {
  all_->beat = {.resumed = resumed || (all_->beat && all_->beat->resumed)};
  all_->handle_all(scope::vm_beat{resumed});
}
void scopes::vm_dead(std::string const& vm) {
  if (all_->dead_vms.insert(vm).second) all_->handle_all(scope::vm_verdict{etf::atom(vm), true});
}
void scopes::vm_alive(std::string const& vm) {
  if (all_->dead_vms.erase(vm) > 0) all_->handle_all(scope::vm_verdict{etf::atom(vm), false});
}
void scopes::forget_dead_vms() {
  for (auto const& vm : std::set(all_->dead_vms)) vm_alive(vm);
}
void scopes::dead(std::string const& node) { all_->handle_all(scope::peer_dead{etf::atom(node)}); }

} // namespace remora::hosts
