#include "hosts/names.hpp"

#include "base/check.hpp"
#include "hosts/core_host.hpp"
#include "hosts/names_sync.hpp"
#include "node/server.hpp"

#include <fmt/format.h>

#include <algorithm>
#include <array>
#include <map>
#include <string>
#include <utility>

namespace remora::hosts {

using etf::am;
using etf::make;
using etf::tup;
using global::role;

namespace {

node::notice told(global::notice const& n) {
  return {.level = n.how == global::notice::level::warning ? "warning" : "info",
          .text = n.text,
          .event = std::string(n.event)};
}

} // namespace

struct names::shared : std::enable_shared_from_this<shared> {
  struct watched {
    role as;
    etf::destination whom;
  };
  struct watcher {
    boost::unordered_flat_map<etf::reference, etf::destination> by_ref;
    std::vector<std::pair<etf::destination, etf::reference>> names; // few: members of a round
    boost::unordered_flat_map<etf::pid, etf::reference> pids;
  };

  shared(node::core& a_node, global::options some) : node(a_node), options(some) {
    options.only_dials = node.options().only_dials;
  }

  node::core& node;
  global::options options;
  std::array<std::optional<node::self>, global::roles> selves;
  std::array<watcher, global::roles> watchers;
  std::shared_ptr<core_host<global::core, global::effects>> run_now; // once all three run
  std::uint64_t last_id = 0;
  hosts::requests<outcome> requests;
  hosts::requests<etf::term> resolutions;
  std::map<std::uint64_t, callback> callbacks;
  observers<etf::view, etf::pid const*> changes;
  base::histogram took;
  std::uint64_t clashes = 0;
  global::discovery_state discovery; // Discovery may start before the core does.
  std::optional<vm_names> of_vm;
  mesh_dialler dialler;
  std::shared_ptr<names_sync> sync = std::make_shared<names_sync>();
  std::function<bool()> is_starting;
  global::names_table linked; // The external names that were registered through this node.

  global::core const* core() const { return run_now ? &run_now->core : nullptr; }
  bool has_vm() const { return run_now && core()->tables().nodes.app(); }
  bool is_through_vm() const { return of_vm && of_vm->way().active(); }
  global::names_table const& table() const {
    static global::names_table const none;
    return is_through_vm() ? of_vm->table() : run_now ? core()->tables().names() : none;
  }

  node::self& self(role r) { return *selves[static_cast<std::size_t>(r)]; }
  watcher& watches(role r) { return watchers[static_cast<std::size_t>(r)]; }

  node::task<> run(node::self me, role as);
  etf::term state() const; // for sys:get_state
  void begin();
  void hear(role as, etf::term const& message);
  void up(etf::atom const& peer) {
    handle(global::node_up{peer, node.creation_of(peer.text()), node.is_owner(peer)});
  }
  void handle(global::event const& e);
  void update_link(etf::view name);

