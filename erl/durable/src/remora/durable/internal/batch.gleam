//// The pure core: runs an entity's due timers and waiting commands, and says
//// what to commit and what may happen after that.
////
//// It treats every id as new. The store refuses a write with an id that it
//// knows, and the batch then runs again without that command. So no id is kept in
//// memory, and a new command needs one round trip. The same goes for a send whose
//// ticket is spent. Of commands that share an id but not a digest, a batch takes only
//// the first, so the others meet whatever it has stored.
////
//// A step whose sends exceed a limit changes nothing. It waits if the queues in its
//// way are moving, and fails otherwise.

import gleam/bit_array
import gleam/bool
import gleam/dict.{type Dict}
import gleam/int
import gleam/list
import gleam/option.{type Option, None, Some}
import gleam/result
import gleam/string
import remora/codec.{type Codec}
import remora/durable/internal/digest.{type Digest}
import remora/durable/internal/failure.{type Failure, Failure}
import remora/durable/internal/outbox.{type Outbox}
import remora/durable/internal/protocol.{
  type Address, type Answer, type Attempt, type Command, type Send, type Task,
  type Wait, Attempt,
}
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
    new_id: fn() -> BitArray,
    initial: fn() -> state,
    handle: fn(state, command, Int) -> #(reply, List(Change(state, command))),
  )
}

pub type Change(state, command) {
  Save(state)
  SetTimer(name: String, due: Int, command: command)
  CancelTimer(name: String)
  Delete
  Send(to: Address, command: Result(Encoded, Failure))
  AfterCommit(Effect)
}

pub type Effect {
  Run(fn() -> Nil)
  Stop
  Deliver(to: Address, sends: List(Send), after: Option(BitArray))
  Log(String)
  /// The user's rules have failed.
  Report(String)
  /// An attempt has failed because its receiver's store has.
  ReportStore(String)
}

/// What a row holds.
pub type Snapshot(state) {
  Snapshot(
    version: store.Version,
    state: State(state),
    timers: Timers,
    outbox: Outbox,
    /// The steps of sends have added these receivers. This is not stored.
    answering: Dict(Address, Nil),
  )
}

pub type Batch(state) {
  Batch(
    state: State(state),
    state_column: store.Column(Encoded),
    timers: Timers,
    outbox: Outbox,
    answering: Dict(Address, Nil),
    /// The part of the outbox that does not move.
    failing: Outbox,
    /// These commands and timers wait for room in the outbox.
    waits: Dict(BitArray, Wait),
    waiting_timers: Timers,
    /// It takes no further sends.
    is_crowded: Bool,
    tickets: store.Tickets,
    answers: Dict(BitArray, Answer),
    /// Only the answered commands that have a digest are here.
    digests: Dict(BitArray, Digest),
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
    has_sends: Bool,
  )
}

type Refusal {
  Failed(Failure)
  NoRoom(outbox.Full)
}

type Cause {
  CallOrTimer
  Query
  Sent(attempt: Attempt, send: Send)
}

const commands_max = 1000

pub fn load(
  version: store.Version,
  contents: store.Contents,
  codec: Codec(state),
) -> Result(Snapshot(state), Failure) {
  use state <- result.try(state.decode(contents.state, codec))
  use timers <- result.try(timers.decode(contents.timers))
  use outbox <- result.map(outbox.decode(contents.sends))
  Snapshot(version:, state:, timers:, outbox:, answering: dict.new())
}

pub fn to_snapshot(
  batch: Batch(state),
  version: store.Version,
) -> Snapshot(state) {
  let Batch(state:, timers:, outbox:, answering:, ..) = batch
  Snapshot(version:, state:, timers:, outbox:, answering:)
}

