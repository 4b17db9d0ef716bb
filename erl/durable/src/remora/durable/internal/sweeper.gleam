//// Removes expired replies and empty rows from the store, and forgets the steps of
//// entities that were killed.

import gleam/erlang/process
import gleam/otp/actor
import remora/durable/internal/failure
import remora/durable/internal/steps
import remora/durable/internal/store.{type Store}

const interval = 10_000

pub fn start(kind: String, store: Store) -> actor.StartResult(Nil) {
  actor.new_with_initialiser(5000, fn(self) {
    process.send(self, Nil)
    Ok(actor.initialised(#(self, failure.Working)))
  })
  |> actor.on_message(fn(state, _) {
    let #(self, health) = state
    steps.forget_killed(kind)
    let has_more = store.sweep()
    let pause = case has_more {
      Ok(True) -> 0
      Ok(False) | Error(_) -> interval
    }
    process.send_after(self, pause, Nil)
    let health = failure.track(health, kind <> ": removing old ids", has_more)
    actor.continue(#(self, health))
  })
  |> actor.start
}
