//// Runs the lines of one kind's senders on a host. It keeps an attempt until its
//// sender has committed the outcome, also while that entity is stopped.

import gleam/bool
import gleam/dict.{type Dict}
import gleam/erlang/process.{type Name, type Pid, type Subject}
import gleam/list
import gleam/otp/actor
import gleam/result
import remora/durable/internal/delivery
import remora/durable/internal/line.{type Line, type Progress}
import remora/durable/internal/protocol.{type Address, type Attempt}
import remora/durable/internal/report
import remora/durable/internal/system

pub opaque type Message {
  Posted(to: Address, attempt: Attempt)
  Answered(to: Address, progress: List(Progress))
  Settled(sender: Address, ended: List(Progress), is_told: Bool)
  Tick
}

type State {
  State(
    self: Subject(Message),
    kind: String,
    checker: delivery.Checker,
    lines: Dict(Address, Line),
    // These senders are being told of outcomes, and will then get these.
    untold: Dict(Address, List(Progress)),
    shards: Dict(Int, Pid),
    // The last report had backlogs of these kinds.
    reported: List(String),
  )
}

const tick_interval = 1000

pub fn start(
  name: Name(Message),
  kind: String,
  checker: delivery.Checker,
) -> actor.StartResult(Nil) {
  actor.new_with_initialiser(5000, fn(named) {
    // Unlike the name, this subject gets nothing that a predecessor has left.
    let self = process.new_subject()
    process.send(self, Tick)
    actor.initialised(
      State(
        self:,
        kind:,
        checker:,
        lines: dict.new(),
        untold: dict.new(),
        shards: dict.new(),
        reported: [],
      ),
    )
    |> actor.selecting(
      process.new_selector() |> process.select(named) |> process.select(self),
    )
    |> Ok
  })
  |> actor.named(name)
  |> actor.on_message(fn(state, message) {
    actor.continue(handle(state, message, system.monotonic()))
  })
  |> actor.start
}

pub fn post(courier: Name(Message), to: Address, attempt: Attempt) -> Nil {
  process.send(process.named_subject(courier), Posted(to, attempt))
}

fn handle(state: State, message: Message, now: Int) -> State {
  let find = fn(state: State, to) {
    result.unwrap(dict.get(state.lines, to), line.new(now))
  }
  case message {
    Posted(to:, attempt:) ->
      advance(state, to, line.join(find(state, to), attempt, now))
    Answered(to:, progress:) -> {
      let #(line, ended) = line.answered(find(state, to), progress, now)
      use state, one <- list.fold(ended, advance(state, to, line))
      tell(state, one.attempt.from, [one])
    }
    Settled(sender:, ended:, is_told:) -> {
      let later = result.unwrap(dict.get(state.untold, sender), [])
      let state =
        State(..state, untold: dict.delete(state.untold, sender))
        |> tell(sender, list.reverse(later))
      use state, one <- list.fold(ended, state)
      let to = one.outcome.to
      advance(
        state,
        to,
        line.settled(find(state, to), one.attempt, is_told, now),
      )
    }
    Tick -> {
      process.send_after(state.self, tick_interval, Tick)
      follow_shards(state) |> report_backlogs(now)
    }
  }
}

// An entity takes one message at a time, which is slow on a busy VM. So a key with many
// receivers gets their outcomes together.
fn tell(state: State, sender: Address, ended: List(Progress)) -> State {
  use <- bool.guard(ended == [], state)
  let self = state.self
  let untold = case dict.get(state.untold, sender) {
    Ok(earlier) -> list.append(ended, earlier)
    Error(Nil) -> {
      process.spawn(fn() {
        process.send(
          self,
          Settled(sender, ended, delivery.settle(sender, ended)),
        )
      })
      []
    }
  }
  State(..state, untold: dict.insert(state.untold, sender, untold))
}

// A host that leaves asks no more, because the outcomes would hold up its stop.
fn advance(state: State, to: Address, line: Line) -> State {
  let State(self:, kind:, checker:, ..) = state
  let line = case line.ask(line), system.is_leaving(kind) {
    Ok(#(asking, attempts)), False -> {
      process.spawn(fn() {
        let progress = delivery.deliver(checker, kind, to, attempts)
        process.send(self, Answered(to, progress))
      })
      asking
    }
    _, _ -> line
  }
  State(..state, lines: case line.is_finished(line) {
    True -> dict.delete(state.lines, to)
    False -> dict.insert(state.lines, to, line)
  })
}

// The next owner of a shard repeats its attempts. The other lines continue if a
// drain has been called off.
fn follow_shards(before: State) -> State {
  let shards = system.running_shards(before.kind)
  use state, to, line <- dict.fold(before.lines, State(..before, shards:))
  advance(state, to, {
    use <- bool.guard(shards == before.shards, line)
    use #(kind, key) <- line.keep_only(line)
    dict.has_key(shards, system.shard_of(kind, key))
  })
}

fn report_backlogs(state: State, now: Int) -> State {
  let backlogs = {
    use #(#(kind, key), line) <- list.filter_map(dict.to_list(state.lines))
    use #(length, age) <- result.map(line.backlog(line, now))
    #(kind, report.Backlog(key:, length:, age:))
  }
  let kinds = list.unique(list.map(backlogs, fn(it) { it.0 }))
  list.each(list.unique(list.append(kinds, state.reported)), fn(kind) {
    report.backlogs(kind, list.key_filter(backlogs, kind))
  })
  State(..state, reported: kinds)
}
