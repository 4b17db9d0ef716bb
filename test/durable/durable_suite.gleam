//// What holds on every store. Each public function is a case.

import auction
import auction_next
import durable_support.{
  After, Append, Cancel, Delete, PanicAfterCommit, Require, Sleep, Stop, Tell,
  await, call, in_parallel, once, patience, running,
} as support
import gleam/erlang/process
import gleam/int
import gleam/list
import gleam/option.{None}
import gleam/result
import gleam/string
import remora/codec
import remora/durable.{type Store, NotApplied}
import remora/entity

pub fn state_and_ids_survive_a_restart(store: Store) {
  let keys = [
    "",
    "a",
    "Zoë 🐟",
    "\u{0}",
    "'; \"\\x,{}",
    string.repeat("k", 1024),
  ]
  let id = "\u{0}" <> string.repeat("é", 127)
  use _restart <- list.each([1, 2])
  use <- running(store)
  use key <- list.each(keys)
  assert once(key, id, [Append(key)]) == Ok(key)
  assert call(key, []) == Ok(key)
}

pub fn an_id_gets_its_first_reply_whatever_the_rules_say_now(store: Store) {
  use <- running(store)
  assert once("a", "read", []) == Ok("")
  assert once("a", "write", [Append("x"), Require("")]) == Ok("x")
  assert once("a", "write", [Append("x"), Require("")]) == Ok("x")
  assert once("a", "read", []) == Ok("")
}

pub fn concurrent_repeats_take_effect_once(store: Store) {
  use <- running(store)
  let inbox = process.new_subject()
  in_parallel(30, fn(_) {
    use number <- list.each(support.numbers(1, 20))
    assert once("a", int.to_string(number), [Append("x"), Tell(inbox)])
      == Ok(string.repeat("x", number))
  })
  list.each(support.numbers(1, 20), fn(number) {
    assert process.receive(inbox, patience) == Ok(string.repeat("x", number))
  })
  assert process.receive(inbox, 0) == Error(Nil)
}

pub fn calls_take_effect_once_while_the_entity_is_killed(store: Store) {
  use <- running(store)
  in_parallel(20, fn(caller) {
    use round <- list.each(support.numbers(1, 20))
    let assert Ok(_) = call("a", [Append("x")])
    case caller == round, entity.whereis(support.entities(), "a") {
      True, Ok(pid) -> process.kill(pid)
      _, _ -> Nil
    }
  })
  assert call("a", []) == Ok(string.repeat("x", 400))
}

pub fn a_panic_fails_only_its_command(store: Store) {
  use <- running(store)
  in_parallel(20, fn(_) {
    let assert Error(NotApplied("panicked", why)) =
      call("a", [Append("y"), Require("never")])
    let assert "notes \"a\": the handler panicked: another state (" <> _ = why
    let assert Ok(_) = call("a", [Append("x"), PanicAfterCommit])
  })
  assert call("a", []) == Ok(string.repeat("x", 20))
}

pub fn a_state_that_could_not_be_loaded_is_not_saved(store: Store) {
  let picky = {
    use text <- codec.map(codec.string, _, fn(text) { text })
    assert !string.contains(text, "y")
    text
  }
  use <- support.with_children([support.child(support.kind_with(picky), store)])
  in_parallel(20, fn(_) {
    let assert Error(NotApplied("bad_state", _)) = call("a", [Append("y")])
    let assert Ok(_) = call("a", [Append("x")])
  })
  assert call("a", []) == Ok(string.repeat("x", 20))
}

pub fn an_unreadable_state_is_named_and_kept(store: Store) {
  assert running(store, fn() { call("a", [Append("x")]) }) == Ok("x")
  let other = support.kind_with(codec.tagged("note", 2, codec.string))
  support.with_children([support.child(other, store)], fn() {
    let assert Error(NotApplied("bad_state", why)) = call("a", [Delete])
    let assert "notes \"a\": the state cannot be decoded: expected" <> _ = why
    assert durable.inspect("notes", "a") == Ok("state: \"x\"")
    assert call("b", []) == Ok("")
  })
  assert running(store, fn() { call("a", []) }) == Ok("x")
}

