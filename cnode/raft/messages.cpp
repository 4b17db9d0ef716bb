#include "raft/messages.hpp"

#include "base/overload.hpp"
#include "base/utf8.hpp"

#include <fmt/format.h>

#include <algorithm>
#include <chrono>

namespace remora::raft::wire {

namespace {

constexpr std::string_view magic = "RE\x01";
constexpr base::duration time_max = std::chrono::hours(1);
constexpr std::uint64_t token_end = std::uint64_t{1} << 63U;
constexpr std::size_t node_bytes_max = 255;
constexpr std::uint64_t ballot_max = std::uint64_t{1} << 60U; // there is always a greater one

} // namespace

// ---- fields

void reader::term(raft::term& t) {
  number(t);
  require(t <= limits_.term_max);
}
void reader::token(std::uint64_t& t) {
  number(t);
  require(t < token_end);
}
void reader::time(base::duration& d) {
  std::uint64_t ns = 0;
  number(ns);
  require(ns <= static_cast<std::uint64_t>(time_max.count()));
  d = ok() ? base::duration(static_cast<base::duration::rep>(ns)) : base::duration{};
}
void reader::last_time(base::duration& d) {
  if (at_end()) return;
  time(d);
  require(d > base::duration());
}
void reader::name(std::string& t) {
  text16(t, limits_.name_bytes_max);
  require(!t.empty() && base::is_utf8(t));
}
void reader::node(std::string& t) {
  node_or_none(t);
  require(!t.empty());
}
void reader::node_or_none(std::string& t) {
  text16(t, node_bytes_max);
  require(t.empty() || (base::is_utf8(t) && t.find('@') != std::string::npos));
}

void reader::version(std::uint64_t& v) {
  number(v);
  require(v <= limits_.version_max);
}

bool is_valid(configuration const& c, may_be_none none) {
  if (c.cluster == 0) return none == may_be_none::yes && c == configuration{};
  bool const sorted = std::adjacent_find(c.voters.begin(), c.voters.end(), [](auto const& a, auto const& b) {
                        return a.node >= b.node;
                      }) == c.voters.end();
  return sorted && !c.voters.empty() && c.voters.size() <= limits{}.voters_max && c.version != 0;
}
bool is_valid(ballot const& b) { return b.node.empty() == (b.number == 0) && b.number <= ballot_max; }

// ---- messages

namespace {

void fields(auto& io, base::one<stamp> auto& s) {
  io.term(s.term);
  io.version(s.version);
}
void fields(auto& io, base::one<session> auto& s) {
  io.number(s.id);
  io.number(s.sequence);
}
void fields(auto& io, base::one<std::optional<configuration>> auto& c) {
  io.optional(c, [&](auto& there) { fields(io, there, may_be_none::no); });
}

void fields(auto& io, base::one<hello> auto& m) {
  io.flag(m.answer);
  io.number(m.instance);
  io.number(m.priority);
  io.flag(m.votes);
  io.number(m.expect);
  io.term(m.term);
  fields(io, m.config, may_be_none::yes);
}
void fields(auto& io, base::one<ask_vote> auto& m) {
  io.flag(m.pre);
  io.term(m.term);
  io.term(m.permit);
  fields(io, m.config, may_be_none::no);
}
void fields(auto& io, base::one<vote> auto& m) {
  io.flag(m.pre);
  io.term(m.asked);
  io.term(m.term);
  io.flag(m.granted);
  io.number(m.instance);
  io.time(m.wait);
  fields(io, m.config);
  io.last_time(m.horizon);
}
void fields(auto& io, base::one<heartbeat> auto& m) {
  io.term(m.term);
  io.token(m.token);
  io.number(m.round);
  fields(io, m.config);
  fields(io, m.full);
  fields(io, m.confirmed);
  io.flag(m.session_over);
  io.time(m.name_lease);
  io.require(m.term != 0 && term_of(m.token) == m.term && !is_name_token(m.token));
}
void fields(auto& io, base::one<heartbeat_reply> auto& m) {
  io.term(m.term);
  io.number(m.round);
  io.number(m.instance);
  fields(io, m.config);
  io.number(m.priority);
  io.time(m.promise);
  fields(io, m.renewal);
  io.number(m.table);
}
void fields(auto& io, base::one<timeout_now> auto& m) { io.term(m.term); }
void fields(auto& io, base::one<leave> auto& m) { io.term(m.term); }
void fields(auto& io, base::one<request> auto& m) {
  io.number(m.id);
  io.word(m.what, asked::check_token);
  io.flag(m.again);
  io.node_or_none(m.node);
  io.number(m.token);
  io.require(!m.node.empty() || m.what == asked::check_token);
}
void fields(auto& io, base::one<request_reply> auto& m) {
  io.number(m.id);
  io.optional(m.failed, [&](auto& why) { io.word(why, failure::stopped); });
}
void fields(auto& io, base::one<claims> auto& m) {
  io.term(m.term);
  io.number(m.session);
  io.number(m.batch);
  io.list(m.all, [&](auto& c) {
    io.word(c.what, claim::kind::gone);
    io.number(c.owner);
    io.token(c.token);
    io.name(c.name);
    io.require((c.what == claim::kind::hold) == is_name_token(c.token));
  });
  io.require(m.session != 0);
}
void fields(auto& io, base::one<claims_reply> auto& m) {
  io.term(m.term);
  io.number(m.session);
  io.number(m.batch);
  io.list(m.all, [&](auto& v) { io.word(v, verdict::full); });
}
void fields(auto& io, base::one<grants> auto& m) {
  io.term(m.term);
  io.number(m.session);
  io.list(m.all, [&](auto& g) {
    io.number(g.owner);
    io.token(g.token);
    io.name(g.name);
    io.require(is_name_token(g.token));
  });
}
void fields(auto& io, base::one<table> auto& m) {
  io.term(m.term);
  io.number(m.from);
  io.number(m.to);
  io.flag(m.complete);
  io.list(m.all, [&](auto& e) {
    io.name(e.name);
    io.node_or_none(e.node);
    io.token(e.token);
  });
  io.require(m.from <= m.to);
}
void fields(auto& io, base::one<prepare> auto& m) { fields(io, m.ballot); }
void fields(auto& io, base::one<promise> auto& m) {
  fields(io, m.ballot);
  io.number(m.instance);
  fields(io, m.accepted);
  fields(io, m.config, may_be_none::yes);
  io.require((m.accepted.number == 0) == (m.config.cluster == 0) && m.instance != 0);
}
void fields(auto& io, base::one<refused> auto& m) { fields(io, m.promised); }
void fields(auto& io, base::one<accept> auto& m) {
  fields(io, m.ballot);
  fields(io, m.config, may_be_none::no);
  io.require(m.config.version == 1);
}
void fields(auto& io, base::one<accepted> auto& m) { fields(io, m.ballot); }
void fields(auto& io, base::one<names_held> auto& m) {
  io.term(m.term);
  io.list(m.all, [&](auto& name) { io.name(name); });
}
void fields(auto& io, base::one<horizon> auto& m) {
  io.term(m.term);
  io.time(m.left);
  io.number(m.mark);
}
void fields(auto& io, base::one<horizon_reply> auto& m) {
  io.term(m.term);
  io.number(m.instance);
  io.number(m.mark);
}
void fields(auto& io, base::one<stranded> auto& m) { io.node(m.node); }

template <std::size_t I = 0>
void read_kind(reader& r, std::size_t kind, body& out) {
  if constexpr (I < std::variant_size_v<body>) {
    if (kind == I)
      fields(r, out.emplace<I>());
    else
      read_kind<I + 1>(r, kind, out);
  } else {
    r.require(false);
  }
}

} // namespace

raft::term said_term(body const& b) {
  return std::visit(
      base::overload{
          [](ask_vote const& m) { return std::max(m.term, m.config.term); },
          [](vote const& m) { return std::max(m.term, m.config ? m.config->term : raft::term{0}); },
          [](heartbeat const& m) { return std::max(m.term, m.full ? m.full->term : raft::term{0}); },
          [](heartbeat_reply const& m) { return m.term; }, [](timeout_now const& m) { return m.term; },
          [](names_held const& m) { return m.term; }, [](hello const& m) { return m.config.term; },
          [](auto const&) { return raft::term{0}; }},
      b);
}

bool is_for_voters(body const& b) {
  return std::holds_alternative<ask_vote>(b) || std::holds_alternative<vote>(b) ||
         std::holds_alternative<heartbeat>(b) || std::holds_alternative<timeout_now>(b) ||
         std::holds_alternative<names_held>(b) || std::holds_alternative<claims_reply>(b) ||
         std::holds_alternative<grants>(b) || std::holds_alternative<table>(b) ||
         std::holds_alternative<horizon>(b);
}

std::string write(envelope const& e) {
  std::string out(magic);
  writer w(out);
  w.number(static_cast<std::uint8_t>(e.body.index()));
  w.number(e.cluster);
  std::visit([&](auto const& m) { fields(w, m); }, e.body);
  return out;
}

std::optional<envelope> read(std::string_view bytes, limits const& l) {
  if (bytes.size() > l.message_bytes_max || !bytes.starts_with(magic)) return std::nullopt;
  reader r(bytes.substr(magic.size()), l);
  std::uint8_t kind = 0;
  envelope out;
  r.number(kind);
  r.number(out.cluster);
  read_kind(r, kind, out.body);
  if (!r.ok() || !r.at_end()) return std::nullopt;
  return out;
}

std::string describe(body const& b) {
  auto const stamped = [](stamp const& s) { return fmt::format("{}.{}", s.term, s.version); };
  return std::visit(
      base::overload{
          [&](hello const& m) {
            return fmt::format("hello term {} config {}{}", m.term, stamped(stamp_of(m.config)),
                               m.votes ? "" : " votes not");
          },
          [](ask_vote const& m) {
            return fmt::format("{} term {}{}", m.pre ? "ask_pre_vote" : "ask_vote", m.term,
                               m.permit != 0 ? " permitted" : "");
          },
          [](vote const& m) {
            return fmt::format("{} term {} {}{}{}", m.pre ? "pre_vote" : "vote", m.asked,
                               m.granted ? "granted" : "refused", m.wait.count() > 0 ? " for now" : "",
                               m.config ? " its configuration is newer" : "");
          },
          [&](heartbeat const& m) {
            return fmt::format("heartbeat term {} config {}{}", m.term, stamped(m.config),
                               m.full ? " whole" : "");
          },
          [&](heartbeat_reply const& m) {
            return fmt::format("heartbeat_reply term {} config {}", m.term, stamped(m.config));
          },
          [](timeout_now const& m) { return fmt::format("timeout_now term {}", m.term); },
          [](leave const& m) { return fmt::format("leave term {}", m.term); },
          [](request const& m) { return fmt::format("request {} {}", m.id, static_cast<int>(m.what)); },
          [](request_reply const& m) {
            return fmt::format("request_reply {} {}", m.id, m.failed ? name_of(*m.failed) : "done");
          },
          [](claims const& m) { return fmt::format("claims {} of {}", m.batch, m.all.size()); },
          [](claims_reply const& m) { return fmt::format("claims_reply {}", m.batch); },
          [](grants const& m) { return fmt::format("grants {}", m.all.size()); },
          [](table const& m) { return fmt::format("table {}..{}", m.from, m.to); },
          [](prepare const& m) { return fmt::format("prepare {} {}", m.ballot.number, m.ballot.node); },
          [](promise const& m) {
            return fmt::format("promise {} {}{}", m.ballot.number, m.ballot.node,
                               m.accepted.number != 0 ? " has accepted" : "");
          },
          [](refused const& m) { return fmt::format("refused {} {}", m.promised.number, m.promised.node); },
          [](accept const& m) { return fmt::format("accept {} {}", m.ballot.number, m.ballot.node); },
          [](accepted const& m) { return fmt::format("accepted {} {}", m.ballot.number, m.ballot.node); },
          [](names_held const& m) { return fmt::format("names_held term {} {}", m.term, m.all.size()); },
          [](horizon const& m) { return fmt::format("horizon term {}", m.term); },
          [](horizon_reply const& m) { return fmt::format("horizon_reply term {}", m.term); },
          [](stranded const& m) { return fmt::format("stranded {}", m.node); },
      },
      b);
}

} // namespace remora::raft::wire
