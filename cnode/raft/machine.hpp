// The inside of the core: its state, and the files that work on it.
//
//   core.cpp      the door, peers, what is on disk, deadlines
//   voting.cpp    campaigns and votes
//   following.cpp heartbeats as they are heard, and who leads
//   leading.cpp   heartbeats as they are sent: check-quorum, the lease, handing over
//   changes.cpp   the voters, one at a time
//   forming.cpp   the first configuration
//   autopilot.cpp which voters an automatic cluster has
//   founding.cpp  when an automatic cluster is formed, forgotten or recovered
//   leased.cpp    leadership by a Kubernetes Lease
//   extension.cpp longer leases while the cluster has shards
//   broken_links.cpp  how a node gets its leader back in time
//   requests.cpp  what callers ask, here and from other nodes
//
// The disk. `d_` is what the node has decided, `s_` what its disk has. A message that says a term, a vote or
// a promise of the bootstrap is held until that is saved; one persist is under way at a time, and the next
// takes all that has changed since. A configuration is in force when it is saved, not before: so it is always
// that of s_ which is spoken of and counted with.
#pragma once

#include "base/random.hpp"
#include "raft/bootstrap.hpp"
#include "raft/core.hpp"
#include "raft/lease_client.hpp"
#include "raft/messages.hpp"
#include "raft/names_client.hpp"
#include "raft/names_desk.hpp"
#include "raft/quorum.hpp"
#include "raft/roll_call.hpp"

#include <deque>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

namespace remora::raft {

class core::machine {
public:
  machine(identity self, options o, std::uint64_t seed, limits l);

  void handle(event const& e, base::time_point now, effects& out);
  std::optional<base::time_point> next_deadline() const;

  raft::status status(base::time_point now) const;
  base::duration lease_left(base::time_point now) const;
  std::optional<holder> leader_of(std::string const& name) const;
  base::duration name_lease_left(std::uint64_t owner, base::time_point now) const;
  bool is_alone() const;
  std::string why_no_leader() const;
  std::string way_out() const;
  std::uint64_t malformed_count() const { return malformed_; }

private:
  using deadline = std::optional<base::time_point>;

  static constexpr std::size_t many_rows = 32; // Beyond this, the table of names is sent as a stream.

  struct peer {              // connected
    bool speaks = false;     // has said hello
    bool configured = false; // ..
    std::uint64_t instance = 0;
    std::uint32_t priority = 0;
    bool votes = false;
    std::uint32_t expect = 0;
    base::time_point since{};
    wire::stamp config{};    // that it has, as far as is known
    std::uint64_t table = 0; // up to which place it has the table of names, of this term
    // .. and what was sent last: from there up to which version, when.
    std::pair<std::uint64_t, std::uint64_t> told{};
    base::time_point told_at{};
    std::uint64_t streamed = 0; // The table has been sent up to this place.
    bool is_foreign = false;
    base::time_point horizon{}; // It has confirmed this one in this term, with the instance below.
    std::uint64_t horizon_instance = 0;
    // These are about its answers to this node's heartbeats.
    base::time_point heard{};
    base::time_point steady_since{};
    base::time_point answered_round_of{};
  };
  struct voter_states {               // It leaves out the leader itself.
    std::vector<std::string> staying; // These voters answer.
    std::vector<std::string> leaving; // These answer, and want to give up their vote.
    std::vector<std::string> failing; // These have stopped answering.
    std::vector<std::string> dead;    // These have been failing for dead_after().
    std::vector<std::string> spare;   // These nodes could become voters. Those that may lead come first.
    bool is_early = false;            // A connected voter has not had the time to answer a new leader.
  };
  struct voter_plan {
    bool add = false;
    std::string node;
  };
  struct report { // A voter keeps saying that this node has no leader.
    std::string node{};
    base::time_point first{};
    base::time_point last{};
  };
  struct follower { // a voter, as the leader has heard of it in this term
    std::uint64_t instance = 0;
    base::time_point sent{};           // when the last round that it has answered was sent
    base::time_point promised_until{}; // counted from then
    base::time_point heard{};
    wire::stamp config{};
    std::uint32_t priority = 0;
    report stranded{};
  };
  struct known_leader {
    std::string node{}; // empty: none
    raft::term term = 0;
    std::uint64_t token = 0;
    std::uint64_t round = 0;
    base::time_point heard{};
  };
  struct campaigning {
    bool pre = false;
    raft::term term = 0;
    raft::term permit = 0;
    std::set<std::string> granted{};
    std::map<std::string, base::duration> waits{}; // of those that refused because they hear their leader
  };
  struct asker { // of a request: a caller here (empty node), or another node's
    std::string node{};
    std::uint64_t id = 0;
  };
  struct held_message {
    std::uint64_t needs = 0; // generation
    std::string node;
    wire::body body;
  };
  struct voter_change {
    bool add = false;
    std::string node;
    asker from;
    bool installed = false;
    base::time_point until{};
  };
  struct handover {
    std::string to; // empty: to the node that seems best
    asker from;
    bool asked = false; // somebody waits for its end
    base::time_point until{};
  };
  struct token_check {
    std::uint64_t token = 0;
    asker from;
    base::time_point until{};
  };
  struct waiting_request { // of a caller here
    bool elects = false;
    wire::request what{};
    base::time_point until{};
    raft::term sent_in = 0;                // to the leader of that term; 0: not yet
    std::optional<std::uint64_t> raised{}; // not for a leader: done when this generation is saved
    std::string sent_to{};
  };

