//// Limits the requests that a courier has in flight, as a pure core.
////
//// The senders take turns, so a key with many receivers delays another key by one
//// request. A request that gets no answer soon stops counting among the recent ones,
//// so silent receivers do not hold up the others until their timeout. That happens
//// sooner if no request at all is answered, which tells silence from a busy host.

import gleam/bool
import gleam/dict.{type Dict}
import gleam/int
import gleam/list
import gleam/option.{None, Some}
import gleam/result
import remora/durable/internal/ordered.{type Ordered}
import remora/durable/internal/outbox
import remora/durable/internal/protocol.{type Address}
import remora/durable/internal/schedule.{type Schedule}

/// A request has the address of the key that it goes to.
pub opaque type Window {
  Window(
    // These wait or are in flight.
    requests: Dict(Address, Nil),
    // Each has its turn, the number of its arrival, its address and its sender.
    waiting: Ordered(#(Int, Int, Address, Address)),
    arrivals: Int,
    turn: Int,
    last_turns: Dict(Address, Int),
    in_flight: Int,
    recent: Schedule(Address),
    // A request has ended since the last review.
    has_moved: Bool,
  )
}

pub const recent_max = 500

/// Silent receivers time out at about the pace that reaches this.
pub const in_flight_max = 5000

/// While requests wait, the window is reviewed so often.
pub const review_interval = 250

pub fn new() -> Window {
  Window(
    dict.new(),
    ordered.empty(),
    0,
    0,
    dict.new(),
    0,
    schedule.new(),
    False,
  )
}

/// Nothing changes if a request to that key waits or is in flight.
pub fn join(window: Window, to: Address, sender: Address) -> Window {
  use <- bool.guard(dict.has_key(window.requests, to), window)
  let turn = result.unwrap(dict.get(window.last_turns, sender), window.turn) + 1
  Window(
    ..window,
    requests: dict.insert(window.requests, to, Nil),
    waiting: ordered.add(#(turn, window.arrivals, to, sender), window.waiting),
    arrivals: window.arrivals + 1,
    last_turns: dict.insert(window.last_turns, sender, turn),
  )
}

pub fn has_waiting(window: Window) -> Bool {
  !ordered.is_empty(window.waiting)
}

/// Returns the requests that begin now. Each of them must be ended.
pub fn admit(window: Window, now: Int) -> #(Window, List(Address)) {
  use <- bool.guard(!has_waiting(window), #(window, []))
  let recent =
    schedule.first(window.recent, now - outbox.active_time, recent_max)
    |> list.fold(window.recent, fn(all, old) { schedule.set(all, old.1, None) })
  let room =
    int.min(
      recent_max - schedule.size(recent),
      in_flight_max - window.in_flight,
    )
  take(Window(..window, recent:), room, now, [])
}

fn take(
  window: Window,
  room: Int,
  now: Int,
  taken: List(Address),
) -> #(Window, List(Address)) {
  case room > 0 && has_waiting(window) {
    False -> #(window, list.reverse(taken))
    True -> {
      let #(#(turn, _, to, sender), waiting) =
        ordered.take_smallest(window.waiting)
      let last_turns = case dict.get(window.last_turns, sender) == Ok(turn) {
        True -> dict.delete(window.last_turns, sender)
        False -> window.last_turns
      }
      Window(
        ..window,
        waiting:,
        turn:,
        last_turns:,
        in_flight: window.in_flight + 1,
        recent: schedule.set(window.recent, to, Some(now)),
      )
      |> take(room - 1, now, [to, ..taken])
    }
  }
}

pub fn end(window: Window, to: Address) -> Window {
  Window(
    ..window,
    requests: dict.delete(window.requests, to),
    in_flight: window.in_flight - 1,
    recent: schedule.set(window.recent, to, None),
    has_moved: True,
  )
}

pub fn review(window: Window) -> Window {
  case window.has_moved || !has_waiting(window) {
    True -> Window(..window, has_moved: False)
    False -> Window(..window, recent: schedule.new())
  }
}
