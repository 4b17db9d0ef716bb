// Translates between the election's view of a Lease (raft/lease_client.hpp) and a row of priv/lease/1.sql. The statements are
// composed here, and the application's VM only passes them to its query function (remora_postgres_lease.erl).
//
//  - Each request is one statement with text parameters, so it needs no session.
//  - A write names the version that it replaces, and stores a random one. No version recurs after a restore, and a write that
//    commits late or twice cannot undo a later one.
//  - A read fails on a standby, whose row may be out of date.
#pragma once

#include "etf/term.hpp"
#include "node/process.hpp"
#include "raft/types.hpp"

#include <cstdint>
#include <string>
#include <vector>

namespace remora::hosts::postgres_lease {

struct query {
  raft::lease_verb verb{};
  std::vector<std::string> parameters; // The first is the name of the lease.
  base::duration timeout{};
};

query to_query(std::string const& name, raft::lease_request const& r, std::uint64_t random);
std::string statement_of(raft::lease_verb verb);

// A result is {ok, [Text]} or {error, Text}.
node::task<etf::term> run(node::self me, std::string vm, query q); // It fails if `vm` is empty.
node::task<etf::term> relay(node::self me, std::string companion, query q);
raft::lease_answer from_result(raft::lease_request const& r, etf::view result);

} // namespace remora::hosts::postgres_lease
