#include "hosts/election.hpp"

#include "base/keyed_hash.hpp"
#include "base/overload.hpp"
#include "etf/reader.hpp"
#include "hosts/core_host.hpp"
#include "hosts/peer_host.hpp"

#include <boost/unordered/unordered_flat_map.hpp>
#include <fmt/format.h>

#include <map>
#include <set>
#include <utility>

namespace remora::hosts {

struct election::shared : peer_host {
  explicit shared(node::core& node)
      : peer_host(node, "remora_election", "remora_raft", "remora_election:init/1") {}

  struct candidate {
    std::string name;
    etf::pid pid;
    etf::reference ref;
    std::uint64_t token = 0; // while it holds
    bool standing = false;   // not while its VM hangs
  };
  struct run : core_host<raft::core, raft::effects> {
    using core_host::core_host;
    hosts::requests<raft::result> requests{};
    std::map<std::uint64_t, candidate> candidates{}; // by owner
    struct by_name_hash {
      std::size_t operator()(std::pair<std::string, etf::pid> const& k) const {
        return base::keyed_hash(base::keyed_hash(std::string_view(k.first)), hash_value(k.second));
      }
    };
    boost::unordered_flat_map<std::pair<std::string, etf::pid>, std::uint64_t, by_name_hash> by_name{};
    boost::unordered_flat_map<etf::reference, std::uint64_t> by_monitor{};
    // Owners whose process may still run, and believe that it holds the name: it is given back when their lease is over.
    std::multimap<base::time_point, std::uint64_t> leases{};
    std::map<std::string, raft::core::holder> led{};
    std::string abstains{};
  };

  election_outside outside{};
  election_settings defaults{};
  election_settings settings{};
  bool wanted = false; // also before the node runs
  std::optional<raft::durable> state{};
  std::shared_ptr<run> now{};
  raft::request_id last_request = 0;
  std::uint64_t last_owner = 0;
  std::string silent_vm{};
  bool looks = false;     // for the nodes that are seen, soon
  bool gives_way = false; // the node drains
  raft::limits limits{};
  observers<raft::news const&> news{};
  observers<holding const&> holdings{};
  observers<holding const&> asked_back{};
  observers<bool> running_changed{};
  base::histogram saves{};

  void began() override;
  bool wants_peers() const override { return now != nullptr; }
  void peer_came(std::string const& peer) override { handle(raft::peer_up{peer}); }
  void peer_went(std::string const& peer, std::string const&) override { handle(raft::peer_down{peer}); }
  void peer_said(std::string peer, std::string bytes) override {
    handle(raft::message{.node = std::move(peer), .bytes = std::move(bytes)});
  }
  void hear_other(etf::term const& message) override; // that a candidate has ended
  std::optional<base::time_point> next_deadline() const override {
    if (!now) return std::nullopt;
    auto const when = now->core.next_deadline();
    return now->leases.empty() ? when : base::earliest(when, now->leases.begin()->first);
  }
  void tick() override {
    end_leases(node().now());
    handle(raft::tick{});
  }
  void ended() override { stop(); }

  raft::options options_now() const;
  std::optional<wrong> read_state(election_settings const& s);
  void run_core();
  void stop();
  void handle(raft::event const& e);
  void hear_role();
  template <class Request>
  void request(Request r, done told);

  void perform(raft::send const& e);
  void perform(raft::persist const& e);
  void perform(raft::reply const& e) { now->requests.answer(e.id, e.result); }
  void perform(raft::tell const& e);
  void hear_news(raft::news const& n);
  void set_token(std::uint64_t owner, std::uint64_t token);

