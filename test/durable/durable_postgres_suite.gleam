//// Faults of the database, and cases that need a network of their own.

import durable_support.{
  Append, Send, Tell, await, call, execute, in_background, once, running,
} as support
import gleam/erlang/process.{type Subject}
import gleam/int
import gleam/list
import gleam/otp/actor
import gleam/string
import remora
import remora/cluster
import remora/durable.{type Store, MaybeApplied, NotApplied}
import remora/durable/internal/postgres.{type Query}
import remora/entity
import remora/testing
import tests

type Rows =
  Result(List(String), String)

// A commit that waits for the test to run it and to answer it.
type Held {
  Held(run: fn() -> Rows, answer: Subject(Rows))
}

fn holding_commits(query: Query, commits: Subject(Held)) -> Store {
  use sql, parameters <- durable.postgres
  let run = fn() { query(sql, parameters) }
  case string.contains(sql, "remora_durable_commit(") {
    True -> process.call(commits, support.patience, Held(run, _))
    False -> run()
  }
}

fn pass(commits: Subject(Held)) -> Nil {
  let held = process.receive_forever(commits)
  process.send(held.answer, held.run())
}

// On a busy machine, a short call can time out before it meets the fault.
fn await_error(key: String, code: String, text: String) -> Nil {
  use <- await
  let assert Error(error) =
    durable.call_with_id(support.kind(), key, "probe", 300, [])
  error.code == code && string.contains(error.detail, text)
}

pub fn nothing_leaves_before_the_commit_is_known(query: Query) {
  let #(commits, inbox) = #(process.new_subject(), process.new_subject())
  use <- running(holding_commits(query, commits))
  let reply = in_background(fn() { call("a", [Append("x"), Tell(inbox)]) })
  let held = process.receive_forever(commits)
  assert process.receive(reply, 100) == Error(Nil)
  assert process.receive(inbox, 0) == Error(Nil)
  assert held.run() == Ok(["committed"])
  process.send(held.answer, Error("the connection was lost"))
  pass(commits)
  assert process.receive_forever(reply) == Ok("x")
  assert process.receive(inbox, support.patience) == Ok("x")
  assert process.receive(inbox, 0) == Error(Nil)
}

pub fn a_write_that_arrives_after_the_next_load_is_refused(query: Query) {
  let commits = process.new_subject()
  use <- running(holding_commits(query, commits))
  let reply = in_background(fn() { call("a", [Append("x")]) })
  let late = process.receive_forever(commits)
  process.send(late.answer, Error("timeout"))
  let retry = process.receive_forever(commits)
  assert late.run() == Ok(["stale"])
  process.send(retry.answer, retry.run())
  assert process.receive_forever(reply) == Ok("x")
}

pub fn a_replaced_owner_cannot_even_read(query: Query) {
  use <- running(durable.postgres(query))
  assert call("a", [Append("x")]) == Ok("x")
  execute(query, "UPDATE remora_durable_entities SET token = token + 1")
  await_error("a", "conflict", "fencing token")
  execute(query, "UPDATE remora_durable_entities SET token = 0")
  assert call("a", []) == Ok("x")
}

pub fn a_query_writes_nothing_and_is_never_stale(query: Query) {
  use <- running(durable.postgres(query))
  assert call("a", [Append("x")]) == Ok("x")
  support.check_queries(query, "a")
}

pub fn a_query_sees_no_uncommitted_state(query: Query) {
  let commits = process.new_subject()
  use <- running(holding_commits(query, commits))
  let caller = process.spawn_unlinked(fn() { call("a", [Append("x")]) })
  let held = process.receive_forever(commits)
  process.kill(caller)
  let seen = in_background(fn() { support.read("a", []) })
  await(fn() { support.trouble("a", support.Queue) == 2 })
  process.send(held.answer, Error("the connection was lost"))
  assert process.receive_forever(seen) == Ok("")
}