pub fn an_older_release_keeps_an_added_field(store: Store) {
  let new = auction_next.auctions()
  let old = auction.auctions()
  let noted = fn(_) { auction_next.Auction(auction.Planned, "rare", []) }
  let child = durable.supervised(new, store, noted, auction_next.handle)
  let assert Ok(Ok(_)) = {
    use <- support.with_children([child])
    durable.call(old, "vase", patience, auction.Open(3_600_000))
  }
  let child = durable.supervised(old, store, auction.initial, auction.handle)
  use <- support.with_children([child])
  use command <- list.each([
    auction_next.Bid("ann", "EUR", 10),
    auction_next.Close,
  ])
  assert durable.call(new, "vase", patience, command) == Ok(Ok(10))
  let assert Ok(shown) = durable.inspect("auctions", "vase")
  assert string.contains(shown, "rare") && string.contains(shown, "ann")
}

pub fn limits_fail_the_command_that_exceeds_them(store: Store) {
  use <- running(store)
  let half = string.repeat("x", 600_000)
  assert call("a", [Append(half)]) == Ok(half)
  let timer = fn(number) { After(int.to_string(number), patience, []) }
  [
    [Append(half)],
    [Cancel(half <> half)],
    [After("never", 1_000_000_000_000_000_000_000, [])],
    list.map(support.numbers(1, 1001), timer),
  ]
  |> list.each(fn(actions) {
    let assert Error(NotApplied("too_large", _)) = call("a", actions)
  })
  let assert Error(NotApplied("bad_id", _)) = once("a", "", [])
  let assert Error(NotApplied("bad_id", _)) = once("a", half, [])
  let assert Error(NotApplied("key_too_large", _)) = call(half, [])
  assert in_parallel(5, fn(_) { call("a", []) }) == list.repeat(Ok(half), 5)
}

pub fn an_overloaded_key_applies_only_what_it_may_have(store: Store) {
  use <- running(store)
  let outcomes = {
    use number <- in_parallel(200)
    let mark = "<" <> int.to_string(number) <> ">"
    #(mark, durable.call(support.kind(), "a", 500, [Append(mark), Sleep(10)]))
  }
  assert list.any(outcomes, fn(outcome) { result.is_error(outcome.1) })
  let assert Ok(state) = call("a", [])
  use #(mark, outcome) <- list.each(outcomes)
  let count = list.length(string.split(state, mark)) - 1
  assert case outcome {
    Ok(_) -> count == 1
    Error(NotApplied(..)) -> count == 0
    Error(durable.MaybeApplied(..)) -> count <= 1
  }
}

pub fn timers_fire_in_order_although_the_entity_has_stopped(store: Store) {
  use <- running(store)
  let inbox = process.new_subject()
  let assert Ok(_) =
    call("a", [
      After("last", 0, [Append("replaced")]),
      After("last", 1200, [Append("3"), Tell(inbox)]),
      After("second", -1, [Append("2"), Cancel("third"), Stop]),
      After("third", 0, [Append("cancelled")]),
      After("very first", -2, [Append("1")]),
      Stop,
    ])
  assert process.receive(inbox, patience) == Ok("123")
  assert durable.inspect("notes", "a") == Ok("state: \"123\"")
}

pub fn timers_fire_once_after_downtime(store: Store) {
  running(store, fn() {
    use key <- in_parallel(600)
    assert call(int.to_string(key), [After("t", 1500, [Append("x")])]) == Ok("")
  })
  process.sleep(1500)
  use <- running(store)
  use key <- list.each(support.numbers(1, 600))
  use <- await
  durable.inspect("notes", int.to_string(key)) == Ok("state: \"x\"")
}

pub fn a_timer_that_panics_is_tried_again(store: Store) {
  use <- running(store)
  let inbox = process.new_subject()
  let timer = After("t", 0, [Append("y"), Require("x"), Tell(inbox)])
  assert call("a", [timer]) == Ok("")
  assert call("a", [Append("x")]) == Ok("x")
  assert process.receive(inbox, patience) == Ok("xy")
}

pub fn a_deletion_removes_state_and_timers_but_not_ids(store: Store) {
  use <- running(store)
  let first = [Append("x"), After("t", patience, [])]
  assert once("a", "1", first) == Ok("x")
  assert call("a", [Delete]) == Ok("x")
  await(fn() { entity.lookup(support.entities(), "a") == Ok(None) })
  assert once("a", "1", first) == Ok("x")
  assert durable.inspect("notes", "a") == Ok("no state is saved")
  assert call("a", [Append("y")]) == Ok("y")
}

pub fn an_idle_entity_stops_and_loads_again(store: Store) {
  let kind = durable.with_idle_timeout(support.kind(), 50)
  use <- support.with_children([support.child(kind, store)])
  assert call("a", [Append("x")]) == Ok("x")
  await(fn() { entity.lookup(support.entities(), "a") == Ok(None) })
  assert call("a", []) == Ok("x")
}
