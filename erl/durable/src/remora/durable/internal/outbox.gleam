//// The pending sends of one entity, in one queue for each receiver.
////
//// A send commits with a ticket in the store, which the receiver's commit spends.
//// Tickets never expire, so a send can be repeated at any time and takes effect
//// once. Each attempt begins at the head of its queue, and the receiver stops at
//// the first failure, which keeps the order. A store that loses commits moves that
//// head back, so an attempt also names the send before it.

import gleam/bit_array
import gleam/bool
import gleam/dict.{type Dict}
import gleam/dynamic.{type Dynamic}
import gleam/erlang/atom
import gleam/int
import gleam/list
import gleam/option.{type Option, None, Some}
import gleam/result
import remora/codec.{type Codec}
import remora/durable/internal/failure.{type Failure, Failure}
import remora/durable/internal/protocol.{
  type Address, type Attempt, type Outcome, type Send,
}
import remora/durable/internal/store
import remora/durable/internal/timers
import remora/durable/internal/value

/// This is a stored format. A send weighs one for each KiB that it begins.
pub type Outbox {
  Outbox(
    queues: Dict(Address, Queue),
    weight: Int,
    /// The id of the send that was last at the head of a queue.
    settled: Dict(Address, BitArray),
    /// By how much a margin has taken a queue beyond its limit. Answers do not count.
    overdrawn: Dict(Address, Int),
  )
}

pub type Queue {
  Queue(
    /// The latest comes first.
    sends: List(Send),
    weight: Int,
    /// The next attempt begins then, even if one is still in flight.
    due: Int,
    is_in_flight: Bool,
    failures: Int,
    problem: String,
  )
}

const queue_weight_max = 1000

const passed_weight_max = 2000

const weight_max = 10_000

// Answers that are heavier than their sends end here, before a row is too large to write.
const growing_weight_max = 50_000

pub const attempt_weight_max = 250

// The courier keeps an attempt until it ends, so this only guards against a fault.
const attempt_lifetime = 3_600_000

/// One key must not flood the hosts of its receivers.
pub const active_max = 500

/// An older attempt has a slow receiver, and must not hold up the others.
pub const active_time = 3000

const limited = "the number of pending sends (one for each KiB)"

/// There is no room for another send to this receiver, or to any.
pub type Full {
  Full(receiver: Option(Address), limit: Failure)
}

/// The send that a step handles, and the attempt that has brought it.
pub type Cause {
  Cause(attempt: Attempt, send: Send, makes_one_send: Bool)
}

/// By how much the receivers may exceed their limits for the sends of one key.
pub opaque type Margins {
  Margins(common: Int, of_long_queues: Dict(Address, Int))
}

pub fn new() -> Outbox {
  Outbox(dict.new(), 0, dict.new(), dict.new())
}

fn fresh(now: Int) -> Queue {
  Queue([], 0, now, False, 0, "")
}

pub fn add(
  outbox: Outbox,
  to: Address,
  send: Send,
  cause: Option(Cause),
  now: Int,
) -> Result(Outbox, Full) {
  let queue = dict.get(outbox.queues, to) |> result.unwrap(fresh(now))
  let margin = usable_margin(send, cause)
  let limit = weight_max + int.max(margin, exempt_weight(outbox))
  use Nil <- result.try(
    failure.check_limit(limited, outbox.weight + 1, limit)
    |> result.map_error(Full(None, _)),
  )
  use Nil <- result.map({
    use <- bool.guard(overdraft(outbox, to) < margin, Ok(Nil))
    failure.check_limit(limited, queue.weight + 1, queue_limit(to, cause))
    |> result.map_error(fn(full) {
      let detail = "to " <> failure.about(to.0, to.1, full.detail)
      Full(Some(to), Failure(..full, detail:))
    })
  })
  let sends = [send, ..queue.sends]
  let queue = Queue(..queue, sends:, weight: queue.weight + weigh(send))
  let outbox =
    Outbox(..put(outbox, to, queue), weight: outbox.weight + weigh(send))
  let excess = int.clamp(queue.weight - passed_weight_max, 0, weigh(send))
  case cause {
    Some(cause) if margin > 0 && cause.attempt.from != to ->
      overdraw(outbox, to, excess)
    _ -> outbox
  }
}