/// Answers the first task, and further ones while there is room and time.
/// `has_time` gets the number of the application's effects so far.
pub fn run(
  rules: Rules(state, command, reply),
  from: Snapshot(state),
  tasks: List(Task),
  now: Int,
  has_time: fn(Int) -> Bool,
) -> Batch(state) {
  let empty =
    Batch(
      state: from.state,
      state_column: store.Keep,
      timers: from.timers,
      outbox: from.outbox,
      answering: from.answering,
      failing: outbox.new(),
      waits: dict.new(),
      waiting_timers: dict.new(),
      is_crowded: False,
      tickets: store.Tickets([], [], []),
      answers: dict.new(),
      digests: dict.new(),
      receipts: [],
      reply_bytes: 0,
      effects: [],
      runs: 0,
    )
  // This comes first, because it makes room for new sends.
  let empty =
    list.fold(tasks, empty, fn(batch, task) { settle(batch, task, now) })
  let answering =
    dict.filter(empty.answering, fn(to, _) {
      outbox.is_busy_with(empty.outbox, to, now)
    })
  let empty = Batch(..empty, answering:, failing: outbox.failing(empty.outbox))
  let tasks = list.filter(tasks, fn(task) { answer_id(task) != None })
  let has_sends = from.version.has_sends
  let run_all = fn(checks_each_step) {
    let pass = Pass(rules:, now:, has_time:, checks_each_step:, has_sends:)
    timers.due(from.timers, now)
    |> list.fold(empty, fn(batch, due) { fire(pass, batch, due.0, due.1) })
    |> answer_all(pass, _, tasks)
  }
  // Encoding a large state costs more than a step, so only the last state is
  // encoded. If that fails, a second pass finds the steps to blame.
  case seal(rules, empty, run_all(False)) {
    Ok(batch) -> batch
    Error(_) -> run_all(True)
  }
  |> dispatch(now)
}

/// It fails for a task that the batch has left for the next one.
pub fn answer_to(batch: Batch(state), task: Task) -> Result(Answer, Nil) {
  use <- bool.guard(is_id_taken(batch, task), Error(Nil))
  case answer_id(task) {
    Some(id) -> dict.get(batch.answers, id)
    None -> Ok(Ok(<<>>))
  }
}

fn is_id_taken(batch: Batch(state), task: Task) -> Bool {
  case task {
    protocol.Handle(command) | protocol.Resume(command:, ..) ->
      dict.has_key(batch.answers, command.id)
      && result.unwrap(dict.get(batch.digests, command.id), digest.unknown)
      != command.digest
    _ -> False
  }
}

/// Whether the task has waited, and the outbox has no more room than it had then.
pub fn must_wait(batch: Batch(state), task: Task) -> Bool {
  case task {
    protocol.Resume(wait:, ..) ->
      moving_weight(batch, wait.receiver) >= wait.weight
    _ -> False
  }
}

fn moving_weight(batch: Batch(state), receiver: Option(Address)) -> Int {
  outbox.weight_to(batch.outbox, receiver)
  - outbox.weight_to(batch.failing, receiver)
}

fn answer_id(task: Task) -> Option(BitArray) {
  case task {
    protocol.Handle(command) | protocol.Resume(command:, ..) -> Some(command.id)
    protocol.Deliver(Attempt(sends: [first, ..], ..)) -> Some(first.id)
    _ -> None
  }
}

/// What is left of a task after the store has found these tickets spent.
pub fn without_spent(task: Task, ids: List(BitArray)) -> Task {
  case task {
    protocol.Deliver(attempt) -> {
      let sends =
        list.filter(attempt.sends, fn(send) { !list.contains(ids, send.id) })
      protocol.Deliver(Attempt(..attempt, sends:))
    }
    _ -> task
  }
}

/// Such a batch needs no write, but only a check that its version is current.
pub fn only_reads(
  batch: Batch(state),
  from: Snapshot(state),
  tasks: List(Task),
  now: Int,
) -> Bool {
  let changes_nothing = fn(task) {
    case task {
      protocol.Handle(command) -> command.is_query
      protocol.Deliver(..) ->
        from.version.has_sends && batch.tickets.received == []
      _ -> False
    }
  }
  list.all(tasks, changes_nothing)
  && timers.due(from.timers, now) == []
  && batch.outbox == from.outbox
}

/// How many effects the next batch may have, after so many took this long. Their
/// cost is unknown until they have run, so the number at most doubles.
pub fn next_runs_max(runs: Int, took: Int, duration_max: Int) -> Int {
  int.clamp(runs * duration_max / int.max(took, 1), 1, 2 * runs)
}

/// A timer that waits for room needs no call, because each outcome brings one.
pub fn next_timer(batch: Batch(state)) -> Option(Int) {
  timers.next({
    use name, timer <- dict.filter(batch.timers)
    dict.get(batch.waiting_timers, name) != Ok(timer)
  })
}

