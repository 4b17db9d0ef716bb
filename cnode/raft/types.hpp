// What election is told, asks and says. Values: they compare, and print the same in a log, a test and the
// simulator.
//
//   configuration   which nodes vote        durable   what must be on disk before anything is said that rests on it
//   event           what goes into the core effect    what comes out, news among it
#pragma once

#include "base/setting.hpp"
#include "base/time.hpp"
#include "base/wrong_option.hpp"

#include <chrono>
#include <compare>
#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <variant>
#include <vector>

namespace remora::raft {

using term = std::uint64_t;
using request_id = std::uint64_t;

// A voter is a node and the instance of its state: one that has lost its state is another voter, and abstains
// until the leader has taken it in again. 0: not bound yet, and no vote until it is.
struct voter {
  std::string node;
  std::uint64_t instance = 0;
  friend bool operator==(voter const&, voter const&) = default;
};

struct configuration {
  std::uint64_t cluster = 0; // drawn at the bootstrap; others' messages are not heard. 0: there is none yet
  raft::term term = 0;       // of the leader that made or took it over
  std::uint64_t version = 0;
  std::vector<voter> voters{}; // sorted by name
  friend bool operator==(configuration const&, configuration const&) = default;
  bool newer_than(configuration const& other) const {
    return std::pair(term, version) > std::pair(other.term, other.version);
  }
};

// One ballot of the bootstrap: single-decree Paxos among the first voters (raft/bootstrap.hpp).
struct ballot {
  std::uint64_t number = 0;
  std::string node{};
  friend auto operator<=>(ballot const&, ballot const&) = default;
};

struct durable {
  std::uint64_t instance = 0; // drawn when the state was made
  raft::term term = 0;
  std::string voted_for{}; // in this term
  configuration config{};
  ballot promised{}; // while there is no configuration
  ballot accepted{};
  configuration accepted_config{};
  base::duration promise{}; // the longest that it may have promised a leader: a restart waits as long
  friend bool operator==(durable const&, durable const&) = default;
};

struct options {
  base::duration heartbeat = std::chrono::milliseconds(100);
  base::duration timeout_min =
      std::chrono::milliseconds(500); // a follower waits between these two for its leader
  base::duration timeout_max = std::chrono::milliseconds(1'000);
  base::duration
      lease{}; // that voters promise to the leader; 0: three fifths of timeout_min. At most timeout_min
  base::duration name_lease = std::chrono::seconds(2); // of a named election
  std::uint32_t priority = 1;         // 0: never stands; a leader hands over to a greater one
  std::vector<std::string> voters{};  // the first configuration, if there is none
  std::uint32_t bootstrap_expect = 0; // .. or as many unconfigured nodes as this
  bool observer = false;              // never votes
  std::uint32_t cluster_size = 0;     // If it is set, the leader chooses the voters (autopilot.cpp).
  std::string kubernetes_lease{};     // If it is set, the holder of this Lease leads (leased.cpp).
  base::duration kubernetes_lease_duration = std::chrono::seconds(15);
  bool leaving = false; // This is no setting: the node drains or stops, and wants to give up its vote.
  bool is_name_lease_given = false;
  std::string postgres_lease{}; // It is like kubernetes_lease, and names a row of the application's database.
  // This is no setting: a test knows that no other node runs, and that no earlier lease lasts.
  bool has_no_predecessor = false;
  friend bool operator==(options const&, options const&) = default;
};

// With the default name_lease, sessions are longer while the cluster has shards (extension.cpp). After a cut of 3 s, TCP takes
// another second to retransmit, and an election follows.
inline constexpr std::string_view shard_prefix = "$remora/shard/";
inline constexpr base::duration extended_lease = std::chrono::seconds(7);
// The VM gets only this much of it at a time, so that the shards of a VM that hangs move sooner. It outlasts a stall of 3 s.
inline constexpr base::duration shard_loan = std::chrono::seconds(4);

bool has_default_name_lease(options const& o);
base::duration loan_max(options const& o, std::string_view name); // No holder of the name is promised more.

inline bool has_lease(options const& o) { return !o.kubernetes_lease.empty() || !o.postgres_lease.empty(); }
inline bool chooses_voters(options const& o) { return o.cluster_size > 0 || has_lease(o); }

// What messages call the store of a lease.
struct lease_words {
  std::string_view lease = "Kubernetes Lease";
  std::string_view server = "API server";
  std::string_view option = "kubernetes_lease";
};
inline lease_words words_of(options const& o) {
  return o.postgres_lease.empty() ? lease_words{}
                                  : lease_words{"PostgreSQL lease", "database", "postgres_lease"};
}

// What an operator can do when there is no leader, and the cause is not known (core::way_out).
std::string way_out(options const& o, std::string_view own_node);

// How much faster or slower than true time a clock may run: two clocks differ by at most twice that.
inline constexpr double drift_max = 0.01;

struct limits { // each is tested
  std::size_t voters_max = 31;
  std::size_t observers_max = 4'096;
  std::size_t names_max = 10'000;                  // of named elections, at the leader
  std::size_t candidates_max = 1'024;              // of one name
  std::size_t campaigns_max = 10'000;              // of this node
  std::uint64_t name_tokens_max = (1U << 19U) - 1; // of one term; then the leader takes another term
  std::size_t name_bytes_max = 255;
  std::size_t message_bytes_max = 64U << 10U;
  std::uint64_t version_max = (1U << 19U) - 1;        // of configurations: what the token has room for
  std::size_t requests_max = 10'000;                  // of this node, that wait for an answer
  std::size_t held_max = 4'096;                       // messages that wait for the disk; older ones are lost
  base::duration slow_save = std::chrono::seconds(2); // a disk that takes longer is told of
  // Terms. The last one leaves a token below 2^63. What others say may be ahead of the term that this node
  // began with by term_jump_max (a year of an election every half second, as one that was away may find),
  // and by term_rate for each millisecond since (more than any cluster holds elections): so whoever says
  // more than is true can spend terms at that rate, and term_max lasts for centuries. See can_be().
  std::uint64_t term_max = (std::uint64_t{1} << 43U) - 1;
  std::uint64_t term_jump_max = std::uint64_t{1} << 26U;
  std::uint64_t term_rate = 1;
};

std::vector<base::setting> settings_of(options& o);

using base::wrong_option;
std::optional<wrong_option> find_wrong(options const& o);

// The token of a leadership: its term, and the version of the configuration it began with. Below 2^63; and
// below 2^59, where Erlang's small integers end, as long as no owner has raised the terms.
constexpr std::uint64_t token_of(raft::term t, std::uint64_t version) { return t << 20U | version; }
// The token of a named election: the term of the leader that gave it, and how many it had given before. It is
// of the same numbers, so check_token takes both; bit 19 tells them apart, which no version reaches.
inline constexpr std::uint64_t name_token_bit = std::uint64_t{1} << 19U;
constexpr std::uint64_t name_token_of(raft::term t, std::uint64_t count) {
  return t << 20U | name_token_bit | count;
}
constexpr bool is_name_token(std::uint64_t token) { return (token & name_token_bit) != 0; }
constexpr raft::term term_of(std::uint64_t token) { return token >> 20U; }

// A cluster that keeps no state begins with a term from the clock, in tenths of a second since 2025, and so does each holder of a
// Lease. Its tokens are greater than earlier ones, unless there were more than ten elections a second, or the earlier clock was
// further ahead than the time in between.
constexpr raft::term term_at(base::duration since_1970) {
  auto const tenths = (since_1970 - std::chrono::seconds(1'735'689'600)) / std::chrono::milliseconds(100);
  return tenths > 0 ? static_cast<raft::term>(tenths) : 0;
}

struct lease_record {
  std::string holder{}; // It is empty when the Lease is released.
  raft::term term = 0;
  base::duration duration{};
  std::string version{};
  std::string document{};   // The core hands it back with an update, and does not read it.
  std::string renewal{};    // It changes with each renewal, and the core only compares it.
  bool is_released = false; // The holder itself has emptied `holder`.
  bool has_horizon = false; // It was released while extended leases were running.
  // If this is set, all other sessions of the term may renew themselves by reading the Lease (leased.cpp).
  std::optional<std::vector<std::uint64_t>> silent_sessions{};
};
enum class lease_verb : std::uint8_t { get, create, update };
enum class lease_outcome : std::uint8_t { failed, found, missing, conflict };

enum class inquiry_outcome : std::uint8_t { failed, not_running, in_no_cluster, in_cluster, has_companion };

// ---- events

struct start {
  std::optional<raft::durable> state; // none: there is nowhere to keep any, and so it is an observer
};
struct tick {}; // at next_deadline()
struct message {
  std::string node;
  std::string bytes;
};
struct peer_up { // a distribution connection
  std::string node;
};
struct peer_down {
  std::string node;
};
struct saved { // the persist of this id is on disk
  std::uint64_t id = 0;
};
struct save_failed { // it is not: the node abstains until one succeeds
  std::uint64_t id = 0;
  std::string text;
};
struct suspected_dead { // membership's verdict
  std::string node;
};
// The core gets `seen` this often, unless the program is stalled.
inline constexpr base::duration survey_period = std::chrono::milliseconds(200);
struct seen { // nodes that membership shows alive: for bootstrap_expect
  std::vector<std::string> nodes;
  std::int64_t unix_ms = 0;
  std::string
      unaccounted{}; // Why nodes may run that this one does not see. It is empty if there is no such sign.
  std::vector<std::string> listed{}; // Any of these may run a companion, or be one (raft/roll_call.hpp).
  bool lists_all = false;            // Discovery has sources, and each kind can list every running node.
  bool is_provisional = false;       // The list is from an epmd that may have just restarted.
};
// A companion on the host of a node that could not be asked. Neither `cluster_id` nor `allow` sets it apart from this node.
struct neighbour {
  std::string node;
  bool also_runs_here = false; // This node's own host has one of that name, and no cluster_id unites the two.
};
struct inquiry_answer {
  std::uint64_t id = 0;
  inquiry_outcome outcome = inquiry_outcome::failed;
  std::string text{};       // It is the cause of a failure, or the name of the companion.
  bool is_running = false;  // The node has refused the connection, or the epmd of its host knows it.
  bool is_local_vm = false; // It runs on this node's host, and is no remora node.
  bool has_leader = false;
  std::vector<neighbour> neighbours{};
};
struct lease_answer {
  std::uint64_t id = 0;
  lease_outcome outcome = lease_outcome::failed;
  lease_record record{};
  std::string problem{};
  base::duration retry_after{}; // The server wants no request for so long.
};
struct configure {
  raft::options options;
};
// Requests: each is answered once, by reply.
struct elect { // who leads, after an election if there has to be one
  request_id id = 0;
};
struct transfer { // empty: to the node that it thinks best (resign)
  request_id id = 0;
  std::string to;
};
struct add_voter {
  request_id id = 0;
  std::string node;
};
struct remove_voter {
  request_id id = 0;
  std::string node;
};
struct check_token {
  request_id id = 0;
  std::uint64_t token = 0;
};
// An owner's word, to this node alone: the tokens of every later leadership are above `token`. It takes a
// greater term, as a server that hears of one does (thesis, 3.3), so tokens grow as ever; and it is answered
// when that is on disk. For a cluster whose terms are less than what was handed out (its disks were lost, or
// are of an old backup), or too far apart to be believed (limits::term_jump_max): to be said to each voter.
struct raise {
  request_id id = 0;
  std::uint64_t token = 0;
};
// The owner vouches that the lost automatic voters have ended. This node begins a new cluster, which the others join.
struct recover {
  request_id id = 0;
  bool is_forced = false; // Otherwise it is refused while a listed node is seen to run.
};
// Named elections. `owner` is a candidate of this node, its id never used twice.
struct campaign {
  std::uint64_t owner = 0;
  std::string name;
};
struct withdraw {
  std::uint64_t owner = 0;
};
struct singleton_fails {
};              // It comes repeatedly while a singleton of this node cannot start and runs nowhere.
struct stop {}; // a leader hands over; nothing is sent after it

using event = std::variant<start, tick, message, peer_up, peer_down, saved, save_failed, suspected_dead, seen,
                           configure, elect, transfer, add_voter, remove_voter, check_token, raise, campaign,
                           withdraw, stop, recover, lease_answer, inquiry_answer, singleton_fails>;
std::string describe(event const& e);

// ---- effects

struct send {
  std::string node;
  std::string bytes;
};
// Write and sync, then say saved{id}. What depends on it comes out only then.
struct persist {
  std::uint64_t id = 0;
  raft::durable state;
};

enum class failure : std::uint8_t {
  not_configured, // there are no voters yet
  no_leader,
  not_leader,   // this node does not lead
  unknown_node, // not connected, or it takes no part
  is_voter,
  not_voter,
  busy, // a change is under way already
  too_many,
  timeout,
  stale_token,
  unknown_token,
  stopped,
  // These never leave the node, and the wire format has no place for them.
  automatic_voters,
  not_automatic,
  has_leader,
  node_runs,
};
std::string_view name_of(failure f);

struct led_by {
  std::string node;
  std::uint64_t token = 0;
  friend bool operator==(led_by const&, led_by const&) = default;
};
struct done {
  friend bool operator==(done const&, done const&) = default;
};
using result = std::variant<done, led_by, failure>;
struct reply {
  request_id id = 0;
  raft::result result;
};

// News: what the log, the door and subscribers hear.
struct leader_elected {
  std::string node;
  raft::term term = 0;
  std::uint64_t token = 0;
};
struct leader_lost {
  raft::term term = 0;
};
struct configured { // another configuration holds here
  configuration config;
};
struct name_won { // this node's candidate holds the name
  std::uint64_t owner = 0;
  std::string name;
  std::uint64_t token = 0;
};
struct name_lost { // .. no more
  std::uint64_t owner = 0;
  std::string name;
};
struct name_refused { // The leader has no room for this candidate, which goes on campaigning.
  std::uint64_t owner = 0;
  std::string name;
};
struct name_led { // as the leader tells everybody; an empty node: nobody holds it
  std::string name;
  std::string node;
  std::uint64_t token = 0;
};
struct abstains { // said once for each reason
  std::string text;
};
struct foreign_cluster { // another configuration's member: said once for each node
  std::string node;
};
struct distrusted { // what it says is not heard: said once for each node and cause
  std::string node;
  std::string text;
};
using news = std::variant<leader_elected, leader_lost, configured, name_won, name_lost, name_refused,
                          name_led, abstains, foreign_cluster, distrusted>;
std::string describe(news const& n);
struct tell {
  raft::news news;
};

// It is answered by a lease_answer with the same id.
struct lease_request {
  std::uint64_t id = 0;
  lease_verb verb = lease_verb::get;
  lease_record record{};
  bool acquires = false;
  base::duration timeout{};
};

// It connects to the node if necessary, and is always answered by an inquiry_answer with the same id.
struct inquiry {
  enum class topic : std::uint8_t { cluster, companion, connection }; // The last one only connects.
  std::uint64_t id = 0;
  std::string node;
  topic about = topic::cluster;
};

using effect = std::variant<send, persist, reply, tell, lease_request, inquiry>;
using effects = std::vector<effect>;
std::string describe(effect const& e);

// ---- what it says when asked

enum class role : std::uint8_t { unconfigured, observer, abstaining, follower, candidate, leader };
std::string_view name_of(role r);

struct status {
  raft::role role = raft::role::unconfigured;
  raft::term term = 0;
  std::string leader{}; // empty: none that it knows of
  std::uint64_t token = 0;
  base::duration lease_left{}; // of its own leadership; 0: it surely does not hold, or it does not lead
  configuration config{};
  base::duration saving{}; // so long its state has been on its way to the disk; 0: it is there
  bool is_needed = false;  // It has an automatic vote or a Lease that it should pass on before it stops.
  std::string
      lease_holder{}; // It knows no leader, but this remora node holds the Kubernetes Lease and renews it.
  bool is_holder_alive = false; // That node has renewed since this one last had a leader.
};

} // namespace remora::raft
