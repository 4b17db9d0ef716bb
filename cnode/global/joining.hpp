// The sessions in which two partitions become one (global.erl; protocol.md 7.7): init_connect and its ack,
// the exchange of names, the resolution of clashes, and the news for all others. And the restart of sessions
// that are out of step (7.8), by our own rule: silence for a random while, then one fresh attempt.
#pragma once

#include "global/locker.hpp"
#include "global/partitions.hpp"

#include <functional>
#include <map>
#include <optional>
#include <set>
#include <vector>

namespace remora::global {

struct operation { // {insert, {Name, Pid, Method}} or {delete, Name}
  bool insert;
  etf::term what;
};

class joining {
public:
  joining(state& s, locker& l, partitions& p);
  std::function<void()> on_doubt;    // doubted() has grown.
  std::function<void()> on_rejoined; // This node has itself joined one that it had lost.

  void node_up(etf::atom const& node);
  void open_deferred(); // state::may_join() may have changed for connected nodes.
  void connected(etf::atom const& node, bool up);
  void forget(etf::atom const& node);           // its session, and all that is known of it
  void open_anew(etf::atom const& node);        // with a node that is up and forgotten on both sides
  bool begun_anew(etf::atom const& node) const; // and it has not answered yet
  // Connected nodes that may know us when we do not know them, or the other way round (mutual.hpp).
  std::vector<etf::atom> doubted() const;
  bool doubts(etf::atom const& node) const;
  // That node has acted on a session or a membership that this one does not have.
  void doubt(etf::atom const& node);
  bool is_out_of_step(etf::atom const& node) const { return begun_.contains(node); }
  void abort(etf::atom const& node); // Its session has stalled, and starts again.
  void trust(etf::atom const& node) { begun_.erase(node); }
  bool has_session(etf::atom const& node) const { return sessions_.contains(node); }
  void cast(etf::view message); // of another name server
  void init_connect_ack(etf::view message);
  void cancel_connect(etf::view message);
  void locked(etf::atom const& node, std::uint64_t my_tag, lock_id const& id);

  void resolve(resolve_request const& r);
  void resolved_there(global::resolved_there const& r);
  void callback_answer(global::callback_answer const& a);

  void wake();
  std::optional<base::time_point> next_deadline() const;
  std::size_t sessions() const { return sessions_.size(); }

private:
  struct news { // of the other node's resolved message
    etf::term resolved;
    etf::term known;
    etf::term names_ext;
  };
  struct session {
    std::uint64_t my_tag = 0;
    bool anew = false;                           // by open_anew
    std::optional<base::time_point> quiet_until; // restarting: only init_connect and its ack are heard
    etf::term peer_tag;                          // empty until its init_connect
    etf::pid peer_locker;
    int version = 0;
    std::set<etf::atom> peer_knows;
    std::optional<lock_id> lock;
    std::optional<etf::term> exchange; // its names, while we have no lock
    bool exchanged = false;            // resolving, or done with it
    std::size_t undecided = 0;         // clashes that others decide
    std::vector<operation> ops, resolved;
    bool ready = false; // ops are complete
    std::optional<global::joining::news> theirs;
  };
  struct clash { // one that is decided elsewhere
    etf::atom node;
    std::uint64_t my_tag = 0;
    etf::term theirs; // {Name, Pid, Method}
    entry ours;
    std::uint64_t resolution = 0; // not ours: an answer to resolve_request
    base::time_point deadline{};  // of a callback
    bool callback = false;
  };

  void open(etf::atom const& node);
  void init_connect(etf::view message);
  void accept(etf::atom const& node, etf::view init);
  void drop(etf::atom const& node, bool tell_peer, announcement const* last_words = nullptr);
  void restart(etf::atom const& node);
  void send_cancel(etf::atom const& node, etf::view tag);
  session* with_tag(etf::view node, etf::view tag);
  void on_lock_set(etf::view message, bool tagged);
  void on_exchange(etf::view message);
  void on_resolved(etf::view message);
  void on_new_nodes(etf::view message);
  void tell_losses(std::vector<operation> const& resolved, etf::atom const& decider);
  void on_in_sync(etf::view message);
  bool is_on_both_sides(session const& s, etf::atom const& holder) const;
  void start_resolving(etf::atom const& node, session& s);
  void meet(etf::atom const& node, session& s, etf::term const& theirs);
  void decided(clash const& c, std::optional<etf::term> answer);
  void settle(clash const& c, policy::kind how, verdict const& v);
  void tell(clash const& c, policy::kind how, verdict const& v);
  void send_resolved(etf::atom const& node, session& s);
  void finish(etf::atom const& node);
  void apply(std::vector<operation> const& ops, etf::view names_ext, etf::view requester);
  void kill_revoked_holders(std::vector<operation> const& ops);
  std::vector<operation> operations(etf::term const& list) const;
  std::vector<std::pair<etf::atom, int>> nodes_of(etf::view list) const;
  std::vector<etf::atom> add_known(std::vector<std::pair<etf::atom, int>> const& nodes);
  void introduce(etf::atom const& node);
  etf::term names_ext() const;

  state& s_;
  locker& locker_;
  partitions& partitions_;
  std::map<etf::atom, session> sessions_;
  std::map<etf::atom, etf::term> early_; // init_connects without a session, and the latest one while quiet
  std::set<etf::atom> introducing_;
  // Of a node that only dials: those that it has reached after an introduction, with their versions. Each may have failed
  // to dial this node before that, and forgotten it. It then begins a session, and otherwise it says in_sync.
  std::map<etf::atom, int> unconfirmed_;
  // Former members. Rows of theirs that are still here have missed their writes, and must not spread.
  // A row that came after the time is on the other members too, so the join must pass it on.
  std::map<etf::atom, base::time_point> forgotten_;
  std::set<etf::atom> begun_; // known, and began a session with this connection all the same; or see doubt()
  std::map<std::uint64_t, clash> clashes_;
};

} // namespace remora::global
