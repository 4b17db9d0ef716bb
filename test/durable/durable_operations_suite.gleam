//// What operators do to a database: restores, locks, settings and upgrades.

import auction
import auction_next
import durable_support.{
  After, Append, Cancel, Delete, Require, Stop, Tell, await, call, execute,
  holding, in_background, once, patience, running, trouble,
} as support
import gleam/bool
import gleam/erlang/process
import gleam/int
import gleam/list
import gleam/option.{None}
import gleam/otp/actor
import gleam/result
import gleam/string
import remora
import remora/cluster
import remora/durable
import remora/durable/internal/driver
import remora/durable/internal/postgres.{type Query}
import remora/durable/internal/system
import remora/testing
import tests

fn sessions(query: Query, condition: String) -> Int {
  let assert Ok(rows) =
    query("SELECT state FROM pg_stat_activity WHERE " <> condition, [])
  list.length(rows)
}

// Runs the statement in each commit while the test runs.
fn with_trigger(query: Query, statement: String, run: fn() -> a) -> Nil {
  execute(query, "CREATE FUNCTION hook() RETURNS trigger LANGUAGE plpgsql
     AS $$ BEGIN " <> statement <> "; RETURN NEW; END $$")
  // It runs at the end of the transaction, when the schema's functions have returned.
  execute(
    query,
    "CREATE CONSTRAINT TRIGGER hook AFTER INSERT ON remora_durable_replies
     INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION hook()",
  )
  run()
  execute(query, "DROP FUNCTION hook CASCADE")
}

pub fn a_timer_that_a_restore_brings_back_fires(query: Query) {
  execute(query, "CREATE TABLE backup (LIKE remora_durable_entities)")
  use <- running(durable.postgres(query))
  let inbox = process.new_subject()
  use <- with_trigger(query, "INSERT INTO backup TABLE remora_durable_entities")
  assert call("a", [After("t", 0, [Append("x"), Tell(inbox)])]) == Ok("")
  assert process.receive(inbox, patience) == Ok("x")
  execute(
    query,
    "DO $$ BEGIN
       DELETE FROM remora_durable_entities;
       INSERT INTO remora_durable_entities TABLE backup;
     END $$",
  )
  assert process.receive(inbox, patience) == Ok("x")
  assert durable.inspect("notes", "a") == Ok("state: \"x\"")
}

pub fn commits_are_synchronous_whatever_the_default(query: Query) {
  let careless = fn(sql: String, parameters) {
    let setting =
      "(SELECT 3 FROM set_config('synchronous_commit', 'off', true))"
    query(string.replace(sql, "begin(3", "begin(" <> setting), parameters)
  }
  use <- running(durable.postgres(careless))
  use <- with_trigger(
    query,
    "ASSERT current_setting('synchronous_commit') = 'on'",
  )
  assert call("a", [Append("x")]) == Ok("x")
}

pub fn the_server_ends_what_waits_for_a_table(query: Query) {
  use <- running(durable.postgres(query))
  assert call("a", []) == Ok("")
  let reply = {
    use <- holding("LOCK remora_durable_replies, remora_durable_entities")
    let reply = in_background(fn() { call("a", [Append("x")]) })
    let assert Error(why) = durable.inspect("notes", "a")
    assert string.contains(why, "lock timeout")
    await(fn() { trouble("a", support.StoreFailures) > 0 })
    assert trouble("a", support.Restarts) == 0
    assert sessions(query, "wait_event_type = 'Lock'") <= 4
    reply
  }
  assert process.receive_forever(reply) == Ok("x")
}

pub fn statements_that_name_a_locked_table_end_too(query: Query) {
  name_a_locked_table(query, query)
}

pub fn statements_that_name_it_end_under_set_role_too(query: Query) {
  with_set_role(name_a_locked_table(query, _))
}

fn name_a_locked_table(query: Query, as_application: Query) -> Nil {
  let other = postgres.store(driver.Supplied(as_application), "other")
  let waiting = fn(text) {
    sessions(query, "wait_event = 'relation' AND query LIKE '%" <> text <> "%'")
  }
  use <- running(durable.postgres(as_application))
  use <- holding("LOCK remora_durable_entities")
  process.spawn_unlinked(fn() {
    query("SELECT kind AS bystander FROM remora_durable_entities", [])
  })
  await(fn() { waiting("bystander") == 1 })
  [
    fn() { other.reschedule([]) |> result.replace(Nil) },
    fn() { other.senders([0]) |> result.replace(Nil) },
  ]
  |> list.map(in_background)
  |> list.each(fn(answer) {
    let assert Error(failure) = process.receive_forever(answer)
    // A session whose driver still waits may be the application's a moment later.
    assert !string.contains(failure.detail, "SQLSTATE")
  })
  await(fn() { waiting("remora_durable_entities") == 1 })
  assert waiting("bystander") == 1
}

pub fn the_server_ends_a_statement_that_was_given_up(query: Query) {
  give_up_a_statement(query, query)
}

pub fn the_server_ends_it_under_set_role_too(query: Query) {
  with_set_role(give_up_a_statement(query, _))
}

fn with_set_role(run: fn(Query) -> Nil) -> Nil {
  let url = fn() { url() <> "&options=-crole%3Dapp" }
  // PgBouncer refuses this option.
  use <- bool.guard(string.contains(url(), ":6432/"), Nil)
  run(fn(sql, values) { query_url(url, sql, values) })
}

@external(erlang, "remora_postgres", "query")
fn query_url(
  url: fn() -> String,
  sql: String,
  parameters: List(String),
) -> Result(List(String), String)

fn give_up_a_statement(query: Query, as_application: Query) -> Nil {
  execute(query, "DROP SEQUENCE IF EXISTS commits")
  let sleepers = fn() { sessions(query, "wait_event = 'PgSleep'") }
  execute(query, "CREATE SEQUENCE commits")
  execute(query, "GRANT ALL ON commits TO app")
  let impatient = fn(sql, parameters) {
    let answer = process.new_subject()
    process.spawn_unlinked(fn() {
      process.send(answer, as_application(sql, parameters))
    })
    process.receive(answer, 1000) |> result.unwrap(Error("gave up"))
  }
  use <- running(durable.postgres(impatient))
  use <- with_trigger(
    query,
    "PERFORM pg_sleep(3600) WHERE nextval('commits') = 1",
  )
  let reply = in_background(fn() { call("a", [Append("x")]) })
  await(fn() { sleepers() > 0 })
  // Nothing but the sleeping statement keeps this key from its row.
  assert process.receive_forever(reply) == Ok("x")
  assert sleepers() == 0
}

pub fn an_open_insert_holds_up_only_its_own_key(query: Query) {
  use <- running(durable.postgres(query))
  let held = {
    use <- holding(
      "INSERT INTO remora_durable_entities (kind, key, token) VALUES ('notes', 'row', 0);
       INSERT INTO remora_durable_replies
       VALUES ('notes', 'id', '1', '\\x836d0000000178', 253402300799999)",
    )
    let held = {
      use key <- list.map(["row", "id"])
      in_background(fn() { once(key, "1", [Append("x")]) })
    }
    await(fn() {
      let keys = list.map(support.numbers(1, 10), fn(_) { tests.unique("key") })
      list.map(keys, fn(key) { in_background(fn() { call(key, []) }) })
      |> list.each(process.receive_forever)
      // A key whose batch had failed would have counted that.
      assert list.all(keys, fn(key) {
        trouble(key, support.FailedStarts) + support.failures(key) == 0
      })
      list.all(["row", "id"], fn(key) { trouble(key, support.FailedStarts) > 0 })
    })
    held
  }
  assert list.map(held, process.receive_forever) == [Ok("x"), Ok("x")]
}

/// No statement can hold the lock with which a table grows, so an advisory lock
/// takes its place.
pub fn a_wait_for_a_growing_table_is_no_conflict(query: Query) {
  execute(
    query,
    "ALTER TABLE remora_durable_entities ADD CONSTRAINT grows
     CHECK (pg_advisory_xact_lock_shared(revision) IS NOT NULL)",
  )
  let conflicts = process.new_subject()
  let store = {
    use sql, parameters <- durable.postgres
    use rows <- result.map(query(sql, parameters))
    list.filter(rows, list.contains(["locked", "stale"], _))
    |> list.each(process.send(conflicts, _))
    rows
  }
  running(store, fn() {
    // A key's first load writes revision 0, and its first commit revision 1.
    use revision <- list.each(["0", "1"])
    let reply = {
      use <- holding("PERFORM pg_advisory_xact_lock(" <> revision <> ")")
      let reply = in_background(fn() { call(revision, [Append("x")]) })
      let waits = "wait_event = 'advisory' AND now() - query_start > '100 ms'"
      await(fn() { sessions(query, waits) > 0 })
      reply
    }
    assert process.receive_forever(reply) == Ok("x")
  })
  execute(query, "ALTER TABLE remora_durable_entities DROP CONSTRAINT grows")
  assert process.receive(conflicts, 0) == Error(Nil)
}

fn with_isolation(query: Query, level: String, run: fn() -> a) -> Nil {
  let set = fn(level) {
    let setting = "default_transaction_isolation"
    execute(query, "ALTER SYSTEM SET " <> setting <> " = '" <> level <> "'")
    assert query("SELECT pg_reload_conf()::text", []) == Ok(["true"])
    await(fn() { query("SHOW " <> setting, []) == Ok([level]) })
  }
  set(level)
  run()
  set("read committed")
}

pub fn statements_are_read_committed_whatever_the_default(query: Query) {
  let #(store, inbox) = #(durable.postgres_url(url()), process.new_subject())
  use <- running(store)
  use <- with_trigger(
    query,
    "ASSERT current_setting('transaction_isolation') = 'read committed'",
  )
  use level <- list.each(["repeatable read", "serializable"])
  use <- with_isolation(query, level)
  assert durable.keys(support.kind(), store, None, 9)
    == Ok(durable.Page([], None))
  assert call("", [Append("x")]) == Ok("x")
  assert durable.keys(support.kind(), store, None, 9)
    == Ok(durable.Page([""], None))
  assert support.read("", []) == Ok("x")
  assert call("", [support.Send("", [Tell(inbox)])]) == Ok("x")
  assert process.receive(inbox, patience) == Ok("x")
  // Only a poll finds a timer that is so far away.
  assert call("", [After("t", 1100, [Delete, Tell(inbox)])]) == Ok("x")
  assert support.in_parallel(9, fn(key) { call(int.to_string(key), []) })
    == list.repeat(Ok(""), 9)
  assert process.receive(inbox, patience) == Ok("x")
}

@external(erlang, "durable_runner", "url")
fn url() -> String

pub fn a_query_function_gets_only_selects(query: Query) {
  let store = {
    use sql, parameters <- durable.postgres
    query("SELECT * FROM (" <> sql <> ") AS wrapped", parameters)
  }
  let inbox = process.new_subject()
  use <- with_isolation(query, "serializable")
  use <- running(store)
  assert durable.inspect("notes", "a") == Ok("no state is saved")
  assert call("a", [Append("x"), After("t", 1100, [Tell(inbox)])]) == Ok("x")
  assert process.receive(inbox, patience) == Ok("x")
}

pub fn a_serialization_failure_is_repeated(query: Query) {
  execute(query, "CREATE SEQUENCE attempts")
  with_isolation(query, "serializable", fn() {
    use <- running(durable.postgres_url(url()))
    use <- with_trigger(
      query,
      "IF nextval('attempts') < 4 THEN RAISE serialization_failure; END IF",
    )
    assert call("a", [Append("x")]) == Ok("x")
    assert support.failures("a") == 0
  })
}

pub fn migrated_rows_of_schema_1_open_whole(query: Query) {
  // The sample's tokens and expiries depend on when it was made.
  execute(
    query,
    "DO $$ BEGIN
       UPDATE sample_entities SET token = 1;
       UPDATE sample_replies SET expires_at = 253402300799999;
       INSERT INTO remora_durable_entities TABLE sample_entities;
       INSERT INTO remora_durable_replies TABLE sample_replies;
     END $$",
  )
  let #(kind, store) = #(auction_next.auctions(), durable.postgres(query))
  let states = process.new_subject()
  let child = {
    use state, command, context <- durable.supervised(
      kind,
      store,
      auction_next.initial,
    )
    use <- durable.after_commit(auction_next.handle(state, command, context))
    process.send(states, #(context.key, state))
  }
  use <- support.with_children([child])
  let send = fn(key, id) {
    durable.call_with_id(kind, key, id, patience, auction_next.Close)
  }
  assert durable.keys(kind, store, None, 10)
    == Ok(durable.Page(["Zoë", "vase"], None))
  let assert Ok(shown) = durable.inspect("auctions", "Zoë")
  assert string.contains(shown, "; timer close at 4798685404596: Close")
  assert send("vase", "ann's bid") == Ok(Ok(10))
  assert send("vase", "low bid") == Ok(Error("too low"))
  assert send("empty", "1") == Ok(Error("not running"))
  let assert Ok(_) = send("vase", "new")
  assert process.receive(states, patience)
    == Ok(#(
      "vase",
      auction_next.Auction(auction.Running, "none", [#("ann", 10)]),
    ))
  let assert Ok(Ok(_)) = send("Zoë", "new")
  use <- await
  process.receive(states, 0)
  == Ok(#("Zoë", auction_next.Auction(auction.Running, "noted", [#("zoë", 7)])))
}

// A request in the form of schema 1 is that of a node in a cluster.
fn claim_as_schema_1(query: Query, token: Int) -> List(String) {
  let assert Ok([line]) =
    query(
      "SELECT remora_durable_claim($1::text, $2::text::jsonb)
       FROM remora_durable_schema WHERE version = 1",
      ["notes", "[{\"key\":\"a\",\"token\":" <> int.to_string(token) <> "}]"],
    )
  string.split(line, " ")
}

pub fn a_standalone_vm_does_not_fence_a_cluster(query: Query) {
  let assert ["claimed", ..] = claim_as_schema_1(query, 7)
  use <- running(durable.postgres(query))
  assert call("a", [Append("x")]) == Ok("x")
  assert claim_as_schema_1(query, 6) == ["fenced", "7"]
  let assert ["claimed", _, _, "836d0000000178", "-"] =
    claim_as_schema_1(query, 7)
  assert call("a", [Delete]) == Ok("x")
  execute(query, "DELETE FROM remora_durable_entities")
  assert call("a", [Append("y")]) == Ok("y")
  let assert ["claimed", ..] = claim_as_schema_1(query, 1)
}

// Passes on the rows of each search for timers, and the waker gets none of them.
fn spying(query: Query, polls: process.Subject(List(String))) -> durable.Store {
  use sql, parameters <- durable.postgres
  use rows <- result.map(query(sql, parameters))
  case string.contains(sql, "take_due") {
    True -> {
      process.send(polls, rows)
      []
    }
    False -> rows
  }
}

pub fn a_standalone_vm_that_reads_takes_no_timer_of_a_cluster(query: Query) {
  // Any call fires a timer that is due, so a read that came late proves nothing.
  use <- await
  execute(query, "DELETE FROM remora_durable_entities")
  let #(polls, inbox) = #(process.new_subject(), process.new_subject())
  let blind = fn(sql, parameters) {
    case string.contains(sql, "take_due") {
      True -> Ok([])
      False -> query(sql, parameters)
    }
  }
  running(durable.postgres(blind), fn() {
    assert call("a", [After("t", 2000, [Tell(inbox)])]) == Ok("")
  })
  let assert ["claimed", ..] = claim_as_schema_1(query, 7)
  let assert Ok([due]) =
    query("SELECT coalesce(wake_at, 0)::text FROM remora_durable_entities", [])
  let assert Ok(due) = int.parse(due)
  let is_within = fn(milliseconds) { due - system.now() < milliseconds }
  use <- running(spying(query, polls))
  // An entity would not leave a timer that is so near to the polls.
  await(fn() { is_within(900) })
  assert call("a", []) == Ok("")
  use <- bool.guard(is_within(300), False)
  // The standalone VM takes it only when a cluster has had its time.
  await(fn() {
    case process.receive(polls, 0) {
      Ok([row]) -> {
        let assert ["61", delay] = string.split(row, " ")
        let assert Ok(delay) = int.parse(delay)
        assert delay <= -3000
        True
      }
      _ -> False
    }
  })
  assert process.receive(inbox, 0) == Error(Nil)
  True
}

pub fn a_timer_behind_a_lock_is_reported(query: Query) {
  execute(
    query,
    "INSERT INTO remora_durable_entities (kind, key, token, wake_at)
     VALUES ('notes', 'a', 1, 5)",
  )
  use <- holding("PERFORM FROM remora_durable_entities FOR UPDATE")
  use <- running(durable.postgres(query))
  await(fn() { trouble("a", support.FailedStarts) > 1 })
}

pub fn a_failing_timer_is_reported_between_its_attempts(query: Query) {
  let store = durable.postgres(query)
  running(store, fn() {
    assert call("a", [After("t", 0, [Require("other")])]) == Ok("")
    await(fn() { support.keeps_crashing("a") })
  })
  // The next start has seen none of the failures, and so has no recent ones.
  use <- running(store)
  assert call("a", [Stop]) == Ok("")
  assert support.keeps_crashing("a")
  assert call("a", [Cancel("t")]) == Ok("")
  assert !support.keeps_crashing("a")
}

pub fn a_failed_search_for_timers_blames_no_other_node(_query: Query) {
  use <- running(durable.postgres(fn(_, _) { Error("down") }))
  await(support.blames_only_this_vm)
}

pub fn calls_name_a_schema_that_the_start_could_not_check(query: Query) {
  use <- running(durable.postgres(query))
  execute(query, "ALTER FUNCTION remora_durable_begin RENAME TO gone")
  let outcome = durable.inspect("notes", "a")
  execute(query, "ALTER FUNCTION gone RENAME TO remora_durable_begin")
  let assert Error(why) = outcome
  assert string.contains(why, "run `remora migrate --durable`")
}

pub fn a_role_needs_rights_on_the_tickets_only_to_send(query: Query) {
  execute(query, "REVOKE ALL ON remora_durable_tickets FROM app")
  let store = {
    use sql, parameters <- durable.postgres
    let role = "(SELECT 3 FROM set_config('role', 'app', true))"
    query(string.replace(sql, "begin(3", "begin(" <> role), parameters)
  }
  use <- running(store)
  assert call("a", [Append("x")]) == Ok("x")
  assert support.read("a", []) == Ok("x")
  let sends = [support.Send("b", [Append("y")])]
  let assert Error(durable.NotApplied("store_refused", _)) = call("a", sends)
  execute(query, "GRANT ALL ON remora_durable_tickets TO app")
  assert call("a", sends) == Ok("x")
  support.await_state("b", "y")
}

pub fn a_database_with_only_schema_1_fails_the_start(query: Query) {
  let store = durable.postgres(query)
  execute(query, "ALTER FUNCTION remora_durable_begin RENAME TO gone")
  let started = support.child(support.kind(), store).start()
  let listed = durable.keys(support.kind(), store, None, 1)
  execute(query, "ALTER FUNCTION gone RENAME TO remora_durable_begin")
  let assert Error(actor.InitFailed("notes: this release needs schema 3" <> _)) =
    started
  let assert Error("notes: this release needs schema 3" <> _) = listed
}

pub fn a_host_without_shards_takes_no_timers(query: Query) {
  execute(
    query,
    "INSERT INTO remora_durable_entities (kind, key, token, wake_at)
     VALUES ('notes', 'a', 1, 5)",
  )
  let polls = process.new_subject()
  let store = {
    use sql, parameters <- durable.postgres
    let rows = query(sql, parameters)
    case string.contains(sql, "take_due") {
      True -> process.send(polls, rows)
      False -> Nil
    }
    rows
  }
  assert cluster.start_node("cut_off@127.0.0.1", "secret") == Ok(Nil)
  // Without a peer, the test would run as a cluster of one.
  let assert Ok(peer) = testing.start_peer("bystander")
  let minority = remora.new() |> remora.with_cluster_size(3)
  let answers = {
    use <- testing.with_standalone(minority, [
      support.child(support.kind(), store),
    ])
    list.map([1, 2, 3], fn(_) { process.receive_forever(polls) })
  }
  testing.stop_peer(peer)
  assert cluster.stop_node() == Ok(Nil)
  assert answers == [Ok(["61"]), Ok([]), Ok([])]
  assert query("SELECT wake_at::text FROM remora_durable_entities", [])
    == Ok(["5"])
}
