//// The examples of barnacle's README, ported as doc/coming_from.md describes.
//// Addresses are on loopback, and polls are more frequent.

import gleam/erlang/process
import gleam/list
import gleam/otp/static_supervisor as supervisor
import remora
import remora/cluster
import remora/strategy
import tests

fn assert_found(builder: remora.Builder) {
  let assert Ok(_) = remora.start(builder)
  let assert Ok(nodes) = remora.refresh(within: 20_000)
  let assert True = list.contains(nodes, tests.other)
  let assert Ok(Nil) = remora.shutdown(within: 20_000)
}

fn configured() -> remora.Builder {
  remora.local_epmd()
  |> remora.with_poll_interval(200)
  |> remora.with_name("my_barnacle")
}

pub fn under_a_supervisor_test() {
  let assert Ok(_) =
    supervisor.new(supervisor.RestForOne)
    |> supervisor.add(remora.supervised(configured()))
    |> supervisor.start
  let assert Ok(Nil) =
    tests.eventually(20_000, fn() { cluster.nodes() == Ok([tests.other]) })
}

pub fn without_a_supervisor_and_local_epmd_test() {
  assert_found(configured())
}

pub fn remote_epmd_test() {
  assert_found(remora.epmd([tests.other]))
}

pub fn dns_test() {
  let assert Ok("app") = remora.node_basename(cluster.self_node())
  let addresses = tests.believe([#(127, 0, 0, 1)])
  use <- tests.with_dns([#("my_app.test", tests.A, addresses)])
  remora.dns("other", "my_app.test")
  |> remora.with_dns_servers([tests.dns_server()])
  |> assert_found
}

pub fn a_custom_strategy_test() {
  strategy.new(fn() { Ok([tests.other]) })
  |> remora.custom
  |> assert_found
}

pub fn a_custom_strategy_that_connects_test() {
  let connected = process.new_subject()
  let assert Ok(_) =
    strategy.new(fn() { Ok(["partisan@127.0.0.1"]) })
    |> strategy.with_connect_nodes_function(fn(nodes) {
      process.send(connected, nodes)
      Ok(nodes)
    })
    |> strategy.with_disconnect_nodes_function(Ok)
    |> strategy.with_list_nodes_function(fn() { Ok([]) })
    |> remora.custom
    |> remora.start
  let assert Ok(["partisan@127.0.0.1"]) = process.receive(connected, 20_000)
  let assert Ok(Nil) = remora.shutdown(within: 20_000)
}

pub fn events_test() {
  let self = process.new_subject()
  let everything = process.new_subject()
  let assert Ok(_) =
    configured()
    |> remora.with_discovery_listener(self)
    |> remora.with_listener(everything)
    |> remora.start
  let assert Ok(remora.Refreshed(Ok(_nodes))) = process.receive(self, 20_000)
  let assert Ok(remora.CompanionUp) = process.receive(everything, 20_000)
  let assert Ok(Nil) = remora.shutdown(within: 20_000)
}

pub fn manual_interactions_test() {
  let assert Ok(_) = remora.local_epmd() |> remora.start
  let assert Ok(_) = remora.pause(within: 20_000)
  let assert Ok(_) = remora.refresh(within: 20_000)
  let assert Ok(_) = remora.shutdown(within: 20_000)
}
