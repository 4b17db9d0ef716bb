// What companions say to each other about a scope: {remora_scope, Scope, Message}.
//
//   have        follower         its position; repeated with backoff from 0.5 to 30 s until answered
//   log         owner            the tail follows, or else here are 256 bucket checksums and the open claims
//   owners      owner            the other companions that may have entries, so a newcomer knows when its copy is whole
//   ops, ack    owner, follower  operations, and how far they are confirmed or checked
//   held        follower         an objection to a claim
//   want, part  follower, owner  the entries of buckets that differ
//   check       owner            a periodic checksum; a mismatch is repaired, and counted as a bug
//   bye, none   both             the scope stops, or does not run here
//
// They are terms, so the connection has validated them once, in time that their length bounds; read()
// takes one apart and answers nothing for what is none. The views live as long as the message.
//
// Operations and entries are read one by one while they are carried out (next_operation), in the order of their bytes.
#pragma once

#include "etf/builder.hpp"
#include "etf/term.hpp"
#include "scope/buckets.hpp"
#include "scope/types.hpp"

#include <cstdint>
#include <optional>
#include <string_view>
#include <variant>
#include <vector>

namespace remora::scope {

inline constexpr std::string_view message_tag = "remora_scope";
// The last release sends and expects advice under this tag.
inline constexpr std::string_view advice_tag = "remora_scope_advice";

struct have {
  std::uint32_t session = 0;     // of the follower; the answer has it, so that none is taken for another's
  std::uint64_t self = 0;        // the incarnation of its own log
  std::uint64_t incarnation = 0; // what it has of the other's; 0: nothing
  std::uint64_t seq = 0;
};
struct log_begins {
  std::uint32_t session = 0;
  std::uint64_t incarnation = 0;
  std::uint64_t seq = 0;
  std::uint64_t settled = 0;
  std::string_view vm;             // '': it has none
  etf::list_view claims;           // open ones, to be judged: {Seq, Operation}
  std::optional<bucket_sums> sums; // none: what the follower has not is still there, and comes
};
struct ops {
  std::uint64_t incarnation = 0;
  std::uint64_t first = 0;
  std::uint64_t settled = 0;
  etf::list_view all;
};
struct ack {
  std::uint64_t incarnation = 0;
  std::uint64_t seq = 0;
  std::uint64_t judged = 0;
};
struct held {
  std::uint64_t incarnation = 0;
  std::uint64_t stamp = 0; // of the claim
  etf::pid holder;
  std::string_view owner;
};
struct want {
  std::uint64_t incarnation = 0;
  std::uint32_t id = 0; // the answer has it
  std::uint32_t from = 0;
  bucket_set buckets;
};
struct part {
  std::uint64_t incarnation = 0;
  std::uint32_t id = 0;
  std::optional<std::uint32_t> next; // none: that was all
  etf::list_view entries;
};
struct check {
  std::uint64_t incarnation = 0;
  std::uint64_t seq = 0;
  std::uint64_t sum = 0;
};
struct owners { // It precedes `log`, and names the other companions that the follower should follow.
  etf::list_view nodes;
};
struct bye {};
struct none {};
using said = std::variant<have, log_begins, ops, ack, held, want, part, check, bye, none, owners>;

// The message within {remora_scope, Scope, Message}.
std::optional<said> read(etf::view message);
// The scope that a message is of; none: it is no such message.
std::optional<std::string_view> scope_of(etf::view whole);

// {name | claim | member, Key, Pid, Metadata, Stamp}, {unname, Key, Reason}, {unmember, Key, Pid, Reason}
struct operation {
  enum class what : std::uint8_t { name, claim, member, unname, unmember };
  what does = what::name;
  etf::view key;
  etf::borrowed_pid who{};
  etf::view metadata{};
  std::uint64_t stamp = 0;
  reason why = reason::dropped;

  bool puts() const { return does <= what::member; }
  std::size_t metadata_size() const { return metadata.bytes().size(); }
  scope::kind kind() const {
    return does == what::member || does == what::unmember ? scope::kind::member : scope::kind::name;
  }
};
std::optional<operation> read_operation(etf::view v);

void write_put(etf::builder& b, operation::what does, etf::view key, etf::pid const& who, etf::view metadata,
               std::uint64_t stamp);
void write_unname(etf::builder& b, etf::view key, reason why);
void write_unmember(etf::builder& b, etf::view key, etf::pid const& who, reason why);

// Whole messages, of that scope.
class writer {
public:
  explicit writer(etf::atom scope) : scope_(std::move(scope)) {}

  etf::term operator()(have const& m) const;
  // `items` are `count` terms, one behind the other.
  etf::term log(log_begins const& m, std::size_t count, base::bytes_view items) const;
  etf::term ops(std::uint64_t incarnation, std::uint64_t first, std::uint64_t settled, std::size_t count,
                base::bytes_view items) const;
  etf::term operator()(ack const& m) const;
  etf::term operator()(held const& m) const;
  etf::term operator()(want const& m) const;
  etf::term part(scope::part const& m, std::size_t count, base::bytes_view items) const;
  etf::term operator()(check const& m) const;
  etf::term owners(std::vector<etf::atom> const& nodes) const;
  etf::term operator()(bye const& m) const;
  etf::term operator()(none const& m) const;

private:
  etf::builder begin() const;
  etf::builder begin(std::size_t arity, std::string_view tag) const;

  etf::atom scope_;
};

} // namespace remora::scope
