#include "hosts/shards.hpp"

#include "hosts/core_host.hpp"
#include "hosts/peer_host.hpp"
#include "raft/quorum.hpp"
#include "shard/core.hpp"

#include <algorithm>
#include <map>
#include <utility>

namespace remora::hosts {

static_assert(shard::names_max == raft::limits{}.names_max);

constexpr auto troubles_valid_for = std::chrono::seconds(5); // The VM repeats them each second.

struct shards::shared : peer_host {
  shared(node::core& node, hosts::election e, hosts::scopes s, hosts::discoverer d)
      : peer_host(node, "remora_shards", "remora_shard", "remora_shards:init/1"), election(std::move(e)),
        scopes(std::move(s)), discoverer(std::move(d)) {}

  hosts::election election;
  hosts::scopes scopes;
  hosts::discoverer discoverer;
  std::optional<hosts::names> names{};
  shard::joins vm_joins{};
  // The status of discovery grows with the cluster, so it is read only until this is set.
  bool has_discovered = false;
  std::function<std::uint64_t()> sent_version = [] { return std::uint64_t{0}; };
  std::optional<progress> vm_progress{};
  std::optional<core_host<shard::core, shard::effects>> run{};
  std::map<std::string, etf::pid> reporters{}; // The key is the kind.
  std::map<std::string, std::pair<base::time_point, etf::term>> troubles{};
  std::function<void(shard::answer const&)> answer_to{};

  void began() override { self().raw().sends_first = true; }
  bool wants_peers() const override { return true; }
  void peer_came(std::string const& peer) override { handle(shard::peer_up{peer}); }
  void peer_went(std::string const& peer, std::string const&) override { queue(shard::peer_down{peer}); }
  // An assignment must not overtake the news of the election that came before it.
  void peer_said(std::string peer, std::string bytes) override {
    queue(shard::message{std::move(peer), std::move(bytes)});
  }
  std::optional<base::time_point> next_deadline() const override { return run->core.next_deadline(); }
  void tick() override {
    handle(shard::tick{});
    auto const is_unused = [this](auto const& one) { return !run->core.is_used(one.first); };
    std::erase_if(reporters, is_unused);
    std::erase_if(troubles, is_unused);
  }

  // The process looks for the next deadline after each batch of events, so a caller from outside has to rearm it.
  void handle(shard::event const& e) {
    run->handle(e, node().now(), [this](auto const& one) { perform(one); });
  }
  // The election reports from the middle of its own steps, where it must not be entered again.
  void queue(shard::event e) {
    later([this, e = std::move(e)] { handle(e); });
  }

  void perform(shard::campaign const& e) {
    if (election.campaign(e.name, self().pid()) != election::campaigning::ok)
      queue(shard::campaign_failed{e.name});
  }
  void perform(shard::withdraw const& e) { election.withdraw(e.name, self().pid()); }
  void perform(shard::recheck_scopes const&) { scopes.recheck(); }
  void perform(shard::answer e) {
    e.patience =
        raft::has_default_name_lease(election.settings().core) ? raft::shard_loan : election.name_lease();
    std::exchange(answer_to, {})(e);
  }
  void perform(shard::send const& e) {
    for (auto const& peer : e.node.empty() ? peers() : std::vector{e.node}) send_peer(peer, e.bytes);
  }
  void perform(shard::notice const& e) {
    node().tell(node::notice{.level = e.is_warning ? "warning" : "info",
                             .text = e.text,
                             .event = "shards",
                             .fields = {{"name", e.kind}}});
  }
  void perform(shard::wake const& e) {
    if (auto const found = reporters.find(e.kind);
        found != reporters.end() && node().connected(found->second.node.text()))
      self().send(found->second, etf::make(etf::am("remora_shards_changed")), false);
  }

  void election_runs(bool on) {
    if (!on) return queue(shard::election_stopped{});
    start();
    queue(shard::leader_changed{});
  }

  void start() {
    if (!run) run.emplace(std::string(node().name().text()), node().random().next());
    need_peers();
  }

  void hear_news(raft::news const& n) {
    if (auto const* const led = std::get_if<raft::name_led>(&n);
        led != nullptr && shard::parse_name(led->name))
      queue(shard::name_led{led->name, led->node, led->token});
    if (std::holds_alternative<raft::leader_lost>(n)) queue(shard::leader_changed{});
    if (auto const* const leader = std::get_if<raft::leader_elected>(&n)) {
      auto const nodes = std::max<std::size_t>(election.settings().core.cluster_size,
                                               election.status().config.voters.size());
      bool const awaits_nobody = election.settings().core.has_no_predecessor && nodes == 1;
      queue(awaits_nobody
                ? shard::leader_changed{.node = leader->node, .expected_hosts = 0}
                : shard::leader_changed{leader->node, nodes, raft::at_least(election.name_lease())});
    }
  }

  // Without a leader the table is out of date, and this node can vouch only for the shards that it still holds.
  bool has_leader() const { return !election.status().leader.empty(); }
  bool reaches(std::string const& peer) const {
    return node().name() == std::string_view(peer) || node().connected(peer);
  }

  bool is_own(election::holding const& h) const { return running() && h.pid == self().pid(); }

