//// Sends and queries. It runs on every store.

import durable_support.{
  After, Append, Delete, Require, Send, SendAway, Stop, Tell, Wait, await,
  await_state, call, numbers, read, running, shows,
} as support
import gleam/erlang/process
import gleam/int
import gleam/list
import gleam/otp/actor
import gleam/result
import gleam/string
import remora/durable.{type Store, NotApplied}
import remora/durable/internal/failure
import remora/durable/internal/protocol
import remora/entity
import remora/messaging

pub fn sends_arrive_once_and_in_order_through_kills(store: Store) {
  use <- running(store)
  let texts = {
    use number <- list.map(numbers(1, 60))
    let text = int.to_string(number) <> " "
    let assert Ok(_) = call("0", [Send("5", [Append(text)])])
    let _ =
      entity.whereis(support.entities(), int.to_string(number % 20))
      |> result.map(process.kill)
    text
  }
  await_state("5", string.join(texts, ""))
}

pub fn stop_and_delete_lose_no_send(store: Store) {
  running(store, fn() {
    assert call("a", [SendAway("b", [Append("1")]), Stop]) == Ok("")
    assert call("a", [SendAway("b", [Append("2")]), Delete]) == Ok("")
  })
  use <- support.running_both(store, store)
  await(fn() { durable.inspect("away", "b") == Ok("state: \"12\"") })
  await(fn() { durable.inspect("notes", "a") == Ok("no state is saved") })
}

pub fn a_timer_sends_and_a_key_sends_to_itself(store: Store) {
  use <- running(store)
  assert call("a", [After("t", 0, [Send("a", [Append("x")])])]) == Ok("")
  await_state("a", "x")
}

pub fn a_step_that_fails_sends_nothing(store: Store) {
  use <- running(store)
  let send = Send("b", [Append("x")])
  let assert Error(NotApplied("key_too_large", why)) =
    call("a", [send, Send(string.repeat("k", 1025), [])])
  assert string.contains(why, "the limit is 1024")
  assert call("a", [Send("b", [Append("y")])]) == Ok("")
  await_state("b", "y")
}

pub fn a_slow_receiver_holds_up_no_other(store: Store) {
  use <- running(store)
  let gate = process.spawn_unlinked(process.sleep_forever)
  let slow = Send("slow", [Append("x"), Wait(gate)])
  assert call("a", list.repeat(slow, 1000)) == Ok("")
  let assert Error(NotApplied("too_large", why)) = call("a", [slow])
  assert string.contains(why, "\"slow\": the number of pending sends")
  assert call("a", [Send("b", [Append("y")])]) == Ok("")
  await_state("b", "y")
  process.kill(gate)
  await_state("slow", string.repeat("x", 1000))
}

pub fn an_overloaded_receiver_is_no_failure_of_the_sender(store: Store) {
  let attempts = process.new_subject()
  let receiver = {
    use _, _ <- entity.supervised(protocol.route("away").entities)
    actor.new(Nil)
    |> actor.on_message(fn(_, request: protocol.Request) {
      process.send(attempts, Nil)
      // It is not retryable, so that each request is an attempt.
      let _ =
        messaging.reply(
          request.caller,
          Error(failure.lasting("overloaded", "")),
        )
      actor.continue(Nil)
    })
    |> actor.start
  }
  use <- support.with_children([receiver, support.child(support.kind(), store)])
  assert call("a", [SendAway("b", [])]) == Ok("")
  list.each([1, 2], fn(_) { process.receive_forever(attempts) })
  assert !shows("a", "failed")
}

pub fn keys_with_full_queues_can_answer_each_other(store: Store) {
  use <- running(store)
  let flood = fn(from, to) {
    let answer = Send(from, [Append("x")])
    let sends = list.repeat(Send(to, [answer, answer]), 999)
    assert call(from, [Send(to, [Require("never")]), ..sends]) == Ok("")
  }
  flood("a", "b")
  flood("b", "a")
  list.each(["a", "b"], fn(key) {
    assert durable.discard_send("notes", key, support.first_send(key))
      == Ok(Nil)
  })
  list.each(["a", "b"], await_state(_, string.repeat("x", 1998)))
}

pub fn pending_sends_are_limited_in_number_and_size(store: Store) {
  use <- running(store)
  let assert Error(NotApplied("too_large", why)) =
    call(
      "a",
      list.map(numbers(0, 10_000), fn(n) { Send(int.to_string(n), []) }),
    )
  assert string.contains(why, "the limit is 10000")
  let large = [SendAway("b", [Append(string.repeat("x", 600_000))])]
  assert call("a", large) == Ok("")
  assert call("a", large) == Ok("")
  let assert Error(NotApplied("too_large", _)) = call("a", large)
}

pub fn a_failing_send_is_shown_and_can_be_discarded(store: Store) {
  use <- running(store)
  let sends = [Send("b", [Require("never")]), Send("b", [Append("x")])]
  assert call("a", sends) == Ok("")
  await(fn() { support.keeps_crashing("a") })
  assert shows("a", "failed to send to notes \"b\": the handler panicked")
  assert read("b", []) == Ok("")
  let id = support.first_send("a")
  let assert Error(_) = durable.discard_send("notes", "b", id)
  let assert Error(_) = durable.discard_send("notes", "a", "junk")
  assert durable.discard_send("notes", "a", id) == Ok(Nil)
  await_state("b", "x")
  assert durable.discard_send("notes", "a", id)
    == Error("notes \"a\": no pending send has this id")
}

pub fn a_send_that_is_discarded_in_flight_never_arrives(store: Store) {
  use <- running(store)
  let gate = process.spawn_unlinked(process.sleep_forever)
  assert call("a", [Send("b", [Append("x"), Wait(gate)])]) == Ok("")
  assert durable.discard_send("notes", "a", support.first_send("a")) == Ok(Nil)
  process.kill(gate)
  assert call("a", [Send("b", [Append("y")])]) == Ok("")
  await_state("b", "y")
}

pub fn a_send_to_another_store_is_kept_and_named(store: Store) {
  use <- support.running_both(store, durable.memory())
  assert call("a", [SendAway("b", [Append("x")])]) == Ok("")
  await(fn() { shows("a", "it uses another store") })
  assert durable.inspect("away", "b") == Ok("no state is saved")
}

pub fn a_query_sees_answered_calls_and_may_only_reply(store: Store) {
  use <- running(store)
  assert read("a", []) == Ok("")
  support.in_parallel(20, fn(_) {
    let assert Ok(written) = call("a", [Append("x")])
    let assert Ok(seen) = read("a", [])
    assert string.starts_with(seen, written)
  })
  let effect = Tell(process.new_subject())
  use action <- list.each([Append("y"), Send("a", []), Delete, effect])
  let assert Error(NotApplied("not_read_only", _)) = read("a", [action])
  assert read("a", []) == Ok(string.repeat("x", 20))
}
