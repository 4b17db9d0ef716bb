//// A database with schema 2 is refused, and works once it has been migrated.

import durable_support.{Append, Send, call} as support
import gleam/otp/actor
import gleam/string
import remora/durable.{NotApplied}
import remora/durable/internal/postgres.{type Query}

pub fn run(query: Query, migrate: fn() -> Nil) -> Nil {
  let assert Error(actor.InitFailed(why)) =
    support.child(support.kind(), durable.postgres(query)).start()
  assert_names_the_step(why)

  // A start does not fail while the database is down, so each load must check too.
  use <- support.running(durable.postgres(without_the_check(query)))
  let assert Error(NotApplied("store_refused", why)) = call("a", [Append("x")])
  assert_names_the_step(why)
  let assert Error(why) = durable.inspect("notes", "a")
  assert_names_the_step(why)

  migrate()
  support.await(fn() { call("a", []) == Ok("") })
  assert call("a", [Append("x"), Send("b", [Append("y")])]) == Ok("x")
  support.await_state("b", "y")
}

fn without_the_check(query: Query) -> Query {
  fn(sql, parameters) {
    case string.contains(sql, "to_regclass") {
      True -> Error("the database is down")
      False -> query(sql, parameters)
    }
  }
}

fn assert_names_the_step(why: String) -> Nil {
  assert string.contains(why, "needs schema 3; run `remora migrate --durable`")
}