  shard::replica replica() const {
    shard::replica now{
        .scopes = scopes.count(), .is_whole = scopes.are_whole(), .sent_version = sent_version()};
    if (!vm_progress) return now;
    now.read_version = vm_progress->read_version;
    now.has_met_vms = !vm_progress->connected || scopes.are_all_vms_among(*vm_progress->connected);
    return now;
  }

  bool is_in_first_round() {
    if (has_discovered || !discoverer.configured()) return false;
    has_discovered = discoverer.has_tried_all();
    return !has_discovered && discoverer.status().now == discovery::status::state::running;
  }

  shard::joins joins() {
    auto now = vm_joins;
    now.is_companion_joining = (names && !names->joined()) || is_in_first_round();
    return now;
  }

  base::duration lease_of(std::string const& kind) const {
    std::optional<base::duration> least;
    for (auto const& [name, token] : run->core.leased(kind)) {
      auto const hold = election.holds(name, self().pid());
      if (!hold || hold->token != token) return {};
      least = std::min(least.value_or(hold->lease_left), hold->lease_left);
    }
    return least.value_or(base::duration());
  }
};

shards::shards(node::core& node, hosts::election election, hosts::scopes scopes, hosts::discoverer discoverer)
    : all_(std::make_shared<shared>(node, election, std::move(scopes), std::move(discoverer))) {
  std::weak_ptr const weak(all_);
  election.observe_running([weak](bool on) {
    if (auto const us = weak.lock()) us->election_runs(on);
  });
  election.observe_alone([weak](bool is_alone) {
    if (auto const us = weak.lock()) us->queue(shard::alone_changed{is_alone, us->election.name_lease()});
  });
  election.observe([weak](raft::news const& n) {
    if (auto const us = weak.lock()) us->hear_news(n);
  });
  election.observe_held([weak](hosts::election::holding const& h) {
    if (auto const us = weak.lock(); us && us->is_own(h)) us->queue(shard::name_held{h.name, h.token});
  });
  election.observe_asked_back([weak](hosts::election::holding const& h) {
    if (auto const us = weak.lock(); us && us->is_own(h)) us->queue(shard::asked_back{h.name});
  });
}

void shards::set_names(hosts::names names) { all_->names = std::move(names); }
void shards::set_sent_version(std::function<std::uint64_t()> current) {
  all_->sent_version = std::move(current);
}
void shards::report_progress(progress now) { all_->vm_progress = std::move(now); }

void shards::report_joins(shard::joins::stage stage, std::set<std::string> waiting) {
  all_->vm_joins = {stage, std::move(waiting)};
}

bool shards::has_caught_up(std::string const& from_vm) {
  return shard::has_names_of(from_vm, all_->joins()) && all_->scopes.are_whole();
}

void shards::report(shard::report r, etf::pid const& from, std::function<void(shard::answer const&)> told) {
  all_->start();
  all_->later([&us = *all_, r = std::move(r), from, told = std::move(told)]() mutable {
    r.lease = us.lease_of(r.kind);
    r.replica = us.replica();
    r.joins = us.joins();
    us.answer_to = std::move(told);
    us.handle(r);
    if (us.run->core.is_used(r.kind)) us.reporters.insert_or_assign(r.kind, from);
  });
}

void shards::report(shard::losses_reported losses) {
  if (all_->running()) all_->queue(std::move(losses));
}

void shards::report_starts(shard::starts_reported starts) {
  if (all_->running()) all_->queue(std::move(starts));
}

void shards::report_troubles(std::string const& kind, etf::term troubles) {
  if (all_->reporters.contains(kind)) all_->troubles[kind] = {all_->node().now(), std::move(troubles)};
}

void shards::app_ended() {
  if (!all_->running()) return;
  all_->handle(shard::vm_ended{});
  all_->rearm();
}

std::vector<shard::kind_status> shards::status() const {
  if (!all_ || !all_->run) return {};
  auto kinds = all_->run->core.status(all_->node().now());
  if (all_->has_leader()) return kinds;
  for (auto& kind : kinds) {
    auto const own = routes(kind.kind).size();
    kind.unowned = kind.count - std::min<std::size_t>(own, kind.count);
    std::erase_if(kind.hosts, [&](auto const& host) { return !all_->reaches(host.node); });
    for (auto& host : kind.hosts) {
      host.shards = all_->node().name() == std::string_view(host.node) ? own : 0;
      if (host.shards == 0) host.entities = 0;
    }
  }
  return kinds;
}

std::vector<shard::route> shards::routes(std::string const& kind) const {
  if (!all_ || !all_->run) return {};
  auto all = all_->run->core.routes(kind);
  if (all_->has_leader()) return all;
  std::set<std::uint64_t> held;
  for (auto const& one : all_->election.held()) held.insert(one.token);
  std::erase_if(all, [&](auto const& route) { return !held.contains(route.token); });
  return all;
}

etf::term shards::troubles(std::string const& kind) const {
  if (!all_ || !all_->troubles.contains(kind)) return {};
  auto const& [at, report] = all_->troubles.at(kind);
  return all_->node().now() - at < troubles_valid_for ? report : etf::term();
}

} // namespace remora::hosts