// A queue to a broken receiver keeps its overdraft, which must not take the room of
// the healthy ones.
fn exempt_weight(outbox: Outbox) -> Int {
  dict.fold(outbox.overdrawn, 0, fn(sum, _, weight) { sum + weight })
  |> int.min(weight_max)
}

fn overdraft(outbox: Outbox, to: Address) -> Int {
  result.unwrap(dict.get(outbox.overdrawn, to), 0)
}

fn overdraw(outbox: Outbox, to: Address, change: Int) -> Outbox {
  Outbox(..outbox, overdrawn: case overdraft(outbox, to) + change {
    left if left > 0 -> dict.insert(outbox.overdrawn, to, left)
    _ -> dict.delete(outbox.overdrawn, to)
  })
}

// The step of a send has more room than a call, and its answer has the most.
fn queue_limit(to: Address, cause: Option(Cause)) -> Int {
  case cause {
    None -> queue_weight_max
    Some(cause) if cause.attempt.from != to -> passed_weight_max
    Some(_) -> weight_max
  }
}

/// A step that makes one send only moves a place in the backlog to its own key. So it
/// may exceed a limit by an attempt more than its sender does. A queue then waits only
/// for fuller ones, and no queues wait in a circle. Calls get no margin, and are slowed.
pub fn margins(outbox: Outbox) -> Margins {
  let common = int.max(0, outbox.weight - weight_max + attempt_weight_max)
  Margins(common, {
    use long, to, queue <- dict.fold(outbox.queues, dict.new())
    let excess = queue.weight - passed_weight_max
    use <- bool.guard(excess + attempt_weight_max <= common, long)
    let own = int.min(excess, overdraft(outbox, to)) + attempt_weight_max
    dict.insert(long, to, int.max(own, common))
  })
}

pub fn margin(margins: Margins, to: Address) -> Int {
  result.unwrap(dict.get(margins.of_long_queues, to), margins.common)
}

fn usable_margin(send: Send, cause: Option(Cause)) -> Int {
  case cause {
    Some(Cause(attempt:, send: taken, makes_one_send: True)) ->
      case weigh(send) > weigh(taken) {
        True -> int.min(attempt.margin, growing_weight_max - weight_max)
        False -> attempt.margin
      }
    _ -> 0
  }
}

fn weigh(send: Send) -> Int {
  { bit_array.byte_size(send.command) + 1023 } / 1024
}

pub fn weigh_all(sends: List(Send)) -> Int {
  list.fold(sends, 0, fn(sum, send) { sum + weigh(send) })
}

/// The queues whose last attempt has failed. Waiting makes no room in them.
pub fn failing(outbox: Outbox) -> Outbox {
  let queues = dict.filter(outbox.queues, fn(_, queue) { queue.failures > 0 })
  let weight = dict.fold(queues, 0, fn(sum, _, queue) { sum + queue.weight })
  let overdrawn =
    dict.filter(outbox.overdrawn, fn(to, _) { dict.has_key(queues, to) })
  Outbox(..outbox, queues:, weight:, overdrawn:)
}

/// The weight of the sends to one receiver, or to all.
pub fn weight_to(outbox: Outbox, receiver: Option(Address)) -> Int {
  case option.map(receiver, dict.get(outbox.queues, _)) {
    None -> outbox.weight
    Some(Ok(queue)) -> queue.weight
    Some(Error(Nil)) -> 0
  }
}

