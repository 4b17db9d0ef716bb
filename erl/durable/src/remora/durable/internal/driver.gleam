//// Runs one statement in PostgreSQL, through remora's program or through a function
//// of the application.

import gleam/erlang/process
import gleam/int
import gleam/result
import remora/durable/internal/system

pub type Query =
  fn(String, List(String)) -> Result(List(String), String)

/// A text, and the SQLSTATE if the error is the server's.
pub type Problem =
  #(String, String)

pub type Driver {
  Own(
    query: fn(String, List(String)) -> Result(List(String), Problem),
    check_url: fn() -> Result(Nil, String),
  )
  /// An application's function gets only `SELECT`, because it may wrap the
  /// statement in another one, or in a transaction.
  Supplied(Query)
}

pub const insufficient_privilege = "42501"

pub const lock_not_available = "55P03"

pub const undefined_function = "42883"

// The server has undone such a statement.
const serialization_failure = "40001"

const attempts_max = 50

/// No driver waits longer for a silent server.
pub const timeout_max = 10_000

pub fn run(
  driver: Driver,
  sql: String,
  parameters: List(String),
) -> Result(List(String), Problem) {
  use <- attempt(1)
  case driver {
    Own(query:, ..) -> query(sql, parameters)
    // It has a process of its own, because it may hang, crash, or join a transaction
    // that its caller has open. Applications' adapters also rely on the end of that
    // process to discard a dead connection.
    Supplied(query) ->
      system.isolate(timeout_max, fn() { query(sql, parameters) })
      |> result.flatten
      |> result.map_error(fn(why) { #(why, sqlstate_of(why)) })
  }
}

fn attempt(number: Int, run: fn() -> Result(a, Problem)) -> Result(a, Problem) {
  case run() {
    Error(#(_, sqlstate))
      if sqlstate == serialization_failure && number < attempts_max
    -> {
      process.sleep(int.random(2 * number))
      attempt(number + 1, run)
    }
    other -> other
  }
}

@external(erlang, "remora_sqlstate", "of_text")
fn sqlstate_of(text: String) -> String
