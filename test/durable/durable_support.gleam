//// An entity whose commands spell out their steps, and what its tests share.

import gleam/erlang/process.{type Subject}
import gleam/int
import gleam/list
import gleam/otp/supervision.{type ChildSpecification}
import gleam/string
import remora
import remora/codec.{type Codec}
import remora/durable.{type CallError, type Kind, type Step, type Store}
import remora/durable/internal/memory
import remora/durable/internal/postgres.{type Query}
import remora/entity
import remora/testing
import tests

pub const patience = 60_000

/// The state and the reply are one text.
pub type Action {
  Append(String)
  After(name: String, delay: Int, actions: List(Action))
  Cancel(name: String)
  Send(key: String, actions: List(Action))
  /// The receiver is of the second kind of `running_both`.
  SendAway(key: String, actions: List(Action))
  /// The handler waits until this process has exited.
  Wait(process.Pid)
  WaitAfterCommit(process.Pid)
  Tell(Subject(String))
  Require(state: String)
  Sleep(Int)
  SleepAfterCommit(Int)
  PanicAfterCommit
  Die
  /// It also kills this process, which keeps a caller from retrying.
  DieAfterCommit(with: process.Pid)
  Stop
  Delete
}

pub fn kind() -> Kind(String, List(Action), String) {
  kind_with(codec.string)
}

pub fn kind_with(state: Codec(String)) -> Kind(String, List(Action), String) {
  durable.new("notes", state, codec.list(codec.unchecked()), codec.string)
}

pub fn away() -> Kind(String, List(Action), String) {
  durable.new("away", codec.string, codec.list(codec.unchecked()), codec.string)
}

pub fn child(
  kind: Kind(String, List(Action), String),
  store: Store,
) -> ChildSpecification(Nil) {
  durable.supervised(kind, store, fn(_) { "" }, handle)
}

fn handle(
  old: String,
  actions: List(Action),
  context: durable.Context,
) -> Step(String, List(Action), String) {
  let new = case actions {
    [Append(text), ..] -> old <> text
    _ -> old
  }
  use step, action <- list.fold(actions, durable.reply(new))
  case action {
    Append(_) -> durable.save(step, new)
    After(name, delay, actions) ->
      durable.set_timer(step, name, context.now + delay, actions)
    Cancel(name) -> durable.cancel_timer(step, name)
    Send(key, actions) -> durable.send(step, kind(), key, actions)
    SendAway(key, actions) -> durable.send(step, away(), key, actions)
    Wait(pid) -> {
      await_exit(pid)
      step
    }
    WaitAfterCommit(pid) -> durable.after_commit(step, fn() { await_exit(pid) })
    Tell(inbox) -> durable.after_commit(step, fn() { process.send(inbox, new) })
    Require(state) if state == old -> step
    Require(_) -> panic as "another state"
    Sleep(milliseconds) -> {
      process.sleep(milliseconds)
      step
    }
    SleepAfterCommit(milliseconds) ->
      durable.after_commit(step, fn() { process.sleep(milliseconds) })
    PanicAfterCommit -> durable.after_commit(step, fn() { panic })
    Die -> {
      process.kill(process.self())
      step
    }
    DieAfterCommit(other) ->
      durable.after_commit(step, fn() {
        list.each([other, process.self()], process.kill)
      })
    Stop -> durable.stop(step)
    Delete -> durable.delete(step)
  }
}

fn await_exit(pid: process.Pid) -> Nil {
  process.new_selector()
  |> process.select_specific_monitor(process.monitor(pid), fn(_) { Nil })
  |> process.selector_receive_forever
}

pub fn with_children(
  children: List(ChildSpecification(Nil)),
  run: fn() -> a,
) -> a {
  remora.new()
  |> remora.with_cluster_size(1)
  |> testing.with_standalone(children, run)
}

pub fn running(store: Store, run: fn() -> a) -> a {
  with_children([child(kind(), store)], run)
}

pub fn running_both(store: Store, second: Store, run: fn() -> a) -> a {
  with_children([child(away(), second), child(kind(), store)], run)
}

pub fn read(key: String, actions: List(Action)) -> Result(String, CallError) {
  durable.query(kind(), key, patience, actions)
}

pub fn call(key: String, actions: List(Action)) -> Result(String, CallError) {
  durable.call(kind(), key, patience, actions)
}

pub fn once(
  key: String,
  id: String,
  actions: List(Action),
) -> Result(String, CallError) {
  durable.call_with_id(kind(), key, id, patience, actions)
}

pub fn entities() -> entity.Entities(Nil) {
  entity.new("notes", codec.nil())
}

pub fn running_entities() -> Int {
  let assert Ok(status) = entity.status(entities())
  status.local_entities
}

/// The messages that have arrived so far.
pub fn received(subject: Subject(a)) -> List(a) {
  case process.receive(subject, 0) {
    Ok(message) -> [message, ..received(subject)]
    Error(Nil) -> []
  }
}

pub fn await(condition: fn() -> Bool) -> Nil {
  assert tests.eventually(patience, condition) == Ok(Nil)
}

/// The key then has no timers or pending sends either.
pub fn await_state(key: String, state: String) -> Nil {
  await(fn() { read(key, []) == Ok(state) })
  await(fn() {
    durable.inspect("notes", key) == Ok("state: " <> string.inspect(state))
  })
}

