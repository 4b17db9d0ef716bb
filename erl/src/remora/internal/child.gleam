//// An actor that others in the cluster are told of as soon as it runs.

import gleam/erlang/process.{type Pid, type Subject}
import gleam/otp/actor
import gleam/otp/supervision.{type ChildSpecification}
import gleam/result

/// Why it was not possible.
pub type Refusal {
  /// It may be in a moment: the companion is started again, or busy.
  NotNow(why: String)
  /// A node does not answer. That lasts until it resumes or is disconnected.
  Blocked(why: String)
  Never(why: String)
}

// 5 seconds.
const tries: Int = 50

const pause_ms: Int = 100

/// Ends the actor again when the cluster is not told in time.
pub fn start(
  builder: actor.Builder(state, message, Subject(message)),
  announce: fn(Subject(message)) -> Result(Nil, Refusal),
) -> actor.StartResult(Subject(message)) {
  use started <- result.try(actor.start(builder))
  case patiently(fn() { announce(started.data) }, tries) {
    Ok(Nil) -> Ok(started)
    Error(why) -> {
      process.unlink(started.pid)
      process.kill(started.pid)
      Error(actor.InitFailed(why))
    }
  }
}

/// Why a name has no known holder.
pub type Vacancy {
  Free
  /// The name cannot be looked up just now.
  Unknown
}

type Standby(message)

/// A child for a named actor, which outlasts name conflicts; see remora_standby.
pub fn supervised(
  start_actor: fn() -> actor.StartResult(Subject(message)),
  holder: fn() -> Result(Pid, Vacancy),
) -> ChildSpecification(Subject(message)) {
  let standby = new_standby(start_actor, holder)
  supervision.worker(fn() { start_standby(standby, process.new_subject) })
}

@external(erlang, "remora_standby", "new")
fn new_standby(
  start_actor: fn() -> actor.StartResult(Subject(message)),
  holder: fn() -> Result(Pid, Vacancy),
) -> Standby(message)

@external(erlang, "remora_standby", "start_link")
fn start_standby(
  standby: Standby(message),
  new_subject: fn() -> Subject(message),
) -> actor.StartResult(Subject(message))

fn patiently(
  run: fn() -> Result(Nil, Refusal),
  left: Int,
) -> Result(Nil, String) {
  case run() {
    Ok(Nil) -> Ok(Nil)
    Error(NotNow(_)) if left > 1 -> {
      process.sleep(pause_ms)
      patiently(run, left - 1)
    }
    Error(Blocked(why)) ->
      case pause() {
        True -> patiently(run, tries)
        False -> Error(why)
      }
    Error(refusal) -> Error(refusal.why)
  }
}

@external(erlang, "remora_retry", "pause")
fn pause() -> Bool
