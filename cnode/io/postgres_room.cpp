#include "io/postgres_room.hpp"

#include <chrono>
#include <string>

namespace remora::io {

namespace {

// The role, the database and the server each have a limit. More than half of each must be free, so that a deploy can double the
// nodes at once, but 20 connections are enough. Any role may see these columns of all sessions.
constexpr char const* backend_and_room = R"(SELECT pg_backend_pid();
  SELECT bool_and(most < 0 OR used < most - used OR most - used >= 20)
  FROM pg_roles AS login, pg_database AS base,
    LATERAL (SELECT count(*) FILTER (WHERE usesysid = login.oid), count(*) FILTER (WHERE datid = base.oid), count(*)
      FROM pg_stat_activity WHERE usesysid IS NOT NULL AND datid IS NOT NULL) AS sessions (of_role, of_base, of_server),
    LATERAL (VALUES (of_role, rolconnlimit), (of_base, datconnlimit),
      (of_server, current_setting('max_connections')::integer - current_setting('superuser_reserved_connections')::integer
        - coalesce(current_setting('reserved_connections', true)::integer, 0))) AS limits (used, most)
  WHERE rolname = session_user AND datname = current_database())";

} // namespace

hosts::sql_statement postgres_room::question() {
  return {.sql = backend_and_room, .timeout = std::chrono::seconds(5)};
}

// A pooler does not show its limits. In transaction mode, which a change of the backend proves, an idle client occupies none of
// its few backends. In session mode, it may occupy the last.
bool postgres_room::has_room(postgres_connection const& asked, hosts::sql_result const& answer) {
  if (answer.rows.size() != 2) return false;
  auto const& backend = answer.rows[0];
  if (backend == asked.announced_backend()) return answer.rows[1] == "t";
  if (backend != asked.first_backend) shares_backends_ = true;
  return shares_backends_;
}

} // namespace remora::io
