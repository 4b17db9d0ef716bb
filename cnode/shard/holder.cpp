#include "shard/holder.hpp"

#include <fmt/format.h>

#include <algorithm>
#include <set>
#include <utility>

namespace remora::shard {

namespace {

constexpr auto silence_min = std::chrono::seconds(2);
// A campaign ends only by time, because a message that ended it could overtake its grant.
constexpr auto assignment_lifetime = std::chrono::seconds(1);

} // namespace

holder::holder(report first, std::uint64_t first_version)
    : last_(std::move(first)), version_(first_version) {}

bool holder::is_for(report const& r) const {
  return r.vm == last_.vm && r.creation == last_.creation && r.count == last_.count;
}

void holder::release_if(auto const& is_done, effects& out) {
  std::erase_if(shards_, [&](auto const& one) {
    if (!is_done(one.first, one.second)) return false;
    out.emplace_back(withdraw{shard_name(one.first)});
    return true;
  });
}

void holder::reported(report const& r, table const& rows, base::time_point now, effects& out) {
  prolong(now + std::max<base::duration>(r.lease, silence_min));
  if (r.entities != last_.entities && !census_at_) census_at_ = now + census_delay;
  last_ = r;
  is_awake_ = true;
  if (!r.hosts) withdraw_host(out);
  catch_up_.observe(r.replica, is_host_, now);
  has_names_ = has_names_of_owners(rows, r.vm, r.joins);
  tell_catching_up(out); // The leader has to know before this node is a host.
  if (r.hosts && !fitness_.is_resting() && !std::exchange(is_campaigning_, true))
    out.emplace_back(campaign{host_name()});
  std::set const stopping(r.stopping.begin(), r.stopping.end());
  release_if(
      [&](number shard, shard_state const& s) {
        return s.phase >= phase::closing && s.last_run_in < r.seen && r.seen <= version_ &&
               !stopping.contains(shard);
      },
      out);
}

void holder::assigned(wire::assignment const& a, base::time_point now, effects& out) {
  if (a.count != last_.count || !is_host_) return;
  for (auto const shard : a.take) {
    if (!shards_.contains(shard)) out.emplace_back(campaign{shard_name(shard)});
    shards_[shard].wanted_until = now + assignment_lifetime;
  }
  for (auto const& [shard, token] : a.give)
    if (auto const s = shards_.find(shard); s != shards_.end() && s->second.token == token)
      s->second.phase = std::max(s->second.phase, phase::closing);
}

// A shard that is won again after a loss stays lost, because its old processes may still run.
void holder::held(election_name const& name, std::uint64_t token, effects& out) {
  if (name.count != last_.count) return;
  if (name.vm == last_.vm) {
    is_host_ = is_campaigning_ && token != 0;
    catch_up_.restart();
    tell_catching_up(out);
    if (is_host_ && catch_up_.is_pending()) out.emplace_back(recheck_scopes{});
    if (starts().is_on_trial) census_at_ = base::time_point(); // The leader has to know before it rebalances.
  }
  auto const found = shards_.find(name.shard);
  if (!name.vm.empty() || found == shards_.end()) return;
  auto& s = found->second;
  if (s.phase != phase::wanted)
    s.phase = phase::lost;
  else if (token != 0)
    s = {phase::won, token};
}

void holder::campaign_failed(election_name const& name, effects& out) {
  if (!name.vm.empty()) return withdraw_host(out);
  release_if(
      [&](number shard, shard_state const& s) { return shard == name.shard && s.phase == phase::wanted; },
      out);
}

// The next report campaigns again. The election lets no candidate win while the node drains.
void holder::withdraw_host(effects& out) {
  is_host_ = false;
  catch_up_.restart();
  if (std::exchange(is_campaigning_, false)) out.emplace_back(withdraw{host_name()});
}

void holder::election_stopped(effects& out) {
  withdraw_host(out);
  for (auto& [shard, s] : shards_) s.phase = phase::lost;
}

void holder::release_all(effects& out) {
  withdraw_host(out);
  release_if([](number, shard_state const&) { return true; }, out);
  catch_up_ = {};
  has_names_ = true;
  tell_catching_up(out);
}

void holder::tell_catching_up(effects& out) {
  bool const is_pending = last_.hosts && (catch_up_.is_pending() || !has_names_);
  if (std::exchange(told_catching_up_, is_pending) != is_pending)
    out.emplace_back(send{{}, wire::write(wire::catching_up{last_.kind, is_pending})});
}

void holder::repeat_catching_up(std::string const& node, effects& out) const {
  if (told_catching_up_) out.emplace_back(send{node, wire::write(wire::catching_up{last_.kind, true})});
}

void holder::peer_came(std::string const& node, base::time_point now, effects& out) {
  repeat_catching_up(node, out);
  if (last_.entities != 0 || starts() != start_record{}) census_at_ = now + census_delay;
}

void holder::reconcile(table const& rows, obstacle const& in_the_way, base::time_point now, effects& out) {
  bool const was_resting = fitness_.is_resting();
  fitness_.judge(rows.hosts_besides(last_.vm), last_.entities, now);
  if (fitness_.is_resting()) withdraw_host(out);
  if (fitness_.is_resting() && !was_resting)
    out.emplace_back(
        notice{last_.kind,
               fmt::format(
                   "entities of {} fail to start on this node but not on others, so it gives up their shards",
                   last_.kind),
               true});
  advance_shards(rows, now, out);
  send_census(now, out);
  auto next = make_view(rows, in_the_way);
  if (next == view_) return;
  if (view_.problem.empty()) problem_since_ = now;
  view_ = std::move(next);
  ++version_;
  for (auto const& one : view_.run) shards_.at(one.shard).last_run_in = version_;
  if (!std::exchange(is_awake_, true)) out.emplace_back(wake{last_.kind});
}

void holder::send_census(base::time_point now, effects& out) {
  if (!census_at_ && starts() != told_starts_) census_at_ = now + census_delay;
  if (!census_at_ || now < *census_at_) return;
  census_at_.reset();
  told_starts_ = starts();
  out.emplace_back(send{{}, wire::write(wire::census{last_.kind, last_.entities})});
  out.emplace_back(send{{}, wire::write(wire::starts{last_.kind, told_starts_})});
}

// A shard runs only once the table shows it. The table is ordered, so it then also shows every older shard of another count.
void holder::advance_shards(table const& rows, base::time_point now, effects& out) {
  bool const may_run = is_host_ && rows.count() == last_.count;
  first_campaign_ends_.reset();
  for (auto& [shard, s] : shards_) {
    auto const* const owner = rows.owner(shard);
    if (!may_run || (s.phase == phase::wanted && now >= s.wanted_until))
      s.phase = std::max(s.phase, phase::closing);
    else if (s.phase == phase::won && owner != nullptr && owner->token == s.token && !rows.has_mixed_counts())
      s.phase = phase::running;
    if (s.phase == phase::wanted) first_campaign_ends_ = base::earliest(first_campaign_ends_, s.wanted_until);
  }
  release_if([](number, shard_state const& s) { return s.phase >= phase::closing && s.last_run_in == 0; },
             out);
}

view holder::make_view(table const& rows, obstacle const& in_the_way) const {
  view out;
  for (auto const& [shard, s] : shards_) {
    if (s.phase == phase::running) out.run.push_back({shard, s.token});
    if (s.phase == phase::closing) out.close.push_back({shard, s.token});
  }
  out.is_draining = !is_host_;
  out.has_successor = rows.has_host_besides(last_.vm);
  out.is_catching_up = told_catching_up_;
  out.is_refused = !rows.empty() && rows.count() != last_.count;
  if (out.is_refused) {
    out.problem =
        fmt::format("this node is configured for {} shards, but the cluster has {}; use the same number "
                    "everywhere, or stop all hosts to change it",
                    last_.count, rows.count());
    return out;
  }
  out.routes = rows.routes();
  // Without a leader the table keeps its owners, although their leases end.
  out.problem = in_the_way.text;
  out.lacks_leader = in_the_way.lacks_leader;
  if (!out.problem.empty() || out.routes.size() == last_.count) return out;
  if (rows.hosts().empty())
    out.problem =
        "no node hosts them; a new leader first waits for name_lease, and a node that drains hosts none";
  else
    out.problem =
        "the leader is still placing the shards; if that lasts, check the limits in `remora status`";
  return out;
}

answer holder::answer(report const& r) {
  is_awake_ = false;
  return {version_, r.lease, r.seen == version_ ? std::nullopt : std::optional(view_)};
}

std::optional<base::time_point> holder::next_deadline() const {
  auto const first =
      base::earliest(census_at_, base::earliest(first_campaign_ends_, fitness_.next_deadline()));
  return is_awaiting_vm() ? first : base::earliest(first, expires_);
}

std::vector<lease> holder::leased() const {
  std::vector<lease> all;
  for (auto const& [shard, s] : shards_)
    if (s.phase != phase::wanted && s.phase != phase::lost) all.push_back({shard_name(shard), s.token});
  return all;
}

void holder::complete(kind_status& status, base::time_point now) const {
  if (status.count == 0) status.unowned = status.count = last_.count;
  for (auto& host : status.hosts)
    if (host.vm == last_.vm) host.entities = last_.entities;
  status.cannot_start = fitness_.is_resting();
  for (auto const& one : view_.close) status.closing.push_back(one.shard);
  status.problem = view_.problem;
  status.lacks_leader = view_.lacks_leader;
  if (!view_.problem.empty()) status.problem_for = now - problem_since_;
}

} // namespace remora::shard
