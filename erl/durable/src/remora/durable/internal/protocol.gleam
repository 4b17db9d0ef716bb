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

/// `patience` is the time that the caller has left. Release 0.5 ignores `task`.
pub type Request {
  Request(
    command: Option(Command),
    patience: Int,
    caller: ReplyTo(Answer),
    task: Option(Task),
  )
}

pub type Task {
  /// It only starts the timers and sends that are due, as every task does.
  Wake
  Handle(Command)
  Deliver(from: Address, sends: List(Send))
  Settle(Outcome)
}

/// Release 0.5 handles a query as a call.
pub type Command {
  Command(id: BitArray, retention: Int, bytes: BitArray, is_query: Bool)
}

/// A kind and a key.
pub type Address =
  #(String, String)

/// This is also a stored format.
pub type Send {
  Send(id: BitArray, command: BitArray, labels: BitArray)
}

/// `failed` has the first id of an attempt, and the reason if it is not spent.
pub type Outcome {
  Outcome(
    to: Address,
    spent: List(BitArray),
    failed: Option(#(BitArray, String)),
  )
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
    codec.record({
      use id <- codec.field("id", codec.bit_array)
      use retention <- codec.field("retention", codec.int)
      use bytes <- codec.field("bytes", codec.bit_array)
      use is_query <- codec.optional_field("is_query", False, codec.bool)
      codec.success(Command(id:, retention:, bytes:, is_query:))
    })
  codec.record({
    use command <- codec.field("command", codec.option(command))
    use patience <- codec.field("patience", codec.int)
    use caller <- codec.field("caller", messaging.reply_codec(answer))
    use task <- codec.optional_field("task", None, codec.option(task_codec()))
    codec.success(Request(command:, patience:, caller:, task:))
  })
  |> entity.new(kind, _)
  |> entity.with_queue_mailbox
  |> Route(answer)
}

pub fn task(request: Request) -> Task {
  option.map(request.command, Handle)
  |> option.unwrap(option.unwrap(request.task, Wake))
}

fn task_codec() -> Codec(Task) {
  use <- codec.lazy
  let ids = codec.list(codec.bit_array)
  let failed = codec.option(codec.pair(codec.bit_array, codec.string))
  let outcome = codec.variant3(Outcome, address_codec(), ids, failed)
  codec.variants([
    codec.variant2(Deliver, address_codec(), sends_codec()),
    codec.variant1(Settle, codec.variants([outcome])),
  ])
}

pub fn address_codec() -> Codec(Address) {
  codec.pair(codec.string, codec.string)
}

pub fn sends_codec() -> Codec(List(Send)) {
  let bytes = codec.bit_array
  codec.list(codec.variants([codec.variant3(Send, bytes, bytes, bytes)]))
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
pub fn call(route: Route, key: String, task: Task, timeout: Int) -> Answer {
  use patience <- retry(system.monotonic() + timeout, backoff_min, None)
  let request = case task {
    Wake -> Request(None, patience, _, None)
    Handle(command) -> Request(Some(command), patience, _, None)
    Deliver(..) | Settle(_) -> Request(None, patience, _, Some(task))
  }
  entity.call(route.entities, key, patience, route.answer, request)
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

/// Refuses a key that no call could reach.
pub fn check_key(key: String) -> Result(Nil, Failure) {
  do_check_key(key) |> result.map_error(failure.lasting("key_too_large", _))
}

@external(erlang, "remora_entity_report_ffi", "check_key")
fn do_check_key(key: String) -> Result(Nil, String)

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
