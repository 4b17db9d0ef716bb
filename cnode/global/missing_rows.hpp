// The members that have returned, and whose names this node may still lack.
//
// A node drops the rows of a member that it loses, and two nodes that a third one introduces exchange no names. Until the
// reconciler has compared with that member, `register` would replace its holder on every node without a conflict,
// and `unregister` would find nothing to remove.
#pragma once

#include "base/time.hpp"
#include "etf/term.hpp"

#include <map>
#include <optional>

namespace remora::global {

class missing_rows {
public:
  void expect(etf::atom const& holder, base::time_point now) {
    note_loss(now);
    drop_overdue(now);
    until_.insert_or_assign(holder, now + wait_max);
  }
  void end_wait(etf::atom const& holder) { until_.erase(holder); }
  bool are_expected(base::time_point now) {
    drop_overdue(now);
    return !until_.empty();
  }
  // After a loss, any member may have rows that this node lacks.
  void note_loss(base::time_point now) { possible_until_ = now + compared_within; }
  bool are_possible(base::time_point now) const { return possible_until_ > now; }

private:
  // The nodes have usually joined again by then, and compared their names.
  static constexpr auto compared_within = std::chrono::seconds(10);
  // A member that does not answer must not stop registrations.
  static constexpr auto wait_max = std::chrono::seconds(1);

  void drop_overdue(base::time_point now) {
    std::erase_if(until_, [&](auto const& awaited) { return awaited.second <= now; });
  }

  std::map<etf::atom, base::time_point> until_;
  std::optional<base::time_point> possible_until_;
};

} // namespace remora::global
