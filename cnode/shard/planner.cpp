#include "shard/planner.hpp"

#include "base/random.hpp"

#include <algorithm>
#include <tuple>
#include <utility>

namespace remora::shard {

namespace {

constexpr auto repeat_period = std::chrono::milliseconds(100);
constexpr auto joins_end_after =
    std::chrono::milliseconds(300); // Hosts that start together are planned together.
constexpr auto cold_start_max = std::chrono::seconds(3);
// A shard with a busy entity can take any time to move, and must not hold up the others.
constexpr auto move_is_delayed_after = std::chrono::seconds(3);
constexpr std::size_t trial_shards = 4;

std::uint64_t mix_text(std::uint64_t seed, std::string_view text) {
  for (char const c : text) seed = base::mixed(seed + static_cast<unsigned char>(c));
  return seed;
}

} // namespace

planner::planner(std::string kind, std::size_t expected_hosts, base::time_point table_is_whole_at)
    : kind_(std::move(kind)), expected_hosts_(expected_hosts), table_is_whole_at_(table_is_whole_at) {}

planner::assignments planner::plan(table const& rows, base::time_point now,
                                   std::optional<rollout::progress> deploy) {
  note_hosts(rows, now);
  new_hosts_.clear();
  if (deploy)
    for (auto const& [node, token] : rows.host_tokens())
      if (token >= deploy->first_new_token) new_hosts_.insert(node);
  deploy_ends_ = deploy ? deploy->ends : base::time_point();
  std::erase_if(moves_, [&](auto const& one) {
    auto const* const owner = staying_owner(rows, one.first);
    return !hosts_.contains(one.second.to) || (owner != nullptr && owner->token != one.second.from_token);
  });
  waits_until_.reset();
  if (!hosts_.empty() && (rows.has_had_owners() || has_waited(cold_start_time(), now)))
    choose_moves(rows, now);

  auto due = wanted(rows);
  auto const before = std::exchange(sent_, due);
  bool const repeats = !repeat_at_ || now >= *repeat_at_;
  if (!repeats)
    std::erase_if(due, [&](auto const& one) {
      return before.contains(one.first) && before.at(one.first) == one.second;
    });
  if (repeats) repeat_at_ = now + repeat_period;
  if (sent_.empty()) repeat_at_.reset();
  return due;
}

void planner::note_hosts(table const& rows, base::time_point now) {
  if (std::exchange(count_, rows.count()) != rows.count()) {
    moves_.clear();
    hosts_.clear();
  }
  auto const before = std::exchange(hosts_, rows.hosts());
  if (before.empty()) first_joined_ = now;
  if (!std::ranges::includes(before, hosts_)) last_joined_ = now;
}

// At a cold start, every host is a moment from catching up, and the first one must not get all shards.
bool planner::is_late(table const& rows, std::string const& host) {
  return rows.has_had_owners() && rows.is_catching_up(host);
}

bool planner::has_waited(base::time_point until, base::time_point now) {
  if (now < until) waits_until_ = base::earliest(waits_until_, until);
  return now >= until;
}

base::time_point planner::cold_start_time() const {
  if (expected_hosts_ == 0) return table_is_whole_at_;
  base::time_point at = first_joined_ + cold_start_max;
  if (hosts_.size() >= expected_hosts_) at = std::min<base::time_point>(at, last_joined_ + joins_end_after);
  return std::max(at, table_is_whole_at_);
}

// A holder that is no longer a host closes its shards unasked.
table::row const* planner::staying_owner(table const& rows, number shard) const {
  auto const* const owner = rows.owner(shard);
  return owner != nullptr && hosts_.contains(owner->node) ? owner : nullptr;
}

void planner::choose_moves(table const& rows, base::time_point now) {
  shares all;
  for (auto const& host : hosts_) all.try_emplace(host);
  std::vector<number> unplaced;
  for (number shard = 0; shard < count_; ++shard) {
    if (auto const moving = moves_.find(shard); moving != moves_.end())
      all[moving->second.to].push_back(shard);
    else if (auto const* const owner = staying_owner(rows, shard))
      all[owner->node].push_back(shard);
    else
      unplaced.push_back(shard);
  }
  for (auto const shard : unplaced) {
    auto& [node, share] = next_owner(rows, all);
    share.push_back(shard);
    moves_[shard] = {node};
  }
  bool const are_all_placed =
      std::ranges::all_of(moves_, [](auto const& one) { return one.second.from_token != 0; });
  if (are_all_placed && has_waited(last_joined_ + joins_end_after, now) && has_waited(deploy_ends_, now))
    rebalance(rows, all, now);
}

bool planner::is_full_for_trial(table const& rows, shares::value_type const& share) {
  return share.second.size() >= trial_shards && rows.is_on_trial(share.first);
}

// New hosts come first, up to twice an even share, and then the smallest share. The kind breaks ties, so that the odd shards of
// different kinds go to different hosts.
planner::shares::value_type& planner::next_owner(table const& rows, shares& all) const {
  auto const seed = mix_text(0, kind_);
  return *std::ranges::min_element(all, {}, [&](auto const& one) {
    auto const size = one.second.size();
    bool const is_preferred = new_hosts_.contains(one.first) && size * all.size() < std::size_t{2} * count_;
    return std::tuple(is_full_for_trial(rows, one), is_late(rows, one.first), !is_preferred, size,
                      mix_text(seed, one.first));
  });
}

// The shard with the greatest token has moved last, and so has the fewest entities and the coldest ones.
void planner::rebalance(table const& rows, shares& all, base::time_point now) {
  auto const is_active = [&](auto const& one) { return now < one.second.began + move_is_delayed_after; };
  while (std::cmp_less(std::ranges::count_if(moves_, is_active), moves_max)) {
    auto& [node, least] = next_owner(rows, all);
    auto& most = std::ranges::max_element(all, {}, [](auto const& one) { return one.second.size(); })->second;
    if (most.size() <= least.size() + 1 || is_late(rows, node)) return;
    auto const shard = std::ranges::max_element(
        most, {}, [&](number one) { return moves_.contains(one) ? 0 : rows.owner(one)->token; });
    if (moves_.contains(*shard)) return;
    moves_[*shard] = {node, rows.owner(*shard)->token, now};
    least.push_back(*shard);
    most.erase(shard);
  }
}

// The next owner campaigns while the shard is still held, so that the release grants it at once.
planner::assignments planner::wanted(table const& rows) const {
  assignments all;
  auto const of = [&](std::string const& node) -> wire::assignment& {
    return all.try_emplace(node, wire::assignment{kind_, count_}).first->second;
  };
  for (auto const& [shard, one] : moves_) {
    of(one.to).take.push_back(shard);
    if (auto const* const owner = staying_owner(rows, shard))
      of(owner->node).give.push_back({shard, owner->token});
  }
  return all;
}

} // namespace remora::shard
