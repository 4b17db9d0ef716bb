//// Function calls on other nodes, through the companion, with each cause of
//// failure told apart. While the companion is away, they go straight from this
//// VM. What the function prints and logs goes where it would with `erpc`.
////
//// Describe a Gleam function with [`function`](#function), and call it with
//// [`run`](#run) or [`run_all`](#run_all). The compiler checks those calls.
////
//// The other calls name any function by its Erlang module and name, so that
//// `wares/stock.count` is `wares@stock:count`. Arguments are `Dynamic`, and so
//// is the result, unless `call_typed` decodes it.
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
import gleam/list
import gleam/result
import remora/codec.{type Codec}
import remora/internal/door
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

/// A function that other nodes can call, with the codecs of its argument and
/// its result.
pub opaque type Function(argument, result) {
  // remora_function reads the first field.
  Function(
    serve: fn(Dynamic) -> Result(Dynamic, RunError),
    argument: Codec(argument),
    result: Codec(result),
  )
}

/// Why `run` has no result.
pub type RunError {
  /// The description is a private or an anonymous function, which no other node
  /// can find. Nothing was sent.
  NotPublic(module: String, function: String)
  /// This node could not encode the argument, or the other could not decode it.
  /// The function has not run.
  BadArgument(reason: String)
  /// The other node could not encode the result, or this one could not decode
  /// it. The function has run.
  BadResult(reason: String)
  /// The call itself failed. The error is `RpcUndefined` if the node has no such
  /// description, which includes every node of remora 0.8 and earlier.
  CallFailed(error: RpcError)
}

/// Describes a function for `run` and `run_all`. For several arguments, use a
/// tuple or a record.
///
/// Return the description from a public function without arguments, and pass
/// that function to `run`. Only its name travels. The other node calls it too,
/// so each node uses the code and the codecs of its own release.
///
/// ```gleam
/// import gleam/string
/// import remora/codec
/// import remora/remote_call.{type Function}
///
/// pub fn length() -> Function(String, Int) {
///   remote_call.function(string.length, codec.string, codec.int)
/// }
///
/// pub fn main() {
///   let other = "other@127.0.0.1"
///   let assert Ok(6) =
///     remote_call.run(length, on: other, with: "teapot", within: 5000)
///   let assert [#("other@127.0.0.1", Ok(3))] =
///     remote_call.run_all(length, on: [other], with: "cup", within: 5000)
/// }
/// ```
pub fn function(
  run: fn(argument) -> result,
  argument argument: Codec(argument),
  result result: Codec(result),
) -> Function(argument, result) {
  let serve = fn(term) {
    case door.decode(argument, term) {
      Ok(value) ->
        codec.try_to_term(result, run(value)) |> result.map_error(BadResult)
      Error(reason) -> Error(BadArgument(reason))
    }
  }
  Function(serve, argument, result)
}

/// Runs a described function on a node, which may be this one, and waits for at
/// most `milliseconds`. `function` has an example.
pub fn run(
  description: fn() -> Function(argument, result),
  on node: String,
  with argument: argument,
  within milliseconds: Int,
) -> Result(result, RunError) {
  let function = description()
  use request <- result.try(request(description, function.argument, argument))
  call_with_timeout(node, server, "serve", request, milliseconds)
  |> read_result(request, function.result)
}

/// As `run`, on several nodes at once. It returns each node with its result, in
/// the order given, and waits for at most `milliseconds` in all.
pub fn run_all(
  description: fn() -> Function(argument, result),
  on nodes: List(String),
  with argument: argument,
  within milliseconds: Int,
) -> List(#(String, Result(result, RunError))) {
  let function = description()
  case request(description, function.argument, argument) {
    Ok(request) -> {
      let answers = multicall(nodes, server, "serve", request, milliseconds)
      use answer <- list.map(answers)
      #(answer.node, read_result(answer.result, request, function.result))
    }
    Error(error) -> list.map(nodes, fn(node) { #(node, Error(error)) })
  }
}

const server = "remora_function"

fn request(
  description: fn() -> Function(argument, result),
  codec: Codec(argument),
  argument: argument,
) -> Result(List(Dynamic), RunError) {
  codec.try_to_term(codec, argument)
  |> result.map_error(BadArgument)
  |> result.try(make_request(description, _))
}

fn read_result(
  answer: Result(Dynamic, RpcError),
  request: List(Dynamic),
  codec: Codec(result),
) -> Result(result, RunError) {
  use term <- result.try(read_answer(answer, request))
  door.decode(codec, term) |> result.map_error(BadResult)
}

@external(erlang, "remora_function", "request")
fn make_request(
  description: fn() -> Function(argument, result),
  argument: Dynamic,
) -> Result(List(Dynamic), RunError)

@external(erlang, "remora_function", "read_answer")
fn read_answer(
  answer: Result(Dynamic, RpcError),
  request: List(Dynamic),
) -> Result(Dynamic, RunError)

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

/// The error as text, for a log or a user.
///
/// ```gleam
/// import remora/remote_call
///
/// let assert "the function has not run, because of its argument: " <> _ =
///   remote_call.describe_run_error(remote_call.BadArgument("expected Int"))
/// ```
pub fn describe_run_error(error: RunError) -> String {
  case error {
    NotPublic(module, function) ->
      module
      <> ":"
      <> function
      <> " is not public; return the description from a `pub fn` without "
      <> "arguments, and pass that function itself"
    BadArgument(reason) ->
      "the function has not run, because of its argument: " <> reason
    BadResult(reason) ->
      "the function has run, but its result is unusable: " <> reason
    CallFailed(error) -> describe_rpc_error(error)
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
