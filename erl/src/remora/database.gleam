//// A query function for PostgreSQL, made from a pool that your application starts.
//// `election.with_postgres_lease_url` and `durable.postgres_url` need neither.

import gleam/erlang/process.{type Name}

/// Runs statements in the pool of [pog](https://hexdocs.pm/pog) 4.1 that has this
/// name. It needs pgo 0.20, and a database that takes writes. A query fails after 5 seconds.
///
/// It replaces the connections that are closed, silent or lead to a standby.
/// These faults of pgo remain, and a URL has none of them:
///
/// - A login has no timeout. If the database's host goes silent and its name
///   moves, the pool waits for the old address for over two minutes.
/// - With TLS, each login crashes while a proxy accepts connections for a
///   database that is down. The crashes end the pool, and can end the
///   application.
/// - Without TLS, a connection's process crashes when the server closes it
///   while it is idle, and the report has the password. Six crashes in 10
///   seconds end the pool.
/// - If the server refuses the login, queries say only that the pool has no
///   connection. pgo logs the reason at the level `info`.
///
/// ```gleam
/// import gleam/erlang/process
/// import remora/database
///
/// // Give the same name to `pog.url_config`.
/// let pool = process.new_name("pool")
/// let query = database.pog(pool)
/// let assert Error("the pool is not running" <> _) = query("SELECT 'a'", [])
/// ```
pub fn pog(
  pool: Name(message),
) -> fn(String, List(String)) -> Result(List(String), String) {
  fn(sql, parameters) { query_pgo(pool, sql, parameters) }
}

@external(erlang, "remora_database_ffi", "query_pgo")
fn query_pgo(
  pool: Name(message),
  sql: String,
  parameters: List(String),
) -> Result(List(String), String)
