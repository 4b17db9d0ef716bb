//// One actor, where this VM's companion is the only voter.

import gleam/erlang/process.{type Subject}
import gleam/option.{None, Some}
import gleam/otp/actor
import gleam/otp/static_supervisor as supervisor
import remora
import remora/codec
import remora/election
import remora/messaging
import remora/singleton
import tests

fn start_election() {
  let assert Ok(Nil) =
    election.default_options()
    |> election.with_voters(["app_remora@127.0.0.1"])
    |> election.with_state_dir("state")
    |> election.with_election_timeout(150, 300)
    |> election.with_heartbeat(30)
    |> election.start_service_with
  Nil
}

// A drain stops the actor gracefully, and the same node runs the next one.
pub fn it_hands_its_state_over_test() {
  start_election()
  let starts = process.new_subject()
  let start = fn(_token, handed_over) {
    process.send(starts, handed_over)
    actor.new(41)
    |> actor.on_message(fn(count, reply: Subject(Int)) {
      process.send(reply, count + 1)
      actor.stop()
    })
    |> actor.start
  }
  let child =
    singleton.supervised_with_handover(
      tests.unique("counter"),
      singleton.default_options() |> singleton.with_handover_timeout(5000),
      state: codec.int,
      start: start,
      hand_over: fn(subject) {
        process.call(subject, 5000, fn(reply) { reply })
      },
    )
  let assert Ok(_) =
    supervisor.new(supervisor.OneForOne)
    |> supervisor.add(child)
    |> supervisor.start
  let assert Ok(None) = process.receive(starts, within: 20_000)
  let assert Ok(Nil) = remora.drain(within: 20_000)
  let assert Ok(Nil) = remora.undrain()
  let assert Ok(Some(42)) = process.receive(starts, within: 20_000)
}

pub fn a_late_listener_hears_of_a_drain_test() {
  let assert Ok(Nil) = remora.drain(within: 20_000)
  let events = process.new_subject()
  let assert Ok(subscription) = remora.subscribe(events)
  let assert remora.Draining = next_drain_event(events)
  let assert Ok(Nil) = remora.undrain()
  let assert remora.Undrained = next_drain_event(events)
  remora.unsubscribe(subscription)
}

fn next_drain_event(events: Subject(remora.Event)) -> remora.Event {
  let assert Ok(event) = process.receive(events, within: 20_000)
  case event {
    remora.Draining | remora.Undrained -> event
    _ -> next_drain_event(events)
  }
}

pub fn calls_follow_it_through_a_move_test() {
  start_election()
  let name = tests.unique("addressed")
  let address = singleton.address(name, messaging.reply_codec(codec.int))
  let start = fn(token) {
    actor.new(Nil)
    |> actor.on_message(fn(state, reply) {
      let _ = messaging.reply(reply, token)
      actor.continue(state)
    })
    |> singleton.start_actor(address, _)
  }
  let assert Error(actor.InitFailed("only the start function" <> _)) = start(0)
  let assert Ok(_) =
    supervisor.new(supervisor.OneForOne)
    |> supervisor.add(singleton.supervised(name, start))
    |> supervisor.start
  let ask = fn() { singleton.call(address, 20_000, codec.int, fn(to) { to }) }
  let assert Ok(first) = ask()
  let assert Ok(Nil) = remora.drain(within: 20_000)
  let assert Ok(Nil) = remora.undrain()
  let assert Ok(second) = ask()
  let assert True = second > first
}

pub fn it_runs_with_a_token_test() {
  let name = tests.unique("only")
  let assert Error(singleton.Nobody) = singleton.whereis(name)
  let assert Error(singleton.Nobody) =
    singleton.whereis_or_wait(name, within: 10)
  start_election()
  let tokens = process.new_subject()
  let start = fn(token) {
    process.send(tokens, token)
    actor.new(Nil)
    |> actor.on_message(fn(_, _: Nil) { actor.continue(Nil) })
    |> actor.start
  }
  let options =
    singleton.default_options()
    |> singleton.with_shutdown(100)
    |> singleton.with_preferred([
      singleton.Metadata("region", "eu"),
      singleton.Node("app@127.0.0.1"),
    ])
  let assert Ok(_) =
    supervisor.new(supervisor.OneForOne)
    |> supervisor.add(singleton.supervised_with(name, options, start))
    |> supervisor.start
  let assert Ok(pid) = singleton.whereis_or_wait(name, within: 20_000)
  let assert Ok(token) = process.receive(tokens, within: 0)
  let assert True = token > 0
  let assert Ok(again) = singleton.whereis(name)
  let assert True = again == pid
  let assert True = singleton.holds(name) == Ok(token)
  let assert Error(election.NotHeld) = singleton.holds(tests.unique("other"))
}
