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

/// Why a call has no result. remora never repeats a call that may have run.
pub type CallError {
  /// The function has not run, so a retry is safe. The service is not running,
  /// or its restart took longer than the call's timeout.
  NotDelivered
  /// The function may have run, or may still be running. Blocking work that had
  /// not begun is dropped.
  Timeout
  /// The service exited or was disconnected during the call, so the function
  /// may have run. It may also be what crashed the service.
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

/// Why `restart` failed.
pub type RestartError {
  /// This VM has not started the service, or has stopped it.
  NotSupervised
  /// The old program has ended, and the new one did not start. The service's
  /// child keeps trying.
  StartFailed(reason: String)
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

/// The default is 5,000 ms. It includes the wait for a restart.
pub fn with_call_timeout(service: Service, ms: Int) -> Service {
  Service(..service, call_timeout: ms)
}

/// Starts the program, linked to the caller, and returns when it can be called.
/// From then on, the program is restarted with backoff whenever it exits.
pub fn start(service: Service) -> actor.StartResult(Service) {
  let Service(name, program, args, is_visible, timeout, _) = service
  case start_program(name, program, args, is_visible, timeout) {
    Ok(pid) -> Ok(actor.Started(pid, service))
    Error(text) -> Error(actor.InitFailed(text))
  }
}

/// As `start`. The program's exits use up none of the supervisor's restarts,
/// and restart no other child.
pub fn supervised(service: Service) -> ChildSpecification(Service) {
  supervision.worker(fn() { start(service) })
  |> supervision.timeout(7000)
}

/// Replaces the program, for example because it hangs, and returns when the new
/// one can be called. The old one is killed if it has not exited after 2 s.
/// Calls that it had received fail with `Unreachable`, and later ones wait.
///
/// <!-- compile only: it needs the program -->
/// ```gleam
/// import gleam/io
/// import remora/native
///
/// case native.restart(native.new("store", "build/store")) {
///   Ok(Nil) -> Nil
///   Error(error) -> io.println(native.describe_restart_error(error))
/// }
/// ```
pub fn restart(service: Service) -> Result(Nil, RestartError) {
  restart_program(service.name)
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
    NotDelivered -> "the service is not running; the function has not run"
    Timeout -> "the service did not answer in time; the function may have run"
    Unreachable ->
      "the service exited or was disconnected during the call; the function may have run"
    Overloaded -> "the service is overloaded; try again later"
    Undefined -> "the service has no such function; generate its module again"
    BadArgument(position, expected) ->
      "argument " <> int.to_string(position) <> " is wrong: " <> expected
    Failed(reason) -> "the function failed: " <> reason
  }
}

/// The error as a sentence.
pub fn describe_restart_error(error: RestartError) -> String {
  case error {
    NotSupervised -> "this VM does not supervise the service"
    StartFailed(reason) -> reason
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

@external(erlang, "remora_native_ffi", "restart")
fn restart_program(name: String) -> Result(Nil, RestartError)

@external(erlang, "remora_native_ffi", "call")
fn call(
  name: String,
  module: String,
  function: String,
  arguments: arguments,
  timeout: Int,
) -> Result(result, CallError)
