//// Lets the next owner of a shard find the senders that wait for their turn.
////
//// Only this host's courier knows their attempts. So the row of such a sender has
//// a time at which any owner wakes it, in case this host is lost. This process
//// keeps moving that time ahead, for many rows at once and without their entities.
//// If it cannot, the sender is woken, and commits a later time itself.
////
//// A new owner does not wait for that time, but looks for rows with sends.

import gleam/bool
import gleam/dict.{type Dict}
import gleam/erlang/process.{type Name, type Pid, type Subject}
import gleam/int
import gleam/list
import gleam/option.{type Option, None, Some}
import gleam/otp/actor
import gleam/result
import remora/durable/internal/failure.{Failure}
import remora/durable/internal/protocol
import remora/durable/internal/schedule.{type Schedule}
import remora/durable/internal/store.{type Store}
import remora/durable/internal/system

pub opaque type Message {
  Committed(key: String, waiting: Option(store.Waiting))
  Polled
  Woken(key: String, answer: protocol.Answer)
}

type State {
  State(
    self: Subject(Message),
    kind: String,
    store: Store,
    senders: Dict(String, store.Waiting),
    renewals: Schedule(String),
    // The senders of these shards have been looked for.
    shards: Dict(Int, Pid),
    next_search_at: Int,
    inherited: List(String),
    waking: Int,
  )
}

// A row is renewed so long before its time, which is well before a poll takes it.
const margin = 2000

const rows_max = 1000

const search_pause = 1000

const waking_max = 250

pub fn start(
  name: Name(Message),
  kind: String,
  store: Store,
) -> actor.StartResult(Nil) {
  actor.new_with_initialiser(5000, fn(named) {
    let self = process.new_subject()
    State(
      self:,
      kind:,
      store:,
      senders: dict.new(),
      renewals: schedule.new(),
      shards: dict.new(),
      next_search_at: system.monotonic(),
      inherited: [],
      waking: 0,
    )
    |> actor.initialised
    |> actor.selecting(
      process.new_selector()
      |> process.select(named)
      |> process.select(self),
    )
    |> Ok
  })
  |> actor.named(name)
  |> actor.on_message(handle)
  |> actor.start
}

pub fn committed(
  handover: Name(Message),
  key: String,
  waiting: Option(store.Waiting),
) -> Nil {
  process.send(process.named_subject(handover), Committed(key, waiting))
}

/// Its statements cannot limit their wait for a locked table. So they follow a poll
/// that has just had the same lock.
pub fn polled(handover: Name(Message)) -> Nil {
  process.send(process.named_subject(handover), Polled)
}

fn handle(state: State, message: Message) -> actor.Next(State, Message) {
  case message {
    Committed(key:, waiting:) -> actor.continue(set(state, key, waiting))
    Polled -> follow_shards(state) |> wake_inherited |> renew |> actor.continue
    Woken(key:, answer:) -> {
      let inherited = case answer {
        Error(Failure(is_retryable: True, ..)) ->
          list.append(state.inherited, [key])
        _ -> state.inherited
      }
      actor.continue(wake_inherited(
        State(..state, inherited:, waking: state.waking - 1),
      ))
    }
  }
}

fn set(state: State, key: String, waiting: Option(store.Waiting)) -> State {
  let renewal = option.map(waiting, fn(it) { it.since + it.pause - margin })
  State(
    ..state,
    renewals: schedule.set(state.renewals, key, renewal),
    senders: case waiting {
      Some(waiting) -> dict.insert(state.senders, key, waiting)
      None -> dict.delete(state.senders, key)
    },
  )
}

fn renew(state: State) -> State {
  let now = state.store.now()
  let renewed = {
    use #(_, key) <- list.filter_map(schedule.first(
      state.renewals,
      now,
      rows_max,
    ))
    use waiting <- result.map(dict.get(state.senders, key))
    let pause = int.min(2 * waiting.pause, store.pause_max)
    #(key, store.Waiting(..waiting, since: now, pause:))
  }
  use <- bool.guard(renewed == [], state)
  let state =
    list.fold(renewed, state, fn(state, it) { set(state, it.0, None) })
  case state.store.reschedule(renewed) {
    Error(_) -> state
    Ok(keys) -> {
      let renewed = dict.from_list(renewed)
      renew({
        use state, key <- list.fold(keys, state)
        set(state, key, option.from_result(dict.get(renewed, key)))
      })
    }
  }
}

fn follow_shards(state: State) -> State {
  let shards = system.running_shards(state.kind)
  use <- bool.guard(
    shards == state.shards || system.monotonic() < state.next_search_at,
    state,
  )
  let is_own = fn(key) {
    dict.has_key(shards, system.shard_of(state.kind, key))
  }
  let lost = list.filter(dict.to_list(state.senders), fn(it) { !is_own(it.0) })
  let state = list.fold(lost, state, fn(state, it) { set(state, it.0, None) })
  let gained = {
    use shard <- list.filter(dict.keys(shards))
    dict.get(shards, shard) != dict.get(state.shards, shard)
  }
  case bool.guard(gained == [], Ok([]), fn() { state.store.senders(gained) }) {
    Ok(found) -> {
      let inherited = list.append(found, list.filter(state.inherited, is_own))
      State(..state, shards:, inherited:)
    }
    Error(_) ->
      State(..state, next_search_at: system.monotonic() + search_pause)
  }
}

fn wake_inherited(state: State) -> State {
  let State(self:, kind:, waking:, ..) = state
  case state.inherited, system.is_leaving(kind) {
    [key, ..inherited], False if waking < waking_max -> {
      process.spawn_unlinked(fn() {
        let route = protocol.route(kind)
        let answer =
          protocol.call(route, key, protocol.TakeOver, store.redelivery)
        process.send(self, Woken(key, answer))
      })
      wake_inherited(State(..state, inherited:, waking: waking + 1))
    }
    _, _ -> state
  }
}
