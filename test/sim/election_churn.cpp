#include "sim/election.hpp"

#include "raft/quorum.hpp"
#include "sim/election_world.hpp"

#include <fmt/format.h>

#include <algorithm>
#include <array>

namespace remora::sim {

using namespace std::chrono_literals;

namespace {

// The API server's side of one Lease. Requests and answers are delayed, and lost during an outage.
class lease_server {
public:
  explicit lease_server(election_world& world) : world_(world) {}

  bool is_down = false;

  void receive(election_world::host& from, raft::lease_request const& request) {
    world_.after(delay(), [this, &from, life = from.life, request] {
      if (is_down && world_.chance(90)) return;
      auto const answer = serve(request);
      if (is_down) return;
      world_.after(delay(), [this, &from, life, answer] {
        if (from.life == life) world_.deliver(from, answer);
      });
    });
  }

private:
  base::duration delay() { return world_.between(1ms, is_down ? 2s : 10ms); }

  raft::lease_answer serve(raft::lease_request const& r) {
    using raft::lease_outcome;
    if (!stored_ && r.verb != raft::lease_verb::create) return {r.id, lease_outcome::missing};
    if (r.verb == raft::lease_verb::get) return {r.id, lease_outcome::found, *stored_};
    if (stored_ && stored_->version != r.record.version && !world_.mutated("blind_writes"))
      return {r.id, lease_outcome::conflict};
    stored_ = r.record;
    stored_->version = std::to_string(++version_);
    return {r.id, lease_outcome::found, *stored_};
  }

  election_world& world_;
  std::optional<raft::lease_record> stored_;
  std::uint64_t version_ = 0;
};

class churn_run {
public:
  explicit churn_run(settings const& s) : world_(s, true), api_(world_) {
    static constexpr std::array<std::size_t, 6> sizes = {1, 2, 3, 4, 5, 7};
    size_ = s.nodes.value_or(sizes.at(world_.below(sizes.size())));
    by_lease_ = world_.mutated("blind_writes") || (s.mutant.empty() && world_.chance(35));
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
    deploy();
    replace_all();
    storm();
    heal();
    return world_.result();
  }

private:
  using host = election_world::host;
  static constexpr auto name = "billing";

  // ---- Pods

  std::vector<host*> running() {
    std::vector<host*> out;
    for (auto& h : world_.hosts())
      if (h->up()) out.push_back(h.get());
    return out;
  }

  void start_pod() {
    auto const rate = 1 + raft::drift_max * (static_cast<double>(world_.below(2'001)) / 1'000 - 1);
    start(world_.add(options_, true, rate));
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

  // Discovery lists every pod that runs, as the API server would.
  void survey() {
    auto const all = running();
    for (auto* const h : all) {
      raft::seen seen{.nodes = {}, .unix_ms = 1'800'000'000'000};
      if (!world_.mutated("stopped_clock")) seen.unix_ms += world_.now().time_since_epoch() / 1ms;
      for (auto* const other : all) {
        seen.nodes.push_back(other->name);
        if (other != h && !world_.reaches(*h, *other) && !world_.mutated("blind_discovery"))
          seen.unaccounted = other->name + " cannot be reached";
      }
      if (!h->paused && h->core->status(world_.local(*h)).leader.empty()) world_.feed(*h, seen);
    }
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

  void replace_all() {
    if (world_.failed()) return;
    for (auto* const h : running()) kill(*h);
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
    case 5: // A pod is replaced behind a partition.
      for (auto n = size_; n > 0 && running().size() < size_ + 3; --n) {
        start_pod();
        for (auto* const old : all) world_.cut(*old, *world_.hosts().back(), true);
      }
      return;
    case 6:
      if (auto* const other = all.at(world_.below(all.size())); other != &h)
        world_.cut(h, *other, world_.chance(50));
      return;
    case 7: api_.is_down = !api_.is_down; return;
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

  void isolate(host& h) {
    bool const noticed = world_.chance(50);
    for (auto* const other : running())
      if (other != &h) world_.cut(h, *other, noticed);
  }

  void reconnect_all() {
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
  base::time_point survey_at_{};
  std::uint64_t last_owner_ = 0;
  std::uint64_t holder_ = 0;
  std::uint64_t token_ = 0;
  base::time_point believes_until_{};
};

} // namespace

outcome run_churn(settings const& s) { return churn_run(s).run(); }

std::vector<election_mutant> const& churn_mutants() {
  static std::vector<election_mutant> const all = {{"blind_discovery", "lease"},
                                                   {"blind_writes", "lease"},
                                                   {"stopped_clock", "name_token"},
                                                   {"abrupt_stop", "deploy"},
                                                   {"no_recovery", "progress"}};
  return all;
}

} // namespace remora::sim
