// Named elections at the leader: which process holds which name, which ones wait for it, and which nodes are told.
// (Leases on names are sessions with the leader, as in Chubby, Burrows 2006, section 2.8: one renewal for all names
// of a node.)
//
//  - A node has a session as long as its renewals come, `name_lease` from each. Only a leader whose own lease
//    holds takes a renewal, confirms it, or gives a name away: `sure`.
//  - The node counts from when it sent the renewal, and less (surely()): it has found its session over before
//    it is over here. Then it begins another; what belonged to the one before is free.
//  - A session that is over here is never taken up again: a renewal of it may have been late.
//  - A new leader takes over what nodes still hold, with the tokens that they have: what they say in its term
//    they said after the lease of the leader before it. It gives nothing to anybody else until the longest
//    lease of its predecessor has run out: settled.
//  - A leader that hands over says which names are held. If the next term is the successor's, nobody has given
//    any since, and it gives the others at once: how long a name is free in a rolling restart hangs on this.
//  - The candidate that has waited longest for a name is next.
#pragma once

#include "base/time.hpp"
#include "raft/messages.hpp"
#include "raft/types.hpp"

#include <boost/unordered/unordered_flat_map.hpp>

#include <cstddef>
#include <cstdint>
#include <deque>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

namespace remora::raft {

class name_desk {
public:
  explicit name_desk(limits const& l) : limits_(l) {}

  using name_set = std::set<std::string, std::less<>>;
  // A new leadership: nothing is known, or which names its predecessor has left with somebody.
  void begin(raft::term t, base::time_point settles, std::optional<name_set> left = {});
  void end();                                 // of it
  void was_released(std::string const& name); // The predecessor was cut off, and says it only now.
  void clear_row(std::string const& name);    // The nodes forget an earlier leader's row. It frees nothing.
  void skip_tokens(std::uint64_t count) { given_ += count; }
  // Tokens of these terms are not taken over from an earlier leader.
  void refuse_up_to(raft::term t) { refused_term_ = t; }
  bool has_refused_tokens() const;
  void delay_shards(base::time_point until) { shards_from_ = until; }

  // From now on, nodes may renew by reading the Kubernetes Lease, so a session ends only after it has been revoked there.
  void require_revocation() { needs_revocation_ = true; }
  std::optional<std::vector<std::uint64_t>> silent_sessions(base::time_point now) const; // They are sorted.
  void revoked(std::vector<std::uint64_t> const& sessions, base::duration lease, base::time_point now);

  void renew(std::string const& node, wire::session const& renewal, base::duration lease,
             base::time_point now);
  void prolong(std::string const& node, base::time_point until); // A session that is over stays so.
  struct standing {
    wire::session confirmed{};
    bool over = false;
    base::duration lease{}; // that it was confirmed for
  };
  standing standing_of(std::string const& node) const;

  // None: it is not of a session that goes on.
  std::optional<wire::claims_reply> claimed(std::string const& node, wire::claims const& c,
                                            base::time_point now);
  void leave(std::string const& node); // it says itself that all is over
  void expire(base::time_point now);   // each heartbeat; a session that is asked for is looked at in any case

  // Gives free names to those that wait. Called when the leader's lease holds.
  void give(base::time_point now);
  // Names that were given and that the node has not said to hold: new ones, or again after `pause`.
  std::vector<std::pair<std::string, wire::grants>> grants_due(base::time_point now, base::duration pause);

  // All that somebody holds, or may hold; none: that is not known yet, or is too much for a message.
  std::optional<std::vector<std::string>> held(base::time_point now) const;

  // What a node that has the table up to this place is to hear next. Its low half is a version. A node that lacks a row
  // that is not kept any more is told all of them, from 0 on: the high half says when that was, or it would begin again
  // with each part.
  wire::table table_since(std::uint64_t place) const;
  bool has_all(std::uint64_t place) const { return version_of(place) >= version_; }
  bool may_have(std::uint64_t place) const {
    return version_of(place) <= version_ && pass_of(place) <= forgotten_;
  }
  std::uint64_t table_version() const { return version_; }

  bool awaits_confirmation() const { return !unconfirmed_.empty(); }
  bool settled(base::time_point now) const { return now >= settles_; }
  base::time_point settles() const { return settles_; }
  enum class standing_of_token : std::uint8_t { current, stale, unknown, unsure };
  standing_of_token look_up(std::uint64_t token, base::time_point now) const;
  // All tokens of the term are given: it takes another term to go on.
  bool exhausted() const { return given_ >= limits_.name_tokens_max; }

  std::size_t name_count() const { return names_.size(); }
  std::size_t session_count() const { return sessions_.size(); }

private:
  static constexpr std::uint64_t version_of(std::uint64_t place) { return place & UINT32_MAX; }
  static constexpr std::uint64_t pass_of(std::uint64_t place) { return place >> 32U; }

  struct candidate {
    std::string node;
    std::uint64_t owner = 0;
    friend auto operator<=>(candidate const&, candidate const&) = default;
  };
  struct held_name {
    std::optional<candidate> holder{};
    std::uint64_t token = 0;
    bool confirmed = false; // the holder has said that it knows
    std::optional<base::time_point> told{};
    std::deque<candidate> waiting{};
  };
  struct node_session {
    std::uint64_t id = 0;
    std::uint64_t sequence = 0;
    std::uint64_t batch = 0;
    bool over = false;
    base::duration lease{};
    base::time_point until{};
    base::time_point silent_from{};
    bool is_revoked = false;
    std::map<std::uint64_t, std::string> owners{}; // their names
    std::optional<wire::claims_reply> answered{};  // to the last batch
  };
  struct table_row {
    std::string node;
    std::uint64_t token = 0;
    std::uint64_t version = 0;
  };

  wire::verdict take(std::string const& node, node_session& s, wire::claim const& c, base::time_point now);
  wire::verdict keep(std::string const& node, node_session& s, wire::claim const& c, base::time_point now);
  void forget_owner(std::string const& node, node_session& s, std::uint64_t owner);
  void close(std::string const& node, node_session& s);
  void expire(std::string const& node, node_session& s, base::time_point now);
  bool has_room(std::string const& node);
  bool holds_any(std::string const& node, node_session const& s) const;
  void release(std::string const& name);
  void drop_if_idle(std::string const& name);
  void offer(std::string const& name);
  void write_row(std::string const& name, std::string const& node, std::uint64_t token);

  limits limits_;
  raft::term term_ = 0;
  raft::term refused_term_ = 0;
  base::time_point settles_{};
  base::time_point shards_from_{};
  bool needs_revocation_ = false;
  bool told_settled_ = false;
  name_set released_; // Until it is settled, only these names and those not in `left_` are known to be free.
  std::uint64_t given_ = 0;
  std::map<std::string, held_name> names_;
  std::map<std::string, node_session> sessions_;
  std::optional<name_set> left_;                                 // until it is settled
  std::set<std::string> free_;                                   // .. and somebody waits
  std::set<std::string> later_;                                  // likewise, once it is settled
  std::set<std::string> unconfirmed_;                            // .. given, and not yet confirmed
  base::time_point tell_at_{};                                   // .. and when the next of them is to be told
  boost::unordered_flat_map<std::uint64_t, std::string> tokens_; // current ones
  std::map<std::string, table_row> rows_;
  std::map<std::uint64_t, std::string> changes_; // rows by version
  std::set<std::uint64_t> empty_rows_;           // versions of rows without a holder
  std::uint64_t version_ = 0;
  std::uint64_t forgotten_ = 0; // changes up to here are not kept
};

} // namespace remora::raft
