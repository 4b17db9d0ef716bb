//// What an epmd knows: which Erlang nodes run on its host, and on which ports.
////
//// epmd is asked directly, without a companion and without the distribution.
////
//// ```gleam
//// import gleam/list
//// import remora/epmd
////
//// let assert Ok(nodes) = epmd.names("127.0.0.1", within: 1000)
//// let assert Ok(other) = list.find(nodes, fn(node) { node.name == "other" })
//// let assert True = other.port > 0
//// ```

import gleam/int
import gleam/list
import gleam/result

/// A node that is registered: its name without `@host`, and the port that it
/// listens on.
pub type Registration {
  Registration(name: String, port: Int)
}

/// Why the question was not answered.
pub type EpmdError {
  /// The host's name is not known, or is no name.
  UnknownHost(host: String)
  /// Nobody listens on epmd's port there. Nodes that register start one.
  NoEpmd(host: String, port: Int)
  /// No complete answer in time.
  EpmdTimeout(host: String, milliseconds: Int)
  /// The connection failed otherwise: the system's word for it.
  EpmdUnreachable(host: String, reason: String)
  /// Something answered, and it is no epmd.
  NotEpmd(host: String, port: Int)
}

/// The nodes that are registered at the host's epmd. At most `milliseconds` are
/// spent on the connection and the answer together.
///
/// The port asked is 4369, or what `ERL_EPMD_PORT` says.
///
/// ```gleam
/// import remora/epmd
///
/// let assert Error(epmd.UnknownHost("no host")) =
///   epmd.names("no host", within: 1000)
/// ```
pub fn names(
  host: String,
  within milliseconds: Int,
) -> Result(List(Registration), EpmdError) {
  use names <- result.map(epmd_names(host, milliseconds))
  list.map(names, fn(name) { Registration(name.0, name.1) })
}

/// The error as text, for a log or a user.
///
/// ```gleam
/// import remora/epmd
///
/// let assert "there is no host nowhere" =
///   epmd.describe_epmd_error(epmd.UnknownHost("nowhere"))
/// ```
pub fn describe_epmd_error(error: EpmdError) -> String {
  case error {
    UnknownHost(host) -> "there is no host " <> host
    NoEpmd(host, port) ->
      "no epmd listens on port "
      <> int.to_string(port)
      <> " of "
      <> host
      <> "; start a node there, or run epmd -daemon"
    EpmdTimeout(host, milliseconds) ->
      "the epmd of "
      <> host
      <> " did not answer within "
      <> int.to_string(milliseconds)
      <> " ms"
    EpmdUnreachable(host, reason) ->
      "the epmd of " <> host <> " is unreachable: " <> reason
    NotEpmd(host, port) ->
      "what listens on port "
      <> int.to_string(port)
      <> " of "
      <> host
      <> " is not an epmd"
  }
}

@external(erlang, "remora_lookup", "epmd_names")
fn epmd_names(
  host: String,
  milliseconds: Int,
) -> Result(List(#(String, Int)), EpmdError)
