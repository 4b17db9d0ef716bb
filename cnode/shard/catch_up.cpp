#include "shard/catch_up.hpp"

#include <algorithm>

namespace remora::shard {

namespace {

// A VM keeps its names while a restarted companion joins.
bool is_in_first_joins(joins const& now) {
  return now.vm == joins::stage::joining || (now.vm == joins::stage::apart && now.is_companion_joining);
}

} // namespace

bool has_names_of(std::string const& from_vm, joins const& now) {
  return !is_in_first_joins(now) && !now.waiting.contains(from_vm);
}

// A VM that has joined may have joined only other newcomers, or its side of a partition. Both ends of a join wait, and the
// names that count are those of the end that serves.
bool has_names_of_owners(table const& rows, std::string const& own_vm, joins const& now) {
  if (is_in_first_joins(now)) return false;
  if (now.waiting.empty()) return true;
  auto owners = rows.status().hosts;
  std::erase_if(owners, [](host_status const& host) { return host.shards == 0; });
  return std::ranges::count(owners, own_vm, &host_status::vm) > 0 ||
         std::ranges::all_of(owners, [&](host_status const& owner) {
           return rows.is_catching_up(owner.node) || has_names_of(owner.vm, now);
         });
}

void catch_up::restart() {
  caught_up_scopes_ = 0;
  whole_at_version_.reset();
  meet_by_.reset();
}

void catch_up::observe(replica const& copy, bool is_host, base::time_point now) {
  scopes_ = copy.scopes;
  if (!is_host || !is_pending()) {
    meet_by_.reset();
    return whole_at_version_.reset();
  }
  if (!meet_by_) meet_by_ = now + meeting_max;
  if (!copy.is_whole || (!copy.has_met_vms && now < *meet_by_)) return whole_at_version_.reset();
  if (!whole_at_version_) whole_at_version_ = copy.sent_version;
  if (copy.read_version.value_or(*whole_at_version_) >= *whole_at_version_) caught_up_scopes_ = scopes_;
}

} // namespace remora::shard
