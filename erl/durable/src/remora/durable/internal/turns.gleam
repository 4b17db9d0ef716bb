//// The order in which waiting requests get a place in a window, as a pure core.
////
//// The senders take turns, so a key with many receivers delays another key by one
//// request. Among many senders a turn is rare, and a busy queue would fill up before
//// it. So every other place goes to the request with the most sends behind it.

import gleam/bool
import gleam/dict.{type Dict}
import gleam/result
import remora/durable/internal/ordered.{type Ordered}
import remora/durable/internal/protocol.{type Address}

/// A request has the address of the key that it goes to.
pub opaque type Turns {
  Turns(
    requests: Dict(Address, Request),
    // Only those that weigh more than one are here.
    by_weight: Ordered(#(Int, Int, Address)),
    senders: Dict(Address, Sender),
    by_turn: Ordered(#(Int, Address)),
    // It numbers both the arrivals and the turns.
    counter: Int,
    is_heaviest_next: Bool,
  )
}

type Request {
  Request(to: Address, sender: Address, arrival: Int, weight: Int)
}

type Sender {
  Sender(turn: Int, by_arrival: Ordered(#(Int, Address)))
}

pub fn new() -> Turns {
  Turns(dict.new(), ordered.empty(), dict.new(), ordered.empty(), 0, True)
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
  let Sender(turn:, by_arrival:) =
    dict.get(turns.senders, sender)
    |> result.unwrap(Sender(arrival, ordered.empty()))
  Turns(
    ..turns,
    requests: dict.insert(turns.requests, to, request),
    counter: arrival + 1,
  )
  |> put_sender(sender, Sender(turn, ordered.add(#(arrival, to), by_arrival)))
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
  let #(#(_, address), by_turn) = ordered.take_smallest(turns.by_turn)
  use sender <- result.try(dict.get(turns.senders, address))
  let #(#(_, to), _) = ordered.take_smallest(sender.by_arrival)
  Turns(..turns, by_turn:, counter: turns.counter + 1)
  |> put_sender(address, Sender(..sender, turn: turns.counter))
  |> remove(to)
}

fn remove(turns: Turns, to: Address) -> Result(#(Turns, Address), Nil) {
  use request <- result.try(dict.get(turns.requests, to))
  use sender <- result.map(dict.get(turns.senders, request.sender))
  let by_arrival = ordered.delete(#(request.arrival, to), sender.by_arrival)
  let turns =
    Turns(
      ..turns,
      requests: dict.delete(turns.requests, to),
      by_weight: ordered.delete(weight_position(request), turns.by_weight),
    )
  #(put_sender(turns, request.sender, Sender(..sender, by_arrival:)), to)
}

// A sender without requests has no turn.
fn put_sender(turns: Turns, address: Address, sender: Sender) -> Turns {
  case ordered.is_empty(sender.by_arrival) {
    True ->
      Turns(
        ..turns,
        senders: dict.delete(turns.senders, address),
        by_turn: ordered.delete(#(sender.turn, address), turns.by_turn),
      )
    False ->
      Turns(
        ..turns,
        senders: dict.insert(turns.senders, address, sender),
        by_turn: ordered.add(#(sender.turn, address), turns.by_turn),
      )
  }
}

// The heaviest comes first, and the earliest among equals.
fn weight_position(request: Request) -> #(Int, Int, Address) {
  #(-request.weight, request.arrival, request.to)
}
