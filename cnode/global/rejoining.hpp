// Two native nodes can forget each other and join again (protocol.md 7.7) without closing their connection. They do so when
// only one knows the other, or when each has its own holder of a name.
//
//   {rejoin, 1, From}
//
// The message goes to a name that only native nodes have.
#pragma once

#include "global/state.hpp"

#include <functional>

namespace remora::global {

class rejoining {
public:
  explicit rejoining(state& s) : s_(s) {}
  std::function<void(etf::atom const&, bool is_ours)> anew; // Forgets the node, and opens a session.

  void begin(etf::atom const& node);
  bool heard(etf::view message);

private:
  state& s_;
};

} // namespace remora::global