  void perform(global::send const& e) { self(e.as).send(e.to, e.message, e.dial); }
  void perform(global::reply const& e) { // to what was just heard
    auto& me = self(role::name_server);
    me.reply(node::caller{e.from, me.speaker()}, e.answer);
  }
  void perform(global::watch const& e);
  void perform(global::unwatch const& e);
  void perform(global::connect const& e);
  void perform(global::connect_app const& e) { dial_once(discovery::side::app, e.node); }
  void dial_once(discovery::side where, etf::atom const& peer) const {
    if (dialler) dialler({where, std::string(peer.text()), discovery::need::once});
  }
  void perform(global::disconnect const& e) { node.disconnect(e.node.text(), "global"); }
  void perform(global::kill const& e);
  void perform(global::resolve_there const& e);
  void perform(global::ask_callback const& e);
  void perform(global::resolution const& e);
  void perform(global::answer const& e);
  void perform(global::notice const& e) {
    if (e.event == global::notice::clash) clashes += e.count;
    node.tell(told(e));
  }
};

// ---- the three processes

node::task<> names::shared::run(node::self me, role as) {
  selves[static_cast<std::size_t>(as)].emplace(me);
  // Whatever ends one of the three: without it the others must not go on (the node leaves then).
  struct guard {
    std::shared_ptr<shared> all;
    ~guard() {
      if (auto const was = std::exchange(all->run_now, nullptr)) was->end();
    }
  };
  [[maybe_unused]] guard const ends{shared_from_this()};
  if (as == role::name_server) me.monitor_nodes(true);
  begin();
  while (true) {
    std::optional<base::time_point> until;
    if (as == role::name_server && core() != nullptr) until = core()->next_deadline();
    auto const message = co_await me.receive_until(until);
    if (!message)
      handle(global::tick{});
    else
      hear(as, *message);
  }
}

// The last of the three to run starts the registry: from then on all that come are known.
void names::shared::begin() {
  for (auto const& s : selves)
    if (!s) return;
  std::array<etf::pid, global::roles> pids;
  for (std::size_t i = 0; i < global::roles; ++i) pids[i] = selves[i]->pid();
  run_now = std::make_shared<core_host<global::core, global::effects>>(pids, node.creation(), options,
                                                                       node.random().next());
  run_now->core.keep_changes();
  handle(discovery);
  for (auto const& name : node.peers(true, false)) up(etf::atom(name));
}

etf::term names::shared::state() const {
  std::vector<etf::atom> known;
  if (run_now)
    for (auto const& [other, version] : core()->tables().nodes.known()) known.push_back(other);
  return etf::make(etf::tup(etf::am("state"), known, run_now ? core()->tables().names().size() : 0U));
}

void names::shared::hear(role as, etf::term const& message) {
  if (node::answer_system(self(as), message, [this] { return state(); })) return;
  if (!run_now) return; // before any connection
  // OTP's name server expects both without a warning. Here, monitors and the node itself report the same.
  if (auto const three = message->tuple<3>();
      three && ((*three)[0].is_atom("EXIT") || (*three)[0].is_atom("nodeup")))
    return;
  if (auto const pair = message->tuple<2>(); pair && as == role::name_server && (*pair)[1].is_atom()) {
    if ((*pair)[0].is_atom("nodeup")) return up(etf::atom(*(*pair)[1].atom_text()));
    if ((*pair)[0].is_atom("nodedown")) return handle(global::node_down{etf::atom(*(*pair)[1].atom_text())});
  }
  if (auto const down = message->tuple<5>(); down && (*down)[0].is_atom("DOWN"))
    if (auto const ref = (*down)[1].as_reference()) {
      auto& w = watches(as);
      auto const found = w.by_ref.find(*ref);
      if (found == w.by_ref.end()) return;
      auto const whom = found->second;
      w.by_ref.erase(found);
      if (whom.pid)
        w.pids.erase(*whom.pid);
      else
        std::erase_if(w.names, [&](auto const& n) { return n.second == *ref; });
      return handle(global::watched_ended{as, whom});
    }
  // Only members may say something about the cluster and about other nodes, and a hidden node is no member. It may
  // call, as every node may.
  auto const& speaker = self(as).speaker();
  bool const is_call = message->arity() == 3U && message->element(0)->is_atom("$gen_call");
  bool const is_answer_of_vm =
      as == role::registrar && is_through_vm() && speaker.text() == of_vm->way().vm();
  if (!speaker.empty() && !is_call && !is_answer_of_vm && node.is_hidden(speaker.text())) return;
  handle(global::message{as, message, speaker});
}

void names::shared::handle(global::event const& e) {
  auto const r = run_now;
  if (!r) return;
  r->core.handle(e, node.now(), r->out);
  for (auto const& c : r->core.take_changes()) {
    update_link(*c.name);
    changes.tell(c.name, c.pid ? &*c.pid : nullptr);
  }
  if (r->carry_out([this](auto const& what) { perform(what); }))
    self(role::name_server).wait_until(r->core.next_deadline());
}

void names::shared::update_link(etf::view name) {
  auto& server = self(role::name_server);
  if (auto const* const before = linked.size() > 0 ? linked.find(name) : nullptr) {
    auto const pid = before->pid;
    linked.erase(name);
    if (!linked.has_any(pid)) server.unlink(pid);
  }
  auto const* const row = run_now ? core()->find(name) : nullptr;
  if (row == nullptr || row->registrar_node != node.name()) return;
  linked.put(*row);
  server.trap_exit(true);
  server.link(row->pid);
}

// ---- effects

void names::shared::perform(global::watch const& e) {
  auto& w = watches(e.as);
  // Nobody introduces the VMs of companions that share names by themselves, and a failed monitor would drop a name.
  if (e.whom.pid && (discovery.running || (has_vm() && !options.connect_all))) node.connect(e.whom.pid->node);
  auto const ref = self(e.as).monitor(e.whom);
  w.by_ref.emplace(ref, e.whom);
  if (e.whom.pid)
    w.pids.emplace(*e.whom.pid, ref);
  else
    w.names.emplace_back(e.whom, ref);
}

// A monitor that has fired already, and waits in the mailbox, is ignored there.
void names::shared::perform(global::unwatch const& e) {
  auto& w = watches(e.as);
  std::optional<etf::reference> ref;
  if (e.whom.pid) {
    if (auto const found = w.pids.find(*e.whom.pid); found != w.pids.end()) {
      ref = found->second;
      w.pids.erase(found);
    }
  } else {
    auto const found =
        std::find_if(w.names.begin(), w.names.end(), [&](auto const& n) { return n.first == e.whom; });
    if (found != w.names.end()) {
      ref = found->second;
      w.names.erase(found);
    }
  }
  if (!ref) return;
  w.by_ref.erase(*ref);
  self(e.as).demonitor(*ref, false);
}

void names::shared::perform(global::connect const& e) {
  if (e.for_mesh) return dial_once(discovery::side::companion, e.node);
  // A companion has to reach whom its VM reaches. It dials now, because monitors of that node's processes follow.
  if (discovery.running || has_vm()) node.connect(e.node);
  self(role::name_server).spawn([all = shared_from_this(), peer = e.node](node::self me) -> node::task<> {
    bool const up = co_await me.connect_for_signal(peer);
    all->handle(global::connect_result{peer, up});
  });
}

// Another node decides which process loses a name when clusters meet: never one that this node cannot do without.
void names::shared::perform(global::kill const& e) {
  auto const* const p = node.find_process(e.whom);
  if (p == nullptr || !p->guarded) self(role::name_server).exit_other(e.whom, make(am("kill")));
}

void names::shared::perform(global::resolve_there const& e) {
  self(role::name_server).spawn([all = shared_from_this(), e](node::self me) -> node::task<> {
    // As in OTP, a resolver has no timeout.
    auto const r = co_await me.rpc(e.node, "global", "resolve_it", e.arguments, std::nullopt);
    std::optional<etf::term> answer;
    if (r) answer = *r;
    all->handle(global::resolved_there{e.id, answer});
  });
}

void names::shared::perform(global::ask_callback const& e) {
  auto const found = callbacks.find(e.callback);
  if (found == callbacks.end()) return; // its deadline decides
  self(role::name_server)
      .spawn([all = shared_from_this(), decide = found->second, e](node::self me) -> node::task<> {
        auto const keeps = co_await decide(me, e.name, e.theirs, e.ours);
        all->handle(global::callback_answer{e.id, keeps});
      });
}

void names::shared::perform(global::answer const& e) {
  base::check(requests.answer(e.id, e.result), "names: one answer for each request");
}

void names::shared::perform(global::resolution const& e) {
  base::check(resolutions.answer(e.id, e.answer), "names: one resolution for each request");
}

// ---- the facade

names::names(node::core& node, global::options options) : all_(std::make_shared<shared>(node, options)) {
  auto const start = [&](role as, std::string_view name, std::string_view initial_call) {
    node.spawn([all = all_.get(), as](node::self me) { return all->run(me, as); }, name, initial_call);
  };
  start(role::name_server, global::server_name, "global:init/1");
  start(role::locker, {}, "global:start_the_locker/1");
  start(role::registrar, global::native_name, "global:start_the_registrar/0");
  observe([all = all_.get()](etf::view name, etf::pid const*) {
    if (all->run_now) all->run_now->core.note_change(name);
  });
}

namespace {

// What a process waits for, and is woken for by a message of its own.
template <class Result>
struct awaited {
  explicit awaited(node::self me) : process(me.pid()), ref(make(me.make_ref())) {}
  etf::pid process;
  etf::term ref;
  std::optional<Result> result{};

