//// Deposits through remora_durable and through the recipe of entity_state.md, on
//// one node and one pool, in alternating runs. Then queries and sends beside calls,
//// the lateness of timers, and a sale at two sizes.

import durable_support.{in_parallel, numbers, patience} as support
import gleam/erlang/process.{type Subject}
import gleam/int
import gleam/io
import gleam/list
import gleam/otp/actor
import gleam/string
import remora/codec
import remora/durable
import remora/durable/internal/postgres.{type Query}
import remora/durable/internal/system
import remora/entity
import remora/messaging.{type ReplyTo}

// The machine's speed drifts, so the runs that are compared are short and adjacent.
const run_ms = 200

const claim = "INSERT INTO accounts (name, token) VALUES ($1, $2::text::bigint)
  ON CONFLICT (name) DO UPDATE
  SET token = excluded.token, version = accounts.version + 1
  WHERE accounts.token <= excluded.token RETURNING version::text"

const write = "UPDATE accounts
  SET balance = $4::text::bigint, version = version + 1
  WHERE name = $1 AND token = $2::text::bigint AND version = $3::text::bigint
  RETURNING version::text"

pub fn main() -> Nil {
  migrate()
  let query = query_function()
  deposits(query)
  queries_and_sends(query)
  timers(query)
  sale(query)
}

fn deposits(query: Query) -> Nil {
  let recipe = entity.new("recipe", messaging.reply_codec(codec.int))
  let kind = durable.new("accounts", codec.int, codec.int, codec.int)
  let deposit = fn(balance, amount, _) {
    durable.reply(balance + amount) |> durable.save(balance + amount)
  }
  use <- support.with_children([
    entity.supervised(recipe, fn(key, token) {
      start_account(query, key, token)
    }),
    durable.supervised(kind, store(query), fn(_) { 0 }, deposit),
  ])
  use #(callers, keys) <- list.each([#(1, 1), #(64, 64), #(64, 1)])
  let runs = {
    use _ <- list.map(numbers(1, 25))
    #(
      rate(
        callers,
        keys,
        entity.call(recipe, _, patience, codec.int, fn(to) { to }),
      ),
      rate(callers, keys, durable.call(kind, _, patience, 1)),
    )
  }
  io.println(
    int.to_string(callers) <> " callers, " <> int.to_string(keys) <> " keys",
  )
  let measure =
    "durable_" <> int.to_string(callers) <> "_on_" <> int.to_string(keys)
  report("recipe, calls/s", list.map(runs, fn(run) { run.0 }))
  report("durable, calls/s", list.map(runs, fn(run) { run.1 }))
  record(measure, "recipe", "100")
  list.map(runs, fn(run) { 100 * run.1 / run.0 })
  |> report("durable, % of the recipe", _)
  |> record(measure, "remora", _)
}

// A send is timed from the start of its sender's call until its receiver's commit.
fn queries_and_sends(query: Query) -> Nil {
  use <- support.running(store(query))
  let kind = support.kind()
  let send = fn(key) {
    let inbox = process.new_subject()
    let assert Ok(_) =
      durable.call(kind, key, patience, [
        support.Send("to " <> key, [support.Tell(inbox)]),
      ])
    process.receive(inbox, patience)
  }
  use callers <- list.each([1, 64])
  let runs = {
    use _ <- list.map(numbers(1, 15))
    [
      #("call", rate(callers, callers, durable.call(kind, _, patience, []))),
      #("query", rate(callers, callers, durable.query(kind, _, patience, []))),
      #("call and send", rate(callers, callers, send)),
    ]
  }
  io.println(int.to_string(callers) <> " callers, each with a key")
  use way <- list.each(["call", "query", "call and send"])
  report(way <> ", a second", list.filter_map(runs, list.key_find(_, way)))
}

// Orders of one item are timed from the first call until the last answer's commit.
fn sale(query: Query) -> Nil {
  use <- support.running(store(query))
  io.println("a sale of one item")
  use #(way, orders, runs) <- list.each([
    #("small", 1000, 3),
    #("large", 10_000, 1),
  ])
  report(int.to_string(orders) <> " orders, a second", {
    use run <- list.map(numbers(1, runs))
    let #(inbox, began) = #(process.new_subject(), system.monotonic())
    support.place_orders(way <> int.to_string(run), orders, [], [
      support.Tell(inbox),
    ])
    list.each(numbers(1, orders), fn(_) { process.receive_forever(inbox) })
    1000 * orders / { system.monotonic() - began }
  })
  |> record("durable_sale", way, _)
}

fn start_account(
  query: Query,
  key: String,
  token: Int,
) -> actor.StartResult(Subject(ReplyTo(Int))) {
  let token = int.to_string(token)
  let assert Ok([version]) = query(claim, [key, token])
  actor.new(#(0, version))
  |> actor.on_message(fn(account, caller) {
    let balance = account.0 + 1
    let assert Ok([version]) =
      query(write, [key, token, account.1, int.to_string(balance)])
    let assert Ok(Nil) = messaging.reply(caller, balance)
    actor.continue(#(balance, version))
  })
  |> actor.start
}

fn rate(callers: Int, keys: Int, call: fn(String) -> Result(a, e)) -> Int {
  let began = system.monotonic()
  let counts = {
    use caller <- in_parallel(callers)
    repeat(fn() { call(int.to_string(caller % keys)) }, began + run_ms, 0)
  }
  1000
  * list.fold(counts, 0, fn(a, b) { a + b })
  / { system.monotonic() - began }
}

fn repeat(call: fn() -> Result(a, e), until: Int, count: Int) -> Int {
  let assert Ok(_) = call()
  case system.monotonic() < until {
    True -> repeat(call, until, count + 1)
    False -> count + 1
  }
}

// Lateness is measured after the commit, and includes loading a stopped entity.
fn timers(query: Query) -> Nil {
  use <- support.running(store(query))
  let assert Ok(_) = support.call("far", [support.After("t", 3_600_000, [])])
  let copy =
    "INSERT INTO remora_durable_entities (kind, key, token, timers, wake_at)
     SELECT kind, key || n::text::bytea, token, timers, wake_at
     FROM remora_durable_entities, generate_series(1, 100000) AS n
     WHERE key = 'far'"
  // This can take longer than a query may.
  support.holding(copy, fn() { Nil })
  io.println("200 timers, with 100,000 pending")
  report("lateness, ms", {
    use number <- in_parallel(200)
    process.sleep(10 * number)
    let #(inbox, delay) = #(process.new_subject(), 20 * number)
    let due = system.now() + delay
    let timer = support.After("t", delay, [support.Tell(inbox)])
    let assert Ok(_) =
      support.call(int.to_string(number), [timer, support.Stop])
    process.receive_forever(inbox)
    system.now() - due
  })
  |> record("durable_timer_lateness", "remora", _)
}

// Returns the median.
fn report(what: String, values: List(Int)) -> String {
  let sorted = list.sort(values, int.compare) |> list.map(int.to_string)
  let count = list.length(sorted)
  let at = fn(index) {
    list.drop(sorted, index) |> list.take(1) |> string.join("")
  }
  let range = " (" <> at(0) <> " to " <> at(count - 1) <> ")"
  io.println("  " <> what <> ": median " <> at(count / 2) <> range)
  at(count / 2)
}

@external(erlang, "durable_runner", "record_result")
fn record(measure: String, way: String, value: String) -> Nil

@external(erlang, "durable_runner", "migrate")
fn migrate() -> Nil

@external(erlang, "durable_runner", "store")
fn store(query: Query) -> durable.Store

@external(erlang, "durable_runner", "query_function")
fn query_function() -> Query
