//// What an application's own tests do: start remora in each, and start peers.

import gleam/dynamic
import gleam/erlang/atom
import gleam/erlang/process
import gleam/list
import gleam/string
import remora
import remora/cluster
import remora/registry
import remora/testing
import tests

fn start_register_and_shut_down(times: Int) -> Nil {
  use _ <- list.each(list.repeat(Nil, times))
  let done = process.new_subject()
  process.spawn(fn() {
    let assert Ok(_) = remora.new() |> remora.allow_standalone |> remora.start
    let assert Ok(Nil) = registry.register("printer", process.self())
    process.send(done, remora.shutdown(within: 20_000))
    // The name must go with the shutdown, and not with this process.
    process.sleep_forever()
  })
  let assert Ok(Nil) = process.receive_forever(done)
}

pub fn each_test_starts_remora_without_a_node_name_test() {
  use <- tests.in_plain_vm(tests.epmd_port())
  start_register_and_shut_down(30)
  let assert Error("this VM is not a node" <> _) = testing.start_peer("peer")
}

// A test's process may live on, as under gleeunit, or exit and take remora with
// it.
pub fn each_test_begins_with_a_shutdown_test() {
  use <- tests.in_plain_vm(tests.epmd_port())
  let one_test = fn() {
    let _ = remora.shutdown(within: 20_000)
    let assert Ok(_) = remora.new() |> remora.allow_standalone |> remora.start
    registry.register("printer", process.self())
  }
  list.each(list.repeat(Nil, 30), fn(_) {
    let done = process.new_subject()
    process.spawn(fn() { process.send(done, one_test()) })
    let assert Ok(Nil) = process.receive_forever(done)
  })
  use _ <- list.each(list.repeat(Nil, 30))
  let assert Ok(Nil) = one_test()
}

pub fn each_test_starts_remora_on_a_node_test() {
  use <- tests.in_plain_vm(tests.epmd_port())
  let assert Ok(Nil) = cluster.start_node("lone@127.0.0.1", "secret")
  start_register_and_shut_down(3)
}

pub fn a_peer_runs_functions_and_reports_failures_test() {
  use <- tests.in_plain_vm(tests.epmd_port())
  let assert Ok(Nil) = cluster.start_node("first@127.0.0.1", "secret")
  let assert Ok(peer) = testing.start_peer("peer")
  let assert Error(taken) = testing.start_peer("peer")
  let assert True = string.contains(taken, "name_taken")

  let assert Ok(pid) = testing.run(peer, process.self)
  let assert Ok(True) = testing.run(peer, fn() { process.is_alive(pid) })
  let assert Error("the function failed on peer@127.0.0.1: killed") =
    testing.run(peer, fn() { process.kill(process.self()) })

  testing.stop_peer(peer)
  let assert Error("the function failed on peer@127.0.0.1: noconnection") =
    testing.run(peer, process.self)
}

pub fn a_peer_runs_the_libraries_of_its_caller_test() {
  use <- tests.in_plain_vm(tests.epmd_port())
  let assert Ok(Nil) = cluster.start_node("user@127.0.0.1", "secret")
  let start_inets = fn() { ensure_all_started(atom.create("inets")) }
  let assert Ok([_, ..]) = start_inets()
  let assert Ok(peer) = testing.start_peer("with_inets")
  let assert Ok(Ok([])) = testing.run(peer, start_inets)
  let assert Ok(bare) = testing.start_peer_without_libraries("without_inets")
  let assert Ok(Ok([_, ..])) = testing.run(bare, start_inets)
}

@external(erlang, "application", "ensure_all_started")
fn ensure_all_started(
  name: atom.Atom,
) -> Result(List(atom.Atom), dynamic.Dynamic)

pub fn a_peer_stops_with_its_caller_test() {
  use <- tests.in_plain_vm(tests.epmd_port())
  let assert Ok(Nil) = cluster.start_node("caller@127.0.0.1", "secret")
  let started = process.new_subject()
  process.spawn(fn() { process.send(started, testing.start_peer("orphan")) })
  let assert Ok(peer) = process.receive_forever(started)
  let assert Ok(Nil) =
    tests.eventually(20_000, fn() { testing.run(peer, fn() { 1 }) != Ok(1) })
}
