//// The memory store's clock, and cases that need no particular store.

import durable_support.{
  After, Append, PanicAfterCommit, Require, Send, SendAway, SleepAfterCommit,
  await, call, once, running, trouble,
} as support
import gleam/bit_array
import gleam/dict
import gleam/erlang/process
import gleam/int
import gleam/list
import gleam/option.{Some}
import gleam/otp/actor
import gleam/result
import gleam/string
import remora/codec
import remora/durable.{type Store, NotApplied}
import remora/durable/internal/combiner
import remora/durable/internal/failure
import remora/durable/internal/memory
import remora/durable/internal/steps
import remora/durable/internal/system
import remora/log
import shop
import tests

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

pub fn advancing_waits_for_sends_and_what_they_cause(store: Store) {
  use <- running(store)
  let later = After("t", hour, [Send("c", [Send("a", [Append("2")])])])
  assert call("a", [Send("b", [Send("a", [Append("1")]), later])]) == Ok("")
  assert durable.advance(store, by: 0) == Ok(Nil)
  assert durable.inspect("notes", "a") == Ok("state: \"1\"")
  assert durable.advance(store, by: hour) == Ok(Nil)
  assert durable.inspect("notes", "a") == Ok("state: \"12\"")
}

pub fn advancing_names_a_send_that_cannot_arrive(store: Store) {
  running(store, fn() {
    assert call("a", [Send("b", [Require("x")])]) == Ok("")
    let assert Error("notes \"a\": attempt " <> _) =
      durable.advance(store, by: 0)
    assert call("b", [Append("x")]) == Ok("x")
    assert durable.advance(store, by: hour) == Ok(Nil)
    assert call("a", [SendAway("b", [Append("y")])]) == Ok("")
    assert durable.advance(store, by: 10_000 * hour)
      == Error("notes \"a\": a send waits for away to run on this store")
  })
  use <- support.running_both(store, store)
  assert durable.advance(store, by: hour) == Ok(Nil)
  assert durable.inspect("away", "b") == Ok("state: \"y\"")
}

