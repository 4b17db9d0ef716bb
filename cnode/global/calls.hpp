// The gen_server calls that our locker or registrar has under way to the name servers of members. A member is
// watched once for a whole round of calls, not once for each as gen:call does: that, and that calls to one
// member follow each other without waiting, is what makes a round of many names fast.
//
// From is {Pid, Tag} with an integer for the tag: OTP answers Pid ! {Tag, Reply} then (gen.erl, reply/2).
// What is only told has {Pid, [alias | Ref]} with a reference of the member's own that is nobody's alias: its
// answer goes there, and never onto the wire. The pid has to be ours, for it says whose the lock is.
//
// A member that was paused can handle a set_lock after the connection that brought it has closed. It then reconnects to monitor
// the holder, so the lock would stay for ever. Its late `true` is the sign of that, and is answered with del_lock.
#pragma once

#include "global/state.hpp"

#include <deque>
#include <optional>
#include <set>
#include <utility>
#include <vector>

namespace remora::global {

template <class Tag>
etf::term gen_call(etf::pid const& from, Tag const& tag, etf::view request) {
  return etf::make(etf::tup(etf::am("$gen_call"), etf::tup(from, tag), request));
}

inline constexpr std::string_view rpc_server = "rex";

template <class... Arguments>
etf::term rpc_request(std::string_view module, std::string_view function, Arguments const&... arguments) {
  return etf::make(
      etf::tup(etf::am("call"), etf::am(module), etf::am(function), etf::lst(arguments...), etf::am("user")));
}

class calls {
public:
  calls(state& s, role as) : s_(s), as_(as) {}

  // We wait for its answer. `undo` is sent if that is `true` and comes after we have stopped waiting.
  void ask(etf::atom const& node, etf::view request, etf::term undo = {},
           std::string_view server = server_name);
  void tell(etf::atom const& node, etf::view request); // we do not; what follows on the connection follows it

  bool heard(etf::view message);    // an answer that we waited for
  bool gone(etf::atom const& node); // the member will not answer; true if we waited for it
  bool waiting() const { return !open_.empty(); }
  std::vector<etf::atom> silent() const; // those that have not answered
  std::vector<std::pair<etf::atom, etf::term>> take_replies() { return std::exchange(replies_, {}); }
  void abandon(); // answers that come later are not ours any more
  void end();     // of the round: nobody is watched any more
  // A watch has fired: the host has forgotten it.
  void forget(etf::atom const& node) { watched_.erase(node); }

private:
  struct call {
    std::uint64_t tag;
    etf::atom node;
    etf::term undo;
  };

  void give_up(call c);
  void undo_late_grants();

  state& s_;
  role as_;
  std::vector<call> open_;         // few: one for each member
  std::deque<call> unanswered_;    // Given up, the oldest first.
  std::vector<call> granted_late_; // Undone when the round ends, because it may hold the same lock.
  std::vector<std::pair<etf::atom, etf::term>> replies_;
  std::set<etf::atom> watched_;
  bool in_round_ = false;
};

} // namespace remora::global
