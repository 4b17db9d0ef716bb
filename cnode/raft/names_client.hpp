// Named elections at a node that has candidates: what it claims from the leader, what it holds, and until
// when, by its own clock. It has lost a name before the leader gives it to anybody else (names_desk.hpp).
//
// A name is held under the leader that has taken the claim (`term`), as long as the session with that leader
// lasts. When another leader comes, what is held lasts as long as the session before had, unless the new one
// takes the claim over in time.
//
// Claims go out in batches, one at a time, each answered; what is not answered is sent again.
#pragma once

#include "base/time.hpp"
#include "raft/messages.hpp"
#include "raft/types.hpp"

#include <cstddef>
#include <cstdint>
#include <deque>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <utility>
#include <vector>

namespace remora::raft {

class name_client {
public:
  // The first session: drawn, as the leader may remember one of an earlier life of the node.
  name_client(limits const& l, std::uint64_t session) : limits_(l), session_(session) {}

  bool campaign(std::uint64_t owner, std::string const& name); // false: it cannot be
  void withdraw(std::uint64_t owner, std::vector<news>& out);

  void led(raft::term t);                    // there is a new leader
  wire::session renew(base::time_point now); // sent now
  void confirmed(raft::term t, wire::session const& s, bool over, base::duration lease, base::time_point now,
                 std::vector<news>& out);
  // The session goes on with the leader of this term, and is none of these.
  bool has_session_besides(raft::term t, std::vector<std::uint64_t> const& sorted) const;
  void prolong(base::time_point until);
  std::optional<wire::claims> next_batch(base::time_point now, base::duration pause);
  void answered(wire::claims_reply const& r, base::time_point now, std::vector<news>& out);
  void granted(wire::grants const& g, base::time_point now, std::vector<news>& out);

  // What is over by `now`. To be called before anything else happens.
  void lapse(base::time_point now, std::vector<news>& out);
  void give_up(std::vector<news>& out);       // all of it: the node stops
  void forget_leader();                       // until led()
  void leave_cluster(std::vector<news>& out); // The candidates stay, for the next cluster.

  base::duration left(std::uint64_t owner, base::time_point now) const;
  bool holds_by_session(std::uint64_t owner) const; // Its name lasts as long as the present session.
  std::optional<base::time_point> next_deadline() const;
  std::size_t size() const { return owners_.size(); }
  bool idle() const { return owners_.empty() && gone_.empty(); }
  bool awaits_answer() const { return batch_.has_value(); }
  bool has_unsent_releases(base::time_point now) const;
  bool has_session() const { return until_.has_value(); }
  // Does somebody here have a name, as far as he knows?
  bool holds() const { return !holding_.empty(); }

private:
  struct owner_state {
    std::string name;
    std::uint64_t token = 0;  // that it holds; 0: it waits
    std::uint64_t lost = 0;   // tokens up to here are not taken
    raft::term term = 0;      // of the leader under which it holds
    base::time_point until{}; // as long as the leader of now has confirmed nothing
  };
  // A release that no leader has been sent cannot have been passed on. So the next leader may take the name over and free it,
  // and need not wait for its lease.
  struct withdrawal {
    std::string name;
    std::uint64_t token = 0; // It is 0 if the name was not held.
    raft::term term = 0;
    base::time_point until{};
    bool was_sent = false;
    bool is_still_held(base::time_point now) const { return token != 0 && !was_sent && now < until; }
  };
  struct sent_batch {
    wire::claims what;
    base::time_point at;
  };

  void end_session(std::vector<news>& out);
  void lose(std::uint64_t owner, owner_state& o, std::vector<news>& out);
  void find_carried_lapse();
  base::time_point until_of(owner_state const& o) const;

  limits limits_;
  std::map<std::uint64_t, owner_state> owners_;
  std::map<std::uint64_t, withdrawal> gone_; // withdrawn, and the leader does not know
  std::set<std::uint64_t> dirty_;            // the leader does not know how they are
  std::set<std::uint64_t> holding_;
  std::multimap<base::time_point, std::uint64_t>
      refused_;         // The leader had no room, so they are claimed again then.
  raft::term term_ = 0; // of the leader; 0: none yet
  std::uint64_t session_;
  std::uint64_t sequence_ = 0;
  std::optional<base::time_point> until_; // of the session, once it is confirmed
  std::deque<std::pair<std::uint64_t, base::time_point>> renewals_;
  std::uint64_t last_batch_ = 0;
  std::optional<sent_batch> batch_;
  std::optional<base::time_point> carried_lapse_; // No lease of an earlier leader ends before this.
};

} // namespace remora::raft
