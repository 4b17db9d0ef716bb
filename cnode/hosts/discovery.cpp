#include "hosts/discovery.hpp"

#include "base/check.hpp"
#include "base/node_name.hpp"
#include "etf/builder.hpp"
#include "etf/reader.hpp"
#include "hosts/core_host.hpp"
#include "hosts/discovery_lines.hpp"
#include "hosts/host.hpp"

#include <fmt/format.h>

#include <algorithm>
#include <map>
#include <set>
#include <utility>

namespace remora::hosts {

using discovery::side;

namespace {
constexpr std::string_view dialler_name = "remora_dialler"; // Probers send it {probing | found, NodeBinary}.

// An application gets the kind of a wrong source as the key, whereas the command line has one option for all.
discovery::wrong_option keyed_by_source(discovery::wrong_option found, discovery::options const& o) {
  auto const is_it = [&](auto const& source) { return discovery::find_wrong(source, o.limit) == found; };
  if (auto const at = std::ranges::find_if(o.sources, is_it); at != o.sources.end())
    found.key = discovery::tag_of(*at);
  return found;
}
} // namespace

// One core and what belongs to it.
struct discoverer::run : core_host<discovery::core, discovery::effects> {
  run(discovery::identity self, discovery_settings some, std::uint64_t seed, bool is_once)
      : core_host(std::move(self), some.core, discovery::openssl_signer(), seed), settings(std::move(some)),
        once(is_once) {}

  discovery_settings settings;
  bool once;
  std::map<discovery::question_id, discovery::question_id> asked{}; // the core's id: ours
  hosts::requests<discovery::result> requests{};
  bool stopped = false;
};

struct discoverer::shared : host {
  struct question {
    std::weak_ptr<run> of;
    discovery::question_id id; // the core's
    bool by_app = false;
  };
  struct front_process {
    etf::pid pid;
    etf::reference ref; // of our monitor, and what it knows us by
    discovery_settings settings;
    words say{};
  };

  explicit shared(node::core& a_node) : host(a_node, dialler_name, "remora_discovery:init/1"), node(a_node) {}

  node::core& node;
  std::optional<hosts::names> names{};
  std::optional<gateway> way{};
  discovery_outside outside{};
  std::shared_ptr<run> main{};
  std::vector<std::shared_ptr<run>> once{};
  std::optional<discovery_settings> own{};
  std::optional<front_process> front{};
  bool lists_by_itself() const { return own && !own->core.sources.empty(); }
  bool configured() const { return main && (lists_by_itself() || front || main->stopped); }
  std::set<std::string> app_links{};
  std::set<std::string>
      indirect_links{}; // VMs that count as linked to this hidden node, because their companions are.
  std::set<std::string>
      spared_app{}; // Listed hidden companions, which count as linked to the VM and are not.
  std::map<discovery::question_id, question> questions{}; // by our id
  discovery::question_id last_question = 0;
  discovery::request_id last_request = 0;
  observers<discovery::news const&> news{};
  std::map<std::string, discovery::cause> told_sources{}; // failures that are in the log
  struct told_link {
    std::string why;
    bool again = false; // for the same reason as the time before
  };
  std::map<std::pair<side, std::string>, told_link> told_links{};

  // The process.
  void begin_process();
  void began() override;
  void hear(etf::term const& message) override;
  std::optional<base::time_point> next_deadline() const override;
  void tick() override;
  void ended() override;
  void front_ended();
  void hear_prober(etf::view word, etf::view name);

  // The cores.
  std::vector<std::shared_ptr<run>> all() const;
  std::shared_ptr<run> make_run(discovery_settings s, bool once);
  mesh_dialler dialler_for_meshes();
  std::optional<wrong> check(discovery_settings& s) const;
  std::optional<wrong> set(discovery_settings s);
  void warn_of_open_sources(std::vector<discovery::source> const& sources);
  std::set<std::string> warned_of{};
  void handle(std::shared_ptr<run> const& r, discovery::event const& e);
  void handle_all(discovery::event const& e);
  void handle_later(std::weak_ptr<run> to, discovery::event e);
  void handle_all_later(discovery::event e);
  void end(std::shared_ptr<run> const& r);
  discovery::wall_clock wall() const;
  void on_peer(node::effect const& e);
  void on_gateway(gateway::change const& c);
  void dial_ahead_of_join(std::string const& peer_of_vm);
  bool is_linked_indirectly(std::string const& peer) const { return way && way->has_companion(peer); }
  bool is_hidden_companion(std::string const& peer) const { return way && way->is_hidden_companion(peer); }
  bool runs_remora(std::string const& peer) const;

