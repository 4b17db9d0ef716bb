// Registers, re-registers and unregisters names on all known nodes, many in one lock round: *group commit*.
//
//   idle -> [check ->] boss -> all -> [lookup ->] commit -> release -> idle    back_off follows a check or a lock that failed
//
// global.erl's registrar does one operation at a time (trans_all_known/1): lock the boss, lock all, call
// {register, ..} on all, unlock. Here everything that waits when the locks are held goes through that round,
// and its calls follow each other on each connection without waiting. What a caller may rely on is unchanged:
// `yes` only when every member that lives has the name; `no` when the name is taken, in our table or earlier
// in the batch, or when the process has a name already; the end of a member hurts nobody.
//
// OTP's name server needs time in proportion to its names for each call. A round therefore takes only as many requests
// as the last one suggests will fit into round_time, and asks for answers on the way, each of which renews its time.
//
// A member that does not answer within call_timeout ends the round: what was inserted is removed
// everywhere, at the silent member too - it reads our calls in order when it wakes, and they leave nothing
// behind - the locks are freed, and the callers hear which member it was.
#pragma once

#include "global/coverage.hpp"
#include "global/holder_lookup.hpp"
#include "global/locking.hpp"

#include <deque>
#include <map>
#include <optional>
#include <set>
#include <vector>

namespace remora::global {

// How long a request that was refused a lock waits before the attempt after the given one. As global.erl, but for its pauses of
// up to 8 s: there a caller whose patience is shorter fails, though every node answers and the lock is free most of the time.
base::duration back_off(int attempt, base::random& random);

class registrar {
public:
  explicit registrar(state& s);
  std::function<void(etf::atom const&)> on_awaiting_join;

  void submit(request r);
  void withdraw(withdrawal const& w);
  void withdraw_all_of(etf::atom const& vm); // It repeats its requests when it is back.
  void heard(etf::view message);             // at the registrar's pid
  void gone(etf::atom const& node, bool watch_fired);
  void forget(etf::atom const& node); // no member any more: what is left of the round does without it
  void set_kept_apart(std::function<bool(etf::atom const&)> test) {
    coverage_.is_kept_apart = std::move(test);
  }
  void wake();
  std::optional<base::time_point> next_deadline() const;
  // Orders another node's registration after all requests that wait now.
  std::uint64_t next_stamp() { return ++stamp_; }

private:
  static constexpr std::size_t first_round_size = 128;
  static constexpr std::size_t calls_per_answer = 16;
  static constexpr auto round_time = std::chrono::milliseconds(250);

  struct queued : request {
    std::uint64_t stamp; // The latest one when it arrived.
    bool is_withdrawn = false;
    bool is_repeat = false; // It is done here, and only brings the members up to date.
    bool may_change(entry const& current) const;
  };
  enum class phase : std::uint8_t { idle, check, boss, all, lookup, commit, release, back_off };
  struct done { // of the batch, in order
    std::uint64_t id;
    outcome result;
    etf::term name;              // empty: nothing was changed
    std::optional<entry> before; // what the table had
    std::optional<etf::pid> after{};
    bool is_repeat = false;
    request::what wanted{};
  };

  bool asks() const { return phase_ != phase::idle && phase_ != phase::back_off; }
  bool is_member(etf::atom const& node) const { return !gone_.contains(node) && s_.nodes.is_known(node); }
  void dequeue();
  void attempt();
  void on_check();
  void lock_boss();
  void go_on(); // after an answer, or without one from a node that is gone
  void on_boss(locking::result r);
  void on_all(locking::result r);
  void look_up();
  std::vector<etf::term> doubted_names() const;
  std::optional<etf::pid> rival_of(queued const& r) const;
  void on_commit();
  void size_next_round();
  void commit();
  done apply(queued const& r, std::vector<etf::term>& calls_out);
  done repeat(queued const& r, std::vector<etf::term>& calls_out) const;
  void queue_repeats();
  void refused();
  void pause(base::duration time);
  void finish();
  void free_locks();
  void next();
  void timed_out();
  void roll_back();
  void answer_all(outcome::what said, etf::atom const& node);
  void wait_for_answers() { deadline_ = s_.now() + s_.opts.call_timeout; }

  state& s_;
  calls calls_;
  locking locking_;
  coverage coverage_;
  holder_lookup lookup_{s_};
  lock_id id_;

  phase phase_ = phase::idle;
  std::deque<queued> queue_;
  std::multimap<etf::pid, queued*> by_pid_; // The same requests. Those of one process keep their order.
  std::uint64_t stamp_ = 0;
  std::size_t joined_ = 0; // So many of the queue wait for this round's members, and fail with it.
  std::size_t due_ = 0;    // So many of the queue take part in this round.
  std::size_t round_size_ = first_round_size;
  base::time_point commit_began_{};
  std::vector<done> batch_;
  int attempt_ = 0;
  std::vector<etf::atom> members_; // without us
  std::set<etf::atom> gone_;       // of them, in this round
  etf::atom boss_;
  std::optional<base::time_point> deadline_;
  std::optional<base::time_point> uncovered_since_;
};

} // namespace remora::global