  // ---- core.cpp
  void on(start const& e);
  void on(tick const&) {}
  void on(message const& e);
  void on(peer_up const& e);
  void on(peer_down const& e);
  void on(saved const& e);
  void on(save_failed const& e);
  void on(suspected_dead const& e);
  void on(seen const& e);
  void on(configure const& e);
  void on(stop const&);
  void run_deadlines();
  void dispatch(std::string const& from, wire::envelope const& e);
  void is_foreign(std::string const& node);
  bool may_speak(std::string const& from, wire::envelope const& e);
  bool counts(std::string const& node) const;
  bool is_listed(std::string const& node) const;
  bool believes(std::string const& node) const {
    return chooses_voters() || (d_.config.cluster == 0 && options_.voters.empty()) || counts(node);
  }
  bool can_be(raft::term t) const;
  bool is_told_of(std::string const& from, raft::term t);
  void distrust(std::string const& node, std::string text);
  void on_message(std::string const& from, wire::hello const& m);
  void on_message(std::string const& from, wire::leave const& m);
  wire::hello own_hello(bool answer) const;
  void greet_again();
  void post(std::string const& to, wire::body b); // held, if it says what is not saved yet
  void post_now(std::string const& to, wire::body b);
  void flush_held();
  void changed_vote(); // d_: a term, a vote, a promise
  void changed();      // d_: something else
  void save();
  void took_effect(configuration const& before);
  bool adopt(configuration const& c); // if it is newer
  bool may_adopt_cluster(configuration const& c) const;
  void say(news n);
  void say_all(std::vector<news>&& all);
  void abstain(std::string text);
  bool saves_slowly() const { return writing_ && now_ - writing_->since >= limits_.slow_save; }
  base::duration lease() const;
  base::duration name_lease() const; // It is the longest that any leader is known to have used.
  base::duration random_timeout();
  // Between two candidates that stand one after another.
  base::duration step() const { return options_.timeout_min / 20; }

  // ---- who this node is
  bool configured_here() const { return s_.config.cluster != 0; }
  bool is_bound() const { return is_voter(s_.config, self_.node, s_.instance); }
  bool votes_at_all() const { return has_disk_ && !options_.observer && !failing_; }
  bool may_vote() const { return votes_at_all() && now_ >= vote_from_; }
  bool may_stand() const;
  bool is_automatic() const { return options_.cluster_size > 0; }
  bool chooses_voters() const { return raft::chooses_voters(options_); }
  std::uint32_t expected() const { return std::max(options_.cluster_size, options_.bootstrap_expect); }

