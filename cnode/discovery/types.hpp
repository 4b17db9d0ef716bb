// What discovery is told, asks and says. Values: they compare, and print the same in a log, a test and the
// simulator. No secret is in anything that describe() prints.
//
//   sources   where nodes are listed, see sources.hpp
//   question, answer   what the host looks up for the core
//   options   what is set                 event, effect      what goes into the core and what comes out
#pragma once

#include "base/setting.hpp"
#include "base/time.hpp"
#include "base/wrong_option.hpp"
#include "discovery/sources.hpp"

#include <chrono>
#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <variant>
#include <vector>

namespace remora::discovery {

// Who is to be connected: this node (the companion), the VM beside it (the app), or both. A link has one
// side.
enum class side : std::uint8_t { companion, app, both };
std::string_view name_of(side s);

// ---- options

struct limits {
  std::size_t sources_max = 16;
  std::size_t nodes_max = 10'000; // listed by all sources together
  std::size_t document_bytes_max = std::size_t{4} << 20U;
  std::size_t file_bytes_max = std::size_t{1} << 20U; // of .hosts.erlang and node files
  std::size_t hosts_max = 1'024;                      // whose epmd one source asks
  std::size_t packet_bytes_max = 1'400;
  std::size_t members_max = 1'024;  // of a multicast group
  std::size_t requests_max = 1'024; // refreshes that wait
  std::size_t patterns_max = 64;
  friend bool operator==(limits const&, limits const&) = default;
};

struct options {
  std::vector<source> sources;
  std::vector<std::string> allow{}; // only names that match one are connected; empty: all
  base::duration poll_interval = std::chrono::seconds(5); // 0: only when asked
  double poll_jitter = 0.1;                               // of it, both ways
  std::uint32_t grace = 2; // complete answers without a node before it is missing
  bool keep_missing_nodes = false;
  side who = side::both;
  std::size_t dial_limit = 64; // attempts at once, of both sides together; silent ones do not count
  base::duration dial_timeout = std::chrono::seconds(7);
  base::duration backoff_min = std::chrono::milliseconds(100);
  base::duration backoff_max = std::chrono::seconds(30);
  base::duration fast_time = std::chrono::seconds(60); // after a loss the delays stay below fast_max so long
  base::duration fast_max = std::chrono::milliseconds(400);
  base::duration ask_timeout = std::chrono::seconds(5);       // of one question
  base::duration announce_interval = std::chrono::seconds(1); // to a multicast group
  limits limit{};
  friend bool operator==(options const&, options const&) = default;
};

std::vector<base::setting> settings_of(options& o); // all but the sources

using base::wrong_option;
std::optional<wrong_option> find_wrong(options const& o); // the first; none: they can be used

// ---- what goes wrong with a source

enum class cause : std::uint8_t {
  // DNS
  format_error,
  query_error,
  server_failure,
  no_such_name,
  not_implemented,
  refused,
  bad_version,
  // any
  timeout,
  network,
  unknown,
  // epmd
  unknown_host,
  no_epmd,
  not_epmd,
  // HTTP
  unauthorized, // 401
  forbidden,    // 403
  server_error, // 5xx, 429
  bad_answer,
  too_large,
  // files
  no_file,
  bad_file,
  // custom
  by_app,
};
std::string_view name_of(cause c);

struct failure {
  std::string source; // describe(source)
  cause why = cause::unknown;
  std::string text;
  friend bool operator==(failure const&, failure const&) = default;
};

// ---- questions: each is answered once, unless it is forgotten; watches and join_group stand until then, and
// are answered (by failed) only if they could not be set up or have ended.

struct epmd_names {
  std::string host;
  friend bool operator==(epmd_names const&, epmd_names const&) = default;
};
enum class record : std::uint8_t { a, aaaa, srv };
std::string_view name_of(record r);
struct resolve {
  std::string name;
  record kind = record::a;
  friend bool operator==(resolve const&, resolve const&) = default;
};
struct http_get { // an HTTPS request with the token as bearer
  std::string server;
  std::string target; // path and query, percent-encoded
  std::string token_file;
  std::string ca_file;
  friend bool operator==(http_get const&, http_get const&) = default;
};
struct read_file {
  std::string path;
  friend bool operator==(read_file const&, read_file const&) = default;
};
struct list_by_app {
  friend bool operator==(list_by_app const&, list_by_app const&) = default;
};
struct watch_https { // The server holds the answer open, and each piece of it comes as packet{id, ..}.
  http_get request;
  friend bool operator==(watch_https const&, watch_https const&) = default;
};
struct watch { // a file that may come and go: changed{id} at each change
  std::string path;
  friend bool operator==(watch const&, watch const&) = default;
};
struct join_group { // packet{id, ..} for each datagram; send_packet{id, ..} sends one
  std::string group;
  std::uint16_t port = 0;
  std::string interface;
  std::uint8_t ttl = 1;
  friend bool operator==(join_group const&, join_group const&) = default;
};
using question =
    std::variant<epmd_names, resolve, http_get, read_file, list_by_app, watch, watch_https, join_group>;
std::string describe(question const& q);

// ---- answers

struct names { // to epmd_names: as epmd has them, without host
  std::vector<std::string> list;
  friend bool operator==(names const&, names const&) = default;
};
struct addresses { // to resolve a, aaaa; empty when the name has no such record
  std::vector<std::string> list;
  friend bool operator==(addresses const&, addresses const&) = default;
};
struct target {
  std::string host;
  std::uint16_t port = 0;
  friend bool operator==(target const&, target const&) = default;
};
struct targets { // to resolve srv
  std::vector<target> list;
  friend bool operator==(targets const&, targets const&) = default;
};
struct document { // to http_get, whatever the status
  unsigned status = 0;
  std::string body;
  std::optional<base::duration> retry_after{}; // The Retry-After header.
  friend bool operator==(document const&, document const&) = default;
};
struct text { // to read_file
  std::string what;
  friend bool operator==(text const&, text const&) = default;
};
struct listed { // to list_by_app
  std::vector<std::string> nodes;
  friend bool operator==(listed const&, listed const&) = default;
};
struct failed {
  cause why = cause::unknown;
  std::string text;                            // what was tried, what was found
  std::optional<base::duration> retry_after{}; // The server wants no request for so long.
  friend bool operator==(failed const&, failed const&) = default;
};
using answer = std::variant<names, addresses, targets, document, text, listed, failed>;
std::string describe(answer const& a);

// ---- events

using question_id = std::uint64_t; // never used twice by one core
using request_id = std::uint64_t;  // the host's

// The wall clock, for the time in multicast packets: others have to understand it. Milliseconds since 1970.
struct wall_clock {
  std::int64_t unix_ms = 0;
  friend bool operator==(wall_clock const&, wall_clock const&) = default;
};

struct start { // the first round begins
  wall_clock wall{};
};
struct tick { // the deadline has come
  wall_clock wall{};
};
struct configure { // other options from now on: links, and sources that stay, keep their state
  options what;
};
struct refresh {
  request_id request;
};
struct pause { // no asking, no dialling; links stay, and others still hear of us
  request_id request;
};
struct resume {
  request_id request;
};
struct shutdown { // for good; links stay
  request_id request;
};
struct answered {
  question_id id;
  answer what;
};
struct changed { // the file of a watch
  question_id watch;
};
struct packet { // of a group, or a piece of a watch_https
  question_id group;
  std::string bytes;
  std::string from; // for people
  wall_clock wall{};
};
struct link_up { // any link, also one that nobody here asked for
  side where;
  std::string node;
  bool dialled_here = true; // false: the host knows that the other one dialled
};
struct link_down { // any link
  side where;
  std::string node;
  std::string reason;
};
struct link_failed { // an attempt that connect asked for
  side where;
  std::string node;
  std::string reason;
  std::string text{}; // a sentence, where the reason is a word
};
struct node_left { // in order, as its last word was: it is expected to be back later, or never
  std::string node;
};
struct node_back { // it lives again, or still
  std::string node;
};
struct app_here { // the VM beside us: from now on its side can dial. Its links follow, as link_up
  std::string node;
};
struct app_gone {};   // and all links of its side with it
struct disconnected { // the outcome of a disconnect
  side where;
  std::string node;
  std::optional<std::string> failure{}; // none: it is done
  bool is_spared = false; // The node runs remora, so the link stays, and the next round asks again.
};
// A link that a mesh asks for is dialled without a source, also while discovery does not run, and makes no news.
enum class need : std::uint8_t {
  none,
  once,   // One attempt is made.
  always, // It is redialled until the need is withdrawn.
};
struct mesh_needs {
  side where;
  std::string node;
  need what;
  bool peer_dials_too = false;
};
// What a prober tells its peers about a lost node. It is an effect there, and an event here.
struct probe_report {
  std::string node;
  bool is_found = false; // Otherwise the prober keeps dialling it.
  friend bool operator==(probe_report const&, probe_report const&) = default;
};
using event = std::variant<start, tick, configure, refresh, pause, resume, shutdown, answered, changed,
                           packet, link_up, link_down, link_failed, node_left, node_back, app_here, app_gone,
                           disconnected, mesh_needs, probe_report>;
std::string describe(event const& e);

// ---- effects

struct unreached {
  side where;
  std::string node;
  std::string reason;
  friend bool operator==(unreached const&, unreached const&) = default;
};

// What became of a request or a round. connect_failed and discovery_failed do not mean that nothing worked:
// `nodes` are those that are connected all the same.
struct result {
  enum class what : std::uint8_t {
    ok,
    discovery_failed,  // sources: failed or incomplete
    connect_failed,    // links
    disconnect_failed, // links
    paused,            // not done: discovery is paused
    shut_down,         // not done: it has ended
    busy,              // not done: requests_max wait already
  };
  what was = what::ok;
  std::vector<std::string> nodes{}; // of a round: listed and connected, sorted, without this node and its app
  std::vector<failure> sources{};
  std::vector<unreached> links{};
  friend bool operator==(result const&, result const&) = default;
};
std::string_view name_of(result::what w);
std::string describe(result const& r);

// News, for the log and whoever listens.
struct refreshed {
  discovery::result result;
  friend bool operator==(refreshed const&, refreshed const&) = default;
};
struct paused {
  friend bool operator==(paused const&, paused const&) = default;
};
struct resumed {
  friend bool operator==(resumed const&, resumed const&) = default;
};
struct stopped {
  friend bool operator==(stopped const&, stopped const&) = default;
};
struct connect_failed {
  side where;
  std::string node;
  std::string reason;
  base::duration next; // until the next attempt
  std::string text{};  // as in link_failed
  friend bool operator==(connect_failed const&, connect_failed const&) = default;
};
struct dropped { // disconnected because it is missing
  side where;
  std::string node;
  friend bool operator==(dropped const&, dropped const&) = default;
};
struct source_failed {
  discovery::failure failure;
  bool is_warning = false; // The source has answered, and the round does not fail.
  friend bool operator==(source_failed const&, source_failed const&) = default;
};
using news = std::variant<refreshed, paused, resumed, stopped, connect_failed, dropped, source_failed>;

struct ask {
  question_id id;
  discovery::question question;
  friend bool operator==(ask const&, ask const&) = default;
};
struct forget { // no answer is wanted any more; a watch or a group ends
  question_id id;
  friend bool operator==(forget const&, forget const&) = default;
};
struct send_packet {
  question_id group;
  std::string bytes;
  friend bool operator==(send_packet const&, send_packet const&) = default;
};
struct connect { // link_up or link_failed comes back, within dial_timeout
  side where;
  std::string node;
  bool for_mesh = false;
  friend bool operator==(connect const&, connect const&) = default;
};
struct disconnect { // disconnected comes back
  side where;
  std::string node;
  friend bool operator==(disconnect const&, disconnect const&) = default;
};
struct reply {
  request_id request;
  discovery::result result;
  friend bool operator==(reply const&, reply const&) = default;
};
struct tell {
  discovery::news news;
  friend bool operator==(tell const&, tell const&) = default;
};
using effect = std::variant<ask, forget, send_packet, connect, disconnect, reply, tell, probe_report>;
using effects = std::vector<effect>;
std::string describe(effect const& e); // one line

// ---- status, at any time

struct source_status {
  std::string source;
  std::size_t nodes = 0;
  bool answered = false;                       // at least once, since it is configured
  std::optional<discovery::failure> trouble{}; // of the last answer, or a warning about it
  bool lists_all_nodes = false;
};
struct link_status {
  bool up = false;
  bool ours = false; // made by an attempt of discovery
  bool dialling = false;
  unsigned failures = 0;
  std::string reason{};                   // of the last one, or of the loss
  std::optional<base::time_point> next{}; // attempt
  bool was_up = false;
};
struct node_status {
  std::string node;
  std::optional<link_status> companion{}; // none: that side is not asked for
  std::optional<link_status> app{};
  bool is_newcomer = false;     // It was first listed after the first round.
  bool is_only_in_epmd = false; // Every source that lists it does so only while it runs.
};
struct status {
  enum class state : std::uint8_t { idle, running, paused, stopped };
  state now = state::idle;
  bool first_round_over = false; // all sources were asked, and all that they list was dialled once
  std::vector<source_status> sources{};
  std::vector<node_status> nodes{}; // listed, sorted
  std::optional<base::time_point> next_round{};
};
std::string_view name_of(status::state s);

// A question or a dial that the current round still waits for.
struct awaited_answer {
  std::string from; // A node, the host of an epmd, or else the label of a source.
  side by = side::companion;
};

// What the sources said last, as evidence of which nodes run.
struct roster {
  bool has_sources = false;
  bool is_paused = false;
  std::vector<std::string> nodes{}; // They are in any state, ready or not, and may repeat.
  std::string gap{};                // It says which source has not answered in full, if there is one.
  std::vector<std::string> partial_sources{}; // These leave out running nodes even when they answer in full.
  std::optional<base::time_point>
      confirm_at{};                 // An epmd may have just restarted, and must be asked again then.
  std::vector<std::string> allow{}; // These are the patterns of the option; `nodes` has only what they allow.
};

} // namespace remora::discovery
