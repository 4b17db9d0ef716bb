//// Function calls on other nodes, through the companion, with each cause of
//// failure told apart. While the companion is away, they go straight from this
//// VM. What the function prints and logs goes where it would with `erpc`.
////
//// The function is named by its Erlang module and name; a Gleam function
//// `wares/stock.count` is the Erlang function `wares@stock:count`. Arguments
//// are `Dynamic`, and so is the result, unless `call_typed` decodes it.
////
//// Modules and functions of this VM's code path, and connected nodes, can
//// always be named. Other names need `settings.set_max_new_atoms`.
////
//// ```gleam
//// import gleam/dynamic
//// import gleam/dynamic/decode
//// import remora/remote_call
////
//// let assert Ok([1, 2, 3]) =
////   remote_call.call_typed(
////     "other@127.0.0.1",
////     "lists",
////     "seq",
////     [dynamic.int(1), dynamic.int(3)],
////     within: 5000,
////     expecting: decode.list(of: decode.int),
////   )
//// ```
////
//// A correlation id that the calling process has, see `remora/log`, goes along
//// and stands in the companion's lines about the call.

import gleam/dynamic.{type Dynamic}
import gleam/dynamic/decode.{type Decoder}
import gleam/int
import gleam/result
import remora/internal/text
import remora/unavailable.{type Unavailable}

/// Why there is no result.
pub type RpcError {
  /// No answer in time. The function may still run, or have run.
  RpcTimeout
  /// The node is not there, or its connection was lost meanwhile; then the
  /// function may have run.
  RpcNodeDown(node: String)
  /// The node has no such function.
  RpcUndefined(module: String, function: String, arity: Int)
  /// The function raised: `reason` as Erlang prints it.
  RpcRaised(class: RaiseClass, reason: String)
  /// Any other failure, such as an exit signal that ended the function. It may
  /// have run. The reason is `"companion_down"` if this VM lost its companion
  /// during the call.
  RpcBadRpc(reason: String)
  /// The function has run, and its result is not what was expected.
  RpcBadResult(errors: List(decode.DecodeError))
  /// The arguments are too large; see `settings.set_max_message_size`. Nothing
  /// was sent.
  RpcTooLarge(bytes: Int, limit: Int)
  /// The name of a node, a module or a function is no atom, and none may be
  /// made; see `settings.set_allow_atom_creation`.
  RpcNoSuchAtom(text: String)
  /// The budget of new atoms is used up; see `settings.set_max_new_atoms`.
  RpcAtomBudgetSpent(limit: Int)
  /// Remora is not started. Nothing was sent.
  Unavailable(why: Unavailable)
}

/// What a node of a `multicall` answered.
pub type Answer {
  Answer(node: String, result: Result(Dynamic, RpcError))
}

/// How a function raised.
pub type RaiseClass {
  /// As a fault: Erlang's `error`. Gleam's `panic` and `let assert` do this.
  RaisedError
  /// By ending its process: `exit`.
  RaisedExit
  /// As a value to be caught: `throw`.
  RaisedThrow
}

/// Calls a function and waits for its result, for as long as
/// `remora.with_call_timeout` says: 5 seconds at most if it says nothing.
///
/// ```gleam
/// import gleam/dynamic
/// import remora/remote_call
///
/// let other = "other@127.0.0.1"
/// let assert Ok(_node) = remote_call.call(other, "erlang", "node", [])
///
/// let arguments = [dynamic.int(1), dynamic.int(0)]
/// let assert Error(remote_call.RpcRaised(_error, "badarith")) =
///   remote_call.call(other, "erlang", "div", arguments)
/// ```
@external(erlang, "remora_messaging_ffi", "rpc")
pub fn call(
  node node: String,
  module module: String,
  function function: String,
  arguments arguments: List(Dynamic),
) -> Result(Dynamic, RpcError)

