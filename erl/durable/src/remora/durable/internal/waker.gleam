//// Calls each entity when one of its timers or sends is due.
////
//// Every host polls the store for the timers of its own shards, so no timer
//// depends on a process, or on a host that cannot reach its entity. The entity
//// decides what is due, so a call too many does no harm, and the store gives a
//// key out again if its call fails.

import gleam/erlang/process.{type Name, type Subject}
import gleam/int
import gleam/list
import gleam/otp/actor
import gleam/result
import remora/durable/internal/failure
import remora/durable/internal/handover
import remora/durable/internal/protocol
import remora/durable/internal/report
import remora/durable/internal/store.{type Store}
import remora/durable/internal/system
import remora/log

pub opaque type Message {
  Poll
  Finished(key: String, answer: protocol.Answer)
  Wake(key: String)
}

type State {
  State(
    self: Subject(Message),
    kind: String,
    store: Store,
    handover: Name(handover.Message),
    in_flight: Int,
    health: failure.Health,
    quiet_until: Int,
  )
}

// These two set the pace after downtime.
const poll_interval = 250

const in_flight_max = 500

const log_interval = 10_000

pub fn start(
  name: Name(Message),
  kind: String,
  store: Store,
  handover: Name(handover.Message),
) -> actor.StartResult(Nil) {
  actor.new_with_initialiser(5000, fn(named) {
    // Unlike the name, this subject gets nothing that a predecessor has left.
    let self = process.new_subject()
    process.send(self, Poll)
    actor.initialised(State(
      self,
      kind,
      store,
      handover,
      0,
      failure.Working,
      system.monotonic(),
    ))
    |> actor.selecting(
      process.new_selector() |> process.select(named) |> process.select(self),
    )
    |> Ok
  })
  |> actor.named(name)
  |> actor.on_message(fn(state, message) {
    actor.continue(handle(state, message))
  })
  |> actor.start
}

/// For a timer that is too near to be left to the next poll.
pub fn wake_after(waker: Name(Message), key: String, delay: Int) -> Nil {
  process.send_after(process.named_subject(waker), pause(delay), Wake(key))
  Nil
}

fn handle(state: State, message: Message) -> State {
  let State(self:, kind:, ..) = state
  case message {
    Poll -> {
      let taken = state.store.take_due(in_flight_max - state.in_flight)
      case taken {
        Ok(_) -> {
          report.store_answered(kind)
          handover.polled(state.handover)
        }
        Error(failure) ->
          report.store_failed(kind, "finding timers fails: " <> failure.detail)
      }
      let #(in_flight, overdue) = {
        use #(count, overdue), due <- list.fold(
          result.unwrap(taken, []),
          #(state.in_flight, []),
        )
        case due {
          store.Due(key:, delay:) -> {
            process.spawn(fn() {
              process.sleep(pause(delay))
              process.send(self, Finished(key, wake(kind, key)))
            })
            #(count + 1, overdue)
          }
          store.Overdue(key:) -> #(count, [key, ..overdue])
        }
      }
      report_overdue(kind, overdue, in_flight)
      process.send_after(self, poll_interval, Poll)
      State(
        ..state,
        in_flight:,
        health: failure.track(state.health, kind <> ": finding timers", taken),
      )
    }
    Finished(key:, answer:) ->
      State(..state, in_flight: state.in_flight - 1)
      |> warn_if_late(key, answer)
    // If this call fails, a poll finds the timer.
    Wake(key) -> {
      process.spawn(fn() { wake(kind, key) })
      state
    }
  }
}

// A poll that had room for a key has skipped it because its row is locked.
fn report_overdue(kind: String, keys: List(String), in_flight: Int) -> Nil {
  let #(locked, waiting) = case in_flight < in_flight_max {
    True -> #(keys, [])
    False -> #([], keys)
  }
  list.each(locked, report.timer_overdue(kind, _))
  report.backlogs(kind, list.map(waiting, report.Backlog(_, 1, store.overdue)))
}

fn wake(kind: String, key: String) -> protocol.Answer {
  protocol.wake(#(kind, key), store.redelivery)
}

fn warn_if_late(state: State, key: String, answer: protocol.Answer) -> State {
  let now = system.monotonic()
  case answer {
    Error(failure) if now >= state.quiet_until -> {
      let text =
        "a timer or send is late, and will be tried again: " <> failure.detail
      log.warn(failure.about(state.kind, key, text), [])
      State(..state, quiet_until: now + log_interval)
    }
    _ -> state
  }
}

// Rounding must not make a call early.
fn pause(delay: Int) -> Int {
  int.max(0, delay + 1)
}
