//// One actor, where this VM's companion is the only voter.

import gleam/erlang/process
import gleam/otp/actor
import gleam/otp/static_supervisor as supervisor
import remora/election
import remora/singleton
import tests

pub fn it_runs_with_a_token_test() {
  let name = tests.unique("only")
  let assert Error(singleton.Nobody) = singleton.whereis(name)
  let assert Error(singleton.Nobody) =
    singleton.whereis_or_wait(name, within: 10)
  let assert Ok(Nil) =
    election.default_options()
    |> election.with_voters(["app_remora@127.0.0.1"])
    |> election.with_state_dir("state")
    |> election.with_election_timeout(150, 300)
    |> election.with_heartbeat(30)
    |> election.start_service_with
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
