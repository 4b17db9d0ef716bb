//// The order in which waiting requests get a place in a window, as a pure core.
////
//// The senders take turns, so a key with many receivers delays another key by one
//// request. Among many senders a turn is rare, and a busy queue would fill up before
//// it. So every other place goes to the request with the most sends behind it.

import gleam/bool
import gleam/dict.{type Dict}
import gleam/list
import gleam/option.{None, Some}
import gleam/result
import remora/durable/internal/ordered.{type Ordered}
import remora/durable/internal/protocol.{type Address}
import remora/durable/internal/schedule.{type Schedule}

/// A request has the address of the key that it goes to.
pub opaque type Turns {
  Turns(
    requests: Dict(Address, Request),
    // Only those that weigh more than one are here.
    by_weight: Ordered(#(Int, Int, Address)),
    // Each has its requests in the order of their arrival.
    senders: Dict(Address, Ordered(#(Int, Address))),
    by_turn: Schedule(Address),
    // It numbers both the arrivals and the turns.
    counter: Int,
    is_heaviest_next: Bool,
  )
}

type Request {
  Request(to: Address, sender: Address, arrival: Int, weight: Int)
}

pub fn new() -> Turns {
  Turns(dict.new(), ordered.empty(), dict.new(), schedule.new(), 0, True)
}

pub fn is_empty(turns: Turns) -> Bool {
  dict.size(turns.requests) == 0
}

pub fn has_request(turns: Turns, to: Address) -> Bool {
  dict.has_key(turns.requests, to)
}

pub fn has_sender(turns: Turns, sender: Address) -> Bool {
  dict.has_key(turns.senders, sender)
}

/// No request to that key may be waiting.
pub fn add(turns: Turns, to: Address, sender: Address) -> Turns {
  let arrival = turns.counter
  let request = Request(to:, sender:, arrival:, weight: 1)
  let #(turns, earlier) = case dict.get(turns.senders, sender) {
    Ok(earlier) -> #(turns, earlier)
    Error(Nil) -> #(to_back(turns, sender), ordered.empty())
  }
  let own = ordered.add(#(arrival, to), earlier)
  Turns(
    ..turns,
    requests: dict.insert(turns.requests, to, request),
    senders: dict.insert(turns.senders, sender, own),
    counter: turns.counter + 1,
  )
}

fn to_back(turns: Turns, sender: Address) -> Turns {
  let by_turn = schedule.set(turns.by_turn, sender, Some(turns.counter))
  Turns(..turns, by_turn:, counter: turns.counter + 1)
}

/// Raises the weight of the sends that depend on a request, if that is waiting.
pub fn weigh(turns: Turns, to: Address, weight: Int) -> Turns {
  case dict.get(turns.requests, to) {
    Ok(before) if weight > before.weight -> {
      let request = Request(..before, weight:)
      let others = ordered.delete(weight_position(before), turns.by_weight)
      Turns(
        ..turns,
        requests: dict.insert(turns.requests, to, request),
        by_weight: ordered.add(weight_position(request), others),
      )
    }
    _ -> turns
  }
}

pub fn take(turns: Turns) -> Result(#(Turns, Address), Nil) {
  use <- bool.guard(is_empty(turns), Error(Nil))
  case turns.is_heaviest_next && !ordered.is_empty(turns.by_weight) {
    True -> take_heaviest(Turns(..turns, is_heaviest_next: False))
    False -> take_in_turn(Turns(..turns, is_heaviest_next: True))
  }
}

// Its sender keeps its turn.
fn take_heaviest(turns: Turns) -> Result(#(Turns, Address), Nil) {
  let #(#(_, _, to), _) = ordered.take_smallest(turns.by_weight)
  remove(turns, to)
}

fn take_in_turn(turns: Turns) -> Result(#(Turns, Address), Nil) {
  let first = schedule.first(turns.by_turn, until: turns.counter, limit: 1)
  use #(_, sender) <- result.try(list.first(first))
  use own <- result.try(dict.get(turns.senders, sender))
  let #(#(_, to), _) = ordered.take_smallest(own)
  remove(to_back(turns, sender), to)
}

fn remove(turns: Turns, to: Address) -> Result(#(Turns, Address), Nil) {
  use Request(sender:, arrival:, ..) as request <- result.try(dict.get(
    turns.requests,
    to,
  ))
  use own <- result.map(dict.get(turns.senders, sender))
  let own = ordered.delete(#(arrival, to), own)
  let #(senders, by_turn) = case ordered.is_empty(own) {
    True -> #(
      dict.delete(turns.senders, sender),
      schedule.set(turns.by_turn, sender, None),
    )
    False -> #(dict.insert(turns.senders, sender, own), turns.by_turn)
  }
  let requests = dict.delete(turns.requests, to)
  let by_weight = ordered.delete(weight_position(request), turns.by_weight)
  #(Turns(..turns, requests:, by_weight:, senders:, by_turn:), to)
}

// The heaviest comes first, and the earliest among equals.
fn weight_position(request: Request) -> #(Int, Int, Address) {
  #(-request.weight, request.arrival, request.to)
}
