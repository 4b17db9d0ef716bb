//// Helps an application's tests: it runs remora with your children for the
//// length of a test, and starts a second node. That runs on this machine, with
//// this VM's code and cookie, and is connected to this VM.
////
//// ```gleam
//// import remora/cluster
//// import remora/testing
////
//// let assert Ok(peer) = testing.start_peer("second")
//// let assert "second@127.0.0.1" = testing.node(peer)
//// let assert Ok("second@127.0.0.1") = testing.run(peer, cluster.self_node)
//// testing.stop_peer(peer)
//// ```

import gleam/erlang/process.{type Pid}
import gleam/list
import gleam/otp/actor
import gleam/otp/static_supervisor as supervisor
import gleam/otp/supervision.{type ChildSpecification}
import gleam/result
import remora

/// Starts remora with `allow_standalone` and then the children, runs the test,
/// and stops them all, also when the test fails or is killed. It first stops a
/// remora that another test has left. If a child does not start, the test fails.
///
/// It is a cluster of one even if an earlier test has made this VM a node. The
/// discovery sources and the arbiter in `options` count only if a peer is
/// connected when it starts.
///
/// <!-- alone, no node -->
/// ```gleam
/// import gleam/otp/actor
/// import remora
/// import remora/codec
/// import remora/entity
/// import remora/testing
///
/// let rooms = entity.new("rooms", codec.string) |> entity.with_queue_mailbox
/// let child = entity.supervised(rooms, fn(_, _) { actor.start(actor.new(0)) })
/// use <- testing.with_standalone(remora.new(), [child])
/// let assert Ok(_) = entity.whereis(rooms, "lobby")
/// ```
pub fn with_standalone(
  options: remora.Builder,
  children: List(ChildSpecification(data)),
  run: fn() -> a,
) -> a {
  let start = fn() {
    let _ = remora.shutdown(within: 10_000)
    let options = remora.for_test(options, has_peers: has_peers())
    supervisor.new(supervisor.RestForOne)
    |> supervisor.add(remora.supervised(options))
    |> list.fold(children, _, supervisor.add)
    |> supervisor.start
  }
  with_supervisor(start, run)
}

@external(erlang, "remora_testing_ffi", "with_supervisor")
fn with_supervisor(start: fn() -> actor.StartResult(data), run: fn() -> a) -> a

@external(erlang, "remora_testing_ffi", "has_peers")
fn has_peers() -> Bool

/// A VM that `start_peer` has started.
pub opaque type Peer {
  Peer(controller: Pid, node: String)
}

/// Starts the node `name@host`, where the host is this VM's. This VM must be a
/// node; see `cluster.start_node`. The peer stops when the caller exits, so a
/// failed test leaves no VM behind. The error is a sentence.
///
/// The peer starts the OTP applications that run in this VM, with their default
/// settings, except those that depend on remora.
pub fn start_peer(name: String) -> Result(Peer, String) {
  start(name, with_libraries: True)
}

/// As `start_peer`, but starts none of this VM's OTP applications. Use it when
/// the test must set one up first, as with a schema for mnesia.
pub fn start_peer_without_libraries(name: String) -> Result(Peer, String) {
  start(name, with_libraries: False)
}

fn start(name: String, with_libraries libraries: Bool) -> Result(Peer, String) {
  use started <- result.map(do_start(name, libraries))
  Peer(started.0, started.1)
}

/// The peer's node name.
pub fn node(peer: Peer) -> String {
  peer.node
}

/// Runs a function on the peer and returns its result, or why it crashed. Its
/// process stays alive afterwards, and so does what is linked to it, such as a
/// supervisor or remora. There is no timeout.
pub fn run(peer: Peer, function: fn() -> a) -> Result(a, String) {
  do_run(peer.node, function)
}

/// Halts the peer without a graceful shutdown, and waits until it has
/// disconnected.
pub fn stop_peer(peer: Peer) -> Nil {
  do_stop(peer.controller, peer.node)
}

@external(erlang, "remora_testing_ffi", "start_peer")
fn do_start(name: String, libraries: Bool) -> Result(#(Pid, String), String)

@external(erlang, "remora_testing_ffi", "run")
fn do_run(node: String, function: fn() -> a) -> Result(a, String)

@external(erlang, "remora_testing_ffi", "stop_peer")
fn do_stop(controller: Pid, node: String) -> Nil
