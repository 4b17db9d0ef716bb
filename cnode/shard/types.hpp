// The values that go into the shard core and come out of it. A *kind* is one named set of entities, such as "accounts". A
// *node* is a companion, and a *host* is a node whose VM runs entities of a kind.
#pragma once

#include "base/time.hpp"

#include <chrono>
#include <cstddef>
#include <cstdint>
#include <optional>
#include <set>
#include <string>
#include <variant>
#include <vector>

namespace remora::shard {

using number = std::uint16_t;

inline constexpr std::size_t kind_bytes_max = 64;
inline constexpr std::size_t vm_bytes_max = 170; // With the kind, it has to fit the name of an election.
inline constexpr std::size_t kinds_max = 64;     // It limits the kinds of one VM.
inline constexpr std::size_t names_max = 10'000; // The cluster has so many named elections.
inline constexpr number count_max = 1'024;
inline constexpr std::size_t moves_max = 4;        // So many shards of a kind are rebalanced at a time.
inline constexpr std::size_t failed_keys_max = 16; // It limits one report of starts.
inline constexpr auto census_delay = std::chrono::seconds(2);

// How the starts of entities go on a host (fitness.hpp).
struct start_record {
  std::uint64_t starts = 0;
  bool is_failing = false;
  bool is_on_trial = false;
  friend bool operator==(start_record const&, start_record const&) = default;
};

struct grant {
  number shard = 0;
  std::uint64_t token = 0;
  friend bool operator==(grant const&, grant const&) = default;
};

struct route {
  number shard = 0;
  std::string vm;
  std::uint64_t token = 0;
  friend bool operator==(route const&, route const&) = default;
};

// Why no leader can assign shards. The text is empty if one can.
struct obstacle {
  std::string text{};
  bool lacks_leader = false; // Otherwise no election is configured.
};

// What a VM is to do for a kind. A shard that is in neither `run` nor `close` has no lease, and must stop.
struct view {
  std::vector<grant> run{};
  std::vector<grant> close{};
  std::vector<route> routes{};
  std::string problem{};     // It says why shards lack an owner or a leader, or why this node is refused.
  bool lacks_leader = false; // That is the problem.
  bool is_refused = false;
  // Rebalancing waits for busy entities, and a drain does not. Without a successor, queues cannot move.
  bool is_draining = false;
  bool has_successor = false;
  bool is_catching_up = false; // The VM is to report its progress with the scopes.
  friend bool operator==(view const&, view const&) = default;
};

// This node's copy of its native scopes (catch_up.hpp). The versions are those of the stream from the companion to its VM.
struct replica {
  std::size_t scopes = 0;
  bool is_whole = true;
  std::uint64_t sent_version = 0;
  std::optional<std::uint64_t> read_version{}; // Packages before 0.8.0 do not report it.
  bool has_met_vms = true;                     // The VM is connected to the VMs of all entries.
};

// How far this node has come in joining the cluster's `global` (catch_up.hpp).
struct joins {
  enum class stage : std::uint8_t {
    apart,   // The VM joins no node: it has met none yet, or takes no part in `global`.
    joining, // Its first joins are under way.
    joined
  };
  stage vm = stage::apart;
  std::set<std::string> waiting{};   // The VM's joins with these nodes have begun, and not ended.
  bool is_companion_joining = false; // Its own first joins are under way, or discovery's first round.
};

// ---- events

struct tick {};
struct leader_changed {
  std::string node; // It is empty when there is no leader.
  std::size_t expected_hosts =
      1; // A cold start waits longer while fewer hosts are there, and not at all for 0.
  base::duration name_lease{};
};
struct election_stopped {};
struct name_led { // The leader's table has changed. An empty node means that the name is free.
  std::string name;
  std::string node;
  std::uint64_t token = 0;
};
struct name_held { // This node has won the name, or has lost it if the token is 0.
  std::string name;
  std::uint64_t token = 0;
};
struct
    campaign_failed { // The election does not run, or has no room. The next report or assignment tries again.
  std::string name;
};
struct asked_back { // This node drains.
  std::string name;
};
struct peer_up {
  std::string node{};
};
struct peer_down {
  std::string node;
};
struct message {
  std::string node;
  std::string bytes;
};
// The VM repeats this for as long as it uses the kind. It is answered by one `answer`.
struct report {
  std::string kind;
  number count = 0;
  std::string vm;
  std::uint32_t creation = 0;
  bool hosts = false;
  std::uint64_t seen = 0;         // The VM has acted on the view of this version.
  std::vector<number> stopping{}; // These shards are not to run in that view, and still have processes.
  std::uint64_t entities = 0;
  base::duration lease{};   // The adapter fills in how long all of core::leased() are guaranteed.
  shard::replica replica{}; // It fills this in too, and the next.
  shard::joins joins{};
};
struct losses { // These are totals since the VM started the kind.
  std::uint64_t forced_stops = 0;
  std::uint64_t abandoned_messages = 0;
};
struct losses_reported {
  std::string kind;
  shard::losses losses;
};
struct starts_reported {
  std::string kind;
  std::uint64_t starts = 0;                 // So many entities have started and taken a message, in all.
  std::vector<std::uint64_t> failed_keys{}; // These are hashes, of the failures since the last report.
};
struct vm_ended {}; // Its operating system process has exited.
// While no other node could take them, the shards of a VM that is silent are not released.
struct alone_changed {
  bool is_alone = false;
  base::duration name_lease{}; // The VM keeps them for so long afterwards.
};

using event = std::variant<tick, leader_changed, election_stopped, name_led, name_held, campaign_failed,
                           asked_back, peer_up, message, report, vm_ended, losses_reported, starts_reported,
                           peer_down, alone_changed>;

// ---- effects

struct campaign {
  std::string name;
};
struct withdraw {
  std::string name;
};
struct send {
  std::string node; // An empty one means all peers.
  std::string bytes;
};
struct recheck_scopes {}; // `is_whole` in later reports is to cover everything that was written until now.
struct wake {             // The view has changed since the VM's last report.
  std::string kind;
};
struct answer {
  std::uint64_t version = 0;
  base::duration lease{};
  std::optional<shard::view> view{}; // It is left out if the VM has seen this version.
  base::duration patience{};         // The adapter fills in how long a silent owner may still be alive.
};
struct notice { // It is for the log.
  std::string kind;
  std::string text;
  bool is_warning = false;
};

using effect = std::variant<campaign, withdraw, send, wake, answer, notice, recheck_scopes>;
using effects = std::vector<effect>;

// ---- status

struct lease {
  std::string name;
  std::uint64_t token = 0;
};

struct host_status {
  std::string node;
  std::string vm;
  std::size_t shards = 0;
  std::uint64_t entities = 0; // The figure of another node may be two seconds old.
};

struct kind_status {
  std::string kind;
  number count = 0;
  std::vector<host_status> hosts{};
  std::size_t unowned = 0;
  std::uint64_t moves = 0;      // This node has seen so many shards go from one node to another.
  std::string problem{};        // It is that of the view, so only a node whose VM uses the kind has one.
  base::duration problem_for{}; // There has been a problem for so long.
  bool lacks_leader = false;    // That is the problem.
  shard::losses losses{};
  bool cannot_start = false;     // This node has given up its shards for that reason.
  std::vector<number> closing{}; // This node is handing these off.
};

} // namespace remora::shard
