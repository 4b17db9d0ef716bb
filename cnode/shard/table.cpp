#include "shard/table.hpp"

#include <algorithm>

namespace remora::shard {

void table::update(election_name const& name, row const& holder) {
  auto const store = [&](auto& rows, auto const& key) {
    if (holder.node.empty())
      rows.erase(key);
    else
      rows.insert_or_assign(key, holder);
  };
  if (name.vm.empty()) return store(owners_, std::pair(name.count, name.shard));
  store(hosts_, std::pair(name.count, name.vm));
  if (!holder.node.empty()) nodes_[holder.node].vm = name.vm;
}

void table::set_entities(std::string const& node, std::uint64_t entities) {
  if (auto const known = nodes_.find(node); known != nodes_.end()) known->second.entities = entities;
}

void table::set_starts(std::string const& node, start_record const& record) {
  auto const known = nodes_.find(node);
  if (known == nodes_.end()) return;
  auto const before = std::exchange(known->second.starts, record);
  if (before && record.starts > before->starts) starts_ += record.starts - before->starts;
}

void table::set_catching_up(std::string const& node, bool is_pending) {
  if (is_pending)
    catching_up_.insert(node);
  else
    catching_up_.erase(node);
}

void table::settle() {
  if (auto const count = choose_count(); std::exchange(count_, count) != count) last_owners_.clear();
  std::set<std::string_view> named;
  for (auto const& [key, host] : hosts_) named.insert(host.node);
  for (auto const& [key, holder] : owners_) {
    named.insert(holder.node);
    if (key.first != count_) continue;
    auto const last = std::exchange(last_owners_[key.second], holder.node);
    if (!last.empty() && last != holder.node) ++moves_;
  }
  std::erase_if(nodes_, [&](auto const& known) { return !named.contains(known.first); });
}

number table::choose_count() const {
  auto const of_oldest = [](auto const& rows) {
    return std::ranges::min_element(rows, {}, [](auto const& one) { return one.second.token; })->first.first;
  };
  if (!owners_.empty()) return of_oldest(owners_);
  if (has_had_owners() && !hosts().empty()) return count_;
  return hosts_.empty() ? number{0} : of_oldest(hosts_);
}

bool table::has_mixed_counts() const {
  return !owners_.empty() && owners_.begin()->first.first != owners_.rbegin()->first.first;
}

std::set<std::string> table::hosts() const {
  std::set<std::string> nodes;
  for (auto const& [node, token] : host_tokens()) nodes.insert(node);
  return nodes;
}

std::map<std::string, std::uint64_t> table::host_tokens() const {
  std::map<std::string, std::uint64_t> tokens;
  for (auto const& [key, host] : hosts_)
    if (key.first == count_) tokens.emplace(host.node, host.token);
  return tokens;
}

table::other_hosts table::hosts_besides(std::string const& vm) const {
  other_hosts out{.starts = starts_};
  for (auto const& [key, host] : hosts_) {
    if (key.first != count_ || key.second == vm) continue;
    ++out.count;
    auto const& known = nodes_.at(host.node);
    if (known.starts && known.starts->is_failing) continue;
    ++out.working;
    out.working_entities += known.entities;
  }
  return out;
}

bool table::is_on_trial(std::string const& node) const {
  auto const known = nodes_.find(node);
  return known != nodes_.end() && known->second.starts.value_or(start_record{}).is_on_trial;
}

table::row const* table::owner(number shard) const {
  auto const found = owners_.find({count_, shard});
  return found == owners_.end() ? nullptr : &found->second;
}

std::vector<route> table::routes() const {
  std::vector<route> all;
  for (auto const& [key, holder] : owners_)
    if (auto const known = nodes_.find(holder.node); key.first == count_ && known != nodes_.end())
      all.push_back({key.second, known->second.vm, holder.token});
  return all;
}

kind_status table::status() const {
  kind_status out{.kind = {}, .count = count_, .unowned = count_, .moves = moves_};
  std::map<std::string, std::size_t> shards;
  for (auto const& node : hosts()) shards[node] = 0;
  for (auto const& [key, holder] : owners_)
    if (key.first == count_) ++shards[holder.node];
  for (auto const& [node, held] : shards) {
    auto const found = nodes_.find(node);
    auto const known = found == nodes_.end() ? known_node{} : found->second;
    out.hosts.push_back({node, known.vm, held, known.entities});
    out.unowned -= held;
  }
  return out;
}

} // namespace remora::shard
