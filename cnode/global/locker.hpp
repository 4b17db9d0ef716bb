// Takes the locks under which two partitions join (global.erl, loop_the_locker; protocol.md 7.7). One
// candidate at a time:
//
//   idle -> first -> second -> third -> wait_peer -> have_lock -> idle    we chose the other node
//   idle -> first -> second -> third -> have_lock -> idle                 it chose us: its lock_set(true) has come
//
// First is the boss alone, second we (and the other node, when we chose it: that prevents a deadlock), third the rest
// of our partition. While locks are asked for, what arrives waits; the latest word of each node is kept.
//
// OTP's locker waits 200 ms before it begins if it knows no node, and over a second otherwise. A native node begins
// before a VM that knows only its companion, because it gives up on a member that hangs, unless that VM has already
// returned in the last 10 s. It also begins early if a write waits for the join, or if another join has brought a
// companion without its VM.
#pragma once

#include "base/lapsing_map.hpp"
#include "global/locking.hpp"

#include <functional>
#include <map>
#include <optional>
#include <vector>

namespace remora::global {

struct candidate {
  etf::atom node;
  etf::pid locker;
  std::uint64_t my_tag = 0;
  etf::term peer_tag;
  int version = protocol_version;
};

// Sent by the locker before it frees its locks: new_nodes, to these nodes.
struct announcement {
  std::vector<etf::atom> to;
  etf::term message;
};

class locker {
public:
  explicit locker(state& s);
  // Called when both partitions are locked: lock_is_set(node, tag, lock).
  std::function<void(etf::atom const&, std::uint64_t, lock_id const&)> on_locked;
  // Called when the other node has not locked its partition in time. It must cancel the session.
  std::function<void(etf::atom const&)> on_stalled;

  void add(candidate peer);
  void hurry(etf::atom const& node); // The next attempt comes soon, if that node waits to join.
  void members_added();              // By the join of two other nodes.
  void cancel(etf::atom const& node, std::uint64_t my_tag, announcement const* last_words = nullptr);
  void lock_set(etf::pid const& peer_locker, bool set, std::uint64_t my_tag);
  void refuse(etf::pid const& peer_locker);
  void heard(etf::view message);
  void gone(etf::atom const& node, bool watch_fired);
  void wake();
  std::optional<base::time_point> next_deadline() const { return deadline_; }

private:
  enum class phase : std::uint8_t { idle, first, second, third, wait_peer, have_lock };
  struct word {
    etf::pid peer_locker;
    bool set;
    std::uint64_t my_tag;
  };

  bool locking_now() const {
    return phase_ == phase::first || phase_ == phase::second || phase_ == phase::third;
  }
  void attempt(candidate peer, bool ours);
  void on_step(locking::result r);
  void locked();
  void failed();
  void to_idle();
  void enter_have_lock();
  void free_all();
  void answer(candidate const& peer, bool set);
  void take_words();
  void set_timer();
  void try_after(std::uint64_t least_ms);
  bool choose();

  state& s_;
  calls calls_;
  locking locking_;
  std::map<etf::atom, candidate> candidates_;
  std::map<etf::atom, word> words_;           // that wait
  base::lapsing_map<etf::atom, bool> recent_; // These have lately become candidates.

  phase phase_ = phase::idle;
  candidate peer_;
  bool ours_ = false; // we chose the other node
  bool cancelled_ = false;
  lock_id id_;
  etf::atom boss_;
  std::vector<etf::atom> third_;
  bool just_synced_ = false;
  std::optional<base::time_point> deadline_;
};

} // namespace remora::global
