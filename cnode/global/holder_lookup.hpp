// Asks the members whether their own processes have the names that a companion is about to grant.
//
// After a loss, the companion can miss a write for a VM that is still its member, because that VM's companion made it.
// `register` would then replace the holder without a conflict. The members are asked while they are locked.
//
// A node that only dials always asks, because it misses the writes of other such nodes. A member then answers for them too.
#pragma once

#include "global/names.hpp"
#include "global/queries.hpp"

#include <boost/unordered/unordered_flat_map.hpp>

#include <optional>
#include <set>
#include <vector>

namespace remora::global {

class holder_lookup {
public:
  static constexpr auto answer_time = std::chrono::milliseconds(500);

  explicit holder_lookup(state& s) : s_(s) {}

  void begin(std::vector<etf::atom> const& members, std::vector<etf::term> names);
  bool heard(etf::view message);
  void gone(etf::atom const& member);
  bool waiting() const { return !awaited_.empty(); }
  std::optional<etf::pid> holder_of(etf::view name) const;
  void forget(etf::view name); // A write of this round replaces the row.

private:
  bool may_be_unreachable(etf::atom const& node) const;

  state& s_;
  queries<etf::atom> asked_{s_, rpc_server};
  std::set<etf::atom> awaited_;
  std::vector<etf::term> names_;
  boost::unordered_flat_map<etf::term, etf::pid, term_hash, term_equal> holders_;
};

} // namespace remora::global
