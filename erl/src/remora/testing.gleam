//// A second node for your tests. It runs on this machine, with this VM's code
//// and cookie, and is connected to this VM.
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
import gleam/result

/// A VM that `start_peer` has started.
pub opaque type Peer {
  Peer(controller: Pid, node: String)
}

/// Starts the node `name@host`, where the host is this VM's. This VM must be a
/// node; see `cluster.start_node`. The peer stops when the caller exits, so a
/// failed test leaves no VM behind. The error is a sentence.
pub fn start_peer(name: String) -> Result(Peer, String) {
  use started <- result.map(do_start(name))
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
fn do_start(name: String) -> Result(#(Pid, String), String)

@external(erlang, "remora_testing_ffi", "run")
fn do_run(node: String, function: fn() -> a) -> Result(a, String)

@external(erlang, "remora_testing_ffi", "stop_peer")
fn do_stop(controller: Pid, node: String) -> Nil
