//// What a backlog costs in PostgreSQL, and how the next owner finds it.

import durable_support.{
  Append, Send, Stop, Wait, await, await_state, call, execute, in_parallel,
  running, trouble,
} as support
import gleam/erlang/process
import gleam/int
import gleam/list
import gleam/string
import remora/durable
import remora/durable/internal/postgres.{type Query}
import remora/durable/internal/store

// An aggregate over the rows whose keys begin so.
fn measure(query: Query, what: String, prefix: String) -> Int {
  let rows = " FROM remora_durable_entities WHERE key LIKE $1::text::bytea"
  let assert Ok([text]) =
    query("SELECT " <> what <> "::text" <> rows, [prefix <> "%"])
  let assert Ok(number) = int.parse(text)
  number
}

pub fn waiting_costs_no_commits_and_is_called_overload(query: Query) {
  use <- running(durable.postgres(query))
  let gate = process.spawn_unlinked(process.sleep_forever)
  let lines = [#("few", 25), #("many", 250)]
  list.each(lines, fn(line) {
    use number <- in_parallel(line.1)
    let sends = [Send(line.0, [Append("x"), Wait(gate)]), Stop]
    assert call(line.0 <> " " <> int.to_string(number), sends) == Ok("")
  })
  process.sleep(store.pause_min + 1000)
  await(fn() { trouble("many", support.Queue) >= 250 })
  process.kill(gate)
  use #(receiver, senders) <- list.each(lines)
  await_state(receiver, string.repeat("x", senders))
  await(fn() { measure(query, "count(sends)", receiver) == 0 })
  // One commit makes the send, and one forgets it.
  assert measure(query, "sum(revision)", receiver <> " ") < 3 * senders
  assert trouble(receiver <> " 1", support.Restarts) == 0
}

pub fn a_sale_costs_the_same_for_each_order(query: Query) {
  // The item's row must not grow with the sale, because each commit writes it.
  execute(
    query,
    "ALTER TABLE remora_durable_entities
     ADD CONSTRAINT small CHECK (length(sends) < 250000)",
  )
  running(durable.postgres(query), fn() {
    use #(item, orders) <- list.each([#("few", 300), #("many", 3000)])
    let gate = process.spawn_unlinked(process.sleep_forever)
    support.place_orders(item, orders, [Wait(gate)], [Append("done")])
    process.kill(gate)
    await(fn() { measure(query, "count(state)", item <> " ") == orders })
    assert measure(query, "sum(revision)", item) < 5 * orders
    assert trouble(item, support.Restarts) == 0
  })
  execute(query, "ALTER TABLE remora_durable_entities DROP CONSTRAINT small")
}

pub fn the_next_owner_finds_a_waiting_sender_at_once(query: Query) {
  let gate = process.spawn_unlinked(process.sleep_forever)
  let delay = fn() { measure(query, "(wake_at - remora_durable_now())", "a") }
  use <- support.with_children([
    support.child(support.away(), durable.postgres(query)),
  ])
  let start = support.child(support.kind(), durable.postgres(query)).start
  let assert Ok(first) = start()
  assert call("a", [support.SendAway("b", [Wait(gate)])]) == Ok("")
  await(fn() { delay() > store.pause_min })
  process.unlink(first.pid)
  stop(first.pid)
  // Release 0.6 relies on this.
  assert delay() <= 0
  execute(
    query,
    "UPDATE remora_durable_entities SET wake_at = wake_at + 200000",
  )
  process.kill(gate)
  let assert Ok(second) = start()
  await(fn() { measure(query, "count(sends)", "a") == 0 })
  process.unlink(second.pid)
  stop(second.pid)
}

@external(erlang, "gen_server", "stop")
fn stop(supervisor: process.Pid) -> anything

pub fn loads_that_time_out_become_smaller(query: Query) {
  let sizes = process.new_subject()
  let slow_link = {
    use sql, parameters <- durable.postgres
    case string.contains(sql, "remora_durable_claim("), parameters {
      True, [_, _, claims] -> {
        process.send(sizes, list.length(string.split(claims, "},")))
        process.sleep(2100)
        Error("timeout")
      }
      _, _ -> query(sql, parameters)
    }
  }
  use <- running(slow_link)
  in_parallel(64, fn(key) {
    durable.call(support.kind(), int.to_string(key), 5000, [])
  })
  process.receive_forever(sizes)
  assert process.receive_forever(sizes) <= 16
}
