// Decides what the claims on one name (claims.hpp) mean for the tables of this node and its VM. A *claimant* is a process
// of either, and only its own companion acts against it.
//
//   claims                                     result
//   none                                       the row goes
//   one                                        it becomes the row
//   several, and one holder's table has its    that becomes the row, and a claimant here has lost
//   several that their holders' tables have    one of the holders runs the policy, as a join would
//   several that no table has                  the smallest node takes its row back, and then the case above applies
//
// Another node's claim becomes a row here only once that node's own table has it.
#pragma once

#include "global/claims.hpp"

#include <functional>
#include <vector>

namespace remora::global {

struct witnessed : claim {
  holder_kind kind;
};

struct name_verdict {
  enum class row : std::uint8_t { keep, remove_unless_claimed, set };
  row change = row::keep;
  witnessed const* winner = nullptr; // For `set`.
  std::vector<witnessed const*> losers{};
  // This side has to run the policy between these two.
  witnessed const* ours = nullptr;
  witnessed const* theirs = nullptr;
};

// The result points into `claims`.
name_verdict judge(std::vector<witnessed> const& claims,
                   std::function<bool(etf::atom const&)> const& is_local);

// What the node that resolved the conflict may have failed to do to the loser. A kill can be repeated and a notice cannot,
// so a notice follows only a sign that the first one was lost.
verdict penalty(claim const& loser, claim const& winner);

} // namespace remora::global
