//// Node events without companions.

import gleam/erlang/process
import gleam/list
import gleam/string
import remora
import remora/cluster
import remora/monitor.{NodeDown, NodeUp}
import remora/testing
import tests

fn with_companion(builder: remora.Builder, name: String) -> testing.Peer {
  let assert Ok(peer) = testing.start_peer("third")
  let assert Ok(Ok(_)) = testing.run(peer, fn() { remora.start(builder) })
  let assert Ok(Nil) = tests.eventually(20_000, fn() { is_companion(name) })
  peer
}

fn is_companion(name: String) -> Bool {
  let assert Ok(companions) = cluster.companions()
  list.contains(companions, name)
}

fn assert_only_the_vm_goes(peer, companion: String, watch, events) {
  testing.stop_peer(peer)
  let assert Ok(Nil) =
    tests.eventually(20_000, fn() { !is_companion(companion) })
  let assert Ok(NodeDown("third@127.0.0.1", _)) =
    process.receive(events, 20_000)
  monitor.demonitor_node(watch)
  let assert Error(Nil) = process.receive(events, 0)
}

pub fn a_companion_that_joins_is_left_out_test() {
  tests.together()
  let events = process.new_subject()
  let assert Ok(watch) = monitor.monitor_app_nodes(events)
  let assert Ok(NodeUp("other@127.0.0.1")) = process.receive(events, 20_000)
  let companion = "third_remora@127.0.0.1"
  let peer = with_companion(remora.new(), companion)
  let assert Ok(NodeUp("third@127.0.0.1")) = process.receive(events, 20_000)
  assert_only_the_vm_goes(peer, companion, watch, events)
}

pub fn a_companion_with_a_name_of_its_own_is_left_out_test() {
  tests.together()
  let companion = "sidecar@127.0.0.1"
  let peer =
    with_companion(remora.with_node_name(remora.new(), companion), companion)
  let events = process.new_subject()
  let assert Ok(watch) = monitor.monitor_app_nodes(events)
  let assert Ok(NodeUp(first)) = process.receive(events, 20_000)
  let assert Ok(NodeUp(second)) = process.receive(events, 20_000)
  let assert ["other@127.0.0.1", "third@127.0.0.1"] =
    list.sort([first, second], string.compare)
  assert_only_the_vm_goes(peer, companion, watch, events)
}