  template <class Request>
  bool request(done told);

  void perform(std::shared_ptr<run> const& r, discovery::ask const& e);
  void perform(std::shared_ptr<run> const& r, discovery::forget const& e);
  void perform(std::shared_ptr<run> const& r, discovery::send_packet const& e);
  void perform(std::shared_ptr<run> const& r, discovery::connect const& e);
  void perform(std::shared_ptr<run> const& r, discovery::disconnect const& e);
  void perform(std::shared_ptr<run> const& r, discovery::reply const& e);
  void perform(std::shared_ptr<run> const& r, discovery::tell const& e);
  void perform(std::shared_ptr<run> const& r, discovery::probe_report const& e);
  void dial(std::shared_ptr<run> const& r, discovery::connect const& e);
  node::task<> dial_from_here(node::self me, std::shared_ptr<run> r, discovery::connect e);
  node::task<> dial_from_vm(node::self me, std::shared_ptr<run> r, std::string peer);
  void tell_front(for_front const& what) const;
  void log(discovery::news const& n);
};

// ---- the process

void discoverer::shared::begin_process() {
  if (has_process()) return;
  node.observe_peers([all = weak_from_this(), this](node::effect const& e) {
    if (auto const us = all.lock()) on_peer(e);
  });
  need_process();
}

void discoverer::shared::began() {
  if (lists_by_itself() && !main) (void)set(*own); // given before the node ran
}

void discoverer::shared::tick() {
  auto const now = node.now();
  for (auto const& r : all())
    if (auto const when = r->core.next_deadline(); when && *when <= now) handle(r, discovery::tick{wall()});
}

// Nobody dials or asks any more.
void discoverer::shared::ended() {
  for (auto const& r : all()) end(r);
  main.reset();
  once.clear();
}

void discoverer::shared::hear_prober(etf::view word, etf::view name) {
  auto const text = name.binary();
  bool const is_found = word.is_atom("found");
  if (main && text && (is_found || word.is_atom("probing")) && node.is_member(self().speaker().text()))
    handle(main, discovery::probe_report{std::string(base::as_text(*text)), is_found});
}

void discoverer::shared::hear(etf::term const& message) {
  if (auto const pair = message->tuple<2>()) return hear_prober((*pair)[0], (*pair)[1]);
  auto const down = message->tuple<5>();
  if (!down || !(*down)[0].is_atom("DOWN")) return;
  auto const ref = (*down)[1].as_reference();
  if (ref && front && front->ref == *ref) front_ended();
}

// Its sources go, its links are no concern of ours any more.
void discoverer::shared::front_ended() {
  front.reset();
  app_links.clear();
  for (auto const& [id, q] : questions)
    if (q.by_app)
      handle_later(q.of, discovery::answered{q.id, discovery::failed{discovery::cause::by_app,
                                                                     "the application has exited"}});
  handle_all(discovery::app_gone{});
  if (main && !main->stopped) (void)set(own ? *own : discovery_settings{});
}

std::optional<base::time_point> discoverer::shared::next_deadline() const {
  std::optional<base::time_point> out;
  for (auto const& r : all()) out = base::earliest(out, r->core.next_deadline());
  return out;
}

// ---- the cores

std::vector<std::shared_ptr<discoverer::run>> discoverer::shared::all() const {
  auto out = once;
  if (main) out.push_back(main);
  return out;
}

discovery::wall_clock discoverer::shared::wall() const {
  return {.unix_ms = outside.unix_ms ? outside.unix_ms() : 0};
}

// Fills in what the environment says, and finds what is wrong.
std::optional<discoverer::wrong> discoverer::shared::check(discovery_settings& s) const {
  if (outside.fill_in) outside.fill_in(s.core);
  if (auto found = discovery::find_wrong(s.core)) return found;
  return outside.find_wrong ? outside.find_wrong(s) : std::nullopt;
}

std::shared_ptr<discoverer::run> discoverer::shared::make_run(discovery_settings s, bool is_once) {
  discovery::identity const us{.node = std::string(node.name().text()),
                               .boot_id = outside.boot_id ? outside.boot_id() : node.random().next()};
  auto const r = std::make_shared<run>(us, std::move(s), node.random().next(), is_once);
  if (is_once)
    once.push_back(r);
  else
    main = r;
  for (auto const& peer : node.peers(true, true)) handle(r, discovery::link_up{side::companion, peer});
  if (front) {
    handle(r, discovery::app_here{std::string(front->pid.node.text())});
    for (auto const& peer : app_links) handle(r, discovery::link_up{side::app, peer});
  }
  return r;
}

// A node without discovery gets a core that is never started, for its dialler alone.
mesh_dialler discoverer::shared::dialler_for_meshes() {
  if (!node.options().app_nodes.empty()) begin_process(); // Every companion has a mesh.
  return [all = weak_from_this(), this](discovery::mesh_needs e) {
    if (all.expired()) return;
    begin_process();
    later([this, e = std::move(e)] { handle(main ? main : make_run({}, false), e); });
  };
}

// The settings of the main core; they are right.
std::optional<discoverer::wrong> discoverer::shared::set(discovery_settings s) {
  if (auto found = check(s)) return found;
  warn_of_open_sources(s.core.sources);
  if (main && !main->stopped) {
    main->settings = s;
    handle(main, discovery::configure{s.core});
  } else {
    make_run(std::move(s), false);
    if (way) way->list_links();
  }
  handle(main, discovery::start{wall()});
  return std::nullopt;
}

// Once for each. A node that is listed is dialled, and the node that dials proves first that it knows the cookie.
void discoverer::shared::warn_of_open_sources(std::vector<discovery::source> const& sources) {
  for (auto const& source : sources) {
    if (!discovery::lists_for_others(source, node.name().text())) continue;
    auto const text = discovery::describe(source);
    if (warned_of.size() >= discovery::limits{}.sources_max || !warned_of.insert(text).second) continue;
    node.tell(node::notice{
        .level = "warning",
        .text = fmt::format("discovery by {} without TLS: an attacker who controls the source or the network "
                            "can join the cluster without the cookie; use TLS, or restrict node names with "
                            "--discover-allow (see threat_model.md in the manual)",
                            text),
        .event = "open_discovery",
        .fields = {}});
  }
}

void discoverer::shared::handle(std::shared_ptr<run> const& r, discovery::event const& e) {
  r->handle(e, node.now(), [&](auto const& what) { perform(r, what); });
  if (names && r == main)
    names->set_discovery({.running = r->core.running() && !r->settings.core.sources.empty(),
                          .connects_app = r->settings.core.who != side::companion,
                          .is_behind = r->core.is_behind()});
  rearm();
}

void discoverer::shared::handle_all(discovery::event const& e) {
  for (auto const& r : all()) handle(r, e);
}

void discoverer::shared::handle_later(std::weak_ptr<run> to, discovery::event e) {
  later([this, to = std::move(to), e = std::move(e)] {
    if (auto const r = to.lock()) handle(r, e);
  });
}

void discoverer::shared::handle_all_later(discovery::event e) {
  later([this, e = std::move(e)] { handle_all(e); });
}

// Nothing of it is wanted any more.
void discoverer::shared::end(std::shared_ptr<run> const& r) {
  r->stopped = true;
  r->end();
  for (auto const& [id, ours] : r->asked) {
    questions.erase(ours);
    if (outside.forget) outside.forget(ours);
  }
  r->asked.clear();
  std::erase(once, r);
}

// In the middle of the step in which it happens: only noted here.
void discoverer::shared::on_peer(node::effect const& e) {
  if (!main && once.empty()) return;
  if (auto const* const up = std::get_if<node::peer_up>(&e)) {
    told_links.erase({side::companion, up->node});
    handle_all_later(discovery::link_up{side::companion, up->node, !up->incoming});
  }
  auto const* const down = std::get_if<node::peer_down>(&e);
  if (down == nullptr) return;
  if (is_linked_indirectly(down->node)) return (void)indirect_links.insert(down->node);
  auto const& reason = down->word.empty() ? down->reason : down->word;
  handle_all_later(discovery::link_down{side::companion, down->node, reason});
  if (spared_app.erase(down->node) > 0) handle_all_later(discovery::link_down{side::app, down->node, reason});
}

void discoverer::shared::on_gateway(gateway::change const& c) {
  if (main && c.kind == gateway::change::what::companion_up) {
    handle_later(main, discovery::probe_report{.node = c.node, .is_found = true});
    handle_later(main, discovery::node_back{c.node}); // The VM itself never connects to a hidden node.
  }
  if (is_linked_indirectly(c.node) || indirect_links.erase(c.node) == 0 || node.connected(c.node)) return;
  handle_all_later(
      discovery::link_down{side::companion, c.node, c.reason.empty() ? "connection_closed" : c.reason});
}

// No source lists the other visible companions, so `global` would dial them all at once when it joins. While that would
// be too much, the dialler makes these links too.
void discoverer::shared::dial_ahead_of_join(std::string const& peer_of_vm) {
  if (!main || !main->core.is_behind() || base::vm_of_companion(peer_of_vm).empty()) return;
  bool const uses_global = !node.options().hidden && names && !names->known().empty();
  if (uses_global)
    handle(main, discovery::mesh_needs{side::companion, peer_of_vm, discovery::need::once, true});
}

// ---- effects

void discoverer::shared::perform(std::shared_ptr<run> const& r, discovery::ask const& e) {
  auto const ours = ++last_question;
  bool const by_app = std::holds_alternative<discovery::list_by_app>(e.question);
  r->asked.emplace(e.id, ours);
  questions.emplace(ours, question{.of = r, .id = e.id, .by_app = by_app});
  if (!by_app) {
    if (outside.ask) outside.ask(ours, e.question, r->settings.dns_servers);
  } else if (front) {
    tell_front(list{ours});
  } else {
    handle_later(
        r, discovery::answered{e.id, discovery::failed{discovery::cause::by_app,
                                                       "no application is connected to provide the list"}});
  }
}

void discoverer::shared::perform(std::shared_ptr<run> const& r, discovery::forget const& e) {
  auto const found = r->asked.find(e.id);
  if (found == r->asked.end()) return; // answered
  auto const ours = found->second;
  r->asked.erase(found);
  questions.erase(ours);
  if (outside.forget) outside.forget(ours);
}

void discoverer::shared::perform(std::shared_ptr<run> const& r, discovery::send_packet const& e) {
  auto const found = r->asked.find(e.group);
  if (found != r->asked.end() && outside.send) outside.send(found->second, e.bytes);
}

void discoverer::shared::perform(std::shared_ptr<run> const& r, discovery::connect const& e) {
  if (e.where == side::companion || e.for_mesh) return dial(r, e);
  if (is_hidden_companion(e.node)) {
    spared_app.insert(e.node);
    return handle_later(r, discovery::link_up{side::app, e.node});
  }
  if (front) return tell_front(e);
  handle_later(r, discovery::link_failed{e.where, e.node, "not_running"});
}

void discoverer::shared::dial(std::shared_ptr<run> const& r, discovery::connect const& e) {
  bool const name = etf::is_node_text(e.node);
  bool const room = node.process_count() < node.options().limits.processes_max;
  if (!running() || !name || !room)
    return handle_later(r, discovery::link_failed{e.where, e.node, !name ? "bad_name" : "system_limit"});
  self().spawn([all = shared_from_this(), this, r, e](node::self me) {
    return e.where == side::companion ? dial_from_here(me, r, e) : dial_from_vm(me, r, e.node);
  });
}

node::task<> discoverer::shared::dial_from_here(node::self me, std::shared_ptr<run> r, discovery::connect e) {
  auto attempt = way && !e.for_mesh ? way->reach(me, e.node) : me.reach(etf::atom(e.node));
  auto const reached = co_await std::move(attempt);
  if (!reached && way) way->dial_failed(e.node);
  if (e.for_mesh ? r != main : r->stopped) co_return;
  if (!reached) {
    handle(r, discovery::link_failed{side::companion, e.node, reached.error().word, reached.error().text});
  } else if (is_linked_indirectly(e.node)) {
    indirect_links.insert(e.node);
    handle(r, discovery::link_up{side::companion, e.node});
  }
}

// The mesh repairs the VM's links also without a front, and without the user's own connect function. A success is the
// front's to report, so the attempt only ends here.
node::task<> discoverer::shared::dial_from_vm(node::self me, std::shared_ptr<run> r, std::string peer) {
  auto const arguments = etf::make(etf::lst(etf::am(peer)));
  for (auto const& name : node.peers(true, false)) {
    etf::atom const vm(name);
    if (!node.is_owner(vm)) continue;
    (void)co_await me.rpc(vm, "net_kernel", "connect_node", arguments, node.options().setup_time);
    break;
  }
  if (r == main) handle(r, discovery::link_failed{side::app, peer, "not_connected"});
}

// VMs have no such process, and drop the message.
void discoverer::shared::perform(std::shared_ptr<run> const& r, discovery::probe_report const& e) {
  if (r->once || !running()) return;
  auto const report = etf::make(etf::tup(etf::am(e.is_found ? "found" : "probing"), e.node));
  for (auto const& peer : node.members()) self().send({dialler_name, peer}, report, false);
}

// A source drops a pod when it begins to terminate, and it may vote and host entities for long after that.
bool discoverer::shared::runs_remora(std::string const& peer) const {
  return !base::vm_of_companion(peer).empty() ||
         (way && (way->companion_of(peer) || way->has_companion(peer)));
}

// In the order of door/cluster's disconnect: `global` first, so that nobody reports a lost connection.
void discoverer::shared::perform(std::shared_ptr<run> const& r, discovery::disconnect const& e) {
  if (runs_remora(e.node)) return handle_later(r, discovery::disconnected{e.where, e.node, {}, true});
  if (names && etf::is_node_text(e.node)) names->keep_apart(etf::atom(e.node));
  if (e.where == side::app) {
    if (spared_app.erase(e.node) > 0) return handle_later(r, discovery::disconnected{e.where, e.node});
    if (front) return tell_front(e);
    return handle_later(r, discovery::disconnected{e.where, e.node, "not_running"});
  }
  std::optional<std::string> failure;
  if (node.connected(e.node)) {
    if (names) names->part(etf::atom(e.node));
    node.disconnect(e.node, "discovery");
  } else {
    failure = "not_connected";
  }
  handle_later(r, discovery::disconnected{e.where, e.node, failure});
}

void discoverer::shared::perform(std::shared_ptr<run> const& r, discovery::reply const& e) {
  if (r->requests.answer(e.request, e.result) && r->once) end(r); // its answer was the last
}

void discoverer::shared::perform(std::shared_ptr<run> const& r, discovery::tell const& e) {
  log(e.news);
  news.tell(e.news);
  if (r->once) return;
  if (std::holds_alternative<discovery::stopped>(e.news)) r->stopped = true;
  if (front) tell_front(e.news);
}

void discoverer::shared::tell_front(for_front const& what) const {
  self().send(front->pid, front->say(front->ref, what), false);
}

// What is wrong stays in the log once, until it is another thing or was right between.
void discoverer::shared::log(discovery::news const& n) {
  auto line = to_notice(n);
  if (auto const* const failed = std::get_if<discovery::source_failed>(&n)) {
    auto const [at, fresh] = told_sources.try_emplace(failed->failure.source, failed->failure.why);
    if (!fresh && std::exchange(at->second, failed->failure.why) == failed->failure.why) line.level = "debug";
  } else if (auto const* const unreached = std::get_if<discovery::connect_failed>(&n)) {
    auto& told = told_links[{unreached->where, unreached->node}];
    auto const& why = unreached->text.empty() ? unreached->reason : unreached->text;
    told.again = std::exchange(told.why, why) == why;
    if (told.again) line.level = "debug";
  } else if (auto const* const round = std::get_if<discovery::refreshed>(&n)) {
    std::erase_if(told_sources, [&](auto const& told) {
      return std::none_of(round->result.sources.begin(), round->result.sources.end(),
                          [&](auto const& f) { return f.source == told.first; });
    });
    std::erase_if(told_links, [&](auto const& told) {
      return std::none_of(round->result.links.begin(), round->result.links.end(), [&](auto const& l) {
        return l.where == told.first.first && l.node == told.first.second;
      });
    });
  }
  node.tell(std::move(line));
}

// ---- the facade

discoverer::discoverer(node::core& node) : all_(std::make_shared<shared>(node)) {}

void discoverer::set_names(names n) {
  all_->names.emplace(std::move(n)).set_dialler(all_->dialler_for_meshes());
}

void discoverer::set_gateway(gateway const& way) {
  all_->way = way;
  way.set_dialler(all_->dialler_for_meshes());
  way.observe([weak = std::weak_ptr(all_)](gateway::change const& c) {
    if (auto const all = weak.lock()) all->on_gateway(c);
  });
}

void discoverer::set_outside(discovery_outside outside) { all_->outside = std::move(outside); }

std::optional<discoverer::wrong> discoverer::begin(discovery_settings s) {
  auto checked = s;
  if (auto found = all_->check(checked)) return found;
  all_->own = std::move(checked);
  if (!all_->lists_by_itself() && !all_->main) return std::nullopt;
  all_->begin_process();
  if (all_->node.creation() == 0) return std::nullopt; // the process starts it once the node runs
  return all_->set(*all_->own);
}

base::result<etf::reference, discoverer::wrong> discoverer::configure(etf::pid const& who,
                                                                      discovery_settings s, words say) {
  auto& a = *all_;
  auto checked = s;
  if (auto found = a.check(checked)) return keyed_by_source(std::move(*found), checked.core);
  a.begin_process();
  if (a.front && a.front->pid != who) {
    a.self().demonitor(a.front->ref);
    a.front.reset();
    a.app_links.clear();
    a.handle_all(discovery::app_gone{});
  }
  bool const fresh = !a.front;
  if (fresh) a.front = shared::front_process{.pid = who, .ref = a.self().monitor(who), .settings = checked};
  a.front->settings = checked;
  a.front->say = std::move(say);
  auto const ref = a.front->ref;
  if (fresh) a.handle_all(discovery::app_here{std::string(who.node.text())});
  a.set(std::move(checked));
  return ref;
}

discovery_settings const& discoverer::own() const {
  static discovery_settings const none;
  return all_->own ? *all_->own : none;
}

template <class Request>
bool discoverer::shared::request(done told) {
  if (!configured()) return false;
  auto const id = ++last_request;
  main->requests.add(id, std::move(told));
  handle(main, Request{id});
  return true;
}

bool discoverer::refresh(done told) { return all_->request<discovery::refresh>(std::move(told)); }
bool discoverer::pause(done told) { return all_->request<discovery::pause>(std::move(told)); }
bool discoverer::resume(done told) { return all_->request<discovery::resume>(std::move(told)); }
bool discoverer::shutdown(done told) { return all_->request<discovery::shutdown>(std::move(told)); }

base::result<std::function<void()>, discoverer::wrong> discoverer::run_once(discovery_settings s, done told) {
  using result = base::result<std::function<void()>, wrong>;
  s.core.poll_interval = {};
  if (auto found = all_->check(s)) return keyed_by_source(std::move(*found), s.core);
  if (all_->once.size() >= once_max) {
    discovery::result busy;
    busy.was = discovery::result::what::busy;
    told(busy);
    return result(boost::system::in_place_value, [] {});
  }
  all_->begin_process();
  auto const r = all_->make_run(std::move(s), true);
  all_->handle(r, discovery::start{all_->wall()});
  auto const id = ++all_->last_request;
  r->requests.add(id, std::move(told));
  all_->handle(r, discovery::refresh{id});
  return result(boost::system::in_place_value, [all = std::weak_ptr(all_), of = std::weak_ptr(r)] {
    auto const us = all.lock();
    if (auto const it = of.lock(); us && it) us->end(it);
  });
}

bool discoverer::configured() const { return all_->configured(); }

discovery::status discoverer::status() const {
  return all_->main ? all_->main->core.status() : discovery::status{};
}

discovery::roster discoverer::roster() const {
  return configured() ? all_->main->core.roster() : discovery::roster{};
}

std::vector<discovery::awaited_answer> discoverer::awaited() const {
  if (!all_->main) return {};
  auto out = all_->main->core.awaited();
  auto const& is_silent = all_->outside.is_silent;
  // A hidden companion dials the companion of a listed VM first.
  std::erase_if(out, [&](auto const& answer) {
    return is_silent && (is_silent(answer.from) || is_silent(base::default_companion_of(answer.from)));
  });
  return out;
}

bool discoverer::has_tried_all() const {
  auto const now = status();
  return now.first_round_over || (now.now == discovery::status::state::running && awaited().empty());
}

void discoverer::observe(std::function<void(discovery::news const&)> told) {
  all_->news.add(std::move(told));
}

bool discoverer::tells_of(std::string_view node) const {
  return all_->told_links.contains({side::companion, std::string(node)});
}

bool discoverer::repeats(std::string_view node) const {
  auto const found = all_->told_links.find({side::companion, std::string(node)});
  return found != all_->told_links.end() && found->second.again;
}

// ---- from the front

void discoverer::node_left(std::string const& node) {
  if (configured()) all_->handle_all_later(discovery::node_left{node});
}
void discoverer::node_back(std::string const& node) {
  if (configured()) all_->handle_all_later(discovery::node_back{node});
}

bool discoverer::link_up(etf::reference const& front, std::string node) {
  if (!all_->front || all_->front->ref != front) return false;
  if (all_->app_links.size() >= app_links_max && !all_->app_links.contains(node)) return true;
  all_->app_links.insert(node);
  all_->told_links.erase({side::app, node});
  all_->dial_ahead_of_join(node);
  all_->handle_all(discovery::link_up{side::app, std::move(node)});
  return true;
}

bool discoverer::link_down(etf::reference const& front, std::string node, std::string reason) {
  if (!all_->front || all_->front->ref != front) return false;
  all_->app_links.erase(node);
  all_->handle_all(discovery::link_down{side::app, std::move(node), std::move(reason)});
  return true;
}

bool discoverer::link_failed(etf::reference const& front, std::string node, std::string reason) {
  if (!all_->front || all_->front->ref != front) return false;
  all_->handle_all(discovery::link_failed{side::app, std::move(node), std::move(reason)});
  return true;
}

bool discoverer::disconnected(etf::reference const& front, std::string node,
                              std::optional<std::string> failure) {
  if (!all_->front || all_->front->ref != front) return false;
  all_->handle_all(discovery::disconnected{side::app, std::move(node), std::move(failure)});
  return true;
}

bool discoverer::listed(etf::reference const& front, std::uint64_t id, discovery::answer answer) {
  if (!all_->front || all_->front->ref != front) return false;
  auto const found = all_->questions.find(id);
  if (found != all_->questions.end() && found->second.by_app) answered(id, std::move(answer));
  return true; // of another question: too late
}

// ---- from outside

void discoverer::answered(discovery::question_id id, discovery::answer answer) {
  auto const found = all_->questions.find(id);
  if (found == all_->questions.end()) return;
  auto const q = found->second;
  all_->questions.erase(found);
  auto const r = q.of.lock();
  if (!r) return;
  r->asked.erase(q.id);
  all_->handle(r, discovery::answered{q.id, std::move(answer)});
}

void discoverer::changed(discovery::question_id id) {
  auto const found = all_->questions.find(id);
  if (found == all_->questions.end()) return;
  if (auto const r = found->second.of.lock()) all_->handle(r, discovery::changed{found->second.id});
}

void discoverer::packet(discovery::question_id id, std::string bytes, std::string from) {
  auto const found = all_->questions.find(id);
  if (found == all_->questions.end()) return;
  if (auto const r = found->second.of.lock())
    all_->handle(r, discovery::packet{found->second.id, std::move(bytes), std::move(from), all_->wall()});
}

} // namespace remora::hosts