fn next_work(batch: Batch(state), now: Int) -> Option(Int) {
  timers.earlier(next_timer(batch), outbox.next(batch.outbox, now))
}

/// Describes the row after the commit, if it has attempts in flight.
pub fn waiting(
  batch: Batch(state),
  from: Snapshot(state),
  now: Int,
) -> Option(store.Waiting) {
  use pause <- option.map(outbox.pause(batch.outbox, now))
  let latest = option.unwrap(next_work(batch, now), now)
  store.Waiting(store.next(from.version), since: now, pause:, latest:)
}

/// A batch that changes nothing is written too, which shows that the row is still
/// the one in memory. After a restore, it may have timers that the entity lacks.
pub fn to_write(
  batch: Batch(state),
  from: Snapshot(state),
  claim: store.Claim,
  now: Int,
) -> store.Write {
  let wake_at = case waiting(batch, from, now) {
    Some(waiting) -> Some(store.wake_at(waiting))
    None -> next_work(batch, now)
  }
  store.Write(
    key: claim.key,
    token: claim.token,
    version: from.version,
    state: batch.state_column,
    timers: case batch.timers == from.timers {
      True -> store.Keep
      False -> timers.encode(batch.timers)
    },
    sends: case batch.outbox == from.outbox {
      True -> store.Keep
      False -> outbox.encode(batch.outbox)
    },
    tickets: batch.tickets,
    first_timer: next_timer(batch),
    wake_at:,
    is_empty: batch.state == state.Initial && wake_at == None,
    receipts: batch.receipts,
  )
}

fn settle(batch: Batch(state), task: Task, now: Int) -> Batch(state) {
  case task {
    protocol.Settle(outcome) -> {
      let #(outbox, failed) = outbox.settle(batch.outbox, outcome, now)
      let settled = list.append(outcome.spent, batch.tickets.settled)
      let tickets = store.Tickets(..batch.tickets, settled:)
      option.values([option.map(failed, report(outcome.to, _))])
      |> list.fold(Batch(..batch, outbox:, tickets:), add)
    }
    protocol.TakeOver ->
      Batch(..batch, outbox: outbox.take_over(batch.outbox, now))
    _ -> batch
  }
}

fn report(to: Address, failed: outbox.Queue) -> Effect {
  let text = outbox.describe_problem(to, failed)
  case failure.blames_store(failed.problem) {
    True -> ReportStore(text)
    False -> Report(text)
  }
}

