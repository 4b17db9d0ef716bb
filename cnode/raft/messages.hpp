// What election says to the other nodes: one type for each message, and its bytes.
//
//   | 'R' 'E' 1 | kind 1 | cluster 8 | fields |
//
// Big-endian. A text is its length (2) and its bytes; a list its count (2) and its items; a duration is
// nanoseconds (8). A message that is read has every length, name, term and configuration within its limits,
// and no byte left over: what cannot be so is none (nullopt), and is dropped.
//
//   hello                       both ways when a connection opens; answers it; tells a newer configuration
//   ask_vote, vote              an election; pre: only whether there could be one (thesis, 9.6)
//   heartbeat, heartbeat_reply  the leader to all nodes that take part, and back (lease, check-quorum, names)
//   horizon, horizon_reply      how long extended leases may last (extension.cpp)
//   stranded                    a node has no leader: to the voters, and from them to theirs (broken_links.cpp)
//   timeout_now                 from the leader to the node that it hands over to (thesis, 3.10)
//   names_held                  before that: all names that somebody holds, so that the others can be given at once
//   leave                       the last word of a node that stops
//   request, request_reply      of a node to the leader, for one of its callers
//   claims, claims_reply, grants, table     named elections (names_desk.hpp, names_client.hpp)
//   prepare, promise, refused, accept, accepted     the first configuration (bootstrap.hpp)
#pragma once

#include "base/fields.hpp"
#include "raft/types.hpp"

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <variant>
#include <vector>