pub fn a_send_is_not_repeated_after_all_ids_have_expired(query: Query) {
  // The sender never learns that its send has arrived.
  let store = {
    use sql, parameters <- durable.postgres
    assert !string.contains(sql, "remora_durable_verify")
    query(sql, parameters)
  }
  running(store, fn() {
    assert call("a", [Append("a"), Send("b", [Append("x")])]) == Ok("a")
    await(fn() { support.shows("b", "x") })
    assert support.shows("a", "; send ")
  })
  execute(query, "DELETE FROM remora_durable_replies")
  use <- running(durable.postgres(query))
  support.await_state("a", "a")
  assert call("b", []) == Ok("x")
}

/// A server that has been replaced lacks the newer tickets.
pub fn a_send_is_kept_although_a_check_misses_its_ticket(query: Query) {
  let stale = process.new_subject()
  let store = {
    use sql, parameters <- durable.postgres
    case string.contains(sql, "remora_durable_verify"), query(sql, parameters) {
      True, Ok(rows) -> Ok(list.map(rows, fn(_) { "true" }))
      _, Ok(["stale"]) as rows -> {
        process.send(stale, Nil)
        rows
      }
      _, rows -> rows
    }
  }
  use <- running(store)
  assert call("a", [Send("b", [support.Require("never")])]) == Ok("")
  assert process.receive(stale, support.patience) == Ok(Nil)
  assert support.shows("a", "; send ")
}

pub fn a_locked_row_holds_up_no_other_key(query: Query) {
  use <- running(durable.postgres(query))
  assert call("a", [Append("x")]) == Ok("x")
  support.holding("PERFORM FROM remora_durable_entities FOR UPDATE", fn() {
    await_error("a", "conflict", "locked")
    assert call("b", [Append("y")]) == Ok("y")
  })
  assert call("a", []) == Ok("x")
}

pub fn an_outage_gives_its_cause(_query: Query) {
  use #(query, cause) <- list.each([
    #(fn(_, _) { Error("connection refused") }, "connection refused"),
    #(fn(_, _) { panic as "no pool" }, "no pool"),
    #(fn(_, _) { Ok(["true"]) }, "unexpected row"),
  ])
  use <- running(durable.postgres(query))
  await_error("a", "store_failed", cause)
  assert support.trouble("a", support.FailedStarts) > 0
}

pub fn an_outage_logs_one_line_for_each_task(query: Query) {
  use #(failing, figure, lines_max) <- list.each([
    #("remora_durable_commit(", support.StoreFailures, 1),
    // These are the check at the start, loads, timers and the sweep.
    #("SELECT", support.FailedStarts, 4),
  ])
  let store = {
    use sql, parameters <- durable.postgres
    case string.contains(sql, failing) {
      True -> Error(tests.unique("outage"))
      False -> query(sql, parameters)
    }
  }
  let lines = {
    use <- tests.with_log
    use <- running(store)
    support.in_parallel(10, fn(number) {
      let key = int.to_string(number)
      use <- await
      let assert Error(_) = durable.call(support.kind(), key, 300, [])
      support.trouble(key, figure) >= 3
    })
    Nil
  }
  let count =
    list.length(list.filter(lines, fn(it) { string.contains(it.1, "outage") }))
  assert count >= 1 && count <= lines_max
}

pub fn a_commit_without_an_answer_is_uncertain(query: Query) {
  use <- running(holding_commits(query, process.new_subject()))
  let assert Ok(_) = entity.whereis(support.entities(), "a")
  let assert Error(MaybeApplied(..)) =
    durable.call(support.kind(), "a", 1000, [])
}

pub fn the_schema_is_checked_at_the_start(query: Query) {
  use #(damage, repair, text) <- list.each([
    #(
      "ALTER TABLE remora_durable_replies RENAME TO gone",
      "ALTER TABLE gone RENAME TO remora_durable_replies",
      "lacks the schema",
    ),
    #(
      "DELETE FROM remora_durable_schema WHERE version = 3",
      "INSERT INTO remora_durable_schema VALUES (3)",
      "needs schema 3",
    ),
  ])
  execute(query, damage)
  let started = support.child(support.kind(), durable.postgres(query)).start()
  execute(query, repair)
  let assert Error(actor.InitFailed(why)) = started
  assert string.contains(why, text)
  assert string.contains(why, "remora migrate --durable")
}

