#include "hosts/postgres_lease.hpp"

#include "etf/builder.hpp"
#include "etf/reader.hpp"
#include "node/core.hpp"

#include <boost/json/parse.hpp>
#include <boost/json/value.hpp>

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <chrono>
#include <string_view>

namespace remora::hosts::postgres_lease {

namespace {

constexpr std::size_t driver_message_max = 600;
constexpr std::string_view apply_schema = "run `remora migrate --lease NAME`";
constexpr std::string_view grant_rights =
    "the database role needs SELECT, INSERT and UPDATE on remora_leases";

// The rights are checked here, because the first write may be a whole lease away.
constexpr std::string_view read_statement = R"(SELECT CASE
  WHEN pg_is_in_recovery() OR current_setting('transaction_read_only')::boolean THEN 'read_only'
  WHEN NOT (has_table_privilege('remora_leases', 'INSERT') AND has_table_privilege('remora_leases', 'UPDATE')) THEN 'denied'
  ELSE coalesce((SELECT to_jsonb(lease)::text FROM remora_leases AS lease WHERE name = $1::text), 'missing') END)";
constexpr std::string_view columns =
    "version, holder, term, duration_ms, is_released, has_horizon, silent_sessions, written_at";
constexpr std::string_view values =
    "$2::text, $3::text, $4::text::bigint, $5::text::integer, $6::text::boolean, "
    "$7::text::boolean, nullif($8::text, '')::numeric[], now()";
// A crash of the server must not lose a write that it has confirmed. The setting ends with the statement's transaction.
constexpr std::string_view returning =
    "RETURNING to_jsonb(lease)::text || CASE current_setting('synchronous_commit') WHEN 'off' "
    "THEN left(set_config('synchronous_commit', 'on', true), 0) ELSE '' END";

// A statement cannot limit its own wait, because the server locks its table before it runs any of it. So each has a mark, by
// which a later one finds it. No node waits for longer than 5 s. A mere cancel would confirm a commit that no standby has.
constexpr std::string_view statement_mark = "/* remora lease */";
// A role that the session has set can neither see nor end the sessions of the role that has logged in.
constexpr std::string_view end_abandoned_statements =
    R"(SELECT left($1::text, 0) || CASE
  WHEN current_setting('role') = 'none' OR set_config('role', 'none', true) = 'none'
  THEN (SELECT count(pg_terminate_backend(pid))
    FROM pg_stat_activity WHERE datname = current_database() AND usename = session_user AND state = 'active'
    AND query LIKE '%{}' AND query_start < statement_timestamp() - interval '5 s') END)";

constexpr std::string_view undefined_table = "42P01";
constexpr std::string_view insufficient_privilege = "42501";
// Under `serializable`, a write to another application's row can cause this. The statement has been rolled back.
constexpr std::string_view serialization_failure = "40001";
constexpr int serialization_attempts = 5;

etf::term failure(std::string const& text) { return etf::make(etf::tup(etf::am("error"), text)); }

std::optional<std::vector<std::uint64_t>> sessions_in(boost::json::value const& column) {
  if (!column.is_array()) return std::nullopt;
  std::vector<std::uint64_t> sessions;
  for (auto const& one : column.get_array()) sessions.push_back(one.to_number<std::uint64_t>());
  return std::ranges::is_sorted(sessions) ? std::optional(sessions) : std::nullopt;
}

// A later schema may add columns.
std::optional<raft::lease_record> read_row(std::string_view text) try {
  auto const row = boost::json::parse(text);
  raft::lease_record out{.holder = std::string(row.at("holder").as_string()),
                         .term = row.at("term").to_number<raft::term>(),
                         .duration =
                             std::chrono::milliseconds(row.at("duration_ms").to_number<std::int32_t>()),
                         .version = std::string(row.at("version").as_string()),
                         .silent_sessions = sessions_in(row.at("silent_sessions"))};
  if (out.term >= raft::limits{}.term_max) out.term = 0;
  out.renewal = out.version;
  out.is_released = out.holder.empty() && out.term != 0 && row.at("is_released").as_bool();
  out.has_horizon = out.is_released && row.at("has_horizon").as_bool();
  return out.version.empty() ? std::nullopt : std::optional(out);
} catch (std::exception const&) {
  return std::nullopt;
}

std::string printable(std::string message) {
  std::ranges::replace_if(
      message, [](char c) { return c < ' ' || c > '~'; }, ' ');
  return message.empty() ? "the query failed" : message.substr(0, driver_message_max);
}

std::string text_of(etf::view v) {
  return std::string(base::as_text(v.binary().value_or(base::bytes_view())));
}

std::optional<std::string> error_in(etf::view result) {
  auto const pair = result.tuple<2>();
  if (!pair || !(*pair)[0].is_atom("error")) return std::nullopt;
  return text_of((*pair)[1]);
}

std::string sqlstate_in(etf::view result) {
  auto const parts = result.tuple<3>();
  return parts ? text_of((*parts)[2]) : std::string();
}

