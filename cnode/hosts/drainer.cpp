#include "hosts/drainer.hpp"

#include "hosts/host.hpp"
#include "shard/names.hpp"

#include <fmt/format.h>

#include <algorithm>
#include <set>
#include <utility>

namespace remora::hosts {

struct drainer::shared : host {
  static constexpr auto look_again = std::chrono::milliseconds(20);
  static constexpr auto spread_time = std::chrono::seconds(1); // until all members have heard of it
  static constexpr auto handoff_time =
      std::chrono::milliseconds(700); // For leadership, after the last lease.

  shared(node::core& node, hosts::membership m, hosts::election e)
      : host(node, {}, "remora_drainer:init/1"), membership(std::move(m)), election(std::move(e)) {}

  struct waiting {
    base::time_point until;
    done told;
  };
  hosts::membership membership;
  hosts::election election;
  std::shared_ptr<open_calls> calls = std::make_shared<open_calls>();
  bool draining = false;
  base::time_point began_at{};
  std::optional<base::time_point> takes_back_at{};
  std::optional<base::time_point> heard_at{}; // by all others that it drains: what they see then is no death
  std::vector<waiting> all{};
  base::time_point next{};

  void hear(etf::term const&) override {}
  std::optional<base::time_point> next_deadline() const override {
    return all.empty() ? std::nullopt : std::optional(next);
  }
  void tick() override;
  std::vector<std::string> left() const;
  void begin(base::duration within);
  void answer(std::vector<std::string> const& left, bool everybody);
};

std::vector<std::string> drainer::shared::left() const {
  std::vector<std::string> out;
  auto const s = election.status();
  if (s.role == raft::role::leader && (s.config.voters.size() > 1 || s.is_needed))
    out.emplace_back("it leads the cluster");
  else if (s.is_needed)
    out.emplace_back("no other node has taken over its vote, or the names that it has released");
  std::set<std::string> kinds;
  for (auto const& one : election.held()) {
    if (auto const shard = shard::parse_name(one.name); !shard)
      out.push_back(fmt::format("one of its processes holds the election {}", one.name));
    else if (kinds.insert(shard->kind).second)
      out.push_back(fmt::format("its entities of {} have not all stopped", shard->kind));
  }
  if (election.awaits_leases()) out.emplace_back("a process whose election was revoked may still be running");
  if (auto const count = calls->from_before(); count > 0)
    out.push_back(fmt::format("{} calls are in flight", count));
  return out;
}

void drainer::shared::begin(base::duration within) {
  if (std::exchange(draining, true)) return;
  node().tell(node::notice{
      .level = "notice", .text = "draining: handing off leadership and held names", .event = "draining"});
  began_at = node().now();
  takes_back_at = began_at + within / 2;
  bool const alone = !membership.started() || membership.count(swim::status::alive) < 2;
  heard_at = node().now() + (alone ? base::duration::zero() : spread_time);
  membership.set_draining(true);
  election.give_way(std::max(*takes_back_at, began_at + within - handoff_time));
}

void drainer::shared::tick() {
  auto const now = node().now();
  if (takes_back_at && now >= *takes_back_at) {
    takes_back_at.reset();
    election.take_back();
  }
  if (heard_at && now >= *heard_at) {
    heard_at.reset();
    calls->turn();
  }
  next = now + look_again;
  answer(left(), false);
}

void drainer::shared::answer(std::vector<std::string> const& left, bool everybody) {
  auto const now = node().now();
  bool const done = everybody || (left.empty() && !heard_at);
  auto const ends = [&](waiting const& w) { return done || w.until <= now; };
  auto const from = std::stable_partition(all.begin(), all.end(), [&](auto const& w) { return !ends(w); });
  std::vector<waiting> ended(std::make_move_iterator(from), std::make_move_iterator(all.end()));
  all.erase(from, all.end());
  for (auto const& one : ended) one.told(left);
}

void open_calls::turn() {
  before_.push_back(std::exchange(latest_, fresh()));
  std::erase_if(before_, [](token const& t) { return t.use_count() == 1; });
}

std::size_t open_calls::from_before() const {
  std::size_t out = 0;
  for (auto const& t : before_) out += static_cast<std::size_t>(t.use_count()) - 1;
  return out;
}

drainer::drainer(node::core& node, hosts::membership m, hosts::election e)
    : all_(std::make_shared<shared>(node, std::move(m), std::move(e))) {}

void drainer::begin(base::duration within, done told) {
  auto& a = *all_;
  if (a.all.size() >= waiting_max) return told({"too many callers are waiting for the drain"});
  a.need_process();
  a.begin(within);
  a.next = a.node().now();
  a.all.push_back({.until = a.node().now() + within, .told = std::move(told)});
  a.rearm();
}

void drainer::stay() {
  auto& a = *all_;
  if (!std::exchange(a.draining, false)) return;
  a.takes_back_at.reset();
  a.heard_at.reset();
  a.membership.set_draining(false);
  a.election.stay();
  a.node().tell(node::notice{.level = "notice", .text = "drain cancelled", .event = "draining"});
  a.answer({"the drain was cancelled"}, true);
}

bool drainer::draining() const { return all_->draining; }
std::optional<base::time_point> drainer::draining_since() const {
  return all_->draining ? std::optional(all_->began_at) : std::nullopt;
}
std::shared_ptr<open_calls> drainer::calls() const { return all_->calls; }

} // namespace remora::hosts
