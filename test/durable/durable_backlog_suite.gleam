//// What a backlog costs in PostgreSQL, and how the next owner finds it.

import durable_support.{
  Append, Send, Stop, Wait, await, await_state, call, execute, in_parallel,
  measure, running, trouble,
} as support
import gleam/bit_array
import gleam/dict
import gleam/erlang/process
import gleam/int
import gleam/list
import gleam/string
import remora/durable
import remora/durable/internal/outbox
import remora/durable/internal/postgres.{type Query}
import remora/durable/internal/protocol
import remora/durable/internal/store
import remora/durable/internal/system
import remora/durable/internal/value

// A VM that stalls for seconds misses the renewal of its senders' rows, and each
// then commits once more. That only adds commits, so the best round counts.
pub fn waiting_costs_no_commits_and_is_called_overload(query: Query) {
  use <- running(durable.postgres(query))
  assert list.any(["1", "2", "3", "4"], waits_without_commits(query, _))
}

fn waits_without_commits(query: Query, round: String) -> Bool {
  let gate = process.spawn_unlinked(process.sleep_forever)
  let lines = [#("few" <> round, 25), #("many" <> round, 250)]
  list.each(lines, fn(line) {
    use number <- in_parallel(line.1)
    let sends = [Send(line.0, [Append("x"), Wait(gate)]), Stop]
    assert call(line.0 <> " " <> int.to_string(number), sends) == Ok("")
  })
  process.sleep(store.pause_min + 1000)
  await(fn() { trouble("many" <> round, support.Queue) >= 250 })
  process.kill(gate)
  list.each(lines, fn(line) {
    await_state(line.0, string.repeat("x", line.1))
    await(fn() { measure(query, "count(sends)", line.0) == 0 })
    assert support.failures(line.0 <> " 1") == 0
  })
  // One commit makes the send, and one forgets it.
  use #(receiver, senders) <- list.all(lines)
  measure(query, "sum(revision)", receiver <> " ") < 3 * senders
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
    assert support.failures(item) == 0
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

pub fn the_next_owner_tries_a_failed_send_at_once(query: Query) {
  let later = system.now() + store.pause_max
  let send = protocol.Send(<<"1">>, value.term_to_bytes([Append("x")]), <<>>)
  let queue = outbox.Queue([send], 1, later, False, 12, "the handler panicked")
  let queues = dict.from_list([#(#("notes", "b"), queue)])
  let assert store.Put(sends) =
    outbox.encode(outbox.Outbox(..outbox.new(), queues:, weight: 1))
  running(durable.postgres(query), fn() {
    assert call("a", [Append("a")]) == Ok("a")
  })
  assert query(
      "WITH ticket AS (INSERT INTO remora_durable_tickets VALUES ('1'))
       UPDATE remora_durable_entities
       SET sends = decode($1::text, 'hex'), wake_at = $2::text::bigint",
      [bit_array.base16_encode(sends), int.to_string(later)],
    )
    == Ok([])
  use <- running(durable.postgres(query))
  await_state("b", "x")
}

pub fn a_send_that_the_store_fails_is_no_crash(query: Query) {
  let store = {
    use sql, parameters <- durable.postgres
    case list.any(parameters, string.contains(_, "\"received\":[\"")) {
      True -> Error("the disk is slow")
      False -> query(sql, parameters)
    }
  }
  use <- running(store)
  assert call("a", [Send("b", [])]) == Ok("")
  await(fn() { trouble("a", support.StoreFailures) > 0 })
  assert support.shows("a", "the disk is slow")
  assert trouble("a", support.Restarts) + trouble("b", support.Restarts) == 0
}

pub fn a_kept_attempt_waits_for_the_sends_that_a_restore_undoes(query: Query) {
  use <- running(durable.postgres(query))
  let assert [first, second] = {
    use text <- list.map(["1", "2"])
    let gate = process.spawn_unlinked(process.sleep_forever)
    assert call("a", [Send("b", [Append(text), Wait(gate)])]) == Ok("")
    gate
  }
  await(fn() { measure(query, "count(*)", "b") == 1 })
  let restore = back_up(query)
  process.kill(first)
  await(fn() { !support.shows("a", "\"1\"") })
  restore()
  process.kill(second)
  await_state("b", "12")
  await(fn() { !support.shows("a", "; send ") })
}

// Returns what restores the backup.
fn back_up(query: Query) -> fn() -> Nil {
  let assert Ok([rows, tickets]) =
    query(
      "SELECT coalesce(json_agg(entity), '[]')::text
       FROM remora_durable_entities AS entity
       UNION ALL
       SELECT coalesce(json_agg(ticket), '[]')::text
       FROM remora_durable_tickets AS ticket",
      [],
    )
  fn() {
    assert query(
        "WITH tickets AS (
           INSERT INTO remora_durable_tickets
           SELECT * FROM json_populate_recordset(
             NULL::remora_durable_tickets, $2::text::json)
           ON CONFLICT DO NOTHING)
         UPDATE remora_durable_entities AS entity
         SET (revision, state, sends, wake_at) =
           (old.revision, old.state, old.sends, old.wake_at)
         FROM json_populate_recordset(
           NULL::remora_durable_entities, $1::text::json) AS old
         WHERE entity.key = old.key",
        [rows, tickets],
      )
      == Ok([])
  }
}

pub fn an_unreadable_receiver_costs_each_sender_one_lookup(query: Query) {
  execute(
    query,
    "INSERT INTO remora_durable_entities (kind, key, token, state)
     VALUES ('notes', 'b', 0, 'unreadable')",
  )
  let lookups = process.new_subject()
  let store = {
    use sql, parameters <- durable.postgres
    let rows = query(sql, parameters)
    case string.contains(sql, "remora_durable_verify"), rows {
      True, Ok(answers) -> list.each(answers, process.send(lookups, _))
      _, _ -> Nil
    }
    rows
  }
  use <- running(store)
  in_parallel(200, fn(number) {
    let key = "a" <> int.to_string(number)
    assert call(key, list.repeat(Send("b", []), 5)) == Ok("")
    await(fn() { support.shows(key, "the state cannot be decoded") })
  })
  // Each sender has committed once, and may have one failure on its way.
  let count = list.length(support.received(lookups))
  assert count <= measure(query, "sum(revision)", "a")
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
