//// The order in which waiting requests get a place in a window, as a pure core.
////
//// The senders take turns, so a key with many receivers delays another key by one
//// request. Among many senders a turn is rare, and a busy queue would fill up before
//// it. So every other place goes to the request with the most sends behind it.

import gleam/bool
import gleam/dict.{type Dict}
import gleam/int
import gleam/result
import remora/durable/internal/ordered.{type Ordered}
import remora/durable/internal/protocol.{type Address}

/// A request has the address of the key that it goes to.
pub opaque type Turns {
  Turns(
    requests: Dict(Address, Request),
    by_turn: Ordered(Position),
    // Only those that weigh more than one are here.
    by_weight: Ordered(Position),
    senders: Dict(Address, Sender),
    arrivals: Int,
    turn: Int,
    is_heaviest_next: Bool,
  )
}

type Request {
  Request(to: Address, sender: Address, turn: Int, arrival: Int, weight: Int)
}

type Sender {
  Sender(requests: Int, last_turn: Int)
}

// The earlier arrival goes first among requests of one rank.
type Position {
  Position(rank: Int, arrival: Int, to: Address)
}

pub fn new() -> Turns {
  Turns(dict.new(), ordered.empty(), ordered.empty(), dict.new(), 0, 0, True)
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
  let before = find_sender(turns, sender)
  let turn = int.max(before.last_turn, turns.turn) + 1
  let request = Request(to:, sender:, turn:, arrival: turns.arrivals, weight: 1)
  Turns(
    ..turns,
    requests: dict.insert(turns.requests, to, request),
    by_turn: ordered.add(turn_position(request), turns.by_turn),
    senders: dict.insert(
      turns.senders,
      sender,
      Sender(requests: before.requests + 1, last_turn: turn),
    ),
    arrivals: turns.arrivals + 1,
  )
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
    True -> {
      let #(first, _) = ordered.take_smallest(turns.by_weight)
      remove(Turns(..turns, is_heaviest_next: False), first.to)
    }
    False -> {
      let #(first, _) = ordered.take_smallest(turns.by_turn)
      remove(Turns(..turns, turn: first.rank, is_heaviest_next: True), first.to)
    }
  }
}

fn remove(turns: Turns, to: Address) -> Result(#(Turns, Address), Nil) {
  use request <- result.map(dict.get(turns.requests, to))
  let turns =
    Turns(
      ..turns,
      requests: dict.delete(turns.requests, to),
      by_turn: ordered.delete(turn_position(request), turns.by_turn),
      by_weight: ordered.delete(weight_position(request), turns.by_weight),
      senders: senders_without(turns, request),
    )
  #(turns, to)
}

// A request that goes by its weight leaves its turn to the sender's next one.
fn senders_without(turns: Turns, request: Request) -> Dict(Address, Sender) {
  let Sender(requests:, last_turn:) = find_sender(turns, request.sender)
  let keep = dict.insert(turns.senders, request.sender, _)
  case requests - 1 {
    0 -> dict.delete(turns.senders, request.sender)
    left if request.turn == last_turn -> keep(Sender(left, last_turn - 1))
    left -> keep(Sender(left, last_turn))
  }
}

fn find_sender(turns: Turns, sender: Address) -> Sender {
  result.unwrap(dict.get(turns.senders, sender), Sender(0, 0))
}

fn turn_position(request: Request) -> Position {
  Position(request.turn, request.arrival, request.to)
}

fn weight_position(request: Request) -> Position {
  Position(-request.weight, request.arrival, request.to)
}