  void set(Result const& r, node::self by) { // the process may have ended meanwhile
    result = r;
    by.send(process, ref, false);
  }
};

template <class Result>
node::task<Result> result_of(node::self me, std::shared_ptr<awaited<Result>> a) {
  co_await me.receive([&](etf::view m) { return m == *a->ref; });
  co_return *a->result;
}

} // namespace

void names::ask(global::request::what wanted, etf::term name, etf::pid pid, global::policy method,
                done told) const {
  ask({.id = 0,
       .wanted = wanted,
       .name = std::move(name),
       .pid = std::move(pid),
       .method = std::move(method)},
      std::move(told));
}

void names::ask(global::request request, done told) const {
  request.id = ++all_->last_id;
  all_->requests.add(request.id,
                     [told = std::move(told), all = all_.get(), began = all_->node.now()](outcome const& o) {
                       all->took.add(all->node.now() - began);
                       if (told) told(o);
                     });
  if (all_->is_through_vm())
    all_->of_vm->ask(request);
  else
    all_->handle(request);
}

void names::withdraw(global::withdrawal const& what) const { all_->handle(what); }

void names::check_claims(global::claims_check const& what) const { all_->handle(what); }

std::optional<etf::term> names::list_claims(etf::view arguments) const {
  return all_->core() != nullptr ? global::list_claims(all_->core()->tables(), arguments) : std::nullopt;
}

void names::sync_before_requests(std::function<bool()> is_starting) const {
  all_->is_starting = std::move(is_starting);
}

node::task<> names::await_join(node::self me, etf::atom peer) const {
  auto const running = all_->run_now;
  if (!running) co_return;
  auto joined = all_->sync->wait(me, running->core.tables(), peer, all_->node.now() + options().call_timeout);
  (void)co_await std::move(joined);
}

std::vector<etf::atom> names::outsiders(node::self me) const {
  if (all_->core() == nullptr) return {};
  return all_->sync->find_unjoined(me, all_->core()->tables()).outsiders;
}

void names::set_gateway(gateway const& way) const {
  auto* const all = all_.get();
  all->of_vm.emplace(
      way, all->options.limit.requests_max,
      [all](etf::view name, etf::pid const* pid) { all->changes.tell(name, pid); },
      [all](std::uint64_t id, outcome const& o) {
        all->perform(global::answer{id, o});
      });
  way.observe([weak = std::weak_ptr(all_)](gateway::change const& c) {
    if (auto const us = weak.lock()) us->of_vm->hear(c);
  });
}

vm_names& names::of_vm() const { return *all_->of_vm; }

node::task<names::outcome> names::register_name(node::self me, etf::term name, etf::pid pid,
                                                global::policy method) const {
  co_return co_await request(me, global::request::what::register_name, name, pid, method);
}

node::task<names::outcome> names::re_register_name(node::self me, etf::term name, etf::pid pid,
                                                   global::policy method) const {
  co_return co_await request(me, global::request::what::re_register_name, name, pid, method);
}

node::task<names::outcome> names::unregister_name(node::self me, etf::term name) const {
  co_return co_await request(me, global::request::what::unregister_name, name, {}, {});
}

node::task<names::outcome> names::register_name_external(node::self me, etf::term name, etf::pid pid,
                                                         etf::term method) const {
  if (all_->is_through_vm()) node::raise_error("notsup");
  return request(me, global::request::what::register_name, std::move(name), std::move(pid), {},
                 std::move(method));
}

node::task<names::outcome> names::request(node::self me, global::request::what wanted, etf::term name,
                                          etf::pid pid, global::policy method,
                                          etf::term external_method) const {
  if (auto const running = all_->run_now; running && all_->is_starting && !all_->node.options().hidden) {
    auto const deadline = all_->node.now() + names_sync::time_max;
    while (all_->is_starting() && all_->node.now() < deadline) co_await me.sleep(names_sync::poll_interval);
    auto joined = all_->sync->wait(me, running->core.tables(), std::nullopt, deadline);
    auto const late = co_await std::move(joined);
    if (late) co_return outcome{outcome::what::timeout, *late};
  }
  auto const said = std::make_shared<awaited<outcome>>(me);
  ask({.id = 0,
       .wanted = wanted,
       .name = std::move(name),
       .pid = std::move(pid),
       .method = std::move(method),
       .external_method = std::move(external_method)},
      [said, all = all_.get()](outcome const& o) { said->set(o, all->self(role::name_server)); });
  co_return co_await result_of(me, said);
}

node::task<etf::term> names::resolve(node::self me, etf::term method, etf::term name, etf::pid theirs,
                                     etf::pid ours) const {
  auto const id = ++all_->last_id;
  auto const said = std::make_shared<awaited<etf::term>>(me);
  all_->resolutions.add(id, [said, all = all_.get()](etf::term const& keeps) {
    said->set(keeps, all->self(role::name_server));
  });
  all_->handle(
      global::resolve_request{id, std::move(method), std::move(name), std::move(theirs), std::move(ours)});
  co_return co_await result_of(me, said);
}

etf::pid const* names::whereis(etf::view name) const {
  auto const* const found = all_->table().find(name);
  return found != nullptr ? &found->pid : nullptr;
}

bool names::send(node::self me, etf::view name, etf::term const& message) const {
  auto const* const to = whereis(name);
  if (to != nullptr) me.send(*to, message);
  return to != nullptr;
}

std::vector<etf::term> names::registered_names() const {
  std::vector<etf::term> out;
  for (auto const& e : all_->table()) out.push_back(e.name);
  return out;
}

std::size_t names::count() const { return all_->table().size(); }
global::options const& names::options() const { return all_->options; }
std::uint64_t names::clashes() const { return all_->clashes; }
base::histogram const& names::requests() const { return all_->took; }

void names::part(etf::atom const& node) const { all_->handle(global::part{node}); }
void names::keep_apart(etf::atom const& node) const { all_->handle(global::keep_apart{node}); }
bool names::is_kept_apart(etf::atom const& node) const {
  return all_->core() != nullptr && all_->core()->is_kept_apart(node);
}
void names::set_dialler(mesh_dialler dialler) const { all_->dialler = std::move(dialler); }
void names::note_only_dials(etf::atom const& node) const { all_->handle(global::only_dials{node}); }
void names::note_companion(etf::atom const& node, etf::atom const& vm) const {
  all_->handle(global::companion_of{node, vm});
}
void names::set_app_hangs(bool hangs) const { all_->handle(global::app_state{hangs}); }

void names::turn_off_connect_all() const {
  all_->options.connect_all = false;
  if (all_->run_now) all_->run_now->core.turn_off_connect_all();
}

void names::set_discovery(global::discovery_state now) const {
  if (std::exchange(all_->discovery, now) != now) all_->handle(now);
}

std::vector<global::missing_link> names::missing_links() const {
  return all_->core() != nullptr ? all_->core()->missing_links() : std::vector<global::missing_link>();
}

void names::observe(std::function<void(etf::view name, etf::pid const* pid)> told) const {
  all_->changes.add(std::move(told));
}

void names::for_each(std::function<void(etf::view name, etf::pid const& pid)> const& look) const {
  for (auto const& e : all_->table()) look(e.name, e.pid);
}

bool names::joined() const {
  if (all_->is_through_vm()) return all_->of_vm->is_complete();
  return all_->core() == nullptr || all_->core()->joined();
}

std::vector<std::string> names::joining() const {
  std::vector<std::string> out;
  if (!all_->is_through_vm() && all_->core() != nullptr)
    for (auto const& [node, version] : all_->core()->tables().nodes.pending()) out.emplace_back(node.text());
  return out;
}

std::vector<etf::atom> names::known() const {
  std::vector<etf::atom> out;
  if (all_->is_through_vm()) {
    out.emplace_back(all_->of_vm->way().vm());
    for (auto const& [node, about] : all_->of_vm->way().vm_peers()) out.emplace_back(node);
  } else if (all_->core() != nullptr) {
    for (auto const& [node, version] : all_->core()->tables().nodes.known()) out.push_back(node);
  }
  std::sort(out.begin(), out.end(), [](auto const& a, auto const& b) { return a.text() < b.text(); });
  return out;
}

global::policy names::policy_by(callback decide) const {
  auto const id = ++all_->last_id;
  all_->callbacks.emplace(id, std::move(decide));
  return {.how = global::policy::kind::callback, .nodes = {}, .callback = id};
}

} // namespace remora::hosts