fn dispatch(batch: Batch(state), now: Int) -> Batch(state) {
  let #(outbox, attempts) = outbox.dispatch(batch.outbox, now)
  use batch, #(to, sends, after) <- list.fold(attempts, Batch(..batch, outbox:))
  add(batch, Deliver(to:, sends:, after:))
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
  case
    step(pass, without, value.Encoded(timer.command, timer.labels), CallOrTimer)
  {
    Ok(#(batch, _reply)) -> batch
    Error(NoRoom(_)) ->
      Batch(
        ..batch,
        waiting_timers: dict.insert(batch.waiting_timers, name, timer),
      )
    Error(Failed(failure)) ->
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
  tasks: List(Task),
) -> Batch(state) {
  case tasks {
    [] -> batch
    [task, ..rest] -> {
      let is_skipped = must_wait(batch, task) || is_id_taken(batch, task)
      let batch = case task, answer_to(batch, task) {
        _, _ if is_skipped -> batch
        protocol.Handle(command), Error(Nil)
        | protocol.Resume(command:, ..), Error(Nil)
        -> answer(pass, batch, command)
        protocol.Deliver(attempt), Error(Nil) ->
          receive(pass, batch, attempt, attempt.sends)
          |> require_order(task, attempt.after)
        _, _ -> batch
      }
      case is_skipped || takes_more(pass, batch) {
        True -> answer_all(pass, batch, rest)
        False -> batch
      }
    }
  }
}

fn takes_more(pass: Pass(state, command, reply), batch: Batch(state)) -> Bool {
  dict.size(batch.answers) < commands_max
  && batch.reply_bytes < value.bytes_max
  && pass.has_time(batch.runs)
}

// The sender reports a failure, and repeats what is left. Attempts can overlap.
fn receive(
  pass: Pass(state, command, reply),
  batch: Batch(state),
  attempt: Attempt,
  sends: List(Send),
) -> Batch(state) {
  case sends {
    [] -> batch
    [send, ..rest] -> {
      let batch = receive_one(pass, batch, attempt, send)
      case dict.get(batch.answers, send.id), pass.has_time(batch.runs) {
        Ok(Ok(_)), True -> receive(pass, batch, attempt, rest)
        _, _ -> batch
      }
    }
  }
}

// The store refuses the write if the send before the attempt is pending again.
fn require_order(
  batch: Batch(state),
  task: Task,
  after: Option(BitArray),
) -> Batch(state) {
  case after, answer_to(batch, task) {
    Some(id), Ok(Ok(_)) if batch.tickets.received != [] -> {
      let settled = [id, ..batch.tickets.settled]
      Batch(..batch, tickets: store.Tickets(..batch.tickets, settled:))
    }
    _, _ -> batch
  }
}

fn receive_one(
  pass: Pass(state, command, reply),
  batch: Batch(state),
  attempt: Attempt,
  send: Send,
) -> Batch(state) {
  use <- bool.guard(dict.has_key(batch.answers, send.id), batch)
  let conclude = fn(batch: Batch(state), answer) {
    Batch(..batch, answers: dict.insert(batch.answers, send.id, answer))
  }
  let outcome = {
    use <- bool.guard(batch.is_crowded, Error(Failed(failure.overloaded())))
    use Nil <- or_fail(require_sends(pass))
    let command = value.Encoded(send.command, send.labels)
    step(pass, batch, command, Sent(attempt, send))
  }
  case outcome {
    Error(Failed(failure)) -> conclude(batch, Error(failure))
    Error(NoRoom(full)) ->
      conclude(batch, Error(Failure(..full.limit, is_retryable: True)))
    Ok(#(after, _)) ->
      case is_crowding(batch, after) {
        True ->
          conclude(
            Batch(..batch, is_crowded: True),
            Error(failure.overloaded()),
          )
        False -> {
          let received = [send.id, ..after.tickets.received]
          Batch(..after, tickets: store.Tickets(..after.tickets, received:))
          |> conclude(Ok(<<>>))
        }
      }
  }
}

// Each commit writes all pending sends. So a key that answers takes sends only as
// fast as its answers leave, and the backlog stays with the senders.
fn is_crowding(before: Batch(state), after: Batch(state)) -> Bool {
  let receivers = dict.size(before.answering)
  receivers >= outbox.active_max && dict.size(after.answering) > receivers
}

fn require_sends(pass: Pass(state, command, reply)) -> Result(Nil, Failure) {
  use <- bool.guard(pass.has_sends, Ok(Nil))
  Error(failure.lasting(
    "store_refused",
    "to send, the database role needs SELECT, INSERT, UPDATE and DELETE on remora_durable_tickets",
  ))
}

fn answer(
  pass: Pass(state, command, reply),
  batch: Batch(state),
  command: Command,
) -> Batch(state) {
  let cause = case command.is_query {
    True -> Query
    False -> CallOrTimer
  }
  let outcome = {
    let message = value.message(command.bytes)
    use #(batch, reply) <- result.try(step(pass, batch, message, cause))
    use reply <- or_fail(value.encode(value.Reply, pass.rules.reply, reply))
    Ok(record(batch, command, Ok(reply)))
  }
  case outcome {
    Ok(batch) -> batch
    // Its id is looked up all the same, so a repeated call does not wait.
    Error(NoRoom(outbox.Full(receiver:, limit:))) -> {
      let wait = protocol.Wait(receiver, moving_weight(batch, receiver), limit)
      Batch(..batch, waits: dict.insert(batch.waits, command.id, wait))
      |> record(command, Error(limit))
    }
    Error(Failed(failure)) ->
      record(batch, command, Error(failure))
      |> add(Report("a command failed: " <> failure.detail))
  }
}

fn record(
  batch: Batch(state),
  command: Command,
  reply: Result(Encoded, Failure),
) -> Batch(state) {
  let stored = {
    use value.Encoded(bytes:, labels:) <- option.map(option.from_result(reply))
    value.Encoded(bytes:, labels: digest.attach(labels, command.digest))
  }
  let receipt = store.Receipt(command.id, stored, command.retention)
  let answer = result.map(reply, fn(encoded) { encoded.bytes })
  let size = bit_array.byte_size(result.unwrap(answer, <<>>))
  Batch(
    ..batch,
    answers: dict.insert(batch.answers, command.id, answer),
    digests: case command.digest == digest.unknown {
      True -> batch.digests
      False -> dict.insert(batch.digests, command.id, command.digest)
    },
    receipts: case command.is_query {
      True -> batch.receipts
      False -> [receipt, ..batch.receipts]
    },
    reply_bytes: batch.reply_bytes + size,
  )
}

fn step(
  pass: Pass(state, command, reply),
  before: Batch(state),
  encoded: Encoded,
  cause: Cause,
) -> Result(#(Batch(state), reply), Refusal) {
  let rules = pass.rules
  use command <- or_fail(value.decode(value.Command, rules.command, encoded))
  use #(reply, changes) <- or_fail(handle(pass, before.state, command))
  use <- bool.guard(cause == Query && changes != [], Error(not_read_only()))
  let cause = case cause {
    Sent(attempt:, send:) ->
      Some(outbox.Cause(attempt, send, count_sends(changes) == 1))
    CallOrTimer | Query -> None
  }
  let apply_all = fn(batch) {
    use batch, change <- list.try_fold(changes, batch)
    apply(pass, batch, change, cause)
  }
  use after <- result.try(case apply_all(before) {
    // Waiting helps only if the step fits once the moving queues are empty.
    Error(NoRoom(_) as refusal) ->
      case apply_all(Batch(..before, outbox: before.failing)) {
        Ok(_) -> Error(refusal)
        Error(NoRoom(full)) -> Error(Failed(full.limit))
        Error(other) -> Error(other)
      }
    other -> other
  })
  use after <- or_fail(case pass.checks_each_step {
    True -> seal(rules, before, after)
    False -> Ok(after)
  })
  Ok(#(after, reply))
}

fn not_read_only() -> Refusal {
  Failed(failure.lasting("not_read_only", "a query's step may only reply"))
}

fn count_sends(changes: List(Change(state, command))) -> Int {
  use count, change <- list.fold(changes, 0)
  case change {
    Send(..) -> count + 1
    _ -> count
  }
}

fn or_fail(
  result: Result(a, Failure),
  next: fn(a) -> Result(b, Refusal),
) -> Result(b, Refusal) {
  result.try(result.map_error(result, Failed), next)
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
  pass: Pass(state, command, reply),
  batch: Batch(state),
  change: Change(state, command),
  cause: Option(outbox.Cause),
) -> Result(Batch(state), Refusal) {
  let commands = pass.rules.command
  case change {
    Save(new) ->
      Ok(Batch(..batch, state: state.set(batch.state, new, pass.rules.state)))
    SetTimer(name:, due:, command:) -> {
      use encoded <- or_fail(value.encode(value.Command, commands, command))
      use timers <- or_fail(timers.set(batch.timers, name, due, encoded))
      Ok(Batch(..batch, timers:))
    }
    CancelTimer(name) ->
      Ok(Batch(..batch, timers: dict.delete(batch.timers, name)))
    Delete -> Ok(Batch(..batch, state: state.Initial, timers: dict.new()))
    Send(to:, command:) -> {
      use Nil <- or_fail(require_sends(pass))
      use value.Encoded(bytes:, labels:) <- or_fail(command)
      let send = protocol.Send(pass.rules.new_id(), bytes, labels)
      let add_to = fn(pending) {
        outbox.add(pending, to, send, cause, pass.now)
        |> result.map_error(NoRoom)
      }
      use outbox <- result.try(add_to(batch.outbox))
      use failing <- result.map(case dict.has_key(batch.failing.queues, to) {
        True -> add_to(batch.failing)
        False -> Ok(batch.failing)
      })
      let issued = [send.id, ..batch.tickets.issued]
      let tickets = store.Tickets(..batch.tickets, issued:)
      let answering = case cause, dict.has_key(batch.outbox.queues, to) {
        Some(_), False -> dict.insert(batch.answering, to, Nil)
        _, _ -> batch.answering
      }
      Batch(..batch, outbox:, answering:, failing:, tickets:)
    }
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
          "a replaced or removed record lost fields that this release does not know: "
          <> string.join(labels, ", "),
        ),
      )
  }
}

fn add(batch: Batch(state), effect: Effect) -> Batch(state) {
  Batch(..batch, effects: [effect, ..batch.effects])
}
