//// Runs the lines of one kind's senders on a host. It keeps an attempt until its
//// sender has committed the outcome, also while that entity is stopped.

import gleam/bool
import gleam/dict.{type Dict}
import gleam/erlang/node.{type Node}
import gleam/erlang/process.{type Name, type Pid, type Subject}
import gleam/int
import gleam/list
import gleam/option.{type Option, None}
import gleam/otp/actor
import gleam/result
import remora/durable/internal/census.{type Census}
import remora/durable/internal/delivery
import remora/durable/internal/line.{type Line, type Progress}
import remora/durable/internal/protocol.{type Address, type Attempt, Attempt}
import remora/durable/internal/report
import remora/durable/internal/steps
import remora/durable/internal/store
import remora/durable/internal/system
import remora/durable/internal/window.{type Window}

pub opaque type Message {
  Posted(to: Address, attempt: Attempt)
  Counted(key: String, summary: Option(census.Summary))
  Grown(key: String, queues: List(#(Address, Int)))
  Answered(to: Address, progress: List(Progress))
  Settled(sender: Address, ended: List(Progress), is_told: Bool)
  Tick
  Review
  Surveyed(owner: Node, blocked: List(Address))
}

type State {
  State(
    self: Subject(Message),
    kind: String,
    now: fn() -> Int,
    checker: delivery.Checker,
    lines: Dict(Address, Line),
    // The other lines only wait for their turn, and there may be very many.
    active: Dict(Address, Nil),
    // Each kind of receiver has its own, so one that hangs delays no other.
    asking: Dict(String, Window),
    telling: Window,
    is_reviewing: Bool,
    // Each of these nodes is being asked which keys are blocked.
    surveying: Dict(Node, Nil),
    // These receivers have had their turn while the host was leaving.
    held: List(Address),
    untold: Dict(Address, List(Progress)),
    // These senders are told as soon as the window allows, and the others at a tick.
    // Each has the weight of the sends that depend on it.
    due: Dict(Address, Int),
    census: Census,
    shards: Dict(Int, Pid),
    // The last report had backlogs of these kinds.
    reported: List(String),
  )
}

const tick_interval = 1000

const recounts_max = 100

// The requests that have just begun get so long to reach their handlers.
const survey_delay = 50

// Only a node that hangs takes so long, and its requests make way by their age.
const survey_timeout = 10_000

pub fn start(
  name: Name(Message),
  kind: String,
  now: fn() -> Int,
  checker: delivery.Checker,
) -> actor.StartResult(Nil) {
  actor.new_with_initialiser(5000, fn(named) {
    // Unlike the name, this subject gets nothing that a predecessor has left.
    let self = process.new_subject()
    process.send(self, Tick)
    steps.start_tracking(kind)
    actor.initialised(
      State(
        self:,
        kind:,
        now:,
        checker:,
        lines: dict.new(),
        active: dict.new(),
        asking: dict.new(),
        telling: window.new(),
        is_reviewing: False,
        surveying: dict.new(),
        held: [],
        untold: dict.new(),
        due: dict.new(),
        census: census.new(),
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

pub fn count(
  courier: Name(Message),
  key: String,
  summary: Option(census.Summary),
) -> Nil {
  process.send(process.named_subject(courier), Counted(key, summary))
}

/// These queues of a key have new weights, while their attempts are with the courier.
pub fn grow(
  courier: Name(Message),
  key: String,
  queues: List(#(Address, Int)),
) -> Nil {
  use <- bool.guard(list.is_empty(queues), Nil)
  process.send(process.named_subject(courier), Grown(key, queues))
}

fn handle(state: State, message: Message, now: Int) -> State {
  case message {
    Posted(to:, attempt:) ->
      advance(state, to, line.join(find(state, to), attempt, now), now)
    Counted(key:, summary:) ->
      State(..state, census: census.set(state.census, key, summary))
    Grown(key:, queues:) -> {
      use state, #(to, weight) <- list.fold(queues, state)
      let telling = window.weigh(state.telling, #(state.kind, key), weight)
      State(..state, telling:)
      |> advance(to, line.grow(find(state, to), weight), now)
    }
    Answered(to:, progress:) -> {
      let asked = find(state, to)
      let #(line, ended) = line.answered(asked, progress, now)
      let state =
        window.end(asking(state, to), to, now)
        |> begin_asking(state, to.0, _, now)
        |> advance(to, line, now)
      list.fold(ended, state, fn(state, one) { collect(state, one, asked, now) })
    }
    Settled(sender:, ended:, is_told:) -> {
      let state = begin_telling(state, window.end(state.telling, sender, now))
      let state = case dict.get(state.due, sender) {
        Ok(weight) -> tell(state, sender, weight, now)
        Error(Nil) -> state
      }
      use state, one <- list.fold(ended, state)
      let to = one.outcome.to
      line.settled(find(state, to), one.attempt, is_told, now)
      |> advance(state, to, _, now)
    }
    Tick -> {
      process.send_after(state.self, tick_interval, Tick)
      list.fold(state.held, State(..state, held: []), fn(state, to) {
        ask(state, to, now)
      })
      |> tell_all(now)
      |> follow_shards(now)
      |> report_backlogs(now)
      |> report_pending(now)
    }
    Review ->
      State(..state, is_reviewing: False)
      |> update_windows(window.review(_, now), now)
      |> survey
    Surveyed(owner:, blocked:) -> {
      let state = State(..state, surveying: dict.delete(state.surveying, owner))
      use <- bool.guard(list.is_empty(blocked), state)
      update_windows(state, window.block(_, blocked, now), now) |> survey
    }
  }
}

fn update_windows(
  state: State,
  update: fn(Window) -> #(Window, List(Address)),
  now: Int,
) -> State {
  let state = begin_telling(state, update(state.telling))
  use state, kind, window <- dict.fold(state.asking, state)
  begin_asking(state, kind, update(window), now)
}

// Each owner has one survey at a time, so one that hangs delays no other.
fn survey(state: State) -> State {
  let self = state.self
  let owners =
    [state.telling, ..dict.values(state.asking)]
    |> list.flat_map(window.in_the_way)
    |> steps.by_owner
  use state, owner, keys <- dict.fold(owners, state)
  use <- bool.guard(dict.has_key(state.surveying, owner), state)
  process.spawn(fn() {
    process.sleep(survey_delay)
    let blocked = steps.blocked(owner, keys, survey_timeout)
    process.send(self, Surveyed(owner, blocked))
  })
  State(..state, surveying: dict.insert(state.surveying, owner, Nil))
}

// The message queues behind the answers, so a busy courier takes none for silence.
fn review_later(state: State, window: Window) -> State {
  use <- bool.guard(state.is_reviewing || !window.has_waiting(window), state)
  process.send_after(state.self, window.review_interval, Review)
  State(..state, is_reviewing: True)
}

fn find(state: State, to: Address) -> Line {
  case dict.get(state.lines, to) {
    Ok(line) -> line
    Error(Nil) -> line.new()
  }
}

fn asking(state: State, to: Address) -> Window {
  case dict.get(state.asking, to.0) {
    Ok(window) -> window
    Error(Nil) -> window.new()
  }
}

fn advance(state: State, to: Address, line: Line, now: Int) -> State {
  let state = put(state, to, line)
  case line.next_sender(line) {
    Ok(sender) -> {
      let #(window, begun) = window.join(asking(state, to), to, sender, now)
      let window = window.weigh(window, to, line.weight(line))
      begin_asking(state, to.0, #(window, begun), now)
    }
    Error(Nil) -> state
  }
}

fn put(state: State, to: Address, line: Line) -> State {
  let lines = case line.is_finished(line) {
    True -> dict.delete(state.lines, to)
    False -> dict.insert(state.lines, to, line)
  }
  let active = case line.is_active(line) {
    True -> dict.insert(state.active, to, Nil)
    False -> dict.delete(state.active, to)
  }
  State(..state, lines:, active:)
}

fn begin_asking(
  state: State,
  kind: String,
  admitted: #(Window, List(Address)),
  now: Int,
) -> State {
  let #(window, receivers) = admitted
  let state = State(..state, asking: dict.insert(state.asking, kind, window))
  use state, to <- list.fold(receivers, review_later(state, window))
  ask(state, to, now)
}

// A host that leaves asks no more, because the outcomes would hold up its stop.
fn ask(state: State, to: Address, now: Int) -> State {
  let State(self:, kind:, checker:, ..) = state
  case system.is_leaving(kind), line.ask(find(state, to), now) {
    True, _ -> State(..state, held: [to, ..state.held])
    False, Ok(#(line, attempts)) -> {
      // The sender's backlog may have changed while its attempt has waited.
      let attempts = {
        use attempt <- list.map(attempts)
        let margin = census.margin(state.census, attempt.from.1, to)
        Attempt(..attempt, margin:)
      }
      process.spawn(fn() {
        let progress = delivery.deliver(checker, kind, to, attempts)
        process.send(self, Answered(to, progress))
      })
      put(state, to, line)
    }
    // Its senders have moved away. The message lets the next line have the turn.
    False, Error(Nil) -> {
      process.send(self, Answered(to, []))
      state
    }
  }
}

// Each commit of a key writes all its sends, so a key with many receivers gets their
// outcomes together. There is no hurry while other requests of the key wait for their
// turns, unless further sends depend on this outcome.
fn collect(state: State, progress: Progress, asked: Line, now: Int) -> State {
  let sender = progress.attempt.from
  let earlier = result.unwrap(dict.get(state.untold, sender), [])
  let untold = dict.insert(state.untold, sender, [progress, ..earlier])
  let state = State(..state, untold:)
  let is_behind =
    window.has_waiting_from(asking(state, progress.outcome.to), sender)
  case is_behind && !line.has_more_than(asked, progress.attempt) {
    True -> state
    False -> tell(state, sender, line.weight(asked), now)
  }
}

fn tell_all(state: State, now: Int) -> State {
  use state, sender, _ <- dict.fold(state.untold, state)
  tell(state, sender, 1, now)
}

fn tell(state: State, sender: Address, weight: Int, now: Int) -> State {
  let weight = int.max(weight, result.unwrap(dict.get(state.due, sender), 0))
  let #(telling, begun) = window.join(state.telling, sender, sender, now)
  State(..state, due: dict.insert(state.due, sender, weight))
  |> begin_telling(#(window.weigh(telling, sender, weight), begun))
}

fn begin_telling(state: State, admitted: #(Window, List(Address))) -> State {
  let self = state.self
  let #(telling, senders) = admitted
  let state = review_later(State(..state, telling:), telling)
  use state, sender <- list.fold(senders, state)
  let ended = list.reverse(result.unwrap(dict.get(state.untold, sender), []))
  process.spawn(fn() {
    process.send(self, Settled(sender, ended, delivery.settle(sender, ended)))
  })
  let untold = dict.delete(state.untold, sender)
  State(..state, untold:, due: dict.delete(state.due, sender))
}

// The next owner of a shard repeats its attempts, and counts its sends.
fn follow_shards(before: State, now: Int) -> State {
  let shards = system.running_shards(before.kind)
  use <- bool.guard(shards == before.shards, before)
  let state = State(..before, shards:)
  let census = census.keep_only(state.census, is_own(state, _))
  use state, to, line <- dict.fold(state.lines, State(..state, census:))
  line.keep_only(line, fn(sender) { is_own(state, sender.1) })
  |> advance(state, to, _, now)
}

fn is_own(state: State, key: String) -> Bool {
  // Without shards, the kind may not be running, and then has no shard for a key.
  dict.size(state.shards) > 0
  && dict.has_key(state.shards, system.shard_of(state.kind, key))
}

fn report_backlogs(state: State, now: Int) -> State {
  let backlogs = {
    use #(kind, key) as to <- list.filter_map(dict.keys(state.active))
    use #(length, age) <- result.map(line.backlog(find(state, to), now))
    #(kind, report.Backlog(key:, length:, age:))
  }
  let kinds = list.unique(list.map(backlogs, fn(it) { it.0 }))
  list.each(list.unique(list.append(kinds, state.reported)), fn(kind) {
    report.backlogs(kind, list.key_filter(backlogs, kind))
  })
  State(..state, reported: kinds)
}

fn report_pending(state: State, now: Int) -> State {
  let #(kind, time) = #(state.kind, state.now())
  let #(count, oldest) = census.totals(state.census)
  option.map(oldest, fn(made_at) { now - { system.now() - made_at } })
  |> report.pending_sends(kind, count, _)
  let #(census, keys) = census.doubtful(state.census, time, recounts_max)
  use state, key <- list.fold(keys, State(..state, census:))
  case is_own(state, key) {
    True -> {
      process.spawn(fn() { protocol.wake(#(kind, key), store.redelivery) })
      state
    }
    False -> State(..state, census: census.set(state.census, key, None))
  }
}
