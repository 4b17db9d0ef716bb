//// The pure core: runs an entity's due timers and waiting commands, and says
//// what to commit and what may happen after that.
////
//// It treats every id as new. The store refuses a write with an id that it
//// knows, and the batch then runs again without that command. So no id is kept in
//// memory, and a new command needs one round trip.

import gleam/bit_array
import gleam/bool
import gleam/dict.{type Dict}
import gleam/int
import gleam/list
import gleam/option.{None}
import gleam/result
import gleam/string
import remora/codec.{type Codec}
import remora/durable/internal/failure.{type Failure}
import remora/durable/internal/protocol.{type Answer, type Command}
import remora/durable/internal/state.{type State}
import remora/durable/internal/store
import remora/durable/internal/system
import remora/durable/internal/timers.{type Timer, type Timers}
import remora/durable/internal/value.{type Encoded}

/// The application's code for one key. `handle` also gets the time.
pub type Rules(state, command, reply) {
  Rules(
    state: Codec(state),
    command: Codec(command),
    reply: Codec(reply),
    initial: fn() -> state,
    handle: fn(state, command, Int) -> #(reply, List(Change(state, command))),
  )
}

pub type Change(state, command) {
  Save(state)
  SetTimer(name: String, due: Int, command: command)
  CancelTimer(name: String)
  Delete
  AfterCommit(Effect)
}

pub type Effect {
  Run(fn() -> Nil)
  Stop
  Log(String)
  /// The user's rules have failed.
  Report(String)
}

/// What a row holds.
pub type Snapshot(state) {
  Snapshot(version: store.Version, state: State(state), timers: Timers)
}

pub type Batch(state) {
  Batch(
    state: State(state),
    state_column: store.Column(Encoded),
    timers: Timers,
    answers: Dict(BitArray, Answer),
    receipts: List(store.Receipt),
    reply_bytes: Int,
    /// The latest comes first.
    effects: List(Effect),
    /// So many of the effects are the application's.
    runs: Int,
  )
}

type Pass(state, command, reply) {
  Pass(
    rules: Rules(state, command, reply),
    now: Int,
    has_time: fn(Int) -> Bool,
    checks_each_step: Bool,
  )
}

const commands_max = 1000

pub fn load(
  version: store.Version,
  contents: store.Contents,
  codec: Codec(state),
) -> Result(Snapshot(state), Failure) {
  use state <- result.try(state.decode(contents.state, codec))
  use timers <- result.map(timers.decode(contents.timers))
  Snapshot(version:, state:, timers:)
}

/// Answers the first command, and further ones while there is room and time.
/// `has_time` gets the number of the application's effects so far.
pub fn run(
  rules: Rules(state, command, reply),
  from: Snapshot(state),
  commands: List(Command),
  now: Int,
  has_time: fn(Int) -> Bool,
) -> Batch(state) {
  let empty =
    Batch(
      state: from.state,
      state_column: store.Keep,
      timers: from.timers,
      answers: dict.new(),
      receipts: [],
      reply_bytes: 0,
      effects: [],
      runs: 0,
    )
  let run_all = fn(checks_each_step) {
    let pass = Pass(rules:, now:, has_time:, checks_each_step:)
    timers.due(from.timers, now)
    |> list.fold(empty, fn(batch, due) { fire(pass, batch, due.0, due.1) })
    |> answer_all(pass, _, list.take(commands, commands_max))
  }
  // Encoding a large state costs more than a step, so only the last state is
  // encoded. If that fails, a second pass finds the steps to blame.
  case seal(rules, empty, run_all(False)) {
    Ok(batch) -> batch
    Error(_) -> run_all(True)
  }
}

/// How many effects the next batch may have, after so many took this long. Their
/// cost is unknown until they have run, so the number at most doubles.
pub fn next_runs_max(runs: Int, took: Int, duration_max: Int) -> Int {
  int.clamp(runs * duration_max / int.max(took, 1), 1, 2 * runs)
}

/// A batch that changes nothing is written too, which shows that the row is still
/// the one in memory. After a restore, it may have timers that the entity lacks.
pub fn to_write(
  batch: Batch(state),
  from: Snapshot(state),
  claim: store.Claim,
) -> store.Write {
  let wake_at = timers.next(batch.timers)
  store.Write(
    key: claim.key,
    token: claim.token,
    version: from.version,
    state: batch.state_column,
    timers: case batch.timers == from.timers {
      True -> store.Keep
      False -> timers.encode(batch.timers)
    },
    wake_at:,
    is_empty: batch.state == state.Initial && wake_at == None,
    receipts: batch.receipts,
  )
}

