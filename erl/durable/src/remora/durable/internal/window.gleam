//// Limits the requests that a courier has in flight, as a pure core.
////
//// Only the recent requests are few, since they may all keep a host busy. One makes way
//// as soon as its key is known to be blocked in the application's code.
////
//// Any other request that gets no answer soon makes way too, so silent receivers do not
//// hold up the others until their timeout. That happens sooner if no request at all
//// makes progress, which tells silence from a busy host.

import gleam/bool
import gleam/dict.{type Dict}
import gleam/int
import gleam/list
import remora/durable/internal/outbox
import remora/durable/internal/protocol.{type Address}
import remora/durable/internal/turns.{type Turns}

/// A request has the address of the key that it goes to.
pub opaque type Window {
  Window(
    waiting: Turns,
    // These are in flight, and the recent ones have the time at which they began.
    recent: Dict(Address, Int),
    blocked: Dict(Address, Nil),
    older: Dict(Address, Nil),
    // A request has ended, or has been found blocked, since the last review.
    has_moved: Bool,
  )
}

pub const recent_max = 500

/// Any further blocked request makes way as other silent ones do.
pub const blocked_max = 20_000

/// Up to so many other requests in flight, all recent ones can make way at once.
pub const quick_max = 5000

/// Beyond that, so many make way at a review. This spreads the remaining places over
/// the timeout of a request, so that each review has some for healthy receivers.
pub const slow_step = 40

/// The limit of the recent and the older requests together.
pub const unblocked_max = 10_000

/// While requests wait, the window is reviewed so often.
pub const review_interval = 250

pub fn new() -> Window {
  Window(
    waiting: turns.new(),
    recent: dict.new(),
    blocked: dict.new(),
    older: dict.new(),
    has_moved: False,
  )
}

/// Like `end`, `block` and `review`, it returns the requests that begin now. Each of them must
/// be ended. Nothing changes if a request to that key waits or is in flight.
pub fn join(
  window: Window,
  to: Address,
  sender: Address,
  now: Int,
) -> #(Window, List(Address)) {
  let is_known =
    dict.has_key(window.recent, to)
    || dict.has_key(window.blocked, to)
    || dict.has_key(window.older, to)
    || turns.has_request(window.waiting, to)
  case is_known, room(window) > 0 {
    True, _ -> #(window, [])
    False, True -> #(begin(window, to, now), [to])
    False, False -> {
      let waiting = turns.add(window.waiting, to, sender)
      #(Window(..window, waiting:), [])
    }
  }
}

fn room(window: Window) -> Int {
  int.min(recent_max, unblocked_max - dict.size(window.older))
  - dict.size(window.recent)
}

fn begin(window: Window, to: Address, now: Int) -> Window {
  Window(..window, recent: dict.insert(window.recent, to, now))
}

/// Sends of this weight depend on the request. It matters only while that waits.
pub fn weigh(window: Window, to: Address, weight: Int) -> Window {
  Window(..window, waiting: turns.weigh(window.waiting, to, weight))
}

pub fn has_waiting(window: Window) -> Bool {
  !turns.is_empty(window.waiting)
}

pub fn has_waiting_from(window: Window, sender: Address) -> Bool {
  turns.has_sender(window.waiting, sender)
}

pub fn end(window: Window, to: Address, now: Int) -> #(Window, List(Address)) {
  let recent = dict.delete(window.recent, to)
  let blocked = dict.delete(window.blocked, to)
  let older = dict.delete(window.older, to)
  admit(Window(..window, recent:, blocked:, older:, has_moved: True), now)
}

/// The requests that would let another one begin if their keys were blocked.
pub fn in_the_way(window: Window) -> List(Address) {
  case has_waiting(window) && dict.size(window.blocked) < blocked_max {
    True -> dict.keys(window.recent)
    False -> []
  }
}

/// These keys are blocked. Those without a recent request are ignored.
pub fn block(
  window: Window,
  keys: List(Address),
  now: Int,
) -> #(Window, List(Address)) {
  let window = {
    use window, to <- list.fold(keys, window)
    use <- bool.guard(dict.size(window.blocked) >= blocked_max, window)
    use <- bool.guard(!dict.has_key(window.recent, to), window)
    let recent = dict.delete(window.recent, to)
    let blocked = dict.insert(window.blocked, to, Nil)
    Window(..window, recent:, blocked:, has_moved: True)
  }
  admit(window, now)
}

pub fn review(window: Window, now: Int) -> #(Window, List(Address)) {
  let is_silent = has_waiting(window) && !window.has_moved
  let older_max =
    int.max(quick_max - recent_max, dict.size(window.older) + slow_step)
  let window = {
    use window, to, began_at <- dict.fold(window.recent, window)
    use <- bool.guard(dict.size(window.older) >= older_max, window)
    use <- bool.guard(!is_silent && now - began_at < outbox.active_time, window)
    let older = dict.insert(window.older, to, Nil)
    Window(..window, recent: dict.delete(window.recent, to), older:)
  }
  admit(Window(..window, has_moved: False), now)
}

fn admit(window: Window, now: Int) -> #(Window, List(Address)) {
  use <- bool.guard(room(window) <= 0, #(window, []))
  case turns.take(window.waiting) {
    Error(Nil) -> #(window, [])
    Ok(#(waiting, to)) -> {
      let #(window, others) =
        Window(..window, waiting:) |> begin(to, now) |> admit(now)
      #(window, [to, ..others])
    }
  }
}
