#include "sim/election.hpp"

#include "base/node_name.hpp"
#include "raft/quorum.hpp"
#include "sim/election_world.hpp"
#include "sim/lease_server.hpp"

#include <fmt/format.h>

#include <algorithm>
#include <array>
#include <map>
#include <set>

namespace remora::sim {

using namespace std::chrono_literals;

namespace {

class churn_run {
public:
  explicit churn_run(settings const& s) : world_(s, true), api_(world_) {
    static constexpr std::array<std::size_t, 6> sizes = {1, 2, 3, 4, 5, 7};
    size_ = s.nodes.value_or(sizes.at(world_.below(sizes.size())));
    by_lease_ = world_.mutated("blind_writes") || world_.mutated("trusted_clear") ||
                (s.mutant.empty() && world_.chance(35));
    options_.heartbeat = 40ms;
    options_.timeout_min = 200ms;
    options_.timeout_max = 400ms;
    options_.name_lease = 800ms;
    if (by_lease_) {
      options_.kubernetes_lease = "shop/app";
      options_.kubernetes_lease_duration = 3s;
    } else {
      options_.cluster_size = static_cast<std::uint32_t>(size_);
    }
    if (world_.chance(30)) world_.limits.version_max = 15;
  }

  outcome run() {
    world_.after_step = [this](host& h) { check(h); };
    world_.on_effect = [this](host& h, raft::effect const& e) { see(h, e); };
    world_.on_reply = [](host&, raft::request_id, raft::result const&) {};
    world_.calm();
    for (std::size_t i = 0; i < size_; ++i) start_pod();
    expect_whole("start");
    api_.back_up();
    deploy();
    by_lease_ ? disturb_lease() : restart_in_bare_majority();
    if (by_lease_) edit_lease_behind_holder();
    deploy_new_cookie();
    replace_all();
    storm();
    heal();
    return world_.result();
  }

private:
  using host = election_world::host;
  static constexpr auto name = "billing";

  // What a pod meets when it dials another that it is cut off from.
  enum class barrier : std::uint8_t { silence, refusal, companion_port };

  // ---- Pods

  std::vector<host*> running() {
    std::vector<host*> out;
    for (auto& h : world_.hosts())
      if (h->up()) out.push_back(h.get());
    return out;
  }