pub fn a_bad_url_fails_the_start_and_shows_no_password(_query: Query) {
  use #(url, text) <- list.each([
    #("postgres://app:secret@127.0.0.1/db?replication=1", "replication"),
    #("postgres://app:secret@[::1/db", "URL"),
    #("", "empty"),
  ])
  let store = durable.postgres_url(url)
  let child = support.child(support.kind(), store)
  let assert Error(actor.InitFailed("notes: " <> why)) = child.start()
  assert string.contains(why, text)
  assert !string.contains(string.inspect(#(why, store, child)), "secret")
}

pub fn a_url_without_a_server_fails_only_the_calls(_query: Query) {
  // The suite has a network of its own, where nothing listens on this port.
  use <- running(durable.postgres_url("postgres://app@127.0.0.1:1/db"))
  await_error("a", "store_failed", "refused")
}

pub fn a_role_that_cannot_write_fails_the_start(query: Query) {
  execute(query, "CREATE ROLE reader")
  execute(query, "GRANT SELECT ON ALL TABLES IN SCHEMA public TO reader")
  execute(
    query,
    "CREATE FUNCTION as_reader(statement text) RETURNS SETOF text
     LANGUAGE plpgsql SET role = reader
     AS 'BEGIN RETURN QUERY EXECUTE statement; END'",
  )
  let store =
    durable.postgres(fn(sql, _) { query("SELECT as_reader($1)", [sql]) })
  let assert Error(actor.InitFailed("notes: the database role needs" <> _)) =
    support.child(support.kind(), store).start()
  execute(query, "GRANT ALL ON ALL TABLES IN SCHEMA public TO reader")
  execute(query, "REVOKE ALL ON ROUTINE remora_durable_begin FROM PUBLIC")
  let started = support.child(support.kind(), store).start()
  execute(query, "GRANT ALL ON ROUTINE remora_durable_begin TO PUBLIC")
  let assert Error(actor.InitFailed(why)) = started
  assert string.contains(why, "the database role needs EXECUTE")
}

pub fn each_load_checks_the_version_of_the_schema(query: Query) {
  use <- running(durable.postgres(query))
  execute(query, "DELETE FROM remora_durable_schema WHERE version = 3")
  let outcome = call("a", [])
  execute(query, "INSERT INTO remora_durable_schema VALUES (3)")
  let assert Error(NotApplied("store_refused", _)) = outcome
}

pub fn damaged_bytes_are_not_a_new_entity(query: Query) {
  use <- running(durable.postgres(query))
  assert call("a", [Append("x")]) == Ok("x")
  use damage <- list.each(["state = ''", "state = NULL, timers = 'junk'"])
  execute(query, "UPDATE remora_durable_entities SET claim = 0, " <> damage)
  let assert Error(NotApplied("bad_state", _)) = call("a", [Append("y")])
}

pub fn damaged_timers_are_named_and_can_be_removed(query: Query) {
  use <- running(durable.postgres(query))
  assert call("a", [Append("x")]) == Ok("x")
  execute(
    query,
    "UPDATE remora_durable_entities SET claim = 0, timers = 'junk'",
  )
  await_error("a", "bad_state", "the timers cannot be decoded")
  let assert Ok("state: \"x\"; the timers cannot be decoded" <> _) =
    durable.inspect("notes", "a")
  execute(
    query,
    "UPDATE remora_durable_entities SET state = NULL, timers = NULL
     WHERE kind = 'notes' AND key = convert_to('a', 'UTF8')",
  )
  assert call("a", []) == Ok("")
}

/// These bytes are what the first release stored. Never change them.
pub fn rows_of_schema_1_stay_readable(query: Query) {
  execute(
    query,
    "INSERT INTO remora_durable_entities
       (kind, key, token, wake_at, state, timers)
     VALUES ('notes', 'a', 1, 5, '\\x836d0000000178', decode(
       '8374000000016d00000001746804770574696d6572610561006d00000017'
       '836c0000000168027706617070656e646d00000001796a', 'hex'))",
  )
  execute(
    query,
    "INSERT INTO remora_durable_replies
     VALUES ('notes', 'a', '1', '\\x836d0000000178', 253402300799999)",
  )
  use <- running(durable.postgres(query))
  await(fn() { durable.inspect("notes", "a") == Ok("state: \"xy\"") })
  assert once("a", "1", []) == Ok("x")
}

/// These bytes are the first format of pending sends. Never change them.
pub fn sends_of_schema_3_stay_readable(query: Query) {
  execute(
    query,
    "WITH ticket AS (INSERT INTO remora_durable_tickets VALUES ('1'))
     INSERT INTO remora_durable_entities (kind, key, token, wake_at, sends)
     VALUES ('notes', 'a', 1, 5, decode(
       '83680377066f7574626f78740000000168026d000000056e6f7465736d00'
       '000001626807770571756575656c000000016804770473656e646d000000'
       '01316d00000017836c0000000168027706617070656e646d00000001796a'
       '6d000000006a6101610577047472756561006d000000006101', 'hex'))",
  )
  use <- running(durable.postgres(query))
  support.await_state("b", "y")
}

pub fn expired_ids_and_empty_rows_are_removed(query: Query) {
  running(durable.postgres(query), fn() {
    assert once("kept", "1", [Append("x")]) == Ok("x")
    assert call("empty", []) == Ok("")
  })
  let tables = ["remora_durable_entities", "remora_durable_replies"]
  list.each(tables, fn(table) {
    execute(
      query,
      "UPDATE " <> table <> " SET expires_at = expires_at - 7200000",
    )
  })
  use <- running(durable.postgres(query))
  use table <- list.each(tables)
  use <- await
  query("SELECT encode(key, 'escape') FROM " <> table, []) == Ok(["kept"])
}

pub fn overdue_keys_are_woken_at_a_limited_pace(query: Query) {
  execute(
    query,
    "INSERT INTO remora_durable_entities (kind, key, token, wake_at)
     SELECT 'notes', n::text::bytea, 1, n FROM generate_series(1, 1500) AS n",
  )
  let #(elapsed, Nil) = {
    use <- tests.elapsed
    use <- running(durable.postgres(query))
    use <- await
    query(
      "SELECT kind FROM remora_durable_entities WHERE token = 1 LIMIT 1",
      [],
    )
    == Ok([])
  }
  assert elapsed >= 500
}