/// The queues that have gained sends behind an attempt in flight, and their weights.
pub fn grown(outbox: Outbox, since before: Outbox) -> List(#(Address, Int)) {
  use grown, to, queue <- dict.fold(before.queues, [])
  let weight = weight_to(outbox, Some(to))
  case queue.is_in_flight && weight > queue.weight {
    True -> [#(to, weight), ..grown]
    False -> grown
  }
}

/// Whether an attempt to this receiver is about to begin, or likely to end soon.
pub fn is_busy_with(outbox: Outbox, to: Address, now: Int) -> Bool {
  case dict.get(outbox.queues, to) {
    Ok(queue) ->
      queue.failures == 0 && { queue.due <= now || is_active(queue, now) }
    Error(Nil) -> False
  }
}

fn is_active(queue: Queue, now: Int) -> Bool {
  queue.is_in_flight && age(queue, now) < active_time
}

fn age(queue: Queue, now: Int) -> Int {
  now - { queue.due - attempt_lifetime }
}

/// Begins the attempts that have been due longest. Returns the receiver of each, its
/// sends, and the id before them.
pub fn dispatch(
  outbox: Outbox,
  now: Int,
) -> #(Outbox, List(#(Address, List(Send), Option(BitArray)))) {
  let #(due, later) =
    dict.to_list(outbox.queues)
    |> list.partition(fn(it) { { it.1 }.due <= now })
  let active = list.filter(later, fn(it) { is_active(it.1, now) })
  let chosen =
    list.sort(due, fn(a, b) { int.compare({ a.1 }.due, { b.1 }.due) })
    |> list.take(active_max - list.length(active))
  use outbox, #(to, queue) <- list.map_fold(chosen, outbox)
  let begun = Queue(..queue, due: now + attempt_lifetime, is_in_flight: True)
  let sends = take(list.reverse(queue.sends), attempt_weight_max)
  let after = option.from_result(dict.get(outbox.settled, to))
  #(put(outbox, to, begun), #(to, sends, after))
}

fn take(sends: List(Send), room: Int) -> List(Send) {
  case sends {
    [send, ..rest] if room > 0 -> [send, ..take(rest, room - weigh(send))]
    _ -> []
  }
}

