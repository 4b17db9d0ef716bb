// Keeps a companion from writing a name until it knows every node that its VM knows.
//
// In OTP the writer is the holder's node, so a node that misses a write has lost the holder too, and drops its names. A
// companion can lose a node that its VM keeps. That node would keep a released name, and bring it back with its next join.
#pragma once

#include "global/state.hpp"

#include <functional>
#include <map>
#include <optional>

namespace remora::global {

class coverage {
public:
  explicit coverage(state& s) : s_(s) {}
  std::function<bool(etf::atom const&)> is_kept_apart;

  void member_lost() { is_complete_ = false; }
  // The VM whose members have to be asked for before a write, if there is one.
  std::optional<etf::atom> in_doubt() const;
  // Takes its answer to `get_known`, and returns a node that the write has to wait for.
  std::optional<etf::atom> awaited(etf::atom const& vm, etf::view members);

private:
  state& s_;
  bool is_complete_ = false;
  std::map<etf::atom, base::time_point> unconnected_since_;
};

} // namespace remora::global
