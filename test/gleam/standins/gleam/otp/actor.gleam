import gleam/erlang/process.{type Name, type Selector, type Subject}
import gleam/option.{type Option, None, Some}

pub type Started(data) {
  Started(pid: process.Pid, data: data)
}

pub type StartError {
  InitTimeout
  InitFailed(String)
  InitExited(process.ExitReason)
}

pub type StartResult(data) =
  Result(Started(data), StartError)

pub opaque type Next(state, message) {
  Continue(state: state)
  Stop(process.ExitReason)
}

pub opaque type Builder(state, message, return) {
  Builder(
    timeout: Int,
    initialise: fn(Subject(message)) ->
      Result(Initialised(state, message, return), String),
    handler: fn(state, message) -> Next(state, message),
    name: Option(Name(message)),
  )
}

pub opaque type Initialised(state, message, data) {
  Initialised(state: state, selector: Option(Selector(message)), data: data)
}

pub fn initialised(state: state) -> Initialised(state, message, Nil) {
  Initialised(state, None, Nil)
}

pub fn selecting(
  it: Initialised(state, old, data),
  selector: Selector(message),
) -> Initialised(state, message, data) {
  Initialised(it.state, Some(selector), it.data)
}

pub fn returning(
  it: Initialised(state, message, old),
  data: data,
) -> Initialised(state, message, data) {
  Initialised(it.state, it.selector, data)
}

pub fn new(state: state) -> Builder(state, message, Subject(message)) {
  use subject <- new_with_initialiser(1000)
  Ok(Initialised(state, None, subject))
}

pub fn new_with_initialiser(
  timeout: Int,
  initialise: fn(Subject(message)) ->
    Result(Initialised(state, message, return), String),
) -> Builder(state, message, return) {
  Builder(timeout, initialise, fn(state, _) { Continue(state) }, None)
}

pub fn on_message(
  builder: Builder(state, message, return),
  handler: fn(state, message) -> Next(state, message),
) -> Builder(state, message, return) {
  Builder(..builder, handler: handler)
}

pub fn named(
  builder: Builder(state, message, return),
  name: Name(message),
) -> Builder(state, message, return) {
  Builder(..builder, name: Some(name))
}

pub fn continue(state: state) -> Next(state, message) {
  Continue(state)
}

pub fn stop() -> Next(state, message) {
  Stop(process.Normal)
}

pub fn start(
  builder: Builder(state, message, return),
) -> Result(Started(return), StartError) {
  let parent = process.new_subject()
  let pid =
    process.spawn(fn() {
      let subject = case builder.name {
        None -> process.new_subject()
        Some(name) -> {
          let assert Ok(Nil) = process.register(process.self(), name)
          process.named_subject(name)
        }
      }
      case builder.initialise(subject) {
        Ok(Initialised(state, selector, data)) -> {
          process.send(parent, Ok(data))
          let own = process.select(process.new_selector(), subject)
          loop(state, option.unwrap(selector, own), builder.handler)
        }
        Error(why) -> process.send(parent, Error(why))
      }
    })
  case process.receive(parent, builder.timeout) {
    Ok(Ok(data)) -> Ok(Started(pid, data))
    Ok(Error(why)) -> Error(InitFailed(why))
    Error(Nil) -> Error(InitTimeout)
  }
}

fn loop(state, selector, handler: fn(state, message) -> Next(state, message)) {
  case handler(state, next_message(selector)) {
    Continue(next) -> loop(next, selector, handler)
    Stop(_) -> Nil
  }
}

@external(erlang, "gleam_erlang_ffi", "actor_receive")
fn next_message(selector: Selector(message)) -> message

pub fn send(subject: Subject(msg), msg: msg) -> Nil {
  process.send(subject, msg)
}

pub fn call(
  subject: Subject(message),
  waiting timeout: Int,
  sending make_message: fn(Subject(reply)) -> message,
) -> reply {
  process.call(subject, timeout, make_message)
}