fn fire(
  pass: Pass(state, command, reply),
  batch: Batch(state),
  name: String,
  timer: Timer,
) -> Batch(state) {
  // An earlier timer may have cancelled or replaced this one.
  use <- bool.guard(dict.get(batch.timers, name) != Ok(timer), batch)
  let without = Batch(..batch, timers: dict.delete(batch.timers, name))
  case step(pass, without, value.Encoded(timer.command, timer.labels)) {
    Ok(#(batch, _reply)) -> batch
    Error(failure) ->
      Batch(
        ..batch,
        timers: timers.postpone(batch.timers, name, timer, pass.now),
      )
      |> add(Report(
        "the timer "
        <> string.inspect(name)
        <> " failed, and will be tried again: "
        <> failure.detail,
      ))
  }
}

fn answer_all(
  pass: Pass(state, command, reply),
  batch: Batch(state),
  commands: List(Command),
) -> Batch(state) {
  case commands {
    [] -> batch
    [command, ..rest] -> {
      let batch = answer(pass, batch, command)
      case batch.reply_bytes < value.bytes_max && pass.has_time(batch.runs) {
        True -> answer_all(pass, batch, rest)
        False -> batch
      }
    }
  }
}

fn answer(
  pass: Pass(state, command, reply),
  batch: Batch(state),
  command: Command,
) -> Batch(state) {
  use <- bool.guard(dict.has_key(batch.answers, command.id), batch)
  let outcome = {
    let message = value.message(command.bytes)
    use #(batch, reply) <- result.try(step(pass, batch, message))
    use reply <- result.map(value.encode(value.Reply, pass.rules.reply, reply))
    record(batch, command, Ok(reply))
  }
  case outcome {
    Ok(batch) -> batch
    Error(failure) ->
      record(batch, command, Error(failure))
      |> add(Report("a command failed: " <> failure.detail))
  }
}

fn record(
  batch: Batch(state),
  command: Command,
  reply: Result(Encoded, Failure),
) -> Batch(state) {
  let receipt =
    store.Receipt(command.id, option.from_result(reply), command.retention)
  let answer = result.map(reply, fn(encoded) { encoded.bytes })
  let size = bit_array.byte_size(result.unwrap(answer, <<>>))
  Batch(
    ..batch,
    answers: dict.insert(batch.answers, command.id, answer),
    receipts: [receipt, ..batch.receipts],
    reply_bytes: batch.reply_bytes + size,
  )
}

fn step(
  pass: Pass(state, command, reply),
  before: Batch(state),
  encoded: Encoded,
) -> Result(#(Batch(state), reply), Failure) {
  let rules = pass.rules
  use command <- result.try(value.decode(value.Command, rules.command, encoded))
  use #(reply, changes) <- result.try(handle(pass, before.state, command))
  use after <- result.try({
    use batch, change <- list.try_fold(changes, before)
    apply(batch, change, rules.command)
  })
  use after <- result.map(case pass.checks_each_step {
    True -> seal(rules, before, after)
    False -> Ok(after)
  })
  #(after, reply)
}

fn handle(
  pass: Pass(state, command, reply),
  state: State(state),
  command: command,
) -> Result(#(reply, List(Change(state, command))), Failure) {
  system.rescue(fn() {
    let current = case state {
      state.Initial -> pass.rules.initial()
      state.Saved(value:, ..) -> value
    }
    pass.rules.handle(current, command, pass.now)
  })
  |> result.map_error(fn(why) {
    failure.lasting("panicked", "the handler panicked: " <> why)
  })
}

fn apply(
  batch: Batch(state),
  change: Change(state, command),
  commands: Codec(command),
) -> Result(Batch(state), Failure) {
  case change {
    Save(new) -> Ok(Batch(..batch, state: state.set(batch.state, new)))
    SetTimer(name:, due:, command:) -> {
      use encoded <- result.try(value.encode(value.Command, commands, command))
      use timers <- result.map(timers.set(batch.timers, name, due, encoded))
      Batch(..batch, timers:)
    }
    CancelTimer(name) ->
      Ok(Batch(..batch, timers: dict.delete(batch.timers, name)))
    Delete -> Ok(Batch(..batch, state: state.Initial, timers: dict.new()))
    AfterCommit(Run(_) as effect) ->
      Ok(add(Batch(..batch, runs: batch.runs + 1), effect))
    AfterCommit(effect) -> Ok(add(batch, effect))
  }
}

// Checks that the store can take what has changed, and encodes the state.
fn seal(
  rules: Rules(state, command, reply),
  before: Batch(state),
  after: Batch(state),
) -> Result(Batch(state), Failure) {
  use Nil <- result.try(timers.check_limits(after.timers))
  use <- bool.guard(after.state == before.state, Ok(after))
  use #(state, state_column) <- result.map(state.encode(
    after.state,
    rules.state,
  ))
  let sealed = Batch(..after, state:, state_column:)
  case state.dropped_fields(after.state, state) {
    [] -> sealed
    labels ->
      add(
        sealed,
        Log(
          "a changed record lost fields that this release does not know: "
          <> string.join(labels, ", "),
        ),
      )
  }
}

fn add(batch: Batch(state), effect: Effect) -> Batch(state) {
  Batch(..batch, effects: [effect, ..batch.effects])
}
