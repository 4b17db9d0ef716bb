// If only one of two connected nodes knows the other, they reconnect. OTP's `global` does not see to that. An
// introduction (protocol.md 7.7) that meets a loss (7.9) can leave two nodes so: the other one was told to drop us
// before there was a connection, which then comes up; we know it, and our in_sync ends the session that it begins. On
// OTP that stays until the connection is lost once more: names of one node are missing at the other, and its locks do
// not hold there. Native nodes ask, once the trouble is over, where there is a sign of it: a session that was begun
// with a known node, or none with an unknown one.
//
//   A -> B   get_known (7.2)         B -> A   the nodes that B knows
//
// If the answer contradicts ours twice, the connection is closed on purpose (remove_connection), and opened again, so
// that both begin anew. Two native nodes
// rejoin instead (rejoining.hpp); an OTP node begins a session with a connection and not otherwise.
#pragma once

#include "global/joining.hpp"
#include "global/partitions.hpp"
#include "global/queries.hpp"
#include "global/second_look.hpp"

#include <functional>
#include <optional>
#include <set>

namespace remora::global {

inline constexpr unsigned redials_max = 8; // of one node that never fits: then it is let be

class mutual {
public:
  mutual(state& s, joining& j, partitions& p) : s_(s), joining_(j), partitions_(p) {}
  std::function<bool(etf::atom const&)> rejoin_if_native;

  void unsettled(); // something happened after which nodes may differ
  void look_soon() { look_.again(s_.now()); }
  bool heard(etf::view message); // an answer
  void lost(etf::atom const& node);
  void connected(etf::atom const& node, bool up); // the result of a connect
  void wake();
  std::optional<base::time_point> next_deadline() const { return look_.next_deadline(); }

private:
  void on_answer(etf::atom const& node, bool knows_us);
  void redial(etf::atom const& node);

  state& s_;
  joining& joining_;
  partitions& partitions_;
  queries<etf::atom> asked_{s_, server_name}; // this time
  second_look<bool> look_{redials_max};       // does it know us?
  std::set<etf::atom> redialling_;
};

} // namespace remora::global