pub fn only_keys_that_wait_in_the_application_are_blocked(store: Store) {
  use <- running(store)
  let gate = process.spawn_unlinked(process.sleep_forever)
  let track = fn(key, run) {
    process.spawn_unlinked(fn() { steps.track("notes", key, run) })
  }
  assert call("idle", []) == Ok("")
  let busy = track("busy", spin)
  let killed = track("killed", process.sleep_forever)
  let replies = [
    support.in_background(fn() { call("handler", [support.Wait(gate)]) }),
    support.in_background(fn() {
      call("effect", [support.WaitAfterCommit(gate)])
    }),
  ]
  let keys = ["absent", "busy", "effect", "handler", "idle", "killed"]
  let addresses = [
    #("away", "a"),
    ..list.map(keys, fn(key) { #("notes", key) })
  ]
  let assert [#(owner, _)] = dict.to_list(steps.by_owner(addresses))
  let blocked = fn() {
    list.map(steps.blocked(owner, addresses, support.patience), fn(it) { it.1 })
  }
  await(fn() { blocked() == ["effect", "handler", "killed"] })
  process.kill(killed)
  await(fn() { blocked() == ["effect", "handler"] })
  steps.forget_killed("notes")
  assert support.tracked_steps() == 3
  list.each([gate, busy], process.kill)
  assert list.map(replies, process.receive_forever) == [Ok(""), Ok("")]
  assert blocked() == []
}

fn spin() -> Nil {
  spin()
}

pub fn the_shop_of_the_guide_works(_store: Store) {
  shop.main()
}

pub fn sends_that_have_left_the_store_are_not_counted_for_ever(store: Store) {
  let memory = memory_of(store)
  use <- running(store)
  assert call("a", []) == Ok("")
  let saved = support.save(memory)
  assert call("a", [support.SendAway("b", [])]) == Ok("")
  await(fn() { support.shows("a", "failed to send") })
  await(fn() { support.pending_sends().0 == 1 })
  support.restore(memory, saved)
  memory.move_clock(memory, memory.now(memory) + 7_200_000)
  await(fn() { support.pending_sends() == #(0, 0) })
}

pub fn a_backlog_fills_the_operations_of_a_combiner(_store: Store) {
  let #(sizes, answers) = #(process.new_subject(), process.new_subject())
  let name = process.new_name("combiner")
  let submit = fn(_) { combiner.submit(name, Nil, answers, fn(_) { Nil }) }
  // A few more requests arrive during each operation than the next can take.
  let run = fn(requests) {
    process.send(sizes, list.length(requests))
    list.each(support.numbers(1, 11), submit)
    process.sleep(1)
    Ok(requests)
  }
  let operation = combiner.Operation("", run, fn() { Ok(Nil) }, fn(_) { 1 }, 10)
  let assert Ok(started) = combiner.start(name, operation)
  submit(0)
  let taken = {
    use sum, _ <- list.fold(support.numbers(1, 100), 0)
    sum + process.receive_forever(sizes)
  }
  process.unlink(started.pid)
  process.kill(started.pid)
  assert taken > 850
}

pub fn an_id_is_kept_for_a_day(store: Store) {
  use <- running(store)
  assert once("a", "1", [Append("x")]) == Ok("x")
  assert durable.advance(store, by: 23 * hour) == Ok(Nil)
  assert once("a", "1", [Append("x")]) == Ok("x")
  assert durable.advance(store, by: 2 * hour) == Ok(Nil)
  assert once("a", "1", [Append("x")]) == Ok("xx")
}

pub fn a_page_of_keys_costs_the_same_in_a_larger_store(store: Store) {
  let cost = fn(size) {
    running(store, fn() {
      use key <- support.in_parallel(size)
      let assert Ok(_) = call(int.to_string(key), [Append("x")])
    })
    use <- reductions(store)
    let assert Ok(_) = durable.keys(support.kind(), store, Some("2"), 10)
  }
  let small = cost(50)
  assert cost(1000) < 3 * small
}

@external(erlang, "durable_probe", "reductions")
fn reductions(store: Store, run: fn() -> a) -> Int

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

pub fn slow_effects_leave_a_key_its_capacity(store: Store) {
  use <- running(store)
  assert call("a", [SleepAfterCommit(0)]) == Ok("")
  let answered =
    support.in_parallel(300, fn(_) {
      durable.call(support.kind(), "a", 2000, [
        Append("x"),
        SleepAfterCommit(20),
      ])
    })
    |> list.filter(result.is_ok)
    |> list.length
  let assert Ok(applied) = call("a", [])
  assert 3 * answered > bit_array.byte_size(<<applied:utf8>>)
  assert trouble("a", support.ExpiredCalls) > 0
}

pub fn failures_are_counted_without_a_log(store: Store) {
  use <- running(store)
  log.disable_logging()
  let assert Error(_) = call("command", [Require("never")])
  let assert Ok(_) = call("effect", [PanicAfterCommit])
  let assert Ok(_) = call("timer", [After("t", 0, [Require("never")])])
  list.each(["command", "effect", "timer"], fn(key) {
    await(fn() { trouble(key, support.Restarts) > 0 })
  })
  log.enable_logging()
}

pub fn calls_that_wait_for_the_store_are_a_backlog(_store: Store) {
  let store = {
    use sql, _ <- durable.postgres
    assert string.contains(sql, "remora_durable_claim(")
    process.sleep(support.patience)
    Ok([])
  }
  use <- running(store)
  let send = fn() { durable.call(support.kind(), "a", 8000, []) }
  list.each([1, 2, 3], fn(_) { process.spawn_unlinked(send) })
  await(fn() { trouble("a", support.Queue) == 3 })
}

pub fn a_failure_shows_no_values(_store: Store) {
  use reason <- list.each([
    tests.term(dict.from_list([#("password", "secret")])),
    tests.term(#(dict.from_list([#("password", "secret")]), 1)),
    tests.term([#("password", "secret")]),
  ])
  let assert Error(why) = system.rescue(fn() { raise(reason) })
  assert !string.contains(why, "secret")
}

@external(erlang, "erlang", "error")
fn raise(reason: a) -> Nil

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

@external(erlang, "durable_history", "memory_of")
fn memory_of(store: Store) -> memory.Memory
