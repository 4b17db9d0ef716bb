//// The memory store: a process with a table for each kind, and a clock.

import gleam/dict.{type Dict}
import gleam/erlang/process.{type Subject}
import gleam/int
import gleam/list
import gleam/result
import remora/cluster
import remora/durable/internal/failure.{type Failure}
import remora/durable/internal/store.{type Store}
import remora/durable/internal/system
import remora/durable/internal/table.{type Table}

pub opaque type Memory {
  Memory(Subject(fn(State) -> State))
}

type State {
  State(tables: Dict(String, Table), clock_offset: Int)
}

pub type Timer {
  Timer(due: Int, kind: String, key: String)
}

/// Like a database, the process outlives the supervisors that use it.
pub fn start() -> Memory {
  let started = process.new_subject()
  process.spawn_unlinked(fn() {
    let updates = process.new_subject()
    process.send(started, Memory(updates))
    serve(State(dict.new(), 0), updates)
  })
  process.receive_forever(started)
}

fn serve(state: State, updates: Subject(fn(State) -> State)) -> Nil {
  let update = process.receive_forever(updates)
  serve(update(state), updates)
}

pub fn store(memory: Memory, kind: String) -> Store {
  store.Store(
    now: fn() { now(memory) },
    check: check_alone,
    claim: fn(claims) {
      use rows, now <- with_table(memory, kind)
      use rows, claim <- list.map_fold(claims, rows)
      table.claim(rows, claim, now)
    },
    commit: fn(writes) {
      use rows, now <- with_table(memory, kind)
      use rows, write <- list.map_fold(writes, table.sweep(rows, now))
      table.commit(rows, write, now)
    },
    abort_claim: fn() { Ok(Nil) },
    abort_commit: fn() { Ok(Nil) },
    take_due: fn(limit) {
      use rows, now <- with_table(memory, kind)
      table.take_due(rows, limit, now)
    },
    sweep: fn() {
      use rows, now <- with_table(memory, kind)
      #(table.sweep(rows, now), False)
    },
    read: fn(key) {
      use rows, _ <- with_table(memory, kind)
      #(rows, table.read(rows, key))
    },
    keys: fn(first, limit) {
      use rows, _ <- with_table(memory, kind)
      #(rows, table.keys(rows, first, limit))
    },
  )
}

pub fn now(memory: Memory) -> Int {
  use state, now <- transact(memory)
  #(state, now)
}

/// The clock never goes back.
pub fn move_clock(memory: Memory, to time: Int) -> Nil {
  use state, now <- transact(memory)
  let clock_offset = state.clock_offset + int.max(0, time - now)
  #(State(..state, clock_offset:), Nil)
}

/// The first timer of each kind that has one by then, the earliest first.
pub fn first_timers(memory: Memory, until time: Int) -> List(Timer) {
  use state, _ <- transact(memory)
  let timers = {
    use #(kind, rows) <- list.filter_map(dict.to_list(state.tables))
    use #(due, key) <- result.map(table.first_timer(rows, time))
    Timer(due:, kind:, key:)
  }
  #(state, list.sort(timers, fn(a, b) { int.compare(a.due, b.due) }))
}

// Another node can join at any time, so each operation checks this.
fn check_alone() -> Result(Nil, Failure) {
  case cluster.nodes() {
    Ok([]) | Error(_) -> Ok(Nil)
    Ok([other, ..]) ->
      Error(failure.lasting(
        "store_refused",
        "the memory store cannot run in a cluster, and this node is connected to "
          <> other
          <> "; use durable.postgres",
      ))
  }
}

fn with_table(
  memory: Memory,
  kind: String,
  run: fn(Table, Int) -> #(Table, a),
) -> Result(a, Failure) {
  use Nil <- result.map(check_alone())
  use state, now <- transact(memory)
  let rows = dict.get(state.tables, kind) |> result.unwrap(table.new())
  let #(rows, answer) = run(rows, now)
  #(State(..state, tables: dict.insert(state.tables, kind, rows)), answer)
}

fn transact(memory: Memory, run: fn(State, Int) -> #(State, a)) -> a {
  let Memory(updates) = memory
  use caller <- process.call_forever(updates)
  fn(state: State) {
    let #(state, answer) = run(state, system.now() + state.clock_offset)
    process.send(caller, answer)
    state
  }
}
