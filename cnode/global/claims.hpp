// The node of a process is the authority on that process's names. Its *claims* are the rows of its own table for its own
// processes, with two exceptions, because a join can change that table but decides nothing about it:
//
//  - A row that a write has removed or replaced is *released*, and is no claim if a join brings it back.
//  - A row that a join has removed or replaced is still a claim.
//
// Every remora node lists its claims, and erl/src/gateway/remora_claims.erl does so for a VM:
//
//   remora_claims:list(Holder, all | [Name], #{Holder => Digest}, [Node])
//     -> {Digest, [Node that it knows], vm | native | passive, same | [{Name, Pid, Method, held | replaced | dropped}]}
//
// The digest is opaque, and the list is `same` if the caller has given the current one.
#pragma once

#include "base/lapsing_map.hpp"
#include "global/names.hpp"

#include <cstdint>
#include <optional>
#include <vector>

namespace remora::global {

class state;

inline constexpr std::string_view claims_module = "remora_claims";

enum class standing : std::uint8_t {
  held,     // The holder's table has the row.
  replaced, // A join has given the name to a rival that could be reached, so the policy has been applied.
  dropped,  // The row is gone, or the node that applied the policy may not have reached the holder.
};

struct claim {
  entry row;
  standing how;
};

enum class holder_kind : std::uint8_t {
  vm,
  native,
  passive, // It has no companion that would settle a conflict.
};

struct listing {
  std::uint64_t digest = 0;
  std::vector<etf::atom> knows{}; // Its writes reach these, of the nodes that it was asked about.
  holder_kind kind = holder_kind::passive;
  std::optional<std::vector<claim>> claims{}; // There is no list if the digest was current.
};

std::optional<listing> read_listing(etf::view answer, etf::atom const& holder);
// Answers remora_claims:list/4, or gives nothing for arguments of another shape. For another holder than this node, the
// rows are the claims: a VM that takes no part in `global` leaves the answer to its companion.
std::optional<etf::term> list_claims(state const& s, etf::view arguments);

// The exceptions of this node.
class own_claims {
public:
  explicit own_claims(std::size_t released_max);

  void release(entry const& row, base::time_point now);
  void renew(entry const& row, base::time_point now); // A write has registered it.
  bool is_released(etf::view name, etf::pid const& pid) const;

  names_table displaced;
  bool has_missed_a_node = false; // A node of a join was not reached while rows were displaced.

private:
  base::lapsing_map<std::uint64_t, bool> released_; // By the digest of the row.
};

} // namespace remora::global
