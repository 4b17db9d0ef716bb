//// The senders of one kind and host that wait for one receiver, as a pure core.
////
//// A line has one request at a time, with the attempts at its front. The receiver
//// takes as many as it has time for, and its answer starts the next request. So
//// the receiver sets the pace, and the length of the line costs it nothing.

import gleam/bool
import gleam/dict.{type Dict}
import gleam/int
import gleam/list
import gleam/option.{type Option, None, Some}
import gleam/result
import remora/durable/internal/outbox
import remora/durable/internal/protocol.{
  type Address, type Attempt, type Outcome,
}
import remora/durable/internal/schedule.{type Schedule}

pub opaque type Line {
  Line(
    places: Dict(Address, Place),
    turns: Schedule(Address),
    last_turn: Int,
    // The request in flight began then.
    asked_at: Option(Int),
    // The next request may weigh so much. It follows what the receiver last took.
    room: Int,
    // So many senders have left, and have not yet committed their outcome.
    settling: Int,
    // The requests have taken so long since a send last arrived.
    stalled_for: Int,
    // The weight of the longest queue that a sender has shown since the last answer.
    longest_queue: Int,
  )
}

type Place {
  Place(attempt: Attempt, since: Int)
}

/// What a request has done for an attempt. Those without one keep their places.
pub type Progress {
  Ended(attempt: Attempt, outcome: Outcome)
  /// The receiver's step waits for room among its own sends.
  Deferred(attempt: Attempt, outcome: Outcome)
}

// More commits at once would hold up the other keys of the senders' kind.
const settling_max = 250

const room_max = 4000

pub fn new() -> Line {
  Line(dict.new(), schedule.new(), 0, None, outbox.attempt_weight_max, 0, 0, 0)
}

/// A sender that is in the line already keeps its place.
pub fn join(line: Line, attempt: Attempt, now: Int) -> Line {
  let #(line, since) = case dict.get(line.places, attempt.from) {
    Ok(place) -> #(line, place.since)
    Error(Nil) -> #(to_back(line, attempt.from), now)
  }
  let place = Place(attempt:, since:)
  Line(..line, places: dict.insert(line.places, attempt.from, place))
  |> grow(outbox.weigh_all(attempt.sends))
}

/// A sender's queue has this weight now.
pub fn grow(line: Line, weight: Int) -> Line {
  Line(..line, longest_queue: int.max(line.longest_queue, weight))
}

/// At least so much waits for the receiver.
pub fn weight(line: Line) -> Int {
  int.max(line.longest_queue, dict.size(line.places))
}

fn to_back(line: Line, sender: Address) -> Line {
  let last_turn = line.last_turn + 1
  let turns = schedule.set(line.turns, sender, Some(last_turn))
  Line(..line, turns:, last_turn:)
}

fn leave(line: Line, sender: Address) -> Line {
  Line(
    ..line,
    places: dict.delete(line.places, sender),
    turns: schedule.set(line.turns, sender, None),
  )
}

/// The first sender, if it is time for a request.
pub fn next_sender(line: Line) -> Result(Address, Nil) {
  use <- bool.guard(must_wait(line), Error(Nil))
  use first <- result.map(list.first(front(line, 1)))
  first.attempt.from
}

fn must_wait(line: Line) -> Bool {
  line.asked_at != None || line.settling > settling_max
}

/// Begins the next request, if it is time for one.
pub fn ask(line: Line, now: Int) -> Result(#(Line, List(Attempt)), Nil) {
  use <- bool.guard(must_wait(line), Error(Nil))
  case front(line, settling_max) {
    [] -> Error(Nil)
    [Place(attempt:, ..), ..rest] -> {
      let room = line.room - outbox.weigh_all(attempt.sends)
      Ok(#(Line(..line, asked_at: Some(now)), [attempt, ..fitting(rest, room)]))
    }
  }
}

fn front(line: Line, count: Int) -> List(Place) {
  schedule.first(line.turns, until: line.last_turn, limit: count)
  |> list.filter_map(fn(turn) { dict.get(line.places, turn.1) })
}

fn fitting(places: List(Place), room: Int) -> List(Attempt) {
  case places {
    [] -> []
    [Place(attempt:, ..), ..rest] ->
      case room - outbox.weigh_all(attempt.sends) {
        left if left < 0 -> []
        left -> [attempt, ..fitting(rest, left)]
      }
  }
}

/// Ends the request, and returns what its senders must be told. A deferred sender
/// lets the others pass, since one of them may make the room that it waits for. It
/// fails once the whole line stands still, as among keys that multiply their sends.
pub fn answered(
  line: Line,
  progress: List(Progress),
  now: Int,
) -> #(Line, List(Progress)) {
  let taken =
    outbox.weigh_all({
      use one <- list.flat_map(progress)
      list.take(one.attempt.sends, list.length(one.outcome.spent))
    })
  let room = int.min(outbox.attempt_weight_max + 2 * taken, room_max)
  let stalled_for = case taken > 0 {
    True -> 0
    False -> line.stalled_for + now - option.unwrap(line.asked_at, now)
  }
  let is_moving = stalled_for < protocol.send_patience
  let line = Line(..line, asked_at: None, room:, stalled_for:, longest_queue: 0)
  use #(line, ended), one <- list.fold(progress, #(line, []))
  let settle = fn(line: Line) {
    #(Line(..line, settling: line.settling + 1), [one, ..ended])
  }
  case one, is_current(line, one.attempt) {
    Deferred(..), True if is_moving -> #(to_back(line, one.attempt.from), ended)
    _, True -> settle(leave(line, one.attempt.from))
    _, False -> #(line, ended)
  }
}

// The sender may have moved away, or begun a later attempt after a discard.
fn is_current(line: Line, attempt: Attempt) -> Bool {
  dict.get(line.places, attempt.from)
  |> result.try(fn(place) { list.first(place.attempt.sends) })
  == list.first(attempt.sends)
}

/// A sender that could not be told joins again, because it is still waiting.
pub fn settled(line: Line, attempt: Attempt, is_told: Bool, now: Int) -> Line {
  let line = Line(..line, settling: line.settling - 1)
  use <- bool.guard(is_told || dict.has_key(line.places, attempt.from), line)
  join(line, attempt, now)
}

pub fn keep_only(line: Line, is_kept: fn(Address) -> Bool) -> Line {
  list.filter(dict.keys(line.places), fn(sender) { !is_kept(sender) })
  |> list.fold(line, leave)
}

/// Whether the receiver or a sender has a request of this line.
pub fn is_active(line: Line) -> Bool {
  line.asked_at != None || line.settling > 0
}

/// Whether any other send waits until this attempt's sender has committed the outcome.
pub fn has_more_than(line: Line, attempt: Attempt) -> Bool {
  let own = outbox.weigh_all(attempt.sends)
  line.settling > 0
  || dict.size(line.places) > 1
  || line.longest_queue > own
  || own >= outbox.attempt_weight_max
}

pub fn is_finished(line: Line) -> Bool {
  dict.size(line.places) == 0 && !is_active(line)
}

/// How many senders wait, and how long the first has waited.
pub fn backlog(line: Line, now: Int) -> Result(#(Int, Int), Nil) {
  use first <- result.map(list.first(front(line, 1)))
  #(dict.size(line.places), now - first.since)
}