pub fn the_memory_store_refuses_a_cluster(_query: Query) {
  assert cluster.start_node("first@127.0.0.1", "secret") == Ok(Nil)
  list.each([remora.Visible, remora.Hidden], fn(visibility) {
    let store = durable.memory()
    let options =
      remora.new()
      |> remora.with_cluster_size(1)
      |> remora.with_visibility(visibility)
    use <- testing.with_standalone(options, [
      support.child(support.kind(), store),
    ])
    assert call("a", [Append("x")]) == Ok("x")
    let assert Ok(peer) = testing.start_peer("second")
    await(fn() { cluster.nodes() == Ok([testing.node(peer)]) })
    let assert Error(NotApplied("store_refused", _)) = call("a", [Append("y")])
    let assert Error(actor.InitFailed("notes: the memory store" <> _)) =
      support.child(support.kind(), store).start()
    testing.stop_peer(peer)
  })
  cluster.stop_node()
}

pub fn a_node_that_only_calls_needs_no_store(query: Query) {
  assert cluster.start_node("host@127.0.0.1", "secret") == Ok(Nil)
  let assert Ok(peer) = testing.start_peer("caller")
  let options =
    remora.epmd([cluster.self_node(), testing.node(peer)])
    |> remora.with_cluster_size(2)
  let host = support.child(support.kind(), durable.postgres(query))
  let reply = {
    use <- testing.with_standalone(options, [host])
    use <- testing.run(peer)
    let caller = durable.supervised_caller(support.kind())
    use <- testing.with_standalone(options, [caller])
    call("a", [Append("x")])
  }
  testing.stop_peer(peer)
  assert cluster.stop_node() == Ok(Nil)
  assert reply == Ok(Ok("x"))
}
