//// Takes sends to their receiver, or discards one, and tells the sender. If the
//// sender does not learn of it, its next attempt finds the tickets spent.

import gleam/bit_array
import gleam/bool
import gleam/dict
import gleam/erlang/process.{type Name}
import gleam/list
import gleam/option.{None, Some}
import gleam/result
import gleam/string
import remora/durable/internal/combiner
import remora/durable/internal/failure.{type Failure, Failure}
import remora/durable/internal/outbox
import remora/durable/internal/protocol.{type Address, type Send, Outcome}
import remora/durable/internal/store.{type Store}
import remora/durable/internal/system

pub type Checker =
  Name(combiner.Message(store.Check, Bool))

/// Each attempt has a process, so no entity waits for another. It outlives an
/// entity that stops, and ends with the kind's supervisor.
pub fn start(
  checker: Checker,
  from: Address,
  to: Address,
  sends: List(Send),
) -> Nil {
  // A backlog would hold up the stop, and the next owner repeats this attempt.
  use <- bool.guard(system.is_leaving(from.0), Nil)
  process.spawn_unlinked(fn() {
    use pid <- result.try(process.named(checker))
    use <- bool.guard(!process.link(pid), Error(Nil))
    attempt(checker, from, to, sends) |> result.replace_error(Nil)
  })
  Nil
}

// The tickets say what has arrived. The receiver's answer may be lost or late, so
// it only explains a failure.
fn attempt(
  checker: Checker,
  from: Address,
  to: Address,
  sends: List(Send),
) -> protocol.Answer {
  let problem = case call(to, protocol.Deliver(from, sends)) {
    Ok(_) ->
      Some("it uses another store, or its node runs remora 0.5 or earlier")
    // The receiver reports this itself. A backoff would let other senders
    // starve this one.
    Error(Failure(code: "overloaded", ..)) -> None
    Error(failure) -> Some(string.slice(failure.detail, 0, 500))
  }
  let answers = process.new_subject()
  list.each(sends, fn(send) {
    use answer <- combiner.submit(checker, store.IsSpent(send.id), answers)
    result.map(answer, fn(is_spent) { #(send.id, is_spent) })
  })
  use tickets <- result.try(
    list.try_map(sends, fn(_) { process.receive_forever(answers) }),
  )
  let spent = list.filter(tickets, fn(it) { it.1 }) |> list.map(fn(it) { it.0 })
  let failed = case sends, problem {
    [head, ..], Some(problem) -> Some(#(head.id, problem))
    _, _ -> None
  }
  call(from, protocol.Settle(Outcome(to, spent, failed)))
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
  let _ = call(from, protocol.Settle(Outcome(to, [id], None)))
  use <- bool.guard(was_pending, Ok(Nil))
  Error(gone)
}

fn call(to: Address, task: protocol.Task) -> protocol.Answer {
  protocol.call(protocol.route(to.0), to.1, task, store.redelivery)
}
