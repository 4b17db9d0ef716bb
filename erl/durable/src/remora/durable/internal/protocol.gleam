//// What callers send to an entity, and how they retry. Nodes of different
//// releases exchange these terms, so they may gain only optional fields.

import gleam/bool
import gleam/erlang/process
import gleam/int
import gleam/option.{type Option, None, Some}
import gleam/result
import remora/codec.{type Codec}
import remora/durable/internal/failure.{type Failure, Failure}
import remora/durable/internal/system
import remora/entity.{type Entities}
import remora/messaging.{type ReplyTo}

/// A request without a command only fires the timers that are due. `patience` is
/// the time that the caller has left.
pub type Request {
  Request(command: Option(Command), patience: Int, caller: ReplyTo(Answer))
}

pub type Command {
  Command(id: BitArray, retention: Int, bytes: BitArray)
}

pub type Answer =
  Result(BitArray, Failure)

/// The way to the entities of one kind.
pub type Route {
  Route(entities: Entities(Request), answer: Codec(Answer))
}

const backoff_min = 10

const backoff_max = 500

pub fn route(kind: String) -> Route {
  let answer = codec.result(codec.bit_array, failure_codec())
  let command =
    codec.variant3(Command, codec.bit_array, codec.int, codec.bit_array)
  let request =
    codec.variant3(
      Request,
      codec.option(codec.variants([command])),
      codec.int,
      messaging.reply_codec(answer),
    )
  entity.new(kind, codec.variants([request]))
  |> entity.with_queue_mailbox
  |> Route(answer)
}

fn failure_codec() -> Codec(Failure) {
  // This is rarely needed, and would be copied to each process of a call.
  use <- codec.lazy
  codec.record({
    use code <- codec.field("code", codec.string)
    use detail <- codec.field("detail", codec.string)
    use is_retryable <- codec.field("is_retryable", codec.bool)
    use is_uncertain <- codec.field("is_uncertain", codec.bool)
    codec.success(Failure(code:, detail:, is_retryable:, is_uncertain:))
  })
}

/// Repeats a request until it succeeds, fails for good or runs out of time.
pub fn call(
  route: Route,
  key: String,
  command: Option(Command),
  timeout: Int,
) -> Answer {
  use patience <- retry(system.monotonic() + timeout, backoff_min, None)
  entity.call(route.entities, key, patience, route.answer, Request(
    command,
    patience,
    _,
  ))
  |> result.map_error(from_entity_error)
  |> result.flatten
}

fn retry(
  deadline: Int,
  backoff: Int,
  earlier: Option(Failure),
  attempt: fn(Int) -> Answer,
) -> Answer {
  let time_left = fn() { int.max(0, deadline - system.monotonic()) }
  use latest <- result.try_recover(attempt(time_left()))
  let failure = combine(earlier, latest)
  // An attempt at the last moment would only make the outcome uncertain.
  case latest.is_retryable && time_left() > 4 * backoff_min {
    False -> Error(failure)
    True -> {
      process.sleep(int.min(backoff - int.random(backoff / 2), time_left() / 2))
      // After a pause of this node, the id of an earlier attempt may be gone.
      use <- bool.guard(time_left() == 0, Error(failure))
      retry(deadline, int.min(2 * backoff, backoff_max), Some(failure), attempt)
    }
  }
}

// One uncertain attempt makes the whole call uncertain. A timeout says less
// about the cause than the failure before it.
fn combine(earlier: Option(Failure), latest: Failure) -> Failure {
  case earlier, latest.code {
    Some(earlier), "timeout" -> failure.uncertain(earlier)
    Some(Failure(is_uncertain: True, ..)), _ -> failure.uncertain(latest)
    _, _ -> latest
  }
}

fn from_entity_error(error: entity.EntityError) -> Failure {
  Failure(
    code: error.code,
    detail: case error.code {
      "timeout" ->
        "no reply came in time; the entity, its node or the database is slow or down"
      _ -> error.detail
    },
    is_retryable: entity.is_retryable(error),
    is_uncertain: case error {
      entity.NotDelivered(..) -> False
      entity.MaybeHandled(..) -> True
    },
  )
}
