//// A node that runs on schema 2, while the database gets schema 3.

import durable_support.{Append, Send, call} as support
import gleam/string
import remora/durable.{NotApplied}
import remora/durable/internal/postgres.{type Query}

pub fn run(query: Query, migrate: fn() -> Nil) -> Nil {
  use <- support.running(durable.postgres(query))
  assert call("a", [Append("x")]) == Ok("x")
  support.check_queries(query, "a")
  assert durable.inspect("notes", "a") == Ok("state: \"new\"")
  let sends = [Send("b", [Append("y")])]
  let assert Error(NotApplied("store_refused", why)) = call("a", sends)
  assert string.contains(why, "sends need schema 3")
  migrate()
  assert call("a", sends) == Ok("new")
  support.await_state("b", "y")
}
