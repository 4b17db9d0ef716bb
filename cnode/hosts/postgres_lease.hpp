// Translates between the election's view of a Lease (raft/lease_client.hpp) and a row of priv/lease/1.sql. The statements are
// composed here. They run on the node's own connection, or in the application's query function (remora_postgres_lease.erl).
//
//  - Each request is one statement with text parameters, so it needs no session.
//  - A write names the version that it replaces, and stores a random one. No version recurs after a restore, and a write that
//    commits late or twice cannot undo a later one.
//  - A read fails on a standby, whose row may be out of date.
//  - After a failure, a further statement has the server end those that any node has given up.
#pragma once

#include "etf/term.hpp"
#include "hosts/sql.hpp"
#include "node/process.hpp"
#include "raft/types.hpp"

#include <cstdint>
#include <functional>
#include <string>
#include <vector>

namespace remora::hosts::postgres_lease {

struct query {
  raft::lease_verb verb{};
  std::vector<std::string> parameters; // The first is the name of the lease.
  base::duration timeout{};
  bool cleans_up = false;
};

query to_query(std::string const& name, raft::lease_request const& r, std::uint64_t random);
std::string statement_of(raft::lease_verb verb);

// A result is {ok, [Text]} or {error, Text}. A driver's may also be {error, Text, Sqlstate}.
using driver = std::function<node::task<etf::term>(node::self, sql_statement)>;
driver query_function_in(std::string vm);
etf::term to_term(sql_result const& result);
node::task<etf::term> run(node::self me, driver by, query q); // It fails if `by` is empty.
node::task<etf::term> relay(node::self me, std::string companion, query q);
raft::lease_answer from_result(raft::lease_request const& r, etf::view result);

} // namespace remora::hosts::postgres_lease
