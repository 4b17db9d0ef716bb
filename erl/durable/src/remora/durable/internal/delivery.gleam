//// Takes attempts to their receiver, or discards a send, and tells the senders. If a
//// sender does not learn of it, its next attempt finds the tickets spent.

import gleam/bit_array
import gleam/bool
import gleam/dict.{type Dict}
import gleam/erlang/process.{type Name}
import gleam/list
import gleam/option.{type Option, None, Some}
import gleam/result
import gleam/string
import remora/durable/internal/combiner
import remora/durable/internal/failure.{type Failure, Failure}
import remora/durable/internal/line.{type Progress}
import remora/durable/internal/outbox
import remora/durable/internal/protocol.{type Address, type Attempt, Outcome}
import remora/durable/internal/store.{type Store}
import remora/durable/internal/system

pub type Checker =
  Name(combiner.Message(store.Check, Bool))

// An attempt that the receiver may have handled, and what went wrong if it has not.
type Tried =
  #(Attempt, Option(Failure))

// A receiver that has taken nothing is asked again after this time.
const pause = 100

// An attempt is to blame once its receiver has exited so often with no other.
const exits_max = 3

const outage_pause = 1000

const leaving_interval = 500

/// One request of a line. The tickets say what has arrived. The receiver's answer
/// may be lost or late, so it only explains a failure.
pub fn deliver(
  checker: Checker,
  kind: String,
  to: Address,
  attempts: List(Attempt),
) -> List(Progress) {
  let tried = offer(kind, to, attempts, exits_max)
  let progress = case check_tickets(checker, tried) {
    Ok(spent) -> list.filter_map(tried, judge(_, to, spent))
    Error(_) -> {
      process.sleep(outage_pause)
      []
    }
  }
  case list.any(progress, has_ended) {
    True -> Nil
    False -> process.sleep(pause)
  }
  progress
}

fn has_ended(progress: Progress) -> Bool {
  case progress {
    line.Ended(..) -> True
    line.Deferred(..) -> False
  }
}

fn offer(
  kind: String,
  to: Address,
  attempts: List(Attempt),
  exits: Int,
) -> List(Tried) {
  let elsewhere =
    failure.lasting(
      "store_refused",
      "it uses another store, or its node runs remora 0.5 or earlier",
    )
  let blame_first = fn(failure) {
    use attempt, index <- list.index_map(attempts)
    #(attempt, bool.guard(index > 0, None, fn() { Some(failure) }))
  }
  let count = list.length(attempts)
  case unless_leaving(kind, fn() { protocol.deliver(to, attempts) }) {
    Ok(Some(answers)) -> {
      use #(attempt, answer) <- list.filter_map(list.zip(attempts, answers))
      case answer {
        Ok(_) -> Ok(#(attempt, Some(elsewhere)))
        Error(Failure(code: "overloaded", ..)) -> Error(Nil)
        Error(failure) -> Ok(#(attempt, Some(failure)))
      }
    }
    Ok(None) -> blame_first(elsewhere)
    Error(Failure(code: "overloaded", ..))
    | Error(Failure(code: "buffer_full", ..)) -> []
    // One send may kill the receiver, or the request or its reply may exceed
    // `max_message_size`.
    Error(Failure(code: "exited", ..))
      | Error(Failure(code: "too_large", ..))
      | Error(Failure(code: "no_reply", ..))
      if count > 1
    -> offer(kind, to, list.take(attempts, count / 2), exits)
    Error(Failure(code: "exited", ..)) if exits > 1 ->
      offer(kind, to, attempts, exits - 1)
    Error(Failure(is_retryable: False, ..) as failure) -> blame_first(failure)
    Error(failure) -> list.map(attempts, fn(it) { #(it, Some(failure)) })
  }
}

fn check_tickets(
  checker: Checker,
  tried: List(Tried),
) -> Result(Dict(BitArray, Bool), Failure) {
  let sends = list.flat_map(tried, fn(it) { { it.0 }.sends })
  let answers = process.new_subject()
  list.each(sends, fn(send) {
    let id = send.id
    use answer <- combiner.submit(checker, store.IsSpent(id), answers)
    result.map(answer, fn(is_spent) { #(id, is_spent) })
  })
  list.try_map(sends, fn(_) { process.receive_forever(answers) })
  |> result.map(dict.from_list)
}

fn judge(
  tried: Tried,
  to: Address,
  tickets: Dict(BitArray, Bool),
) -> Result(Progress, Nil) {
  let #(attempt, problem) = tried
  let is_spent = fn(id) { dict.get(tickets, id) == Ok(True) }
  let ids = list.map(attempt.sends, fn(send) { send.id })
  use head <- result.try(list.first(ids))
  let failed = fn(why) {
    Outcome(to, [], Some(#(head, string.slice(why, 0, 500))))
  }
  case is_spent(head), problem {
    True, _ ->
      Ok(line.Ended(attempt, Outcome(to, list.filter(ids, is_spent), None)))
    False, Some(Failure(code: "too_large", is_retryable: True, detail:, ..)) ->
      Ok(line.Deferred(attempt, failed(detail)))
    False, Some(failure) -> Ok(line.Ended(attempt, failed(failure.detail)))
    False, None -> Error(Nil)
  }
}

/// Says whether the sender has committed the outcomes.
pub fn settle(sender: Address, ended: List(Progress)) -> Bool {
  let outcomes = list.map(ended, fn(it) { it.outcome })
  let half = list.length(ended) / 2
  case unless_leaving(sender.0, fn() { protocol.settle(sender, outcomes) }) {
    Ok(_) -> True
    Error(Failure(code: "too_large", ..)) if half > 0 ->
      list.all(list.sized_chunk(ended, half), settle(sender, _))
    Error(_) -> {
      process.sleep(outage_pause)
      False
    }
  }
}

// A stop would wait for a call that no owner takes.
fn unless_leaving(
  kind: String,
  call: fn() -> Result(a, Failure),
) -> Result(a, Failure) {
  let answer = process.new_subject()
  let caller = process.spawn(fn() { process.send(answer, call()) })
  await(kind, caller, answer)
}

fn await(
  kind: String,
  caller: process.Pid,
  answer: process.Subject(Result(a, Failure)),
) -> Result(a, Failure) {
  case process.receive(answer, leaving_interval), system.is_leaving(kind) {
    Ok(answer), _ -> answer
    Error(Nil), False -> await(kind, caller, answer)
    Error(Nil), True -> {
      process.unlink(caller)
      process.kill(caller)
      Error(failure.overloaded())
    }
  }
}

/// Either this or the receiver's commit spends the ticket, and never both.
pub fn discard(store: Store, from: Address, id: String) -> Result(Nil, Failure) {
  let gone = failure.lasting("bad_id", "no pending send has this id")
  use id <- result.try(
    bit_array.base16_decode(id) |> result.replace_error(gone),
  )
  use contents <- result.try(store.read(from.1))
  use pending <- result.try(outbox.decode(contents.sends))
  use #(to, _) <- result.try(
    dict.to_list(pending.queues)
    |> list.find(fn(it) { list.any({ it.1 }.sends, fn(send) { send.id == id }) })
    |> result.replace_error(gone),
  )
  use was_pending <- result.try(store.spend(id))
  let task = protocol.Settle(Outcome(to, [id], None))
  let _ = protocol.call(protocol.route(from.0), from.1, task, store.redelivery)
  use <- bool.guard(was_pending, Ok(Nil))
  Error(gone)
}
