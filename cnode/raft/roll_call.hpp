// Asks the nodes that may run a companion whether they belong to a cluster. A node without a leader does this for two reasons:
//
//  - Asking connects the two companions, so an election never waits for `global` to introduce them.
//  - Automatic voters form a new cluster only when every node has answered that it is in none, or is known not to run. A refusal,
//    a timeout or an old answer is no evidence. Nor is one answer of epmd, which forgets all nodes when it restarts.
//
// Discovery usually lists VMs, but their companions hold the state, and may outlive them. So a round for one node has up to
// three steps, of which the first usually suffices:
//
//   the companion with the default name ── not there ──► the VM: which is your companion? ──► that companion
//
// A deploy can change the nodes' base name, so a node is not known to be absent while its host runs a companion that nobody asks.
// That companion is never dialled, because a connection would merge two applications that share a cookie.
//
// A node without a companion or an election is accounted for, and so is a VM on this node's host that refuses or does
// not answer and has no companion, because it is unrelated. A host without epmd is no evidence. Nor is a companion with
// another cookie, other `require` values or a certificate that is refused.
#pragma once

#include "base/time.hpp"
#include "raft/types.hpp"

#include <cstddef>
#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <vector>

namespace remora::raft {

class roll_call {
public:
  static constexpr std::size_t inquiries_max = 1'024; // This many are in flight at most.

  enum class contact : std::uint8_t { none, connected, takes_part };
  void set_nodes(std::map<std::string, contact> const& nodes);

  // Begins the rounds that are due. A node is asked again `period` after its answer.
  std::vector<inquiry> begin_rounds(base::duration period, base::time_point now);
  // Returns the next step of that round, if it has one.
  std::optional<inquiry> answered(inquiry_answer const& a, base::time_point now);
  // What was learnt from or about this node is out of date.
  void doubt(std::string const& node);
  std::uint64_t next_id() { return ++last_id_; } // Other inquiries must not share an id with these.

  bool have_all_answered(base::time_point now) const;
  std::string find_unaccounted(base::time_point now) const; // It is empty if no node can be in a cluster.
  std::string find_unconfirmed() const; // It is empty unless a node may yet register with epmd again.
  // A listed node that is seen to run, and that would not join a cluster which this node begins. It is empty if there is none.
  std::string find_running() const;

private:
  enum class step : std::uint8_t { default_companion, vm, companion };
  struct entry {
    contact how = contact::none;
    std::uint64_t pending = 0; // This is the id of the inquiry in flight, or 0.
    step at = step::companion;
    std::string asked{};
    std::optional<base::time_point> answered_at{};
    inquiry_outcome outcome = inquiry_outcome::failed;
    std::string problem{};
    base::time_point round_began{};
    // While the answers rest on epmd not knowing a name, a round that begins after this time confirms them.
    std::optional<base::time_point> confirm_at{};
    bool is_provisional = false;
    bool runs_apart = false; // See find_running().
  };

  inquiry ask(std::string const& listed, entry& e, step at, std::string node);
  inquiry_answer judge(entry const& e, inquiry_answer a) const;
  bool is_asked(std::string const& companion) const;
  static void end_round(entry& e, inquiry_answer const& a, base::time_point now);
  bool has_answered(entry const& e, base::time_point now) const;

  std::map<std::string, entry> entries_;
  std::map<std::uint64_t, std::string> in_flight_; // It has the listed node that each inquiry is about.
  std::uint64_t last_id_ = 0;
  base::duration period_{};
};

} // namespace remora::raft
