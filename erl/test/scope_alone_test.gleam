//// Scopes that the builder declares.

import gleam/erlang/process
import gleam/string
import remora
import remora/codec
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

pub fn a_wrong_scope_option_fails_the_start_test() {
  let wrong = new_scope() |> scope.with_claim_wait(1)
  let assert Error(remora.StartFailed(why)) =
    remora.new() |> remora.with_scope(wrong) |> remora.start_link
  let assert True = string.contains(why, scope.to_string(wrong))
  let assert True = string.contains(why, "invalid option claim_wait")
  let assert Error(unavailable.NotRunning) = remora.status()
}