  // ---- voting.cpp
  void election_due();
  void set_election(base::time_point at);
  void hurry_election(); // the leader is dead, somebody says
  base::duration turn() const;
  void start_pre_vote();
  void start_vote(raft::term permit);
  void ask_all();
  void on_message(std::string const& from, wire::ask_vote const& m);
  void on_message(std::string const& from, wire::vote const& m);
  void count_votes();
  base::duration hears_leader(std::string const& candidate, raft::term permit) const;
  void see_term(raft::term t); // a newer one: it follows
  void follow();               // no candidate, no leader any more

  // ---- following.cpp
  void on_message(std::string const& from, wire::heartbeat const& m);
  void acknowledge();
  void led_by_now(known_leader l);
  void promise(base::time_point until);
  void release_promise();
  void lose_leader();
  void on_message(std::string const& from, wire::grants const& m);
  void on_message(std::string const& from, wire::claims_reply const& m);
  void on_message(std::string const& from, wire::table const& m);
  void on_message(std::string const& from, wire::timeout_now const& m);
  void on_message(std::string const& from, wire::names_held const& m);
  void send_claims();
  void forget_rows(raft::term before);

  // ---- leading.cpp
  bool leads() const { return role_ == role::leader; }
  void become_leader();
  void stop_leading();                    // whatever comes then
  void give_way(std::string const& next); // empty: to whoever wins
  void stand_again(raft::term above);
  void beat();
  void beat_to(std::string const& node, peer& p);
  void on_message(std::string const& from, wire::heartbeat_reply const& m);
  void recount();
  void after_answer();
  bool sure() const { return leads() && now_ < lease_until_; }
  void on_message(std::string const& from, wire::claims const& m);
  void learn_left(wire::names_held const& m);
  void serve_names();
  void tell_table(std::string const& node, peer* p);
  void step_down();
  void try_handover();
  void perhaps_prefer();
  bool can_take_over(std::string const& node) const;
  std::string best_successor() const;
  void ask_handover(std::string const& to, asker const& from, bool again);
  void handover_failed(failure why);
  void check_tokens();

  // ---- changes.cpp
  bool is_committed() const;
  void advance_changes();
  void mend_voters();
  std::optional<failure> find_wrong_change(bool add, std::string const& node, configuration& next) const;
  bool is_alive(voter const& v) const;
  bool can_install(configuration const& next) const;
  void install(configuration next);
  void change_ended(std::optional<failure> failed);
  void ask_change(bool add, std::string const& node, asker const& from, bool again);

  // ---- forming.cpp
  void form(); // if it is time
  std::vector<voter> first_voters() const;
  bool takes_part_in_forming(std::string const& from) const;
  void on_message(std::string const& from, wire::prepare const& m);
  void on_message(std::string const& from, wire::promise const& m);
  void on_message(std::string const& from, wire::refused const& m);
  void on_message(std::string const& from, wire::accept const& m);
  void on_message(std::string const& from, wire::accepted const& m);

  // ---- autopilot.cpp
  bool answers(std::string const& node, std::uint64_t instance) const;
  base::duration dead_after() const;
  base::duration stable_after() const;
  voter_states classify_voters() const;
  std::optional<voter_plan> plan_voters(voter_states const& s) const;
  std::optional<voter_plan> remove_dead_voter(voter_states const& s) const;
  std::optional<voter_plan> make_way_for_departure(voter_states const& s) const;
  std::optional<voter_plan> promote_successor(voter_states const& s) const;
  std::optional<voter_plan> keep_odd_number(voter_states const& s) const;
  void steer_voters();
  bool has_many_versions() const { return is_automatic() && d_.config.version > limits_.version_max / 2; }
  bool is_needed() const;

