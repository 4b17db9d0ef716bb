//// Starts, supervises and calls a native service: a C++ program whose `main` is
//// `remora::run_service`. It needs a VM with a node name, but no companion.
////
//// `PROGRAM --describe gleam` prints a module with a typed function for each
//// function of the service. Each of those takes a `Service`.
////
//// <!-- compile only: it needs the program -->
//// ```gleam
//// import gleam/otp/static_supervisor as supervisor
//// import remora/native
////
//// let service =
////   native.new("store", "build/store")
////   |> native.with_args(["--log-level", "warning"])
////   |> native.with_start_timeout(30_000)
////   |> native.with_call_timeout(1000)
//// supervisor.new(supervisor.RestForOne)
//// |> supervisor.add(native.supervised(service))
//// |> supervisor.start
//// ```
////
//// Without a supervisor, and with a call as a generated module makes it:
////
//// <!-- compile only: it needs the program -->
//// ```gleam
//// import remora/native
////
//// let assert Ok(_) =
////   native.new("calc", "build/calc") |> native.visible |> native.start
//// let elsewhere = native.at("calc@10.0.0.2")
//// case native.call_unchecked(elsewhere, "calc", "greet", #("Ada")) {
////   Ok(greeting) -> greeting
////   Error(error) -> native.describe_call_error(error)
//// }
//// ```

import gleam/erlang/process.{type Pid}
import gleam/int
import gleam/otp/actor
import gleam/otp/supervision.{type ChildSpecification}

/// Says how to start a service and where to call it. It holds no process, so
/// it stays valid when the service restarts.
pub opaque type Service {
  Service(
    name: String,
    program: String,
    args: List(String),
    is_visible: Bool,
    start_timeout: Int,
    call_timeout: Int,
  )
}

/// Why a call has no result.
pub type CallError {
  /// The function may still be running. Blocking work that had not begun is
  /// dropped.
  Timeout
  /// The service is not running, or exited during the call.
  Unreachable
  /// Its queue of blocking work is full, so the function has not run.
  Overloaded
  /// The service has no such function. Generate the module again.
  Undefined
  /// The position counts from 1.
  BadArgument(position: Int, expected: String)
  /// The function threw an exception, or returned what Erlang has no term for.
  Failed(reason: String)
}

/// A service of this VM. `program` is the path of its executable. Make `name`
/// from a constant, because it becomes an atom.
pub fn new(name: String, program: String) -> Service {
  Service(name, program, [], False, 10_000, 5000)
}

/// A service that another VM or a service manager has started.
pub fn at(node: String) -> Service {
  new(node, "")
}

/// Further options of `remora run`.
pub fn with_args(service: Service, args: List(String)) -> Service {
  Service(..service, args: args)
}

/// Puts the service into `nodes()`, `global` and `pg`. It is hidden by default.
pub fn visible(service: Service) -> Service {
  Service(..service, is_visible: True)
}

/// The default is 10,000 ms.
pub fn with_start_timeout(service: Service, ms: Int) -> Service {
  Service(..service, start_timeout: ms)
}

/// The default is 5,000 ms.
pub fn with_call_timeout(service: Service, ms: Int) -> Service {
  Service(..service, call_timeout: ms)
}

/// Starts the program, linked to the caller, and returns when it can be called.
pub fn start(service: Service) -> actor.StartResult(Service) {
  let Service(name, program, args, is_visible, timeout, _) = service
  case start_program(name, program, args, is_visible, timeout) {
    Ok(pid) -> Ok(actor.Started(pid, service))
    Error(text) -> Error(actor.InitFailed(text))
  }
}

/// The supervisor restarts the program when it exits.
pub fn supervised(service: Service) -> ChildSpecification(Service) {
  supervision.worker(fn() { start(service) })
  |> supervision.timeout(7000)
}

/// For generated modules. `arguments` is a tuple, and nothing checks the type
/// of the result.
pub fn call_unchecked(
  service: Service,
  module: String,
  function: String,
  arguments: arguments,
) -> Result(result, CallError) {
  call(service.name, module, function, arguments, service.call_timeout)
}

/// The error as a sentence.
pub fn describe_call_error(error: CallError) -> String {
  case error {
    Timeout -> "the service did not answer in time; the function may have run"
    Unreachable ->
      "the service is not running, or exited during the call; the function may have run"
    Overloaded -> "the service is overloaded; try again later"
    Undefined -> "the service has no such function; generate its module again"
    BadArgument(position, expected) ->
      "argument " <> int.to_string(position) <> " is wrong: " <> expected
    Failed(reason) -> "the function failed: " <> reason
  }
}

@external(erlang, "remora_native_ffi", "start")
fn start_program(
  name: String,
  program: String,
  args: List(String),
  is_visible: Bool,
  timeout: Int,
) -> Result(Pid, String)

@external(erlang, "remora_native_ffi", "call")
fn call(
  name: String,
  module: String,
  function: String,
  arguments: arguments,
  timeout: Int,
) -> Result(result, CallError)