  void start_pod() {
    auto const rate = 1 + raft::drift_max * (static_cast<double>(world_.below(2'001)) / 1'000 - 1);
    auto& h = world_.add(options_, true, rate);
    auto const vm = h.name;
    h.name = world_.chance(70) ? base::default_companion_of(vm) : "own_" + vm;
    vms_[&h] = vm;
    start(h);
  }

  void start_pod_behind(barrier what, std::vector<host*> const& others) {
    start_pod();
    auto* const pod = world_.hosts().back().get();
    for (auto* const other : others) {
      world_.cut(*other, *pod, true);
      barriers_[{pod, other}] = barriers_[{other, pod}] = what;
    }
  }

  void start(host& h) {
    h.disk.reset();
    world_.start(h);
    campaign(h);
  }

  void campaign(host& h) {
    h.candidates[++last_owner_] = {name};
    world_.feed(h, raft::campaign{last_owner_, name});
  }

  void resign(host& h) {
    for (auto const& [owner, c] : std::exchange(h.candidates, {})) {
      if (holder_ == owner) believes_until_ = {};
      world_.feed(h, raft::withdraw{owner});
    }
  }

  void kill(host& h) { world_.crash(h, election_world::fate::lost, world_.chance(50)); }

  void stop_gracefully(host& h) {
    world_.resume(h);
    resign(h);
    auto leaving = h.o;
    leaving.leaving = !world_.mutated("abrupt_stop");
    leaving.priority = 0;
    world_.feed(h, raft::configure{leaving});
    auto const until = world_.now() + 2 * options_.timeout_max;
    while (!world_.failed() && world_.now() < until && h.core->status(world_.local(h)).is_needed) pass(2ms);
    world_.feed(h, raft::stop{});
    pass(20ms); // Its last messages are still sent.
    world_.crash(h, election_world::fate::lost, true);
  }

  // ---- Discovery and the roll call

  // Discovery lists the VM of every pod that runs, as the API server would.
  void survey() {
    auto const all = running();
    for (auto* const h : all) {
      raft::seen seen{.nodes = {}, .unix_ms = 1'800'000'000'000, .lists_all = true};
      if (!world_.mutated("stopped_clock")) seen.unix_ms += world_.now().time_since_epoch() / 1ms;
      bool const source_fails = with_failing_source_.contains(h);
      if (source_fails && !world_.mutated("one_source_is_enough")) seen.unaccounted = "a source has failed";
      bool const is_partial = source_fails || world_.mutated("blind_discovery");
      for (auto* const other : all) {
        seen.nodes.push_back(other->name);
        if (other != h && (!is_partial || world_.reaches(*h, *other))) seen.listed.push_back(vms_.at(other));
      }
      if (!h->paused && h->core->status(world_.local(*h)).leader.empty()) world_.feed(*h, seen);
    }
  }

  void carry_out(host& from, raft::inquiry const& what) {
    auto const answer = find_answer(from, what);
    world_.after(world_.between(1ms, answer.text == "timeout" ? 2s : 10ms),
                 [this, &from, life = from.life, answer] {
                   if (from.life == life) world_.deliver(from, answer);
                 });
  }

  raft::inquiry_answer find_answer(host& from, raft::inquiry const& what) {
    using enum raft::inquiry_outcome;
    auto const all = running();
    auto const pod = std::ranges::find_if(all, [&](host* h) {
      return what.node == h->name || what.node == vms_.at(h) ||
             what.node == base::default_companion_of(vms_.at(h));
    });
    if (pod == all.end()) return {what.id, failed, "timeout"};
    auto& to = **pod;
    bool const reaches = world_.reaches(from, to);
    auto const found = barriers_.find({&from, &to});
    auto const meets = found != barriers_.end() ? found->second : barrier::silence;
    if (!reaches && meets == barrier::silence) return {what.id, failed, "timeout"};
    if (what.node != to.name && what.node != vms_.at(&to)) return {what.id, not_running};
    if (!reaches && is_epmd_empty_) return {what.id, not_running};
    if (!reaches && meets == barrier::refusal)
      return {what.id, world_.mutated("refusal_is_absence") ? in_no_cluster : failed, "bad_cookie"};
    if (what.about == raft::inquiry::topic::companion) return {what.id, has_companion, to.name};
    if (!reaches) return {what.id, world_.mutated("vm_is_enough") ? in_no_cluster : failed, "unreachable"};
    bool const is_new = to.core->status(world_.local(to)).role == raft::role::unconfigured;
    return {what.id, is_new ? in_no_cluster : in_cluster};
  }

  void pass(base::duration time) {
    for (auto const until = world_.now() + time; world_.now() < until && !world_.failed();) {
      if (world_.now() >= survey_at_) {
        survey();
        survey_at_ = world_.now() + 80ms;
      }
      world_.pass(std::min(until, survey_at_) - world_.now());
    }
  }

  // ---- What the cluster survives by itself

  void deploy() {
    bool const surges = world_.chance(50);
    for (auto* const old : running()) {
      if (world_.failed()) return;
      if (surges) {
        start_pod();
        pass(world_.between(200ms, 1s));
      }
      bool const is_killed = (by_lease_ || size_ >= 3) && world_.chance(30);
      is_killed ? kill(*old) : stop_gracefully(*old);
      // A stop that coincides with a new term waits for a lease, and few versions make many terms.
      bool const is_quick = !is_killed && world_.limits.version_max == raft::limits{}.version_max;
      if (is_quick && !running().empty()) expect("gap", 400ms, [&] { return unheld(); });
      if (!surges) start_pod();
      expect_whole("deploy");
    }
  }

  // The nodes that are stopped for maintenance take their votes with them, and then a voter's companion crashes.
  void restart_in_bare_majority() {
    if (world_.failed()) return;
    while (running().size() > raft::majority(size_)) {
      auto& h = *running().front();
      size_ == 3 && world_.chance(50) ? kill(h) : stop_gracefully(h);
      pass(500ms);
    }
    expect("maintenance", 10s, [&] { return leading() != nullptr ? "" : std::string("nobody leads"); });
    if (auto* const leader = leading()) {
      world_.crash(*leader, election_world::fate::lost, true);
      start(*leader);
    }
    pass(options_.name_lease);
    expect("restart", 3s, [&] { return unheld(); });
    while (running().size() < size_) start_pod();
    expect_whole("maintenance");
  }

  void disturb_lease() {
    if (world_.failed()) return;
    auto const token = token_;
    pass(world_.between(0ms, 400ms));
    api_.is_down = true;
    pass(options_.kubernetes_lease_duration * 2 / 3);
    api_.is_down = false;
    pass(2s);
    if (token_ != token) world_.complain("outage", "the name moved in an outage of the renew deadline");
    if (auto* const leader = leading()) kill(*leader);
    start_pod();
    expect("labels", 6s, [&] {
      if (world_.chance(10)) api_.add_label();
      return leading() != nullptr ? "" : std::string("edits keep a dead holder's Lease alive");
    });
    expect_whole("labels");
  }

  // The holder cannot notice the edit, and the new pod has never seen the holder.
  void edit_lease_behind_holder() {
    if (world_.failed()) return;
    api_.unreachable_from = leading();
    pass(20ms);
    world_.chance(50) ? api_.remove() : api_.shorten();
    start_pod_behind(barrier::silence, running());
    pass(2 * options_.kubernetes_lease_duration);
    api_.unreachable_from = nullptr;
    stop_gracefully(*running().back());
    expect_whole("edited Lease");
  }

  // Old and new pods refuse each other, so the name can move only when the last old pod has stopped.
  void deploy_new_cookie() {
    auto old = running();
    while (!old.empty() && !world_.failed()) {
      start_pod_behind(barrier::refusal, old);
      pass(world_.between(100ms, 2s));
      if (world_.chance(30)) restart_epmd();
      stop_gracefully(*old.back());
      old.pop_back();
    }
    expect_whole("new cookie");
  }

  // Connections stay, and each node registers again within 2 s.
  void restart_epmd() {
    is_epmd_empty_ = true;
    pass(world_.mutated("slow_registration") ? 10s : 2s);
    is_epmd_empty_ = false;
    pass(1s);
  }

  void replace_all() {
    if (world_.failed()) return;
    for (auto* const h : running()) kill(*h);
    api_.restore();
    for (std::size_t i = 0; i < size_; ++i) start_pod();
    expect_whole("replacement");
  }

  // ---- Faults of any kind and number

  void storm() {
    static constexpr std::array<base::duration, 4> gaps = {5ms, 100ms, 600ms, 3s};
    for (auto acts = 10 + world_.below(25); acts > 0 && !world_.failed(); --acts) {
      act();
      pass(world_.between(0ms, gaps.at(world_.below(gaps.size()))));
    }
  }

  void act() {
    auto const all = running();
    if (all.empty()) return start_pod();
    auto& h = world_.chance(40) && leading() != nullptr ? *leading() : *all.at(world_.below(all.size()));
    switch (world_.below(13)) {
    case 0: return kill(h);
    case 1: return stop_gracefully(h);
    case 2: // The companion restarts beside its VM, and may stop again at once.
      world_.crash(h, election_world::fate::lost, true);
      start(h);
      pass(world_.between(0ms, 150ms));
      if (world_.chance(40)) stop_gracefully(h);
      return;
    case 3: return h.paused ? world_.resume(h) : world_.pause(h);
    case 4: return isolate(h);
    case 5: return replace_behind(static_cast<barrier>(world_.below(3)), all);
    case 6:
      if (auto* const other = all.at(world_.below(all.size())); other != &h)
        world_.cut(h, *other, world_.chance(50));
      return;
    case 7:
      if (world_.chance(30)) return api_.clear_holder();
      api_.is_down = !api_.is_down;
      return;
    case 8:
      if (h.paused) return;
      resign(h);
      return campaign(h);
    case 9:
    case 10: return reconnect_all();
    default:
      if (all.size() < size_ + 2) start_pod();
    }
  }

  void replace_behind(barrier what, std::vector<host*> const& old) {
    bool const source_fails = world_.chance(30);
    for (auto n = size_; n > 0 && running().size() < size_ + 3; --n) {
      start_pod_behind(what, old);
      if (source_fails) with_failing_source_.insert(world_.hosts().back().get());
    }
  }

  void isolate(host& h) {
    bool const noticed = world_.chance(50);
    for (auto* const other : running())
      if (other != &h) world_.cut(h, *other, noticed);
  }

  void reconnect_all() {
    barriers_.clear();
    with_failing_source_.clear();
    for (auto* const a : running()) {
      world_.resume(*a);
      for (auto* const b : running())
        if (a->index < b->index) world_.heal(*a, *b);
    }
  }

  void heal() {
    if (world_.failed()) return;
    world_.note("the storm is over");
    api_.is_down = false;
    reconnect_all();
    while (running().size() < size_) start_pod();
    pass(6s);
    if (!world_.failed() && leading() == nullptr && !by_lease_ && !world_.mutated("no_recovery")) {
      auto const all = running();
      for (auto* const h : all)
        if (h->core->why_no_leader().empty()) world_.complain("explained", h->name + " gives no reason");
      world_.feed(*all.at(world_.below(all.size())), raft::recover{1});
    }
    expect_whole("progress");
  }

  // ---- What is checked

  host* leading() {
    for (auto* const h : running())
      if (h->core->lease_left(world_.local(*h)) > 0ns) return h;
    return nullptr;
  }

  std::string unheld() const { return believes_until_ > world_.now() ? "" : "nobody holds the name"; }

  std::string lacking() {
    auto* const leader = leading();
    if (leader == nullptr) return "nobody leads";
    auto const all = running();
    auto const config = leader->core->status(world_.local(*leader)).config;
    std::size_t voters = 0;
    for (auto* const h : all) {
      if (h->core->status(world_.local(*h)).leader != leader->name)
        return h->name + " does not know who leads";
      if (raft::is_voter(config, h->name, h->disk->instance)) ++voters;
    }
    auto const wanted = by_lease_ ? 1 : (std::min<std::size_t>(all.size(), 5) - 1) | 1U;
    if (voters != wanted || config.voters.size() != wanted)
      return fmt::format("{} of {} voters run, and {} are wanted", voters, config.voters.size(), wanted);
    auto const holds = [&](host* h) { return h->core->name_lease_left(holder_, world_.local(*h)) > 0ns; };
    return std::ranges::any_of(all, holds) ? "" : "nobody holds the name";
  }

  void expect(std::string const& checker, base::duration within, auto const& problem) {
    for (auto const until = world_.now() + within; !world_.failed() && !problem().empty(); pass(10ms))
      if (world_.now() >= until) return world_.complain(checker, problem());
  }

  // A new leader gives out no unknown name for a lease, so the next step waits for that too.
  void expect_whole(std::string const& checker) {
    expect(checker, 10s, [&] { return lacking(); });
    pass(options_.name_lease + 50ms);
  }

  void see(host& h, raft::effect const& e) {
    if (auto const* const request = std::get_if<raft::lease_request>(&e)) return api_.receive(h, *request);
    if (auto const* const inquiry = std::get_if<raft::inquiry>(&e)) return carry_out(h, *inquiry);
    auto const* const told = std::get_if<raft::tell>(&e);
    auto const* const won = told != nullptr ? std::get_if<raft::name_won>(&told->news) : nullptr;
    if (won != nullptr && h.candidates.contains(won->owner)) h.candidates.at(won->owner).token = won->token;
  }

  // A holder's process may run until the end of the lease that it was told, also when its node has crashed.
  void check(host& h) {
    if (!h.up()) return;
    if (h.core->lease_left(world_.local(h)) > 0ns)
      for (auto* const other : running())
        if (other != &h && other->core->lease_left(world_.local(*other)) > 0ns)
          world_.complain("lease", fmt::format("{} and {} both surely lead", h.name, other->name));
    for (auto const& [owner, c] : h.candidates) {
      auto const left = h.core->name_lease_left(owner, world_.local(h));
      if (left <= 0ns) continue;
      if (owner != holder_ && believes_until_ > world_.now())
        world_.complain("names", fmt::format("{} holds the name while its predecessor may run", h.name));
      if (c.token < token_ || (c.token == token_ && owner != holder_))
        world_.complain("name_token",
                        fmt::format("{} holds the name with {} after {}", h.name, c.token, token_));
      holder_ = owner;
      token_ = c.token;
      believes_until_ = world_.true_time(h, world_.local(h) + left);
    }
  }

  election_world world_;
  lease_server api_;
  raft::options options_;
  std::size_t size_ = 0;
  bool by_lease_ = false;
  bool is_epmd_empty_ = false;
  std::map<host*, std::string> vms_;
  std::map<std::pair<host*, host*>, barrier> barriers_; // Any other cut is silent.
  std::set<host*> with_failing_source_; // Their other source lists only the pods that they reach.
  base::time_point survey_at_{};
  std::uint64_t last_owner_ = 0;
  std::uint64_t holder_ = 0;
  std::uint64_t token_ = 0;
  base::time_point believes_until_{};
};

} // namespace

outcome run_churn(settings const& s) { return churn_run(s).run(); }

std::vector<core_mutant> const& churn_mutants() {
  static std::vector<core_mutant> const all = {
      {"blind_discovery", "lease"},      {"refusal_is_absence", "lease"}, {"vm_is_enough", "lease"},
      {"one_source_is_enough", "lease"}, {"trusted_clear", "lease"},      {"blind_writes", "lease"},
      {"stopped_clock", "name_token"},   {"abrupt_stop", "deploy"},       {"no_recovery", "progress"},
      {"slow_registration", "lease"}};
  return all;
}

} // namespace remora::sim
