//// Combines the requests of many entities into one operation of the store. It
//// never waits for more: those that arrive during one operation share the next.

import gleam/bool
import gleam/erlang/process.{type Name, type Subject}
import gleam/int
import gleam/list
import gleam/otp/actor
import gleam/result
import remora/durable/internal/failure.{type Failure}
import remora/durable/internal/system

pub type Operation(request, answer) {
  Operation(
    task: String,
    run: fn(List(request)) -> Result(List(answer), Failure),
    /// Ends a failed run that may still go on in the store.
    abort: fn() -> Result(Nil, Failure),
    weigh: fn(request) -> Int,
    weight_max: Int,
  )
}

pub opaque type Message(request, answer) {
  Submit(Job(request, answer))
  Flush
  Abort
}

type Job(request, answer) {
  Job(request: request, done: fn(Result(answer, Failure)) -> Nil)
}

type State(request, answer) {
  State(
    jobs: List(Job(request, answer)),
    weight: Int,
    weight_max: Int,
    health: failure.Health,
    is_flushing: Bool,
    is_aborting: Bool,
  )
}

const abort_delay = 1000

// This is under half of the usual timeout of a statement.
const slow_run = 2000

pub fn start(
  name: Name(Message(request, answer)),
  operation: Operation(request, answer),
) -> actor.StartResult(Subject(Message(request, answer))) {
  actor.new_with_initialiser(5000, fn(self) {
    system.tune_for_batches()
    State([], 0, operation.weight_max, failure.Working, False, False)
    |> actor.initialised
    |> actor.returning(self)
    |> Ok
  })
  |> actor.named(name)
  |> actor.on_message(fn(state, message) {
    let self = process.named_subject(name)
    actor.continue(case message {
      Submit(job) -> add(state, job, operation, self)
      Flush -> flush(State(..state, is_flushing: False), operation, self)
      Abort ->
        State(..state, is_aborting: False)
        |> abort_if_failed(operation.abort(), self)
    })
  })
  |> actor.start
}

/// The answer arrives as a message. An entity has one request at a time, and a
/// delivery one for each send, which bounds the combiner's mailbox.
pub fn submit(
  combiner: Name(Message(request, answer)),
  request: request,
  reply_to: Subject(message),
  wrap: fn(Result(answer, Failure)) -> message,
) -> Nil {
  let done = fn(answer) { process.send(reply_to, wrap(answer)) }
  process.send(process.named_subject(combiner), Submit(Job(request, done)))
}

fn add(
  state: State(request, answer),
  job: Job(request, answer),
  operation: Operation(request, answer),
  self: Subject(Message(request, answer)),
) -> State(request, answer) {
  // The flush comes after all jobs that are already in the mailbox. Each further one
  // would cut an operation short.
  case state.is_flushing {
    False -> process.send(self, Flush)
    True -> Nil
  }
  let weight = state.weight + operation.weigh(job.request)
  let state =
    State(..state, jobs: [job, ..state.jobs], weight:, is_flushing: True)
  case weight >= state.weight_max {
    True -> flush(state, operation, self)
    False -> state
  }
}

fn flush(
  state: State(request, answer),
  operation: Operation(request, answer),
  self: Subject(Message(request, answer)),
) -> State(request, answer) {
  use <- bool.guard(list.is_empty(state.jobs), state)
  let jobs = list.reverse(state.jobs)
  let began = system.monotonic()
  let outcome = {
    use answers <- result.try(
      operation.run(list.map(jobs, fn(job) { job.request })),
    )
    list.strict_zip(jobs, answers)
    |> result.replace_error(failure.passing(
      "store_failed",
      "the query function returned the wrong number of rows",
    ))
  }
  case outcome {
    Ok(pairs) -> list.each(pairs, fn(pair) { { pair.0 }.done(Ok(pair.1)) })
    Error(failure) -> list.each(jobs, fn(job) { job.done(Error(failure)) })
  }
  let health = failure.track(state.health, operation.task, outcome)
  // The size of a load is unknown beforehand, and may be why it has timed out.
  let weight_max = case outcome, system.monotonic() - began > slow_run {
    Error(_), True -> int.max(state.weight_max / 4, operation.weight_max / 64)
    Ok(_), False -> int.min(2 * state.weight_max, operation.weight_max)
    _, _ -> state.weight_max
  }
  State(..state, jobs: [], weight: 0, weight_max:, health:)
  |> abort_if_failed(outcome, self)
}

// The run may hold the rows that its entities need before they can submit again.
fn abort_if_failed(
  state: State(request, answer),
  outcome: Result(a, Failure),
  self: Subject(Message(request, answer)),
) -> State(request, answer) {
  use <- bool.guard(result.is_ok(outcome) || state.is_aborting, state)
  process.send_after(self, abort_delay, Abort)
  State(..state, is_aborting: True)
}
