// Whether a host can start entities. One that cannot gives up its shards, but only on evidence that another host does better. So
// a bad key, or a database that is down for all, moves nothing.
//
//   fit ──► resting ──► on trial ──► fit
//              ▲───────────┘
//
// A host on trial gets only a few shards, so that it restarts few entities if it still fails.
#pragma once

#include "shard/table.hpp"

#include <optional>
#include <set>

namespace remora::shard {

class fitness {
public:
  void record(starts_reported const& e, base::time_point now);
  void judge(table::other_hosts const& others, std::uint64_t own_entities, base::time_point now);

  bool is_resting() const { return state_ == state::resting; }
  start_record summary() const { return {starts_, streak_.has_value(), state_ != state::fit}; }
  std::optional<base::time_point> next_deadline() const;

private:
  enum class state : std::uint8_t { fit, resting, on_trial };
  // These are the failures since the last start that succeeded.
  struct streak {
    base::time_point began{};
    base::time_point last{};
    std::set<std::uint64_t> keys{};
    std::optional<std::uint64_t>
        others_before{}; // The other hosts had so many starts when their news was current.
    std::optional<base::time_point> outdone_at{};
  };

  static bool is_outdone(streak const& failures, table::other_hosts const& others,
                         std::uint64_t own_entities);

  state state_ = state::fit;
  base::time_point state_ends_{};
  base::duration rest_{};
  std::uint64_t starts_ = 0;
  std::optional<streak> streak_;
};

} // namespace remora::shard
