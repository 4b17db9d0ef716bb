//// The memory store's clock, and cases that need no particular store.

import durable_support.{After, Append, await, call, once, running} as support
import gleam/erlang/process
import gleam/list
import gleam/otp/actor
import remora/codec
import remora/durable.{type Store, NotApplied}
import remora/durable/internal/failure

const hour = 3_600_000

pub fn advancing_fires_each_timer_at_its_own_time(store: Store) {
  use <- running(store)
  let then = fn(text, rest) { [After("t", hour, [Append(text), ..rest])] }
  assert call("a", then("1", then("2", then("3", [])))) == Ok("")
  assert durable.advance(store, by: 5 * hour / 2) == Ok(Nil)
  let assert Ok("state: \"12\"; timer t at " <> _) =
    durable.inspect("notes", "a")
  let assert Error(_) = durable.advance(store, by: -1)
}

pub fn the_clock_advances_during_downtime(store: Store) {
  let timer = After("t", hour, [Append("x")])
  assert running(store, fn() { call("a", [timer]) }) == Ok("")
  assert durable.advance(store, by: hour) == Ok(Nil)
  assert running(store, fn() { call("a", []) }) == Ok("x")
}

pub fn an_id_is_kept_for_a_day(store: Store) {
  use <- running(store)
  assert once("a", "1", [Append("x")]) == Ok("x")
  assert durable.advance(store, by: 23 * hour) == Ok(Nil)
  assert once("a", "1", [Append("x")]) == Ok("x")
  assert durable.advance(store, by: 2 * hour) == Ok(Nil)
  assert once("a", "1", [Append("x")]) == Ok("xx")
}

pub fn an_invalid_retention_fails_the_start(store: Store) {
  let child = support.child(durable.with_id_retention(support.kind(), 0), store)
  let assert Error(actor.InitFailed("notes: the id retention" <> _)) =
    child.start()
}

pub fn a_name_that_postgres_cannot_store_fails_the_start(_store: Store) {
  let kind = durable.new("\u{0}", codec.int, codec.int, codec.int)
  let assert Error(actor.InitFailed("\u{0}: the name" <> _)) =
    durable.supervised_caller(kind).start()
}

pub fn what_its_own_codec_cannot_read_is_not_committed(store: Store) {
  let positive = {
    use number <- codec.map(codec.int, _, fn(number) { number })
    assert number > 0
    number
  }
  let kind = durable.new("numbers", codec.int, positive, positive)
  let child = {
    use _, command, _ <- durable.supervised(kind, store, fn(_) { 0 })
    case command {
      1 -> durable.reply(1) |> durable.set_timer("t", 0, -1)
      _ -> durable.reply(-1) |> durable.save(1)
    }
  }
  use <- support.with_children([child])
  let send = durable.call(kind, "a", support.patience, _)
  let assert Error(NotApplied("bad_command", _)) = send(1)
  let assert Error(NotApplied("bad_reply", _)) = send(2)
  assert durable.inspect("numbers", "a") == Ok("no state is saved")
}

pub fn timers_are_shown_in_the_order_of_their_times(store: Store) {
  use <- running(store)
  assert call("a", [After("a", 2 * hour, []), After("b", hour, [])]) == Ok("")
  let assert Ok("no state is saved; timer b at " <> _) =
    durable.inspect("notes", "a")
}

pub fn failures_between_successes_are_one_outage(_store: Store) {
  let failed = Error(failure.passing("store_failed", "closed"))
  let #(_, logged) = {
    use health, #(time, outcome) <- list.map_fold(
      [
        #(0, failed),
        #(1, Ok(Nil)),
        #(9000, failed),
        #(18_000, Ok(Nil)),
        #(19_000, Ok(Nil)),
        #(19_001, Ok(Nil)),
      ],
      failure.Working,
    )
    failure.observe(health, outcome, time)
  }
  assert logged == [True, False, False, False, True, False]
}

// After a long pause, the id of an earlier attempt may have expired.
pub fn a_caller_that_was_paused_past_its_deadline_sends_nothing(store: Store) {
  let outcome = process.new_subject()
  let caller =
    process.spawn(fn() {
      process.send(outcome, durable.call(support.kind(), "a", 2000, []))
    })
  await(fn() { suspend_if_sleeping(caller) })
  use <- running(store)
  assert call("a", []) == Ok("")
  process.sleep(2000)
  resume(caller)
  let assert Error(NotApplied("not_started", _)) =
    process.receive_forever(outcome)
}

@external(erlang, "durable_probe", "suspend_if_sleeping")
fn suspend_if_sleeping(pid: process.Pid) -> Bool

@external(erlang, "erlang", "resume_process")
fn resume(pid: process.Pid) -> Bool