pub fn shows(key: String, text: String) -> Bool {
  let assert Ok(shown) = durable.inspect("notes", key)
  string.contains(shown, text)
}

/// The id, as an operator finds it.
pub fn first_send(key: String) -> String {
  let assert Ok(shown) = durable.inspect("notes", key)
  let assert Ok(#(_, rest)) = string.split_once(shown, "; send ")
  let assert Ok(#(id, _)) = string.split_once(rest, " ")
  id
}

pub fn execute(query: Query, sql: String) -> Nil {
  assert query(sql, []) == Ok([])
}

/// An aggregate over the rows whose keys begin so.
pub fn measure(query: Query, what: String, prefix: String) -> Int {
  let rows = " FROM remora_durable_entities WHERE key LIKE $1::text::bytea"
  let assert Ok([text]) =
    query("SELECT " <> what <> "::text" <> rows, [prefix <> "%"])
  let assert Ok(number) = int.parse(text)
  number
}

/// Queries of a loaded key write and lock no row, and see what another owner has
/// committed. They leave the state "new".
pub fn check_queries(query: Query, key: String) -> Nil {
  let rows =
    "SELECT concat_ws(' ', ctid, xmin, xmax) FROM remora_durable_entities
     UNION ALL SELECT count(*)::text FROM remora_durable_replies"
  let assert Ok(before) = query(rows, [])
  in_parallel(100, fn(_) {
    let assert Ok(_) = read(key, [])
  })
  assert query(rows, []) == Ok(before)
  execute(
    query,
    "UPDATE remora_durable_entities
     SET claim = DEFAULT, state = '\\x836d000000036e6577'",
  )
  assert read(key, []) == Ok("new")
}

/// Keeps a transaction open, which has run these statements of PL/pgSQL.
@external(erlang, "durable_probe", "holding")
pub fn holding(statements: String, run: fn() -> a) -> a

pub fn in_background(run: fn() -> a) -> Subject(a) {
  let result = process.new_subject()
  process.spawn(fn() { process.send(result, run()) })
  result
}

/// Runs the function on the numbers from 1, each in a process of its own.
pub fn in_parallel(count: Int, run: fn(Int) -> a) -> List(a) {
  list.map(numbers(1, count), fn(number) { in_background(fn() { run(number) }) })
  |> list.map(process.receive_forever)
}

/// A sale: 100 buyers place the orders. Each order sends to the item, which does
/// `first` and then answers it.
pub fn place_orders(
  item: String,
  orders: Int,
  first: List(Action),
  answer: List(Action),
) -> List(Nil) {
  use buyer <- in_parallel(100)
  use round <- list.each(numbers(1, orders / 100))
  let order = item <> " " <> int.to_string(100 * round + buyer)
  assert call(order, [Send(item, list.append(first, [Send(order, answer)]))])
    == Ok("")
}

/// Each of these lists sends the actions to so many receivers of its own.
pub fn post(lists: List(Int), receivers: Int, actions: List(Action)) -> Nil {
  use number <- list.each(lists)
  let sends = {
    use receiver <- list.map(numbers(1, receivers))
    Send(int.to_string(1000 * number + receiver), actions)
  }
  assert call(list_key(number), sends) == Ok("")
}

pub fn await_posted(lists: List(Int)) -> Nil {
  use number <- list.each(lists)
  await(fn() { !shows(list_key(number), "; send ") })
}

fn list_key(number: Int) -> String {
  "list " <> int.to_string(number)
}

pub type Figure {
  Restarts
  FailedStarts
  StoreFailures
  ExpiredCalls
  Queue
}

/// What `remora entities` shows for a key.
@external(erlang, "durable_probe", "trouble")
pub fn trouble(key: String, figure: Figure) -> Int

/// Their number on this host, and the age of the oldest.
@external(erlang, "durable_probe", "pending_sends")
pub fn pending_sends() -> #(Int, Int)

@external(erlang, "durable_probe", "tracked_steps")
pub fn tracked_steps() -> Int

/// The failed commands, effects, timers, sends and commits of a key.
pub fn failures(key: String) -> Int {
  trouble(key, Restarts) + trouble(key, StoreFailures)
}

@external(erlang, "durable_probe", "keeps_crashing")
pub fn keeps_crashing(key: String) -> Bool

/// A failure without a key has been reported, as one of this VM.
@external(erlang, "durable_probe", "blames_only_this_vm")
pub fn blames_only_this_vm() -> Bool

@external(erlang, "lists", "seq")
pub fn numbers(first: Int, last: Int) -> List(Int)

/// Makes the random numbers of this process repeat.
pub fn seed(number: Int) -> Nil {
  let _ = do_seed(Exsss, number)
  Nil
}

type Algorithm {
  Exsss
}

@external(erlang, "rand", "seed")
fn do_seed(algorithm: Algorithm, seed: Int) -> anything

pub fn pick(items: List(a)) -> a {
  let assert [item, ..] = list.drop(items, int.random(list.length(items)))
  item
}

pub fn new_id() -> BitArray {
  <<int.random(1_000_000_000_000_000):64>>
}

/// The contents of a memory store.
pub type Saved

@external(erlang, "durable_history", "save")
pub fn save(memory: memory.Memory) -> Saved

@external(erlang, "durable_history", "restore")
pub fn restore(memory: memory.Memory, saved: Saved) -> Nil
