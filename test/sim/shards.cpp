#include "sim/shards.hpp"

#include "raft/quorum.hpp"
#include "shard/core.hpp"
#include "sim/election_world.hpp"
#include "sim/lease_server.hpp"

#include <fmt/format.h>

#include <algorithm>
#include <deque>
#include <set>

namespace remora::sim {

namespace {

using namespace std::chrono_literals;

struct running_shard {
  std::uint64_t token = 0;
  base::time_point until{};
  std::uint64_t run = 0; // It is new for each start.
  std::optional<base::time_point> ends{};
};

struct model_vm {
  std::uint32_t creation = 1;
  shard::number count = 0;
  bool hosts = true;
  bool is_paused = false;
  std::uint64_t seen = 0;
  shard::view view{};
  std::map<shard::number, running_shard> shards{};
  std::optional<base::time_point> reported_at{}; // It is set while a report is in flight.
};

struct shard_node {
  election_world::host* host = nullptr;
  std::optional<shard::core> core{};
  std::deque<shard::event> mailbox{};
  std::optional<base::time_point> wakes{};
  std::map<std::string, std::uint64_t> candidates{};
  std::map<std::string, std::uint64_t> tokens{};
  model_vm vm{};
};

class shard_cluster {
public:
  explicit shard_cluster(settings const& s)
      : world_(s, true), api_(world_), by_lease_(world_.chance(33)), nodes_(3 + world_.below(4)),
        count_(static_cast<shard::number>(1 + world_.below(40))) {
    auto options = by_lease_ ? raft::options{.kubernetes_lease = "shop/app"}
                             : raft::options{.voters = {"a@h", "b@h", "c@h"}};
    if (world_.mutated("short_lease")) options.name_lease = 2'500ms;
    for (auto& n : nodes_) {
      n.host = &world_.add(options, true, 0.992 + static_cast<double>(world_.below(17)) / 1'000);
      n.vm.count = count_;
      world_.slow_down(*n.host, 0ms);
    }
    world_.on_reply = [](auto&, auto, auto const&) {};
    world_.on_effect = [this](auto& host, raft::effect const& e) {
      if (auto const* const request = std::get_if<raft::lease_request>(&e)) api_.receive(host, *request);
      if (auto const* const told = std::get_if<raft::tell>(&e))
        std::visit([&](auto const& news) { hear(nodes_[host.index], news); }, told->news);
    };
  }

  outcome run() {
    nodes_.back().vm.hosts = false;
    for (auto& n : nodes_) {
      start_companion(n);
      world_.after(world_.between(0ms, 250ms), [this, &n] { poll(n); });
    }
    if (by_lease_) world_.pass(15s);
    expect_starts("the cold start", count_);
    nodes_.back().vm.hosts = true;
    expect_starts("a join", count_ / nodes_.size());
    for (auto& n : nodes_) world_.feed(*n.host, raft::transfer{1, {}});
    expect_starts("a change of leader", 0);
    cut_off_all();
    stall_all();
    if (!by_lease_) break_link();
    crash_leader();
    is_storm_ = true;
    for (int i = 0; i < 30; ++i) {
      disturb(nodes_[world_.below(nodes_.size())]);
      world_.pass(world_.between(0ms, world_.chance(50) ? 50ms : 3s));
    }
    for (auto& n : nodes_) repair(n);
    world_.calm();
    world_.pass(by_lease_ ? 45s : 15s);
    if (running().size() != count_) world_.complain("balance", "shards have no owner after the storm");
    world_.pass(45s); // The storm may have looked like a rolling deploy.
    check_rest();
    return world_.result();
  }

private:
  // ---- faults

  void cut_all_links() {
    for (auto& a : nodes_)
      for (auto& b : nodes_)
        if (&a < &b) world_.cut(*a.host, *b.host, world_.chance(50));
  }

  void cut_off_all() {
    auto const before = running();
    cut_all_links();
    world_.pass(3s);
    expect_no_stops("a cut of all links", before);
  }

  void stall_all() {
    auto const before = running();
    for (auto& n : nodes_) {
      world_.pause(*n.host);
      n.vm.is_paused = true;
    }
    world_.pass(3s);
    expect_no_stops("a stall of all nodes", before);
  }

  // OTP's `global` closes the good connections now and then, and an end of the broken link may win the next election.
  void break_link() {
    auto const before = running();
    auto const first = world_.below(nodes_.size() - 1);
    auto const broken = std::pair(&nodes_[first], &nodes_[first + 1]);
    for (int i = 0; i < 3; ++i) {
      cut_all_links();
      world_.pass(world_.between(0ms, 1'500ms));
      for (auto& a : nodes_)
        for (auto& b : nodes_)
          if (&a < &b && std::pair(&a, &b) != broken) world_.heal(*a.host, *b.host);
      world_.pass(6s);
    }
    expect_no_stops("a broken link", before);
  }

  void crash_leader() {
    auto const leader = std::ranges::find_if(nodes_, [&](auto const& n) {
      return n.host->core->status(world_.local(*n.host)).role == raft::role::leader;
    });
    if (leader == nodes_.end()) return world_.complain("steady", "there is no leader");
    world_.crash(*leader->host, election_world::fate::kept, world_.chance(50));
    leader->vm.shards.clear();
    auto const before = running();
    world_.pass(by_lease_ ? 25s : 10s);
    count_needless_stops("the leader's crash", before);
    if (running().size() != count_) world_.complain("balance", "the lost leader's shards have not moved");
  }

  void disturb(shard_node& n) {
    auto& other = *nodes_[world_.below(nodes_.size())].host;
    switch (world_.below(13)) {
    case 0: return world_.crash(*n.host, election_world::fate::kept, world_.chance(50));
    case 1: return world_.pause(*n.host);
    case 2: n.vm.is_paused = true; return;
    case 3: n.vm.hosts = !n.vm.hosts; return;
    case 4: return restart_vm(n, static_cast<shard::number>(count_ + world_.below(2)));
    case 5: return world_.deliver(*n.host, raft::transfer{++last_id_, {}});
    case 6: return &other == n.host ? void() : world_.cut(*n.host, other, world_.chance(50));
    case 7: api_.unreachable_from = n.host; return;
    default: return repair(n);
    }
  }

  void repair(shard_node& n) {
    if (!n.host->up()) start_companion(n);
    if (api_.unreachable_from == n.host) api_.unreachable_from = nullptr;
    world_.resume(*n.host);
    for (auto& other : nodes_) world_.heal(*n.host, *other.host);
    if (n.vm.count != count_) restart_vm(n, count_);
    n.vm.is_paused = false;
    n.vm.hosts = true;
    step(n);
  }

  void start_companion(shard_node& n) {
    n = {.host = n.host, .core = shard::core(n.host->name, ++last_id_), .vm = n.vm};
    n.vm.reported_at.reset();
    world_.start(*n.host);
    world_.feed(*n.host, raft::seen{});
  }

  // A sidecar does not learn that its VM has exited.
  void restart_vm(shard_node& n, shard::number count) {
    n.vm = {.creation = n.vm.creation + 1, .count = count};
    if (world_.chance(50)) post(n, shard::vm_ended{});
  }

  // ---- the adapter

  void hear(shard_node& n, raft::leader_elected const& e) {
    post(n, shard::leader_changed{e.node, 3, raft::at_least(n.host->o.name_lease)});
    if (world_.mutated("forgets_with_leader")) n.vm.shards.clear();
  }
  void hear(shard_node& n, raft::leader_lost const&) { post(n, shard::leader_changed{}); }
  void hear(shard_node& n, raft::name_led const& e) { post(n, shard::name_led{e.name, e.node, e.token}); }
  void hear(shard_node& n, raft::name_won const& e) {
    post(n, shard::name_held{e.name, n.tokens[e.name] = e.token});
  }
  void hear(shard_node& n, raft::name_lost const& e) {
    post(n, shard::name_held{e.name, n.tokens[e.name] = 0});
  }
  void hear(shard_node&, auto const&) {}

  void post(shard_node& n, shard::event e) {
    n.mailbox.push_back(std::move(e));
    world_.after(0ms, [this, &n] { step(n); });
  }

  void step(shard_node& n) {
    if (!n.host->up() || n.host->paused) return;
    for (; !n.mailbox.empty(); n.mailbox.pop_front()) handle(n, n.mailbox.front());
    handle(n, shard::tick{});
    auto const due = n.core->next_deadline();
    if (due && std::exchange(n.wakes, due) != due)
      world_.after(world_.true_time(*n.host, *due) - world_.now(), [this, &n] { step(n); });
  }

  void handle(shard_node& n, shard::event e) {
    if (auto* const r = std::get_if<shard::report>(&e)) {
      r->lease = lease_of(n);
      reporter_ = r->creation;
    }
    shard::effects out;
    n.core->handle(e, world_.local(*n.host), out);
    for (auto const& effect : out) std::visit([&](auto const& one) { perform(n, one); }, effect);
  }

  base::duration lease_of(shard_node& n) {
    auto const all = n.core->leased("k");
    auto least = all.empty() ? base::duration() : raft::loan_max(n.host->o, raft::shard_prefix);
    for (auto const& [name, token] : all) {
      if (n.tokens[name] != token) return {};
      least = std::min(least, n.host->core->name_lease_left(n.candidates.at(name), world_.local(*n.host)));
    }
    return least;
  }

  void perform(shard_node& n, shard::campaign const& e) {
    world_.feed(*n.host, raft::campaign{n.candidates[e.name] = ++last_id_, e.name});
  }
  void perform(shard_node& n, shard::withdraw const& e) {
    world_.feed(*n.host, raft::withdraw{n.candidates.at(e.name)});
  }
  void perform(shard_node&, shard::recheck_scopes const&) {}
  void perform(shard_node&, shard::notice const&) {}
  void perform(shard_node& n, shard::wake const&) {
    world_.after(world_.between(0ms, 2ms), [this, &n] { report(n); });
  }
  // In the storm, assignments are also lost, late and out of order.
  void perform(shard_node& n, shard::send const& e) {
    ++sent_;
    auto const* const to = world_.find(e.node);
    if (to == nullptr || !world_.reaches(*n.host, *to) || world_.mutated("loses_assignments")) return;
    if (is_storm_ && world_.chance(10)) return;
    world_.after(is_storm_ && world_.chance(5) ? world_.between(1ms, 1s) : 1ms,
                 [this, to, m = shard::message{n.host->name, e.bytes}] { post(nodes_[to->index], m); });
  }
  void perform(shard_node& n, shard::answer const& e) {
    world_.after(world_.between(0ms, 3ms), [this, &n, e, creation = reporter_, life = n.host->life] {
      if (n.vm.creation == creation && n.host->life == life) answered(n, e);
    });
  }

  // ---- the VM

  void poll(shard_node& n) {
    report(n);
    world_.after(250ms, [this, &n] { poll(n); });
  }

  void report(shard_node& n) {
    auto& vm = n.vm;
    if (vm.is_paused || vm.reported_at || !n.host->up()) return;
    std::erase_if(vm.shards, [&](auto const& one) { return !is_alive(one.second); });
    shard::report r{"k", vm.count, "vm_" + n.host->name, vm.creation, vm.hosts, vm.seen};
    for (auto const& [number, s] : vm.shards)
      if (s.ends && !world_.mutated("confirms_early")) r.stopping.push_back(number);
    if (world_.mutated("counts_anew")) r.entities = ++last_id_;
    vm.reported_at = world_.now();
    post(n, r);
  }

  void answered(shard_node& n, shard::answer const& a) {
    auto& vm = n.vm;
    auto const asked =
        world_.local(*n.host) - (world_.now() - *std::exchange(vm.reported_at, std::nullopt)) * 102 / 100;
    auto const until =
        world_.true_time(*n.host, asked + (world_.mutated("outlives_lease") ? 2 * a.lease : a.lease)) - 1ms;
    if (a.view) vm.view = *a.view;
    for (auto& [number, s] : vm.shards) {
      shard::grant const own{number, s.token};
      bool const runs = std::ranges::count(vm.view.run, own) > 0;
      if (is_alive(s) && (runs || std::ranges::count(vm.view.close, own) > 0))
        s.until = std::max(s.until, until);
      if (!runs && !s.ends)
        s.ends = world_.now() + world_.between(0ms, is_storm_ && world_.chance(10) ? 3s : 100ms);
    }
    for (auto const& one : vm.view.run)
      if (until > world_.now() &&
          vm.shards.try_emplace(one.shard, running_shard{one.token, until, ++last_id_}).second)
        check_start(n, one);
    if (!is_storm_ && vm.view.close.size() > shard::moves_max)
      world_.complain("steady", "too many shards move at once");
    if (std::exchange(vm.seen, a.version) != a.version) report(n);
  }

  bool is_alive(running_shard const& s) const {
    return world_.now() < std::min(s.until, s.ends.value_or(s.until));
  }

  // ---- the checks

  // With different counts, any two shards share some keys.
  void check_start(shard_node const& n, shard::grant g) {
    ++starts_;
    auto const owner = fmt::format("{} in life {}", n.host->name, n.vm.creation);
    world_.note(fmt::format("{} runs shard {} of {} with token {}", owner, g.shard, n.vm.count, g.token));
    for (auto const& other : nodes_)
      for (auto const& [number, s] : other.vm.shards)
        if (&other != &n && is_alive(s) && (number == g.shard || other.vm.count != n.vm.count))
          world_.complain("overlap",
                          fmt::format("{} starts shard {} beside {}", owner, g.shard, other.host->name));
    if (world_.mutated("one_token")) g.token = 1;
    for (auto const& [key, last] : last_starts_)
      if ((key.first != n.vm.count || key.second == g.shard) && g.token <= last.first &&
          std::pair(g.token, owner) != last)
        world_.complain("tokens", fmt::format("{} has {} after {}", owner, g.token, last.first));
    last_starts_[{n.vm.count, g.shard}] = {g.token, owner};
  }

  std::set<std::uint64_t> running() const {
    std::set<std::uint64_t> runs;
    for (auto const& n : nodes_)
      for (auto const& [number, s] : n.vm.shards)
        if (is_alive(s)) runs.insert(s.run);
    return runs;
  }

  void count_needless_stops(std::string_view after, std::set<std::uint64_t> stopped) {
    for (auto const run : running()) stopped.erase(run);
    if (!stopped.empty())
      world_.complain("stops", fmt::format("{} needless stops after {}", stopped.size(), after));
  }

  void expect_no_stops(std::string_view after, std::set<std::uint64_t> const& before) {
    for (auto& n : nodes_) repair(n);
    world_.pass(9s);
    count_needless_stops(after, before);
  }

  void expect_starts(std::string_view after, std::size_t expected) {
    starts_ = 0;
    world_.pass(12s);
    check_rest();
    if (starts_ != expected)
      world_.complain("steady", fmt::format("{} shards start after {}, not {}", starts_, after, expected));
  }

  void check_rest() {
    sent_ = 0;
    world_.pass(3s);
    std::vector<std::size_t> shares;
    std::size_t total = 0;
    for (auto const& n : nodes_) {
      if (n.vm.hosts) total += shares.emplace_back(n.vm.shards.size());
      if (n.vm.view.routes.size() != count_) world_.complain("balance", n.host->name + " lacks routes");
    }
    if (total != count_ || std::ranges::max(shares) > std::ranges::min(shares) + 1)
      world_.complain("balance", fmt::format("{} of {} shards run, up to {} on a host", total, count_,
                                             std::ranges::max(shares)));
    if (sent_ > 0) world_.complain("quiet", fmt::format("{} messages at rest", sent_));
  }

  election_world world_;
  lease_server api_;
  bool by_lease_;
  std::vector<shard_node> nodes_;
  shard::number count_;
  bool is_storm_ = false;
  std::uint64_t last_id_ = 1;
  std::uint32_t reporter_ = 0;
  std::size_t starts_ = 0;
  std::size_t sent_ = 0;
  std::map<std::pair<shard::number, shard::number>, std::pair<std::uint64_t, std::string>> last_starts_;
};

} // namespace

outcome run_shards(settings const& s) { return shard_cluster(s).run(); }

std::vector<core_mutant> const& shards_mutants() {
  static std::vector<core_mutant> const all{
      {"confirms_early", "overlap"},    {"outlives_lease", "overlap"},     {"one_token", "tokens"},
      {"loses_assignments", "balance"}, {"forgets_with_leader", "steady"}, {"counts_anew", "quiet"},
      {"short_lease", "stops"}};
  return all;
}

} // namespace remora::sim
