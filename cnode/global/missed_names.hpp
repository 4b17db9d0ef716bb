// Finds names that this node lacks, before the registrar grants them a second time.
//
// A node drops the names of a member that it loses. If a third node introduces the two again, they exchange no names, and
// `register` would replace the holder on every member without a conflict. So, while a cluster recovers from a loss, the
// registrar reads the wanted names from each member's table, under the lock. A member counts only for its own processes,
// because its copy of the others may be stale. Native nodes have no such table, and answer with an error.
#pragma once

#include "global/calls.hpp"

#include <vector>

namespace remora::global {

class missed_names {
public:
  static constexpr std::string_view server = rpc_server;
  // The round goes on after this time, because `rpc:block_call` can occupy the server of a healthy member.
  static constexpr auto answer_time = std::chrono::milliseconds(500);
  // A request takes no further name once it has this size.
  static constexpr std::size_t request_bytes = 64U << 10U;

  explicit missed_names(state& s) : s_(s) {}

  void member_lost() { has_lost_member_ = true; }
  void unsettled();
  bool are_possible() const { return s_.now() < possible_until_; }

  etf::term request(std::vector<etf::term> const& names) const;
  void restore(etf::atom const& member, etf::view reply);

private:
  state& s_;
  bool has_lost_member_ = false;
  base::time_point possible_until_{};
};

} // namespace remora::global