  // ---- founding.cpp
  void call_roll(std::vector<std::string> const& listed);
  void on(inquiry_answer const& e);
  raft::term clock_term() const;
  std::size_t founders_needed() const;
  std::string find_obstacle(std::size_t needed) const;
  std::string find_unconfirmed() const;
  std::string why_not_forming(std::size_t needed) const;
  bool has_no_predecessor() const;
  base::duration founding_wait() const;
  base::duration unopposed_min() const;
  bool may_form();
  std::vector<std::string> lost_voters() const;
  bool is_beyond_repair() const;
  void forget_if_beyond_repair();
  bool yields_to(wire::envelope const& foreign) const;
  void outgrow(raft::term foreign);
  std::uint64_t draw_token_offset(std::uint64_t room);
  void forget_cluster();
  void on(recover const& e);

  // ---- leased.cpp
  std::uint64_t lease_cluster() const;
  void start_lease();
  void on(lease_answer const& e);
  void on(singleton_fails const&);
  void follow_lease();
  void learn_from_lease(lease_record const& r, base::time_point sent_at, bool is_written);
  bool may_renew_by_reading(lease_record const& r) const;

  // ---- extension.cpp
  bool has_horizon() const { return now_ < horizon_; }
  base::duration horizon_left() const;
  void raise_horizon(base::duration left);
  base::duration promise_with_horizon() const;
  void store_horizon();
  void restore_horizon();
  bool is_horizon_stored() const;
  void on_message(std::string const& from, wire::horizon const& m);
  bool has_shards() const;
  bool wants_extension() const { return has_default_name_lease(options_) && has_shards(); }
  void advance_horizon();
  void announce_horizon(std::string const& node, peer const& p);
  void on_message(std::string const& from, wire::horizon_reply const& m);
  base::time_point horizon_known_to(voter const& v) const;
  bool is_horizon_known_to(configuration const& c) const;
  base::duration session_lease() const;
  base::time_point predecessor_ended() const;
  base::time_point first_shards_at() const;

  // ---- broken_links.cpp
  bool seeks_leader() const;
  void seek_leader();
  void dial(std::string const& node);
  void on_message(std::string const& from, wire::stranded const& m);
  void pass_on(wire::stranded const& m);
  bool may_hand_over_for_link() const;
  bool lacks_only_the_leader(std::string const& node) const;

  // ---- requests.cpp
  void on(elect const& e);
  void await_leader(request_id id);
  bool refuse_change(request_id id);
  void on(transfer const& e);
  void on(add_voter const& e);
  void on(remove_voter const& e);
  void on(check_token const& e);
  void on(raise const& e);
  void raises_saved();
  void on(campaign const& e);
  void on(withdraw const& e);
  bool refuse_request(request_id id);
  void ask(request_id id, wire::request what);
  void forward(request_id id, waiting_request& r);
  void forward_all();
  void perform(wire::request const& what, asker const& from);
  void on_message(std::string const& from, wire::request const& m);
  void on_message(std::string const& from, wire::request_reply const& m);
  void answer(asker const& to, std::optional<failure> failed);
  void finish(request_id id, result r);
  void requests_due();
  base::duration patience() const;

  identity self_;
  options options_;
  limits limits_;
  base::random random_;

  bool started_ = false;
  bool has_disk_ = false;
  bool failing_ = false; // the disk
  durable d_;
  durable s_;
  std::uint64_t generation_ = 0;      // of d_
  std::uint64_t vote_generation_ = 0; // when its term, vote or promises last changed
  std::uint64_t saved_generation_ = 0;
  struct writing {
    std::uint64_t id = 0;
    std::uint64_t generation = 0;
    durable state;
    base::time_point since{};
  };
  std::optional<writing> writing_;
  bool told_slow_ = false; // the write under way
  std::uint64_t last_persist_ = 0;
  deadline save_again_;
  base::duration save_pause_{};
  std::deque<held_message> held_;
  std::deque<wire::body> own_; // from this node to itself
  std::set<std::string> abstained_;
  std::set<std::string> foreign_;
  std::set<std::pair<std::string, std::string>> distrusted_;
  raft::term first_term_ = 0; // that this node had when it began, or was raised to
  base::time_point began_{};  // .. then
  std::uint64_t malformed_ = 0;

