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
import remora/durable/internal/system
import remora/entity
import remora/messaging
import remora/settings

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
  assert support.once("a", "1", list.repeat(slow, 1000)) == Ok("")
  assert support.once("a", "1", list.repeat(slow, 1000)) == Ok("")
  let assert Error(NotApplied("id_reused", _)) = support.once("a", "1", [slow])
  let assert Error(NotApplied("too_large", why)) = call("a", [slow])
  assert string.contains(why, "\"slow\": the number of pending sends")
  assert call("a", [Send("b", [Append("y")])]) == Ok("")
  await_state("b", "y")
  process.kill(gate)
  await_state("slow", string.repeat("x", 1000))
}

pub fn callers_timers_and_sends_wait_for_room(store: Store) {
  use <- running(store)
  let gate = process.spawn_unlinked(process.sleep_forever)
  let sends = list.repeat(Send("b", [Append("x"), Wait(gate)]), _)
  assert call("a", [After("t", 0, sends(10)), ..sends(1000)]) == Ok("")
  assert call("c", list.repeat(Send("a", sends(600)), 2)) == Ok("")
  // On a busy machine, the refusal can come too late.
  await(fn() {
    let assert Error(error) =
      durable.call(support.kind(), "a", 600, sends(1000))
    error.code == "too_large"
  })
  let replies =
    support.in_background(fn() {
      support.in_parallel(300, fn(_) { call("a", sends(5)) })
    })
  await(fn() { support.trouble("a", support.Queue) >= 300 })
  assert read("a", []) == Ok("")
  process.kill(gate)
  assert process.receive_forever(replies) == list.repeat(Ok(""), 300)
  await_state("b", string.repeat("x", 10 + 1000 + 2 * 600 + 300 * 5))
  assert list.map(["a", "c"], support.failures) == [0, 0]
}

pub fn a_failing_sender_holds_up_no_other_in_its_line(store: Store) {
  use <- running(store)
  let gate = process.spawn_unlinked(process.sleep_forever)
  assert call("first", [Send("b", [Wait(gate)])]) == Ok("")
  list.each(list.map(numbers(1, 20), int.to_string), fn(number) {
    assert call("bad " <> number, [Send("b", [Require("never")])]) == Ok("")
    assert call("good " <> number, [Send("b", [Append("x")])]) == Ok("")
  })
  assert call("deadly", [Send("b", [support.Die])]) == Ok("")
  process.kill(gate)
  await_state("b", string.repeat("x", 20))
  await(fn() { shows("bad 20", "the handler panicked") })
  await(fn() { shows("deadly", "the process exited") })
  assert support.failures("good 1") == 0
}

pub fn a_send_arrives_although_an_effect_kills_its_sender(store: Store) {
  use <- running(store)
  process.spawn_unlinked(fn() {
    call("a", [Send("b", [Append("x")]), support.DieAfterCommit(process.self())])
  })
  await_state("b", "x")
}

pub fn callers_leave_senders_their_share(store: Store) {
  use <- running(store)
  let slow = fn(text) { [Append(text), support.Sleep(55)] }
  support.in_parallel(20, fn(number) {
    let assert Ok(_) = call("b", slow("c"))
    assert call(int.to_string(number), [Send("b", slow("s"))]) == Ok("")
    list.each([1, 2], fn(_) { call("b", slow("c")) })
  })
  // With one send in each round of callers, the others would all come at the end.
  let assert Ok(state) = read("b", [])
  let assert [_, ..between_calls] = list.reverse(string.split(state, "c"))
  assert string.length(string.join(between_calls, "")) > 4
}

pub fn a_sale_fits_into_small_messages(store: Store) {
  use <- running(store)
  let usual = settings.max_message_size()
  assert settings.set_max_message_size(2000) == Ok(Nil)
  let gate = process.spawn_unlinked(process.sleep_forever)
  support.place_orders("item", 200, [Append("x"), Wait(gate)], [])
  process.kill(gate)
  await_state("item", string.repeat("x", 200))
  assert settings.set_max_message_size(usual) == Ok(Nil)
  assert support.failures("item 201") == 0
}

pub fn a_receiver_that_always_exits_fails_its_line_at_once(store: Store) {
  let gate = process.spawn_unlinked(process.sleep_forever)
  let heads = process.new_subject()
  let receiver = {
    use _, _ <- entity.supervised(protocol.route("away").entities)
    actor.new(Nil)
    |> actor.on_message(fn(_, request: protocol.Request) {
      await(fn() { !process.is_alive(gate) })
      list.each(list.take(request.senders, 1), process.send(heads, _))
      process.kill(process.self())
      actor.stop()
    })
    |> actor.start
  }
  use <- support.with_children([receiver, support.child(support.kind(), store)])
  let keys = list.map(numbers(1, 40), int.to_string)
  list.each(keys, fn(key) {
    assert call(key, [SendAway("b", [])]) == Ok("")
  })
  process.kill(gate)
  list.each(keys, fn(key) { await(fn() { shows(key, "failed to send") }) })
  let suspects = list.map(support.received(heads), fn(it) { it.from })
  assert list.length(list.unique(suspects)) < 20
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

pub fn keys_that_calls_have_filled_can_answer_each_other(store: Store) {
  use <- running(store)
  let gate = process.spawn_unlinked(process.sleep_forever)
  let stuck = {
    use number <- list.flat_map(numbers(1, 9))
    list.repeat(SendAway(int.to_string(number), []), 1000)
  }
  let calls = {
    use #(from, to) <- list.map([#("a", "b"), #("b", "a")])
    let payments = list.repeat(Send(to, [Send(from, [Append("x")])]), 1000)
    use <- support.in_background
    call(from, [Wait(gate), ..list.append(payments, stuck)])
  }
  await(fn() { support.running_entities() == 2 })
  process.kill(gate)
  assert list.map(calls, process.receive_forever) == [Ok(""), Ok("")]
  use key <- list.each(["a", "b"])
  await(fn() { read(key, []) == Ok(string.repeat("x", 1000)) })
}

pub fn silent_receivers_hold_up_no_other_key(store: Store) {
  use <- running(store)
  let gate = process.spawn_unlinked(process.sleep_forever)
  let lists = numbers(1, 8)
  support.post(lists, 500, [Wait(gate), Stop])
  assert call("a", [Send("b", [Append("x")])]) == Ok("")
  await_state("b", "x")
  process.kill(gate)
  support.await_posted(lists)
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

pub fn pending_sends_are_counted_with_their_age_by_each_owner(store: Store) {
  let began = system.monotonic()
  running(store, fn() {
    await(fn() { support.pending_sends() == #(0, 0) })
    assert call("a", [SendAway("b", []), SendAway("c", []), Stop]) == Ok("")
    assert call("d", [SendAway("b", [Append(string.repeat("x", 5000))])])
      == Ok("")
    await(fn() { support.pending_sends().1 > 1500 })
    assert support.pending_sends().0 == 3
  })
  running(store, fn() {
    await(fn() { support.pending_sends().0 == 3 })
    let age = support.pending_sends().1
    assert age > 1400 && age < system.monotonic() - began + 100
  })
  use <- support.running_both(store, store)
  await(fn() { support.pending_sends() == #(0, 0) })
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