// The result may go to a peer, which expects it without its SQLSTATE.
etf::term explained(etf::term const& result) {
  auto const parts = result->tuple<3>();
  if (!parts) return result;
  auto const sqlstate = sqlstate_in(*result);
  auto const message = text_of((*parts)[1]);
  if (sqlstate == undefined_table)
    return failure(fmt::format("the table remora_leases does not exist; {}", apply_schema));
  return failure(sqlstate == insufficient_privilege ? fmt::format("{}: {}", grant_rights, message) : message);
}

node::task<etf::term> ask_vm(node::self me, std::string vm, sql_statement s) {
  auto const arguments = etf::make(etf::lst(s.sql, s.parameters, base::ms_of(s.timeout)));
  auto const said = co_await me.rpc(etf::atom(vm), "remora_postgres_lease", "run", arguments, s.timeout);
  co_return said ? *said : failure(fmt::format("the query in {} did not end in time", vm));
}

} // namespace

query to_query(std::string const& name, raft::lease_request const& r, std::uint64_t random) {
  query out{.verb = r.verb, .parameters = {name}, .timeout = r.timeout};
  if (r.verb == raft::lease_verb::get) return out;
  auto const& row = r.record;
  out.parameters.insert(
      out.parameters.end(),
      {fmt::format("{:016x}", random), row.holder, std::to_string(row.term),
       std::to_string(base::ms_of(row.duration)), fmt::to_string(row.is_released),
       fmt::to_string(row.has_horizon),
       row.silent_sessions ? fmt::format("{{{}}}", fmt::join(*row.silent_sessions, ",")) : ""});
  if (r.verb == raft::lease_verb::update) out.parameters.push_back(row.version);
  return out;
}

std::string statement_of(raft::lease_verb verb) {
  if (verb == raft::lease_verb::get) return std::string(read_statement);
  if (verb == raft::lease_verb::create)
    return fmt::format(
        "INSERT INTO remora_leases AS lease (name, {}) VALUES ($1::text, {}) ON CONFLICT DO NOTHING {}",
        columns, values, returning);
  return fmt::format(
      "UPDATE remora_leases AS lease SET ({}) = ({}) WHERE name = $1::text AND version = $9::text {}",
      columns, values, returning);
}

driver query_function_in(std::string vm) {
  return [vm = std::move(vm)](node::self me, sql_statement s) { return ask_vm(me, vm, std::move(s)); };
}

etf::term to_term(sql_result const& result) {
  if (result.error.empty()) return etf::make(etf::tup(etf::am("ok"), result.rows));
  return etf::make(etf::tup(etf::am("error"), result.error, result.sqlstate));
}

node::task<etf::term> run(node::self me, driver by, query q) {
  if (!by) co_return failure("the peer that was asked cannot query this lease either");
  me.raw().sends_first = true;
  auto const deadline = me.node().now() + q.timeout;
  auto said = failure("the database did not answer in time");
  if (q.cleans_up) {
    sql_statement const clean_up{.sql = fmt::format(end_abandoned_statements, statement_mark),
                                 .parameters = std::vector(1, q.parameters.front()),
                                 .timeout = q.timeout,
                                 .needs_new_connection = true};
    auto asking = by(me, clean_up);
    auto const cleaned = co_await std::move(asking);
    if (error_in(*explained(cleaned))) said = cleaned;
  }
  sql_statement statement{.sql = fmt::format("{} {}", statement_of(q.verb), statement_mark),
                          .parameters = q.parameters};
  for (int attempt = 0; attempt < serialization_attempts && me.node().now() < deadline; ++attempt) {
    statement.timeout = deadline - me.node().now();
    auto asking = by(me, statement);
    said = co_await std::move(asking);
    if (sqlstate_in(*said) != serialization_failure) break;
  }
  co_return explained(said);
}

node::task<etf::term> relay(node::self me, std::string companion, query q) {
  me.raw().sends_first = true;
  auto const arguments = etf::make(etf::lst(static_cast<int>(q.verb), q.parameters, base::ms_of(q.timeout)));
  auto const said = co_await me.rpc(etf::atom(companion), "remora", "lease_statement", arguments, q.timeout);
  co_return said ? *said : failure(fmt::format("neither this node's VM nor {} runs the query", companion));
}

raft::lease_answer from_result(raft::lease_request const& r, etf::view result) {
  using enum raft::lease_outcome;
  if (auto const error = error_in(result)) return {.id = r.id, .problem = printable(*error)};
  auto const pair = result.tuple<2>();
  auto rows = pair && (*pair)[0].is_atom("ok") ? (*pair)[1].list() : std::nullopt;
  bool const reads = r.verb == raft::lease_verb::get;
  if (rows && rows->left() == 0 && !reads)
    return {.id = r.id, .outcome = conflict, .problem = "its row has changed since it was read"};
  auto const row = rows && rows->left() == 1 ? rows->next() : std::nullopt;
  auto const text = row ? text_of(*row) : std::string();
  if (reads && text == "missing") return {.id = r.id, .outcome = missing};
  if (text == "denied") return {.id = r.id, .problem = std::string(grant_rights)};
  if (text == "read_only")
    return {.id = r.id, .problem = "the database is a standby or read-only; connect to the primary"};
  if (auto record = read_row(text)) return {.id = r.id, .outcome = found, .record = std::move(*record)};
  return {.id = r.id, .problem = "the query function did not return one row of remora_leases as text"};
}

} // namespace remora::hosts::postgres_lease