  std::map<std::string, peer, std::less<>> peers_;
  raft::role role_ = raft::role::follower; // follower, candidate or leader; the others are found by asking
  known_leader leader_;
  known_leader promised_; // the leader that this node has promised its vote to
  base::time_point promised_until_{};
  base::time_point
      kept_until_{};             // of what was promised over a connection that is gone: see release_promise()
  base::time_point vote_from_{}; // since the start: what it promised before is over then
  bool suspects_ = false;        // its leader
  deadline election_;
  std::optional<campaigning> campaign_;
  unsigned hints_ = 0; // elections that were tried again early, since the leader was heard
  deadline greet_;
  base::duration greet_pause_{};

  // leader
  std::uint64_t token_ = 0;
  std::map<std::string, follower> followers_;
  std::deque<base::time_point> rounds_; // when the last ones were sent
  std::uint64_t last_round_ = 0;
  deadline next_beat_;
  base::time_point led_since_{};
  base::time_point lease_until_{};
  base::time_point quorum_sent_{}; // the last round that a majority has answered
  name_desk desk_;
  std::optional<wire::names_held> left_;        // by the leader that hands over to this node
  std::optional<wire::names_held> left_behind_; // These were held when this node last stopped leading.
  std::optional<voter_change> change_;
  std::optional<handover> handover_;
  std::map<std::string, std::pair<base::time_point, base::duration>> not_to_; // no preference for it until
  std::vector<token_check> checks_;
  std::uint64_t table_told_ = 0; // to all

  // named elections
  name_client client_;
  struct row {
    std::string node;
    std::uint64_t token = 0;
    raft::term term = 0;
  };
  std::map<std::string, row> rows_;
  bool has_unconfirmed_rows_ = false; // It spares each change a pass over all rows.
  raft::term table_term_ = 0;
  std::uint64_t table_ = 0;
  base::duration name_lease_heard_{};
  base::time_point horizon_{};

  // broken links
  base::time_point seek_at_{};
  std::map<std::string, std::uint64_t> dials_; // It has the id of each inquiry in flight.
  raft::term passed_on_in_ = 0;                // The leader of this term was told of a stranded node.
  raft::term took_over_in_ = 0;                // It then handed over, and this node stood in this term.

  // forming
  std::vector<std::string> seen_;
  std::optional<proposal> proposal_;
  deadline form_at_;
  bool waits_for_all_ = false; // some voters are not here yet
  std::uint64_t highest_ballot_ = 0;

  // These serve automatic voters and the Kubernetes Lease.
  std::optional<base::duration> clock_offset_; // It leads from the core's time to the time since 1970.
  std::string unaccounted_;
  roll_call roll_;
  bool lists_all_ = false;
  bool is_list_provisional_ = false;
  bool is_survivor_ = false;     // It has no cluster, and has seen its last one lose the majority for good.
  raft::term yielded_term_ = 0;  // It has no cluster, and has left one with this term for another.
  raft::term outgrown_term_ = 0; // Another cluster has issued tokens up to this term.
  base::time_point form_from_{};
  deadline unopposed_since_;
  std::optional<raft::term> founded_in_; // This node has formed its automatic cluster, in this term.
  base::time_point accepted_at_{};
  base::time_point leaderless_since_{};
  base::time_point leaving_since_{};
  raft::term forgotten_term_ = 0;
  std::uint64_t forgotten_cluster_ = 0;
  deadline planned_at_;
  std::optional<lease_client> lease_;
  int failing_tenure_ = 1; // It keeps the Lease for so many durations before a failing singleton moves it.

  std::map<request_id, waiting_request> requests_;
  std::set<std::pair<base::time_point, request_id>> due_; // these, by their ends

  base::time_point now_{};
  effects* out_ = nullptr; // during handle
};

} // namespace remora::raft
