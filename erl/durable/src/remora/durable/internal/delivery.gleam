//// Takes attempts to their receiver, or discards a send, and tells the senders. If a
//// sender does not learn of it, its next attempt finds the tickets spent.

import gleam/bit_array
import gleam/bool
import gleam/dict.{type Dict}
import gleam/erlang/process.{type Name}
import gleam/list
import gleam/option.{None, Some}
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

// What the receiver has said about an attempt.
type Reply {
  Taken
  Refused(Failure)
  Unknown
}

type Tickets =
  Dict(BitArray, Bool)

// A receiver that has taken nothing is asked again after this time.
const pause = 100

// An attempt is to blame once its receiver has exited so often with no other.
const exits_max = 3

const outage_pause = 1000

const leaving_interval = 500

const elsewhere = "it uses another store"

/// One request of a line. The tickets say what has arrived. The receiver's answer
/// may be lost or late, so it only explains a failure.
pub fn deliver(
  checker: Checker,
  kind: String,
  to: Address,
  attempts: List(Attempt),
) -> List(Progress) {
  let tried = offer(checker, kind, to, attempts, exits_max, others: [])
  let progress = case check_attempts(checker, tried) {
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

// `others` were in the request before it was halved.
fn offer(
  checker: Checker,
  kind: String,
  to: Address,
  attempts: List(Attempt),
  exits: Int,
  others others: List(Attempt),
) -> List(#(Attempt, Reply)) {
  let all = fn(attempts, reply) { list.map(attempts, fn(it) { #(it, reply) }) }
  let first = fn(reply) { all(list.take(attempts, 1), reply) }
  let count = list.length(attempts)
  let request = fn() {
    protocol.deliver(to, attempts, review(_, checker, attempts))
  }
  case unless_leaving(kind, request) {
    Ok(answers) -> {
      use #(attempt, answer) <- list.filter_map(list.zip(attempts, answers))
      case answer {
        Ok(_) -> Ok(#(attempt, Taken))
        Error(Failure(code: "overloaded", ..)) -> Error(Nil)
        Error(failure) -> Ok(#(attempt, Refused(failure)))
      }
    }
    Error(failure) ->
      case failure.code {
        "overloaded" | "buffer_full" -> []
        "outdated" -> all(attempts, Unknown)
        // One send may kill the receiver, or the request or its reply may exceed
        // `max_message_size`.
        "exited" | "too_large" | "no_reply" if count > 1 -> {
          let others = list.append(list.drop(attempts, count / 2), others)
          let attempts = list.take(attempts, count / 2)
          offer(checker, kind, to, attempts, exits, others:)
        }
        "exited" if exits > 1 ->
          offer(checker, kind, to, attempts, exits - 1, others:)
        "exited" ->
          case others != [] && exits_without_sends(kind, to) {
            True -> all(list.append(attempts, others), Refused(failure))
            False -> first(Refused(failure))
          }
        _ -> all(attempts, Refused(failure))
      }
  }
}

// A request is not repeated as it is if one of its attempts may hold up the others.
fn review(
  failure: Failure,
  checker: Checker,
  attempts: List(Attempt),
) -> Failure {
  case failure.code {
    "exited" -> Failure(..failure, is_retryable: False)
    "conflict" -> {
      let earlier = option.values(list.map(attempts, fn(it) { it.after }))
      let tickets =
        result.unwrap(check(checker, earlier, dict.new()), dict.new())
      case list.any(attempts, is_outdated(_, tickets)) {
        True -> outdated()
        False -> failure
      }
    }
    _ -> failure
  }
}

fn is_outdated(attempt: Attempt, tickets: Tickets) -> Bool {
  option.map(attempt.after, dict.get(tickets, _)) == Some(Ok(False))
}

fn outdated() -> Failure {
  failure.lasting(
    "outdated",
    "the store has lost commits, and an earlier send is pending again",
  )
}

// A due timer, for example, can kill the receiver whatever the request is.
fn exits_without_sends(kind: String, to: Address) -> Bool {
  case unless_leaving(kind, fn() { protocol.wake(to, store.redelivery) }) {
    Error(Failure(code: "exited", ..)) -> True
    _ -> False
  }
}

// No send arrives before the head of its attempt. So a failure costs one lookup, or
// two, however many sends it affects.
fn check_attempts(
  checker: Checker,
  tried: List(#(Attempt, Reply)),
) -> Result(Tickets, Failure) {
  let first = {
    use #(attempt, reply) <- list.flat_map(tried)
    case reply {
      Taken -> ids(attempt)
      Refused(_) | Unknown ->
        list.append(option.values([attempt.after]), list.take(ids(attempt), 1))
    }
  }
  use tickets <- result.try(check(checker, first, dict.new()))
  let rest = {
    use #(attempt, reply) <- list.flat_map(tried)
    case reply != Taken && has_begun(attempt, tickets) {
      True -> list.drop(ids(attempt), 1)
      False -> []
    }
  }
  check(checker, rest, tickets)
}

fn ids(attempt: Attempt) -> List(BitArray) {
  list.map(attempt.sends, fn(send) { send.id })
}

fn has_begun(attempt: Attempt, tickets: Tickets) -> Bool {
  case attempt.sends {
    [head, ..] -> dict.get(tickets, head.id) == Ok(True)
    [] -> False
  }
}

// Adds for each id whether its ticket is spent.
fn check(
  checker: Checker,
  ids: List(BitArray),
  tickets: Tickets,
) -> Result(Tickets, Failure) {
  let answers = process.new_subject()
  list.each(ids, fn(id) {
    use answer <- combiner.submit(checker, store.IsSpent(id), answers)
    result.map(answer, fn(is_spent) { #(id, is_spent) })
  })
  use tickets, _ <- list.try_fold(ids, tickets)
  use #(id, is_spent) <- result.map(process.receive_forever(answers))
  dict.insert(tickets, id, is_spent)
}

fn judge(
  tried: #(Attempt, Reply),
  to: Address,
  tickets: Tickets,
) -> Result(Progress, Nil) {
  let #(attempt, reply) = tried
  use head <- result.try(list.first(attempt.sends))
  let failed = fn(why) {
    Outcome(to, [], Some(#(head.id, string.slice(why, 0, 500))))
  }
  case has_begun(attempt, tickets), is_outdated(attempt, tickets), reply {
    True, _, _ -> {
      let spent =
        list.filter(ids(attempt), fn(id) { dict.get(tickets, id) == Ok(True) })
      Ok(line.Ended(attempt, Outcome(to, spent, None)))
    }
    // The sender's commit of this outcome is stale, so it loads its earlier queue.
    False, True, _ -> Ok(line.Ended(attempt, failed(outdated().detail)))
    False, False, Taken -> Ok(line.Ended(attempt, failed(elsewhere)))
    False,
      False,
      Refused(Failure(code: "too_large", is_retryable: True, ..) as full)
    -> Ok(line.Deferred(attempt, failed(full.detail)))
    False, False, Refused(failure) ->
      Ok(line.Ended(attempt, failed(failure.detail)))
    False, False, Unknown -> Error(Nil)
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