/// As `call`, and waits so many milliseconds at most.
///
/// ```gleam
/// import gleam/dynamic
/// import remora/remote_call
///
/// let assert Error(remote_call.RpcTimeout) =
///   remote_call.call_with_timeout(
///     "other@127.0.0.1",
///     "timer",
///     "sleep",
///     [dynamic.int(2000)],
///     within: 50,
///   )
/// ```
@external(erlang, "remora_messaging_ffi", "rpc")
pub fn call_with_timeout(
  node node: String,
  module module: String,
  function function: String,
  arguments arguments: List(Dynamic),
  within milliseconds: Int,
) -> Result(Dynamic, RpcError)

/// As `call_with_timeout`, and decodes the result.
///
/// ```gleam
/// import gleam/dynamic
/// import gleam/dynamic/decode
/// import remora/remote_call
///
/// let assert Ok(7) =
///   remote_call.call_typed(
///     "other@127.0.0.1",
///     "erlang",
///     "abs",
///     [dynamic.int(-7)],
///     within: 5000,
///     expecting: decode.int,
///   )
/// ```
pub fn call_typed(
  node node: String,
  module module: String,
  function function: String,
  arguments arguments: List(Dynamic),
  within milliseconds: Int,
  expecting decoder: Decoder(a),
) -> Result(a, RpcError) {
  use term <- result.try(call_with_timeout(
    node,
    module,
    function,
    arguments,
    milliseconds,
  ))
  decode.run(term, decoder)
  |> result.map_error(RpcBadResult)
}

/// Has a function run without waiting for it. `Ok` says that the request is on
/// its way; what becomes of the call is not reported. As with `erpc:cast`, the
/// caller waits while the connection is full. Its casts begin in order, and
/// before its later calls.
///
/// ```gleam
/// import remora/remote_call
///
/// let assert Ok(Nil) =
///   remote_call.cast("other@127.0.0.1", "erlang", "garbage_collect", [])
/// ```
@external(erlang, "remora_messaging_ffi", "rpc_cast")
pub fn cast(
  node node: String,
  module module: String,
  function function: String,
  arguments arguments: List(Dynamic),
) -> Result(Nil, RpcError)

/// Calls a function on several nodes at once: each node with its result, in the
/// order given. It takes so many milliseconds at most, whatever their number.
///
/// ```gleam
/// import remora/remote_call
///
/// let nodes = ["other@127.0.0.1", "nobody@127.0.0.1"]
/// let assert [there, not_there] =
///   remote_call.multicall(nodes, "erlang", "node", [], within: 5000)
/// let assert Ok(_name) = there.result
/// let assert Error(_cause) = not_there.result
/// ```
@external(erlang, "remora_messaging_ffi", "rpc_multicall")
pub fn multicall(
  nodes: List(String),
  module module: String,
  function function: String,
  arguments arguments: List(Dynamic),
  within milliseconds: Int,
) -> List(Answer)

/// The error as text, for a log or a user.
///
/// ```gleam
/// import remora/remote_call
///
/// let assert "the node has no function shop:open/2" =
///   remote_call.describe_rpc_error(remote_call.RpcUndefined("shop", "open", 2))
/// ```
pub fn describe_rpc_error(error: RpcError) -> String {
  case error {
    RpcTimeout -> "the call timed out" <> may_have_run
    RpcNodeDown(node) ->
      node <> " is unreachable, or disconnected during the call" <> may_have_run
    RpcUndefined(module, function, arity) ->
      "the node has no function "
      <> module
      <> ":"
      <> function
      <> "/"
      <> int.to_string(arity)
    RpcRaised(class, reason) -> class_text(class) <> ": " <> reason
    RpcBadRpc(reason) -> "the call has no result: " <> reason <> may_have_run
    RpcBadResult(errors) ->
      "the result could not be decoded: " <> text.unexpected_shape(errors)
    RpcTooLarge(bytes, limit) -> text.too_large(bytes, limit)
    RpcNoSuchAtom(name) ->
      "check the spelling (the Gleam module a/b is a@b): "
      <> text.no_such_atom(name)
    RpcAtomBudgetSpent(limit) -> text.atom_budget_spent(limit)
    Unavailable(why) -> unavailable.describe(why)
  }
}

const may_have_run = "; the function may have run"

fn class_text(class: RaiseClass) -> String {
  case class {
    RaisedError -> "the function failed"
    RaisedExit -> "the function exited"
    RaisedThrow -> "the function threw an uncaught value"
  }
}
