//// Scopes that the builder declares.

import gleam/erlang/process
import gleam/list
import gleam/otp/actor
import gleam/string
import remora
import remora/cluster
import remora/codec
import remora/messaging
import remora/scope
import remora/unavailable
import tests

fn new_scope() {
  scope.new(tests.unique("declared"), codec.string, codec.int)
}

pub fn declared_scopes_are_ready_when_remora_has_started_test() {
  let users = new_scope()
  let rooms =
    new_scope()
    |> scope.with_conflict(scope.KeepLast)
    |> scope.with_grace(-1)
    |> scope.with_grace(100)
    |> scope.with_claim_wait(50)
  let assert Ok(_) =
    remora.new()
    |> remora.with_scope(users)
    |> remora.with_scope(rooms)
    |> remora.start
  let assert Ok([]) = scope.members(rooms, "lobby")
  let assert Ok(Nil) = scope.register(users, "ann", process.self(), 1)
  let assert Ok(Nil) = remora.shutdown(within: 20_000)
}

pub fn an_actor_with_a_fenced_name_gets_its_messages_test() {
  let users = new_scope()
  let assert Ok(_) =
    remora.new()
    |> remora.with_cluster_size(1)
    |> remora.with_scope(users)
    |> remora.start
  let assert Ok(_) = cluster.await(1, within: 30_000)
  let name = scope.name(users, _, messaging.reply_codec(codec.int))
  let account =
    actor.new(7)
    |> actor.on_message(fn(balance, reply) {
      let _ = messaging.reply(reply, balance)
      actor.continue(balance)
    })
  let assert Ok(ann) = actor.start(account)
  let assert Ok(one) = scope.register_subject_fenced(name("ann"), ann.data, 0)
  let assert Ok(ben) = scope.start_actor(name("ben"), 0, account)
  let assert Ok(two) = scope.register_fenced(users, "ben", ben.pid, 0)
  list.each([#("ann", ann.pid, one), #("ben", ben.pid, two)], fn(holder) {
    let assert True = scope.holds(users, holder.0, holder.1) == Ok(holder.2)
    let assert Ok(remote) = scope.remote(name(holder.0))
    let assert Ok(7) = messaging.call(remote, 5000, codec.int, fn(to) { to })
  })
  let assert Error(scope.Taken(_)) =
    scope.register_subject_fenced(name("ann"), ben.data, 0)
  let assert Error(scope.Fenced) =
    scope.re_register_subject(name("ann"), ben.data, 0)
  let assert Ok(Nil) = remora.shutdown(within: 20_000)
}

pub fn a_wrong_scope_option_fails_the_start_test() {
  let wrong = new_scope() |> scope.with_claim_wait(1)
  let assert Error(remora.StartFailed(why)) =
    remora.new() |> remora.with_scope(wrong) |> remora.start_link
  let assert True = string.contains(why, scope.to_string(wrong))
  let assert True = string.contains(why, "invalid option claim_wait")
  let assert Error(unavailable.NotRunning) = remora.status()
}