  std::map<std::uint64_t, candidate>::iterator find(std::string const& name, etf::pid const& who);
  void find_by(std::uint64_t owner, candidate const& c);
  enum class ending : std::uint8_t { at_once, with_lease };
  void drop(std::map<std::uint64_t, candidate>::iterator c, ending how);
  void give_back(std::uint64_t owner, ending how);
  void end_leases(base::time_point until);
  void stand(std::uint64_t owner, candidate& c);
  bool may_stand(candidate const& c) const { return !gives_way && c.pid.node.text() != silent_vm; }
  void lead_no_more();
  template <class Which>
  void stand_down(Which which, ending how);
  void stand_up();
};

// ---- the process

void election::shared::began() {
  if (wanted && !now) run_core();
}

void election::shared::hear_other(etf::term const& message) {
  auto const down = message->tuple<5>();
  if (!down || !(*down)[0].is_atom("DOWN") || !now) return;
  auto const ref = (*down)[1].as_reference();
  auto const found = ref ? now->by_monitor.find(*ref) : now->by_monitor.end();
  if (found == now->by_monitor.end()) return;
  // That its connection broke says nothing of the process.
  bool const cut_off = (*down)[4].is_atom("noconnection");
  drop(now->candidates.find(found->second), cut_off ? ending::with_lease : ending::at_once);
}

// ---- starting and stopping

// While its VM hangs, or the node drains, it does not stand.
raft::options election::shared::options_now() const {
  auto out = settings.core;
  if (gives_way || !silent_vm.empty()) out.priority = 0;
  return out;
}

// What is on the disk, or a new state, which is another voter than the one that may be in a configuration.
std::optional<election::wrong> election::shared::read_state(election_settings const& s) {
  state.reset();
  if (s.state_dir.empty()) return std::nullopt;
  if (!outside.read) return wrong{.key = "state_dir", .text = "files cannot be read here"};
  auto found = outside.read(s.state_dir);
  if (!found) return wrong{.key = "state_dir", .text = found.error()};
  state = raft::durable{.instance = outside.entropy()};
  if (!*found) return std::nullopt;
  auto read = raft::read_state(**found);
  if (read) {
    state = std::move(*read);
    return std::nullopt;
  }
  if (outside.set_aside) outside.set_aside(s.state_dir);
  node().tell(
      node::notice{.level = "error",
                   .text = fmt::format("the election's state in {} cannot be used: {}. It was set aside, and "
                                       "this node does not vote until the leader has taken it in again",
                                       s.state_dir, read.error()),
                   .event = "election_state"});
  return std::nullopt;
}

void election::shared::run_core() {
  raft::identity us{.node = std::string(node().name().text())};
  now = std::make_shared<run>(std::move(us), options_now(), node().random().next());
  running_changed.tell(true);
  for (auto const& peer : peers()) peer_came(peer);
  handle(raft::start{.state = std::exchange(state, std::nullopt)});
}

void election::shared::stop() {
  wanted = false;
  if (!now) return;
  handle(raft::stop{});
  auto const was = std::exchange(now, nullptr);
  was->end();
  was->requests.answer_all(raft::failure::stopped);
  for (auto const& [owner, c] : was->candidates) {
    if (running()) self().demonitor(c.ref);
    if (c.token == 0) continue;
    holdings.tell({.name = c.name, .pid = c.pid, .token = 0});
  }
  rearm();
  running_changed.tell(false);
}

// ---- the core

void election::shared::handle(raft::event const& e) {
  auto const r = now; // somebody who hears the news may stop it
  if (!r || !r->handle(e, node().now(), [this](auto const& one) { perform(one); })) return;
  hear_role();
  rearm();
}

// That it votes again is no news of the core's.
void election::shared::hear_role() {
  if (now->abstains.empty() || now->core.status(node().now()).role == raft::role::abstaining) return;
  now->abstains.clear();
  news.tell(raft::abstains{});
}

template <class Request>
void election::shared::request(Request r, done told) {
  if (!now) return told(raft::failure::stopped);
  r.id = ++last_request;
  now->requests.add(r.id, std::move(told));
  handle(std::move(r));
}

void election::shared::perform(raft::send const& e) { send_peer(e.node, e.bytes); }

void election::shared::perform(raft::persist const& e) {
  outside.write(settings.state_dir, raft::write_state(e.state),
                [all = weak_from_this(), this, of = std::weak_ptr(now), id = e.id,
                 began = node().now()](std::optional<std::string> problem) {
                  auto const us = all.lock();
                  if (!us || of.lock() != now || !now) return;
                  saves.add(node().now() - began);
                  if (problem)
                    handle(raft::save_failed{.id = id, .text = *problem});
                  else
                    handle(raft::saved{id});
                });
}

namespace {

// By which the lines of one election are found among others: its term, and who it is about.
std::vector<std::pair<std::string, std::string>> fields_of(raft::news const& n) {
  std::vector<std::pair<std::string, std::string>> out;
  auto const add = [&](char const* key, std::string value) { out.emplace_back(key, std::move(value)); };
  std::visit(base::overload{[&](raft::leader_elected const& e) {
                              add("what", "leader_elected");
                              add("peer", e.node);
                              add("term", std::to_string(e.term));
                              add("token", std::to_string(e.token));
                            },
                            [&](raft::leader_lost const& e) {
                              add("what", "leader_lost");
                              add("term", std::to_string(e.term));
                            },
                            [&](raft::configured const& e) {
                              add("what", "configured");
                              add("term", std::to_string(e.config.term));
                            },
                            [&](raft::name_won const& e) {
                              add("what", "name_won");
                              add("name", e.name);
                              add("token", std::to_string(e.token));
                            },
                            [&](raft::name_lost const& e) {
                              add("what", "name_lost");
                              add("name", e.name);
                            },
                            [&](raft::name_led const& e) {
                              add("what", "name_led");
                              add("name", e.name);
                              add("peer", e.node);
                            },
                            [&](raft::abstains const&) { add("what", "abstains"); },
                            [&](raft::foreign_cluster const& e) {
                              add("what", "foreign_cluster");
                              add("peer", e.node);
                            },
                            [&](raft::distrusted const& e) {
                              add("what", "distrusted");
                              add("peer", e.node);
                            }},
             n);
  return out;
}

} // namespace

void election::shared::perform(raft::tell const& e) {
  hear_news(e.news);
  if (!now) return;
  bool const bad = std::holds_alternative<raft::abstains>(e.news) ||
                   std::holds_alternative<raft::foreign_cluster>(e.news) ||
                   std::holds_alternative<raft::distrusted>(e.news);
  bool const quiet = std::holds_alternative<raft::name_led>(e.news);
  node().tell(node::notice{.level = bad     ? "warning"
                                    : quiet ? "debug"
                                            : "info",
                           .text = raft::describe(e.news),
                           .event = "election",
                           .fields = fields_of(e.news)});
  news.tell(e.news);
}

void election::shared::hear_news(raft::news const& n) {
  if (auto const* const a = std::get_if<raft::abstains>(&n)) now->abstains = a->text;
  if (auto const* const led = std::get_if<raft::name_led>(&n)) {
    if (led->node.empty())
      now->led.erase(led->name);
    else
      now->led.insert_or_assign(led->name, raft::core::holder{.node = led->node, .token = led->token});
  }
  if (auto const* const won = std::get_if<raft::name_won>(&n)) set_token(won->owner, won->token);
  if (auto const* const lost = std::get_if<raft::name_lost>(&n)) set_token(lost->owner, 0);
}

void election::shared::set_token(std::uint64_t owner, std::uint64_t token) {
  auto const found = now->candidates.find(owner);
  if (found == now->candidates.end() || std::exchange(found->second.token, token) == token) return;
  holding const change{.name = found->second.name, .pid = found->second.pid, .token = token};
  holdings.tell(change);
}

// ---- candidates

std::map<std::uint64_t, election::shared::candidate>::iterator election::shared::find(std::string const& name,
                                                                                      etf::pid const& who) {
  auto const found = now->by_name.find({name, who});
  return found == now->by_name.end() ? now->candidates.end() : now->candidates.find(found->second);
}

void election::shared::find_by(std::uint64_t owner, candidate const& c) {
  now->by_name.insert_or_assign({c.name, c.pid}, owner);
  now->by_monitor.insert_or_assign(c.ref, owner);
}

void election::shared::stand(std::uint64_t owner, candidate& c) {
  if (std::exchange(c.standing, true)) return;
  handle(raft::campaign{.owner = owner, .name = c.name});
}

void election::shared::lead_no_more() {
  handle(raft::configure{options_now()});
  request(raft::transfer{}, [](raft::result const&) {});
}

template <class Which>
void election::shared::stand_down(Which which, ending how) {
  std::vector<std::uint64_t> down;
  for (auto& [owner, c] : now->candidates)
    if (which(c) && std::exchange(c.standing, false)) down.push_back(owner);
  for (auto const owner : down) {
    if (!now) return; // somebody who heard of the one before has stopped the service
    give_back(owner, how);
  }
}

void election::shared::give_back(std::uint64_t owner, ending how) {
  auto const left =
      how == ending::with_lease ? now->core.name_lease_left(owner, node().now()) : base::duration();
  set_token(owner, 0);
  if (!now) return;
  if (left <= base::duration()) return handle(raft::withdraw{owner});
  now->leases.emplace(node().now() + left, owner);
  rearm();
}

void election::shared::end_leases(base::time_point until) {
  while (now && !now->leases.empty() && now->leases.begin()->first <= until) {
    auto const owner = now->leases.begin()->second;
    now->leases.erase(now->leases.begin());
    handle(raft::withdraw{owner});
  }
}

// All who may. A withdrawn candidate stands again as another: an owner is never used twice.
void election::shared::stand_up() {
  handle(raft::configure{options_now()});
  std::vector<std::uint64_t> again;
  for (auto const& [owner, c] : now->candidates)
    if (!c.standing && may_stand(c)) again.push_back(owner);
  for (auto const owner : again) {
    auto moved = now->candidates.extract(owner);
    moved.key() = ++last_owner;
    auto const at = now->candidates.insert(std::move(moved)).position;
    find_by(at->first, at->second);
    stand(at->first, at->second);
  }
}

void election::shared::drop(std::map<std::uint64_t, candidate>::iterator c, ending how) {
  auto const owner = c->first;
  if (running()) self().demonitor(c->second.ref);
  now->by_name.erase({c->second.name, c->second.pid});
  now->by_monitor.erase(c->second.ref);
  give_back(owner, how);
  if (now) now->candidates.erase(owner);
}

// ---- the facade

election::election(node::core& node) : all_(std::make_shared<shared>(node)) {}
void election::set_outside(election_outside outside) { all_->outside = std::move(outside); }
void election::set_defaults(election_settings s) { all_->defaults = std::move(s); }
election_settings const& election::defaults() const { return all_->defaults; }

void election::prepare(election_settings const& s, std::function<void()> then) const {
  bool const reads = !s.state_dir.empty() && !(all_->now && s.state_dir == all_->settings.state_dir);
  if (reads && all_->outside.prepare) return all_->outside.prepare(s.state_dir, std::move(then));
  then();
}

std::optional<election::wrong> election::start(election_settings s) {
  auto& a = *all_;
  if (auto found = raft::find_wrong(s.core)) return found;
  if (a.now && s.state_dir == a.settings.state_dir) {
    a.settings = std::move(s);
    a.handle(raft::configure{a.options_now()});
    return std::nullopt;
  }
  if (auto found = a.read_state(s)) return found;
  std::vector<std::pair<std::string, etf::pid>> stood;
  if (a.now)
    for (auto const& [owner, c] : a.now->candidates) stood.emplace_back(c.name, c.pid);
  a.stop();
  a.settings = std::move(s);
  a.wanted = true;
  a.need_peers();
  if (a.node().creation() != 0) a.run_core(); // else when the node runs
  // It is another voter, and has the same processes.
  for (auto const& [name, who] : stood) campaign(name, who);
  return std::nullopt;
}

void election::stop() { all_->stop(); }
bool election::started() const { return all_->now != nullptr; }

raft::status election::status() const {
  return all_->now ? all_->now->core.status(all_->node().now()) : raft::status();
}
std::string election::why_abstaining() const {
  auto const now = status();
  if (!all_->now || now.role != raft::role::abstaining) return {};
  if (now.saving < raft::limits{}.slow_save) return all_->now->abstains;
  return fmt::format("its state has been on its way to the disk for {} s",
                     std::chrono::floor<std::chrono::seconds>(now.saving).count());
}
base::duration election::lease_left() const {
  return all_->now ? all_->now->core.lease_left(all_->node().now()) : base::duration();
}
base::duration election::name_lease() const { return all_->settings.core.name_lease; }

void election::elect(done told) { all_->request(raft::elect{}, std::move(told)); }
void election::transfer(std::string to, done told) {
  all_->request(raft::transfer{.to = std::move(to)}, std::move(told));
}
void election::add_voter(std::string node, done told) {
  all_->request(raft::add_voter{.node = std::move(node)}, std::move(told));
}
void election::remove_voter(std::string node, done told) {
  all_->request(raft::remove_voter{.node = std::move(node)}, std::move(told));
}
void election::check_token(std::uint64_t token, done told) {
  all_->request(raft::check_token{.token = token}, std::move(told));
}
void election::raise(std::uint64_t token, done told) {
  all_->request(raft::raise{.token = token}, std::move(told));
}

election::campaigning election::campaign(std::string const& name, etf::pid const& who) {
  auto& a = *all_;
  if (!a.now) return campaigning::not_started;
  if (name.empty() || name.size() > a.limits.name_bytes_max) return campaigning::bad_name;
  if (a.find(name, who) != a.now->candidates.end()) return campaigning::ok;
  if (a.now->candidates.size() >= a.limits.campaigns_max) return campaigning::too_many;
  auto const owner = ++a.last_owner;
  auto& c = a.now->candidates[owner];
  c = {.name = name, .pid = who, .ref = a.self().monitor(who)};
  a.find_by(owner, c);
  if (a.may_stand(c)) a.stand(owner, c);
  return campaigning::ok;
}

bool election::withdraw(std::string const& name, etf::pid const& who) {
  if (!all_->now) return false;
  auto const found = all_->find(name, who);
  if (found == all_->now->candidates.end()) return false;
  all_->drop(found, shared::ending::at_once);
  return true;
}

std::optional<election::hold> election::holds(std::string const& name, etf::pid const& who) const {
  auto& a = *all_;
  if (!a.now) return std::nullopt;
  auto const found = a.find(name, who);
  if (found == a.now->candidates.end() || found->second.token == 0) return std::nullopt;
  auto const left = a.now->core.name_lease_left(found->first, a.node().now());
  if (left <= base::duration()) return std::nullopt;
  return hold{.token = found->second.token, .lease_left = left};
}

std::optional<raft::core::holder> election::leader_of(std::string const& name) const {
  return all_->now ? all_->now->core.leader_of(name) : std::nullopt;
}

std::vector<election::holding> election::held() const {
  std::vector<holding> out;
  if (all_->now)
    for (auto const& [owner, c] : all_->now->candidates)
      if (c.token != 0) out.push_back({.name = c.name, .pid = c.pid, .token = c.token});
  return out;
}

std::vector<std::pair<std::string, raft::core::holder>> election::led() const {
  if (!all_->now) return {};
  return {all_->now->led.begin(), all_->now->led.end()};
}

base::histogram const& election::saves() const { return all_->saves; }

void election::observe(std::function<void(raft::news const&)> told) { all_->news.add(std::move(told)); }
void election::observe_held(std::function<void(holding const&)> told) { all_->holdings.add(std::move(told)); }
void election::observe_running(std::function<void(bool on)> told) {
  all_->running_changed.add(std::move(told));
}

void election::observe_asked_back(std::function<void(holding const&)> told) {
  all_->asked_back.add(std::move(told));
}

void election::give_way() {
  auto& a = *all_;
  if (std::exchange(a.gives_way, true) || !a.now) return;
  a.lead_no_more();
  a.stand_down([](auto const& c) { return c.token == 0; }, shared::ending::at_once);
  for (auto const& one : held()) a.asked_back.tell(one);
}

std::vector<std::string> election::unheld_names() const {
  if (!all_->now) return {};
  std::set<std::string> names;
  for (auto const& [owner, c] : all_->now->candidates)
    if (c.token == 0 && !all_->now->led.contains(c.name)) names.insert(c.name);
  return {names.begin(), names.end()};
}

void election::take_back() {
  if (all_->now) all_->stand_down([](auto const&) { return true; }, shared::ending::with_lease);
}

void election::stay() {
  if (std::exchange(all_->gives_way, false) && all_->now) all_->stand_up();
}

void election::app_silent(std::string const& vm) {
  auto& a = *all_;
  a.silent_vm = vm;
  if (!a.now) return;
  a.lead_no_more();
  a.stand_down([&](auto const& c) { return c.pid.node.text() == vm; }, shared::ending::at_once);
}

void election::app_ended() {
  auto& a = *all_;
  if (!a.now) return;
  std::vector<std::uint64_t> gone;
  for (auto const& [owner, c] : a.now->candidates)
    if (c.pid.node != a.node().name()) gone.push_back(owner);
  for (auto const owner : gone) {
    if (!a.now) return;
    if (auto const c = a.now->candidates.find(owner); c != a.now->candidates.end())
      a.drop(c, shared::ending::at_once);
  }
  a.end_leases(base::time_point::max());
}

void election::app_heard(std::string const&) {
  auto& a = *all_;
  if (!std::exchange(a.silent_vm, std::string()).empty() && a.now) a.stand_up();
}

void election::suspected_dead(std::string const& node) {
  if (all_->now) all_->later([all = all_.get(), node] { all->handle(raft::suspected_dead{node}); });
}
void election::seen(std::function<std::vector<std::string>()> nodes) {
  if (!all_->now || std::exchange(all_->looks, true)) return;
  all_->later([all = all_.get(), nodes = std::move(nodes)] {
    all->looks = false;
    all->handle(raft::seen{.nodes = nodes()});
  });
}

} // namespace remora::hosts
