// Passes the end of a registration on to the members that only a companion has.
//
// A VM that is cut off keeps its companion, and the companion stays with the others. What it registers then reaches nodes
// that the VM's own writes miss, and their next join would bring a released name back. So before the companion answers such a
// write, it asks the VM for its members, and sends `unregister` to the rest. It waits for none of them: their joins and writes
// need this node's lock, which the VM still holds, and the grant follows on the same connection.
#pragma once

#include "global/queries.hpp"

#include <vector>

namespace remora::global {

class recall {
public:
  explicit recall(state& s) : s_(s) {}

  // It is called before another node's write changes the row. An unregister has no successor.
  void before_write(etf::pid const& writer, etf::view name, etf::pid const* successor);
  void answer(etf::pid const& caller, reply r);
  bool heard(etf::view message);
  void vm_lost();

private:
  state& s_;
  queries<etf::atom> asked_{s_, server_name};
  calls calls_{s_, role::registrar};
  etf::pid writer_;
  std::vector<etf::term> names_;
  std::vector<reply> held_; // Both have at most round_requests_max items.
};

} // namespace remora::global
