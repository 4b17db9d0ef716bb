//// The memory store: a process with a table for each kind, the tickets of all
//// sends, and a clock.

import gleam/bool
import gleam/dict.{type Dict}
import gleam/erlang/process.{type Pid, type Subject}
import gleam/int
import gleam/list
import gleam/result
import remora/cluster
import remora/durable/internal/failure.{type Failure}
import remora/durable/internal/ordered.{type Ordered}
import remora/durable/internal/store.{type Store}
import remora/durable/internal/system
import remora/durable/internal/table.{type Table}

pub opaque type Memory {
  Memory(Subject(fn(State) -> State))
}

type State {
  State(
    tables: Dict(String, Table),
    tickets: Ordered(BitArray),
    clock_offset: Int,
  )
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
    serve(State(dict.new(), ordered.empty(), 0), updates)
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
      use state, now <- with_state(memory)
      use state, write <- list.map_fold(writes, state)
      commit(state, kind, write, now)
    },
    verify: fn(checks) {
      use state, _ <- with_state(memory)
      use state, check <- list.map_fold(checks, state)
      #(state, case check {
        store.IsCurrent(claim, version) ->
          table.is_current(rows(state, kind), claim, version)
        store.IsSpent(id) -> is_spent(state, id)
      })
    },
    spend: fn(id) {
      use state, _ <- with_state(memory)
      #(spend(state, id), !is_spent(state, id))
    },
    abort_claim: fn() { Ok(Nil) },
    abort_commit: fn() { Ok(Nil) },
    take_due: fn(limit) {
      use rows, now <- with_table(memory, kind)
      table.take_due(rows, limit, now)
    },
    reschedule: fn(senders) {
      use rows, _ <- with_table(memory, kind)
      table.reschedule(rows, senders)
    },
    senders: fn(shards) {
      use rows, _ <- with_table(memory, kind)
      let is_asked = fn(key) {
        list.contains(shards, system.shard_of(kind, key))
      }
      #(
        rows,
        list.map(table.senders(rows), fn(it) { it.0 }) |> list.filter(is_asked),
      )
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

fn commit(
  state: State,
  kind: String,
  write: store.Write,
  now: Int,
) -> #(State, store.Written) {
  let store.Tickets(issued:, received:, settled:) = write.tickets
  use <- bool.guard(!list.all(settled, is_spent(state, _)), #(
    state,
    store.Stale,
  ))
  let spent = list.filter(received, is_spent(state, _))
  use <- bool.guard(spent != [], #(state, store.Spent(spent)))
  let #(rows, written) =
    table.sweep(rows(state, kind), now) |> table.commit(write, now)
  let state = State(..state, tables: dict.insert(state.tables, kind, rows))
  use <- bool.guard(written != store.Committed, #(state, written))
  let tickets =
    list.fold(issued, state.tickets, fn(all, id) { ordered.add(id, all) })
  #(list.fold(received, State(..state, tickets:), spend), written)
}

fn is_spent(state: State, id: BitArray) -> Bool {
  !ordered.contains(id, state.tickets)
}

fn spend(state: State, id: BitArray) -> State {
  State(..state, tickets: ordered.delete(id, state.tickets))
}

/// Each kind, with its rows that have pending sends.
pub fn senders(
  memory: Memory,
) -> List(#(String, List(#(String, store.Contents)))) {
  use state, _ <- transact(memory)
  use state, #(kind, rows) <- list.map_fold(dict.to_list(state.tables), state)
  #(state, #(kind, table.senders(rows)))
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
  use state, now <- with_state(memory)
  let #(rows, answer) = run(rows(state, kind), now)
  #(State(..state, tables: dict.insert(state.tables, kind, rows)), answer)
}

fn rows(state: State, kind: String) -> Table {
  dict.get(state.tables, kind) |> result.unwrap(table.new())
}

fn with_state(
  memory: Memory,
  run: fn(State, Int) -> #(State, a),
) -> Result(a, Failure) {
  use Nil <- result.map(check_alone())
  transact(memory, run)
}

fn transact(memory: Memory, run: fn(State, Int) -> #(State, a)) -> a {
  let Memory(updates) = memory
  let assert Ok(server) = process.subject_owner(updates)
  use reply <- call(server)
  use state <- process.send(updates)
  let #(state, answer) = run(state, system.now() + state.clock_offset)
  reply(answer)
  state
}

@external(erlang, "remora_durable_ffi", "call")
fn call(server: Pid, send: fn(fn(a) -> Nil) -> Nil) -> a
