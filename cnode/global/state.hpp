// What the parts of the registry share: this node, the known nodes, the names and the locks, and the rules for
// putting something into them (protocol.md 7.1 to 7.3). The parts decide; this keeps the tables true.
#pragma once

#include "base/random.hpp"
#include "base/time.hpp"
#include "global/claims.hpp"
#include "global/effects.hpp"
#include "global/locks.hpp"
#include "global/missing_rows.hpp"
#include "global/names.hpp"
#include "global/nodes.hpp"
#include "global/options.hpp"

#include <boost/unordered/unordered_flat_set.hpp>

#include <array>
#include <map>
#include <set>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

namespace remora::global {

inline constexpr int protocol_version = 8;       // of OTP 25 to 27
inline constexpr int verify_connect_version = 8; // init_connect_ack, cancel_connect, tagged lock_set
inline constexpr int pop_version = 7;            // lost_connection, remove_connection, nodes with versions
inline constexpr std::string_view server_name = "global_name_server";
inline constexpr std::string_view native_name = "remora_names"; // The registrar's, which OTP nodes lack.

// What puts a name in: the process that called register, or the requester of the lock that a name server
// announces (7.3).
struct authority {
  etf::pid const* caller = nullptr;
  etf::view requester{};
};

class state {
public:
  state(std::array<etf::pid, roles> pids, std::uint32_t creation, options opts, std::uint64_t seed);

  options opts;
  etf::atom const us;
  std::array<etf::pid, roles> const pids;
  std::uint32_t const creation;
  base::random random;

  // The event that is handled: when it happened, and whose connection brought it. What the parts emit comes out at
  // its end.
  void begin(base::time_point now, etf::atom speaker);
  void end(effects& out);
  base::time_point now() const { return now_; }
  etf::atom const& speaker() const { return speaker_; }
  void unsettle() { unsettled_ = true; } // something happened after which nodes may differ
  bool take_unsettled() { return std::exchange(unsettled_, false); }
  void doubt_rows_of(etf::atom const& holder) { doubted_.insert(holder); } // They may differ from its claims.
  void member_came(etf::atom const& node);
  // They have changed without a write, so the members compare.
  void announce_claims_of(etf::atom const& holder);
  std::set<etf::atom> take_doubted() { return std::exchange(doubted_, {}); }

  nodes_table nodes;
  global::missing_rows missing_rows;
  discovery_state discovery{};
  bool app_hangs = false; // Meanwhile this node cannot dial (hosts/application.hpp).
  names_table const& names() const { return names_; }
  own_claims const& claims() const { return claims_; }
  locks_table const& locks() const { return locks_; }
  void keep_changes() { names_.keep_changes(); }
  auto take_changes() { return names_.take_changes(); }

  etf::pid const& pid(role r) const { return pids[static_cast<std::size_t>(r)]; }
  std::uint64_t next_id() { return ++last_id_; }
  etf::atom const& boss() const; // the greatest of us and the known
  bool may_join(etf::atom const& n) const;
  bool potentially_known(etf::atom const& n) const {
    return nodes.is_known(n) || nodes.pending().contains(n);
  }
  int version_of(etf::atom const& n) const;
  std::uint32_t creation_of(etf::atom const& n) const; // 0 when it is not up

  void emit(effect e) { emitted_.push_back(std::move(e)); }
  void cast(role as, etf::atom const& node, etf::view message, bool dial = true); // {'$gen_cast', Message}
  void send_plain(etf::atom const& node, etf::term message);                      // noconnect
  void log(notice::level how, std::string text, std::string_view event = "notice") {
    emit(notice{how, std::move(text), event});
  }
  void complain(std::string_view about, etf::view what); // of a malformed message, once of each kind

  // Calls to the name server: also those that our own locker and registrar make of it.
  bool set_lock(etf::view resource, etf::view requester, etf::pid const& holder);
  void del_lock(etf::view resource, etf::view requester, etf::pid const& holder);
  void insert(entry e, authority who);
  void erase(etf::view name);
  // Drops the rows of each of these other nodes that were inserted by its time.
  void drop_rows_of(std::map<etf::atom, base::time_point> const& holders);
  void missed_a_node() { claims_.has_missed_a_node = claims_.displaced.size() > 0; } // Of a join.
  void ended(etf::pid const& p); // a watched process: its locks and names

private:
  bool lock_still_set(authority who) const;
  void ask_to_compare(etf::atom const& node, etf::atom const& holder);
  void doubt_write_for(etf::atom const& holder);
  void remove(etf::view name);
  void end_claim(etf::view name);
  void displace(entry const& row);
  void undisplace(etf::view name);
  bool ours(etf::pid const& p) const;
  void watch_pid(etf::pid const& p);
  void unwatch_pid(etf::pid const& p);

  base::time_point now_{};
  etf::atom speaker_{};
  bool unsettled_ = false;
  effects emitted_{};
  std::set<etf::atom> doubted_;
  std::set<etf::atom> announced_;
  names_table names_;
  own_claims claims_{opts.limit.released_max};
  locks_table locks_;
  std::uint64_t last_id_;
  boost::unordered_flat_map<etf::pid, std::uint32_t> watched_; // how often
  std::set<std::string, std::less<>> complaints_;
};

// A lock id: {Resource, Requester}.
struct lock_id {
  etf::term resource;
  etf::term requester;
  etf::term whole() const { return etf::make(etf::tup(resource, requester)); }
};

} // namespace remora::global
