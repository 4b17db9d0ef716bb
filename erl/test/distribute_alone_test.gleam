//// The examples of distribute's README, ported as doc/coming_from.md describes.

import gleam/dynamic/decode
import gleam/erlang/process
import gleam/list
import remora
import remora/cluster
import remora/codec
import remora/election
import remora/groups
import remora/log
import remora/membership
import remora/messaging
import remora/monitor
import remora/registry
import remora/remote_call
import remora/settings
import remora/testing
import tests

// Examples 1 to 7 are the steps of one program, in a VM without a node name.
pub fn quick_start_test() {
  use <- tests.in_plain_vm(tests.epmd_port())
  let assert Ok(Nil) = cluster.start_node("quick@127.0.0.1", "secret")
  let assert Ok(_) =
    remora.new()
    |> remora.with_max_new_atoms(100)
    |> remora.with_cluster_size(1)
    |> remora.start
  let assert Ok(peer) = testing.start_peer("quick_other")
  let assert Ok(Nil) = cluster.connect("quick_other@127.0.0.1")
  register_and_send()
  use_groups()
  use_membership()
  elect_leader()
  call_remote()
  let assert Ok(Nil) = remora.shutdown(within: 20_000)
  testing.stop_peer(peer)
}

fn next_term() {
  process.new_selector()
  |> process.select_other(fn(term) { term })
  |> process.selector_receive(within: 20_000)
}

fn register_and_send() {
  let assert Ok(Nil) = registry.register("my_service", monitor.self())
  let assert Ok(Nil) =
    messaging.send_global("my_service", "Hello, world!", codec.string)
  let assert True = next_term() == Ok(tests.term("Hello, world!"))
}

fn use_groups() {
  let workers = groups.group("workers", codec.pair(codec.string, codec.int))
  let assert Ok(Nil) = groups.join("workers", monitor.self())
  let assert Ok(1) = groups.broadcast(workers, #("task", 42))
  let assert True = groups.members("workers") == Ok([monitor.self()])
  let assert True = next_term() == Ok(tests.term(#("task", 42)))
}

fn use_membership() {
  let assert Ok(Nil) = membership.start_service(500)
  let assert Ok(Nil) =
    tests.eventually(20_000, fn() {
      membership.greatest_node() == Ok("quick_other@127.0.0.1")
    })
  let assert Ok(alive) = membership.alive()
  let assert True = list.contains(alive, "quick@127.0.0.1")
  let assert Ok([_, _]) = membership.members_with_status()
  let assert Ok(Nil) = membership.stop_service()
  Nil
}

fn elect_leader() {
  let assert Ok(Nil) =
    tests.eventually(20_000, fn() {
      case election.elect() {
        Ok(election.Leader(..)) -> True
        _ -> False
      }
    })
  Nil
}

fn call_remote() {
  let assert Ok(_node) =
    remote_call.call("quick_other@127.0.0.1", "erlang", "node", [])
  let assert Ok(name) =
    remote_call.call_with_timeout(
      "quick_other@127.0.0.1",
      "remora@cluster",
      "self_node",
      [],
      within: 20_000,
    )
  let assert Ok("quick_other@127.0.0.1") = decode.run(name, decode.string)
  Nil
}

pub fn settings_test() {
  settings.set_allow_atom_creation(False)
  settings.set_use_crypto_ids(True)
  let assert False = settings.allows_atom_creation()
  let assert True = settings.uses_crypto_ids()
}

// A fresh VM has logger's default level.
pub fn logging_test() {
  use <- tests.in_plain_vm(tests.epmd_port())
  settings.set_use_crypto_ids(True)
  log.set_backend(log.ErlangLogger)
  log.set_level(log.Info)
  let id = log.generate_correlation_id()
  let assert [#("info", "Starting operation", fields)] =
    tests.with_log_as_configured(fn() {
      log.info_with_correlation("Starting operation", [#("user", "alice")], id)
      log.debug("not shown", [])
    })
  let assert True = fields == [#("user", "alice"), #("correlation", id)]
}