namespace remora::raft::wire {

struct stamp { // which configuration
  raft::term term = 0;
  std::uint64_t version = 0;
  friend auto operator<=>(stamp const&, stamp const&) = default;
};
inline stamp stamp_of(configuration const& c) { return {c.term, c.version}; }

struct hello {
  bool answer = false; // wanted
  std::uint64_t instance = 0;
  std::uint32_t priority = 0;
  bool votes = false; // it would, if it were a voter
  std::uint32_t expect = 0;
  raft::term term = 0;
  configuration config{};
  friend bool operator==(hello const&, hello const&) = default;
};

struct ask_vote {
  bool pre = false;
  raft::term term = 0; // that it would lead
  // The leader of this term has handed over to it: its lease is given up, so nobody needs to wait. 0: no.
  raft::term permit = 0;
  configuration config{};
  friend bool operator==(ask_vote const&, ask_vote const&) = default;
};
struct vote {
  bool pre = false;
  raft::term asked = 0; // of the question
  raft::term term = 0;  // of the node that answers
  bool granted = false;
  std::uint64_t instance = 0;
  base::duration wait{};                 // refused, because it hears its leader: for so long
  std::optional<configuration> config{}; // refused, because this one is newer
  base::duration horizon{};              // It is left out if it is 0.
  friend bool operator==(vote const&, vote const&) = default;
};

// A node's session with the leader: while it lasts, the node holds the names that the leader gave to it.
struct session {
  std::uint64_t id = 0;       // grows when the node has found it over; 0: none
  std::uint64_t sequence = 0; // of the renewal
  friend bool operator==(session const&, session const&) = default;
};

struct heartbeat {
  raft::term term = 0;
  std::uint64_t token = 0; // of the leadership
  std::uint64_t round = 0;
  stamp config{};
  std::optional<configuration> full{}; // if the peer does not have it
  session confirmed{};                 // the last renewal that holds
  bool session_over = false;           // the session `confirmed.id` is
  base::duration name_lease{};         // from that renewal on
  friend bool operator==(heartbeat const&, heartbeat const&) = default;
};
struct heartbeat_reply {
  raft::term term = 0;
  std::uint64_t round = 0;
  std::uint64_t instance = 0;
  stamp config{}; // that is on its disk
  std::uint32_t priority = 0;
  base::duration promise{}; // for so long, since it heard this round, it votes for nobody else
  session renewal{};
  std::uint64_t table = 0; // up to where it has the table of names of this term
  friend bool operator==(heartbeat_reply const&, heartbeat_reply const&) = default;
};
struct timeout_now {
  raft::term term = 0;
  friend bool operator==(timeout_now const&, timeout_now const&) = default;
};
struct leave {
  raft::term term = 0; // if it led it: its lease is given up
  friend bool operator==(leave const&, leave const&) = default;
};

enum class asked : std::uint8_t { transfer, add_voter, remove_voter, check_token };
struct request {
  std::uint64_t id = 0;
  asked what{};
  bool again = false; // an earlier leader may have done it
  std::string node{};
  std::uint64_t token = 0;
  friend bool operator==(request const&, request const&) = default;
};
struct request_reply {
  std::uint64_t id = 0;
  std::optional<failure> failed{}; // none: done
  friend bool operator==(request_reply const&, request_reply const&) = default;
};

struct claim {
  enum class kind : std::uint8_t { want, hold, gone };
  kind what{};
  std::uint64_t owner = 0;
  std::uint64_t token = 0; // that it holds
  std::string name{};
  friend bool operator==(claim const&, claim const&) = default;
};
struct claims {
  raft::term term = 0;
  std::uint64_t session = 0;
  std::uint64_t batch = 0; // one after the other; the next when this one is answered
  std::vector<claim> all{};
  friend bool operator==(claims const&, claims const&) = default;
};
enum class verdict : std::uint8_t { taken, refused, full }; // refused: it does not hold; full: later, perhaps
struct claims_reply {
  raft::term term = 0;
  std::uint64_t session = 0;
  std::uint64_t batch = 0;
  std::vector<verdict> all{}; // in the order of the claims
  friend bool operator==(claims_reply const&, claims_reply const&) = default;
};
struct grant {
  std::uint64_t owner = 0;
  std::uint64_t token = 0;
  std::string name{};
  friend bool operator==(grant const&, grant const&) = default;
};
struct grants {
  raft::term term = 0;
  std::uint64_t session = 0;
  std::vector<grant> all{};
  friend bool operator==(grants const&, grants const&) = default;
};
// Which node holds which name: what has changed after `from`, up to `to`.
struct table {
  struct entry {
    std::string name{};
    std::string node{}; // empty: nobody
    std::uint64_t token = 0;
    friend bool operator==(entry const&, entry const&) = default;
  };
  raft::term term = 0;
  std::uint64_t from = 0;
  std::uint64_t to = 0;
  bool complete = false; // what an earlier leader said, and this one has not, is over
  std::vector<entry> all{};
  friend bool operator==(table const&, table const&) = default;
};

struct prepare {
  raft::ballot ballot{};
  friend bool operator==(prepare const&, prepare const&) = default;
};
struct promise {
  raft::ballot ballot{};
  std::uint64_t instance = 0;
  raft::ballot accepted{};
  configuration config{}; // that it has accepted
  friend bool operator==(promise const&, promise const&) = default;
};
struct refused {
  raft::ballot promised{};
  friend bool operator==(refused const&, refused const&) = default;
};
struct accept {
  raft::ballot ballot{};
  configuration config{};
  friend bool operator==(accept const&, accept const&) = default;
};
struct accepted {
  raft::ballot ballot{};
  friend bool operator==(accepted const&, accepted const&) = default;
};

struct names_held {
  raft::term term = 0;
  std::vector<std::string> all{};
  friend bool operator==(names_held const&, names_held const&) = default;
};

struct horizon {
  raft::term term = 0;
  base::duration left{};
  std::uint64_t mark = 0; // It is the horizon on the leader's clock.
  friend bool operator==(horizon const&, horizon const&) = default;
};
struct horizon_reply {
  raft::term term = 0;
  std::uint64_t instance = 0;
  std::uint64_t mark = 0; // It is 0 until the horizon is on disk.
  friend bool operator==(horizon_reply const&, horizon_reply const&) = default;
};

struct stranded {
  std::string node{};
  friend bool operator==(stranded const&, stranded const&) = default;
};

using body = std::variant<hello, ask_vote, vote, heartbeat, heartbeat_reply, timeout_now, leave, request,
                          request_reply, claims, claims_reply, grants, table, prepare, promise, refused,
                          accept, accepted, names_held, horizon, horizon_reply, stranded>;
struct envelope {
  std::uint64_t cluster = 0; // of the sender; 0: it has none
  wire::body body;
  friend bool operator==(envelope const&, envelope const&) = default;
};

// The term that it says, or the greatest of them; 0: none that the receiver would take for its own.
raft::term said_term(body const& b);
// Does it ask for a vote, give one, or lead? Such is for voters to say.
bool is_for_voters(body const& b);

std::string write(envelope const& e);
std::optional<envelope> read(std::string_view bytes, limits const& l);
std::string describe(body const& b); // for a test and a trace

// What an item of a list takes at most beside its texts: a list is cut before a message is too long.
inline constexpr std::size_t item_bytes = 32;

// The fields that messages and the state file have beside numbers and texts, both ways (base/fields.hpp).
class writer : public base::field_writer {
public:
  using field_writer::field_writer;
  void term(raft::term t) { number(t); }
  void token(std::uint64_t t) { number(t); }
  void time(base::duration d) { number(d.count() < 0 ? 0U : static_cast<std::uint64_t>(d.count())); }
  void last_time(base::duration d) {
    if (d > base::duration()) time(d);
  }
  void name(std::string const& t) { text16(t); }
  void node(std::string const& t) { text16(t); }
  void node_or_none(std::string const& t) { text16(t); }
  void version(std::uint64_t v) { number(v); }
};
class reader : public base::field_reader {
public:
  reader(std::string_view bytes, limits const& l) : field_reader(bytes), limits_(l) {}
  void term(raft::term& t); // none beyond the limit
  void token(std::uint64_t& t);
  void time(base::duration& d);      // none below zero, none above an hour
  void last_time(base::duration& d); // The message may end before it.
  void name(std::string& t);
  void node(std::string& t);
  void node_or_none(std::string& t);
  void version(std::uint64_t& v);

private:
  limits const& limits_;
};

enum class may_be_none : bool { no, yes };
bool is_valid(configuration const& c, may_be_none none); // its voters are sorted, each once
bool is_valid(ballot const& b);                          // or none

void fields(auto& io, base::one<configuration> auto& c, may_be_none none) {
  io.number(c.cluster);
  io.term(c.term);
  io.version(c.version);
  io.list(c.voters, [&](auto& v) {
    io.node(v.node);
    io.number(v.instance);
  });
  io.require(is_valid(c, none));
}
void fields(auto& io, base::one<ballot> auto& b) {
  io.number(b.number);
  io.node_or_none(b.node);
  io.require(is_valid(b));
}

} // namespace remora::raft::wire
