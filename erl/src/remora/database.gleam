//// A query function for PostgreSQL, made from a pool that your application starts.
//// `election.with_postgres_lease_url` and `durable.postgres_url` need neither.

import gleam/erlang/process.{type Name}

/// Runs statements in the pool of [pog](https://hexdocs.pm/pog) 4.1 that has this
/// name. It needs pgo 0.20, and a database that takes writes. A query fails after 5 seconds.
///
/// It replaces the connections that are closed, silent or lead to a standby. The
/// manual's `limitations.md` lists the faults of pgo that remain.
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
