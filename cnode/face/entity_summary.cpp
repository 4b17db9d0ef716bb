#include "face/entity_summary.hpp"

#include "face/entity_verdict.hpp"
#include "face/listing.hpp"
#include "face/reading.hpp"

#include <algorithm>
#include <numeric>
#include <set>

namespace remora::face {

namespace {

constexpr std::size_t keys_per_measure = 10;

using key_counts = std::array<std::uint64_t, key_measures.size()>;

void add_counts(etf::view row, key_counts& sums) {
  for (std::size_t i = 0; i < sums.size(); ++i)
    sums.at(i) += static_cast<std::uint64_t>(number_of(row, key_measures.at(i)));
}

void put_counts(key_counts const& counts, record& out) {
  for (std::size_t i = 0; i < counts.size(); ++i) out.add(key_measures.at(i), counts.at(i));
}

// Several nodes report one key if it has moved, or if its senders have dropped messages.
struct merged_key {
  etf::view key{};
  std::int64_t shard = 0;
  key_counts counts{};
  std::int64_t waiting_ms = 0;
  std::string_view trouble{};
  std::string last_exit{};
  std::int64_t last_exit_ms = 0;

  void add(etf::view row) {
    key = part_of(row, "key");
    shard = number_of(row, "shard");
    add_counts(row, counts);
    waiting_ms = std::max(waiting_ms, number_of(row, "waiting_ms"));
    if (trouble.empty() || number_of(row, "dropped_messages") == 0)
      if (auto const found = trouble_of_key(row); !found.empty()) trouble = found;
    auto exit = text_of(row, "last_exit");
    if (exit.empty() || (!last_exit.empty() && last_exit_ms < number_of(row, "last_exit_ms"))) return;
    last_exit = std::move(exit);
    last_exit_ms = number_of(row, "last_exit_ms");
  }
};

class kind_summary {
public:
  kind_summary(shard::kind_status const& kind, std::vector<shard::route> const& routes) : kind_(kind) {
    for (auto const& one : routes) owners_.emplace(one.shard, one.vm);
  }

  void add(std::string const& companion, etf::view part) {
    answered_.insert(companion);
    for (auto const shard : items_of(part, "closing")) closing_.insert(shard.integer().value_or(-1));
    for (auto const p : items_of(part, "problems")) {
      record out;
      for (auto const* const field : {"kind", "text", "todo"}) out.add(field, text_of(p, field));
      problems_.push_back(out.add("companion", companion).take());
    }
    auto const troubles = part_of(part, "troubles");
    add_counts(troubles, totals_);
    for (auto const row : items_of(troubles, "keys"))
      keys_[base::as_text(part_of(row, "key").bytes())].add(row);
  }

  etf::term take() const {
    std::vector<std::string> silent;
    for (auto const& host : kind_.hosts)
      if (!answered_.contains(host.node)) silent.push_back(host.node);
    std::vector<etf::term> keys;
    for (auto const* const key : worst_keys()) keys.push_back(key_record(*key));
    auto out = kind_record(kind_);
    put_counts(totals_, out);
    return out.add("keys", keys)
        .add("problems", problems_)
        .add("silent", silent)
        .add("placement", placement())
        .take();
  }

private:
  std::string owner_of(std::int64_t shard) const { return owners_.contains(shard) ? owners_.at(shard) : ""; }

  std::vector<etf::term> placement() const {
    std::vector<etf::term> out;
    for (shard::number shard = 0; shard < kind_.count; ++shard) {
      auto const state = etf::am(!owners_.contains(shard)   ? "unowned"
                                 : closing_.contains(shard) ? "moving"
                                                            : "running");
      out.push_back(record().add("node", owner_of(shard)).add("state", state).take());
    }
    return out;
  }

  // Keys that are in trouble now come before those that were.
  std::vector<merged_key const*> worst_keys() const {
    using ranking = std::multimap<std::pair<bool, std::uint64_t>, merged_key const*, std::greater<>>;
    std::set<merged_key const*> seen;
    ranking chosen;
    for (std::size_t i = 0; i < key_measures.size(); ++i) {
      ranking best;
      for (auto const& [bytes, key] : keys_) {
        if (key.counts.at(i) > 0) best.emplace(std::pair(!key.trouble.empty(), key.counts.at(i)), &key);
        if (best.size() > keys_per_measure) best.erase(std::prev(best.end()));
      }
      for (auto const& [rank, key] : best)
        if (seen.insert(key).second)
          chosen.emplace(std::pair(rank.first, std::reduce(key->counts.begin(), key->counts.end())), key);
    }
    std::vector<merged_key const*> out;
    for (auto const& [rank, key] : chosen) out.push_back(key);
    return out;
  }

  etf::term key_record(merged_key const& key) const {
    record out;
    out.add("key", show_name(key.key)).add("shard", key.shard).add("node", owner_of(key.shard));
    put_counts(key.counts, out.add("trouble", key.trouble).add("waiting_ms", key.waiting_ms));
    return out.add("last_exit", key.last_exit).add("last_exit_ms", key.last_exit_ms).take();
  }

  shard::kind_status const& kind_;
  std::map<std::int64_t, std::string> owners_;
  std::set<std::int64_t> closing_;
  std::set<std::string> answered_;
  std::vector<etf::term> problems_;
  key_counts totals_{};
  std::map<std::string_view, merged_key> keys_;
};

} // namespace

record kind_record(shard::kind_status const& kind) {
  std::vector<etf::term> hosts;
  hosts.reserve(kind.hosts.size());
  for (auto const& host : kind.hosts)
    hosts.push_back(record()
                        .add("node", host.vm)
                        .add("companion", host.node)
                        .add("shards", host.shards)
                        .add("entities", host.entities)
                        .take());
  record out;
  out.add("name", kind.kind).add("shards", kind.count).add("unowned", kind.unowned);
  out.add("moves", kind.moves).add("hosts", hosts);
  return out;
}

etf::term summarise_kind(shard::kind_status const& kind, std::vector<shard::route> const& routes,
                         std::map<std::string, etf::term> const& answers) {
  kind_summary summary(kind, routes);
  for (auto const& [companion, parts] : answers)
    for (auto const part : items_in(parts))
      if (text_of(part, "name") == kind.kind) summary.add(companion, part);
  return summary.take();
}

} // namespace remora::face