/// Also returns the queue, if its attempt has failed. An outcome may come late or
/// twice, so only one about the head of the queue ends the attempt in flight.
pub fn settle(
  outbox: Outbox,
  outcome: Outcome,
  now: Int,
) -> #(Outbox, Option(Queue)) {
  let to = outcome.to
  let queue = dict.get(outbox.queues, to) |> result.unwrap(fresh(now))
  let spent = dict.from_list(list.map(outcome.spent, fn(id) { #(id, Nil) }))
  let is_spent = fn(send: Send) { dict.has_key(spent, send.id) }
  let sends = list.filter(queue.sends, fn(send) { !is_spent(send) })
  let weight = weigh_all(sends)
  let outbox =
    Outbox(..outbox, weight: outbox.weight - queue.weight + weight)
    |> overdraw(to, weight - queue.weight)
  let keep = fn(queue) { put(outbox, to, Queue(..queue, sends:, weight:)) }
  case list.reverse(queue.sends) {
    [head, ..rest] if sends != [] ->
      case is_spent(head), outcome.failed {
        True, _ -> {
          let last = last_in_a_row(head, rest, is_spent)
          let settled = dict.insert(outbox.settled, to, last.id)
          #(Outbox(..keep(fresh(now)), settled:), None)
        }
        False, Some(#(id, problem)) if id == head.id && queue.is_in_flight -> {
          let due = now + timers.backoff(queue.failures)
          let failures = queue.failures + 1
          let queue =
            Queue(..queue, due:, is_in_flight: False, failures:, problem:)
          #(keep(queue), Some(queue))
        }
        False, _ -> #(keep(queue), None)
      }
    // A later send is lost with any commit before it, so it need not name one.
    _ -> {
      let queues = dict.delete(outbox.queues, to)
      #(
        Outbox(..outbox, queues:, settled: dict.delete(outbox.settled, to)),
        None,
      )
    }
  }
}

fn last_in_a_row(
  first: Send,
  rest: List(Send),
  is_spent: fn(Send) -> Bool,
) -> Send {
  case rest {
    [] -> first
    [next, ..rest] ->
      case is_spent(next) {
        True -> last_in_a_row(next, rest, is_spent)
        False -> first
      }
  }
}

/// A new owner may bring a fix, and the receiver may get it a little later. So the
/// failed sends are due, and their pauses begin again at the shortest.
pub fn take_over(outbox: Outbox, now: Int) -> Outbox {
  use outbox, to, queue <- dict.fold(failing(outbox).queues, outbox)
  let due = case queue.is_in_flight {
    True -> queue.due
    False -> now
  }
  put(outbox, to, Queue(..queue, due:, failures: 0, problem: ""))
}

fn put(outbox: Outbox, to: Address, queue: Queue) -> Outbox {
  Outbox(..outbox, queues: dict.insert(outbox.queues, to, queue))
}

/// When the entity must next be called.
pub fn next(outbox: Outbox, now: Int) -> Option(Int) {
  use first, _, queue <- dict.fold(outbox.queues, None)
  timers.earlier(first, case queue.due <= now {
    True -> Some(now + active_time)
    False -> Some(queue.due)
  })
}

/// After so long, the attempts in flight may have been lost with their host.
pub fn pause(outbox: Outbox, now: Int) -> Option(Int) {
  use shortest, _, queue <- dict.fold(outbox.queues, None)
  use <- bool.guard(!queue.is_in_flight, shortest)
  int.clamp(2 * age(queue, now), store.pause_min, store.pause_max)
  |> Some
  |> timers.earlier(shortest)
}

/// The next attempt of a send that keeps failing.
pub fn next_failing(outbox: Outbox) -> Option(Int) {
  use first, _, queue <- dict.fold(outbox.queues, None)
  use <- bool.guard(queue.failures < timers.failing_min, first)
  timers.earlier(first, Some(queue.due))
}

/// One text for each send, in the order of delivery, and one for each failure.
pub fn describe(outbox: Outbox) -> List(String) {
  use #(to, queue) <- list.flat_map(dict.to_list(outbox.queues))
  use texts, send <- list.fold(queue.sends, case queue.failures {
    0 -> []
    _ -> [describe_problem(to, queue)]
  })
  let what = failure.about(to.0, to.1, value.show(send.command))
  ["send " <> bit_array.base16_encode(send.id) <> " to " <> what, ..texts]
}

pub fn describe_problem(to: Address, queue: Queue) -> String {
  let count = int.to_string(queue.failures)
  "attempt "
  <> count
  <> " failed to send to "
  <> failure.about(to.0, to.1, queue.problem)
}

/// This is the term of `stored`, without that codec's walk over all sends.
pub fn encode(outbox: Outbox) -> store.Column(BitArray) {
  let Outbox(queues:, weight:, settled:, overdrawn:) = outbox
  use <- bool.guard(weight == 0, store.Clear)
  let tag = atom.create("outbox")
  let fields =
    dict.new()
    |> add_field("settled", settled)
    |> add_field("overdrawn", overdrawn)
  store.Put(case dict.size(fields) {
    0 -> value.term_to_bytes(#(tag, queues, weight))
    _ -> {
      let optional = #(atom.create("$optional"), fields)
      value.term_to_bytes(#(tag, queues, weight, optional))
    }
  })
}

fn add_field(
  fields: Dict(String, Dynamic),
  label: String,
  entries: Dict(Address, a),
) -> Dict(String, Dynamic) {
  use <- bool.guard(dict.size(entries) == 0, fields)
  dict.insert(fields, label, codec.to_term(codec.unchecked(), entries))
}

/// The attempts in flight may have ended with the last owner, so they are due.
pub fn decode(column: Option(BitArray)) -> Result(Outbox, Failure) {
  use outbox <- result.map(case column {
    None -> Ok(new())
    Some(bytes) -> value.decode(value.Sends, stored(), value.message(bytes))
  })
  use outbox, to, queue <- dict.fold(outbox.queues, outbox)
  use <- bool.guard(!queue.is_in_flight, outbox)
  put(outbox, to, Queue(..queue, due: 0))
}

fn stored() -> Codec(Outbox) {
  let bytes = codec.bit_array
  let send =
    codec.variants([codec.variant3(protocol.Send, bytes, bytes, bytes)])
  let queue =
    codec.record({
      use sends <- codec.field("sends", codec.list(send))
      use weight <- codec.field("weight", codec.int)
      use due <- codec.field("due", codec.int)
      use is_in_flight <- codec.field("is_in_flight", codec.bool)
      use failures <- codec.field("failures", codec.int)
      use problem <- codec.field("problem", codec.string)
      codec.success(Queue(sends, weight, due, is_in_flight, failures, problem))
    })
  let address = codec.pair(codec.string, codec.string)
  let ids = codec.dict(address, bytes)
  let weights = codec.dict(address, codec.int)
  codec.record({
    use queues <- codec.field("queues", codec.dict(address, queue))
    use weight <- codec.field("weight", codec.int)
    use settled <- codec.optional_field("settled", dict.new(), ids)
    use overdrawn <- codec.optional_field("overdrawn", dict.new(), weights)
    codec.success(Outbox(queues:, weight:, settled:, overdrawn:))
  })
}
