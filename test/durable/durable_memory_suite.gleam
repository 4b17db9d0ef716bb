//// The memory store's clock, and cases that need no particular store.

import durable_support.{After, Append, call, once, running} as support
import gleam/otp/actor
import remora/durable.{type Store}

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
