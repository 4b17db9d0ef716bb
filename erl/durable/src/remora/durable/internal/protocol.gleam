//// What callers send to an entity, and how they retry. Nodes of different
//// releases exchange these terms, so they may gain only optional fields.

import gleam/bool
import gleam/dynamic.{type Dynamic}
import gleam/dynamic/decode
import gleam/erlang/process
import gleam/int
import gleam/list
import gleam/option.{type Option, None, Some}
import gleam/result
import remora/codec.{type Codec}
import remora/durable/internal/digest.{type Digest}
import remora/durable/internal/failure.{type Failure, Failure}
import remora/durable/internal/store
import remora/durable/internal/system
import remora/durable/internal/value
import remora/entity.{type Entities}
import remora/messaging.{type ReplyTo}

/// `patience` is the time that the caller has left.
///
/// A courier joins several attempts into one `Deliver`, and `senders` tells them
/// apart again. `outcomes` follow the one of a `Settle`.
pub type Request {
  Request(
    command: Option(Command),
    patience: Int,
    caller: ReplyTo(Answer),
    task: Option(Task),
    senders: List(Sender),
    outcomes: List(Outcome),
  )
}

/// An attempt with the number of its sends.
pub type Sender {
  Sender(from: Address, count: Int, after: Option(BitArray), margin: Int)
}

pub type Task {
  /// It only starts the timers and sends that are due, as every task does.
  Wake
  /// The key has a new owner.
  TakeOver
  Handle(Command)
  Deliver(Attempt)
  Settle(Outcome)
  /// A command that has waited. This task never leaves its entity.
  Resume(command: Command, wait: Wait)
}

/// A step had no room beside this weight of sends, to one receiver or to all.
pub type Wait {
  Wait(receiver: Option(Address), weight: Int, limit: Failure)
}

/// The oldest sends of one key to one receiver.
pub type Attempt {
  Attempt(
    from: Address,
    sends: List(Send),
    /// The id of the send before these. They count only while its ticket is spent.
    after: Option(BitArray),
    /// The receiver may exceed its limits by so much. See `outbox.margins`.
    margin: Int,
  )
}

pub type Command {
  Command(
    id: BitArray,
    retention: Int,
    bytes: BitArray,
    is_query: Bool,
    digest: Digest,
  )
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

/// A receiver that takes no send for so long counts as failing.
pub const send_patience = 30_000

const backoff_min = 10

const backoff_max = 500

pub fn route(kind: String) -> Route {
  let answer = answer_codec()
  let caller = messaging.reply_codec(answer)
  let read = read_request(_, codec.from_term(caller, _))
  codec.new(
    fn(request: Request) {
      write_request(request, codec.to_term(caller, request.caller))
    },
    decode.new_primitive_decoder("Request", read),
  )
  |> entity.new(kind, _)
  |> entity.with_queue_mailbox
  |> Route(answer)
}

pub fn tasks(request: Request) -> List(Task) {
  case request.command, request.task, request.senders {
    Some(command), _, _ -> [Handle(command)]
    None, Some(Deliver(joined)), [_, ..] as senders -> {
      let #(_, tasks) = {
        use sends, sender <- list.map_fold(senders, joined.sends)
        let Sender(from:, count:, after:, margin:) = sender
        let attempt = Attempt(from, list.take(sends, count), after, margin)
        #(list.drop(sends, count), Deliver(attempt))
      }
      tasks
    }
    None, task, _ -> [
      option.unwrap(task, Wake),
      ..list.map(request.outcomes, Settle)
    ]
  }
}

/// The reply to a request whose first tasks have these answers.
pub fn answer(request: Request, answers: List(Answer)) -> Answer {
  case request.senders, answers {
    [], [first, ..] -> first
    _, _ -> Ok(value.term_to_bytes(answers))
  }
}

fn answer_codec() -> Codec(Answer) {
  codec.from_decoder(decode.new_primitive_decoder("Answer", read_answer))
}

@external(erlang, "remora_durable_wire", "write_request")
fn write_request(request: Request, caller: Dynamic) -> Dynamic

@external(erlang, "remora_durable_wire", "read_request")
fn read_request(
  term: Dynamic,
  read_caller: fn(Dynamic) -> Result(ReplyTo(Answer), codec.DecodeError),
) -> Result(Request, Request)

@external(erlang, "remora_durable_wire", "read_answer")
fn read_answer(term: Dynamic) -> Result(Answer, Answer)

/// Repeats a request until it succeeds, fails for good or runs out of time.
pub fn call(route: Route, key: String, task: Task, timeout: Int) -> Answer {
  use patience <- retry(system.monotonic() + timeout, backoff_min, None)
  let #(command, task) = case task {
    Wake -> #(None, None)
    Handle(command) | Resume(command:, ..) -> #(Some(command), None)
    TakeOver | Deliver(_) | Settle(_) -> #(None, Some(task))
  }
  call_once(route, key, patience, Request(command, patience, _, task, [], []))
}

pub fn wake(address: Address, timeout: Int) -> Answer {
  call(route(address.0), address.1, Wake, timeout)
}

/// Returns the answers to the attempts that the receiver has had time for. `review`
/// gets each failure, and decides whether the request is repeated.
pub fn deliver(
  to: Address,
  attempts: List(Attempt),
  review: fn(Failure) -> Failure,
) -> Result(List(Answer), Failure) {
  let senders = {
    use Attempt(from:, sends:, after:, margin:) <- list.map(attempts)
    Sender(from:, count: list.length(sends), after:, margin:)
  }
  let from = case attempts {
    [first, ..] -> first.from
    [] -> to
  }
  let sends = list.flat_map(attempts, fn(it) { it.sends })
  let task = Deliver(Attempt(from:, sends:, after: None, margin: 0))
  use reply <- result.try(wait_for_turn(to, task, senders, [], review))
  value.decode(value.Reply, codec.list(answer_codec()), value.message(reply))
}

pub fn settle(sender: Address, outcomes: List(Outcome)) -> Answer {
  case outcomes {
    [] -> Ok(<<>>)
    [first, ..others] ->
      wait_for_turn(sender, Settle(first), [], others, fn(failure) { failure })
  }
}

// It waits long for an entity that is busy, but gives up soon on one that fails.
fn wait_for_turn(
  address: Address,
  task: Task,
  senders: List(Sender),
  outcomes: List(Outcome),
  review: fn(Failure) -> Failure,
) -> Answer {
  let route = route(address.0)
  let request = Request(None, send_patience, _, Some(task), senders, outcomes)
  use _ <- retry(system.monotonic() + store.redelivery, backoff_min, None)
  call_once(route, address.1, send_patience, request)
  |> result.map_error(review)
}

fn call_once(
  route: Route,
  key: String,
  patience: Int,
  request: fn(ReplyTo(Answer)) -> Request,
) -> Answer {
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
