//// A property of the pure core. Keys send and forward, while attempts and their
//// outcomes are lost, repeated and reordered, owners are replaced, handlers fail,
//// sends are discarded or the store loses commits, and years pass. In the end, each
//// key has received what each other has sent and not discarded, once and in order.

import durable_support.{type Saved, new_id, numbers, pick, restore, save, seed}
import gleam/dict.{type Dict}
import gleam/int
import gleam/list
import gleam/option.{None, Some}
import remora/codec
import remora/durable
import remora/durable/internal/batch
import remora/durable/internal/line
import remora/durable/internal/memory
import remora/durable/internal/outbox
import remora/durable/internal/protocol.{
  type Attempt, type Send, type Task, Attempt,
}
import remora/durable/internal/state
import remora/durable/internal/store
import remora/durable/internal/value

type Note {
  Note(id: BitArray, from: String, to: String, route: List(String))
}

type Log {
  Log(sent: List(Note), received: List(Note))
}

type World {
  World(
    memory: memory.Memory,
    store: store.Store,
    owners: Dict(String, batch.Snapshot(Log)),
    // Nothing leaves these, so each can happen again at any time.
    attempts: List(#(String, Attempt)),
    tasks: List(#(String, Task)),
    discarded: List(Note),
    has_faults: Bool,
    // A store with a standby may go back to this, and gets no discards.
    standby: option.Option(Saved),
  )
}

const keys = ["a", "b", "c"]

const year = 31_536_000_000

pub fn sends_take_effect_once_and_in_order(_store: durable.Store) {
  use number <- list.each(numbers(1, 60))
  disturb_and_check(number, new_world())
}

pub fn sends_keep_their_order_when_commits_are_lost(_store: durable.Store) {
  use number <- list.each(numbers(1, 200))
  let world = new_world()
  disturb_and_check(number, World(..world, standby: Some(save(world.memory))))
}

fn new_world() -> World {
  let memory = memory.start()
  World(memory, memory.store(memory, "k"), dict.new(), [], [], [], True, None)
  |> list.fold(keys, _, load)
}

fn disturb_and_check(number: Int, world: World) -> Nil {
  seed(number)
  let world = list.fold(numbers(1, 200), world, fn(world, _) { disturb(world) })
  let world = heal(World(..world, has_faults: False))
  use from <- list.each(keys)
  use to <- list.each(keys)
  let sent = {
    use note <- list.filter(log(world, from).sent)
    note.to == to && !list.contains(world.discarded, note)
  }
  let received =
    list.filter(log(world, to).received, fn(it) { it.from == from })
  assert #(number, received) == #(number, sent)
}

pub fn receivers_take_turns_beyond_500(_store: durable.Store) {
  let assert Ok(pending) = {
    use pending, time <- list.try_fold(numbers(1, 501), outbox.new())
    let send = protocol.Send(<<time:16>>, <<1>>, <<>>)
    outbox.add(pending, #("k", int.to_string(time)), send, None, time)
  }
  let #(pending, attempts) = outbox.dispatch(pending, 501)
  assert list.length(attempts) == 500
  assert outbox.dispatch(pending, 502).1 == []
  let failed = protocol.Outcome(#("k", "1"), [], Some(#(<<1:16>>, "slow")))
  let assert [#(#("k", "501"), _, _)] =
    outbox.dispatch(outbox.settle(pending, failed, 502).0, 2000).1
}

pub fn a_line_knows_whether_more_waits_for_an_outcome(_store: durable.Store) {
  let attempt = fn(key, count) {
    let sends = list.repeat(protocol.Send(<<>>, <<1>>, <<>>), count)
    Attempt(#("k", key), sends, None, 0)
  }
  let #(short, full) = #(
    attempt("a", 2),
    attempt("a", outbox.attempt_weight_max),
  )
  let alone = line.join(line.new(), short, 0)
  assert !line.has_more_than(alone, short)
  assert line.has_more_than(line.grow(alone, 3), short)
  assert line.has_more_than(line.join(alone, attempt("b", 1), 0), short)
  assert line.has_more_than(line.join(line.new(), full, 0), full)
}

pub fn a_deferred_sender_makes_way_and_fails_if_nothing_moves(
  _store: durable.Store,
) {
  let assert [first, second] = {
    use key <- list.map(["a", "b"])
    Attempt(#("k", key), [protocol.Send(<<key:utf8>>, <<1>>, <<>>)], None, 0)
  }
  let deferred = [line.Deferred(first, protocol.Outcome(#("k", "c"), [], None))]
  let assert Ok(#(asking, _)) =
    line.new() |> line.join(first, 0) |> line.join(second, 0) |> line.ask(0)
  assert line.ask(asking, 0) == Error(Nil)
  assert line.answered(asking, deferred, protocol.send_patience).1 == deferred
  let assert #(waiting, []) = line.answered(asking, deferred, 1)
  // The wait for its turn in the window is not the receiver's fault.
  let assert Ok(#(asking, attempts)) = line.ask(waiting, year)
  assert attempts == [second, first]
  assert line.answered(asking, deferred, year).1 == []
}

pub fn only_its_answers_make_a_key_take_no_more_sends(_store: durable.Store) {
  let number = value.term_to_bytes
  let rules = {
    use _, to, _ <- batch.Rules(codec.int, codec.int, codec.int, new_id, fn() {
      0
    })
    #(0, [batch.Send(#("k", int.to_string(to)), Ok(value.message(number(0))))])
  }
  let version = store.Version(1, 1, True)
  let assert Ok(empty) =
    batch.load(version, store.Contents(None, None, None), codec.int)
  let calls = {
    use to <- list.map(numbers(1, 600))
    protocol.Handle(protocol.Command(new_id(), 1, number(to), False, <<>>))
  }
  let sends =
    list.map(numbers(601, 1200), fn(to) {
      protocol.Send(new_id(), number(to), <<>>)
    })
  let run = fn(from, tasks) { batch.run(rules, from, tasks, 0, fn(_) { True }) }
  let last =
    batch.to_snapshot(run(empty, calls), version)
    |> run([protocol.Deliver(Attempt(#("k", "a"), sends, None, 0))])
  assert list.length(last.tickets.received) == 500
}

fn disturb(world: World) -> World {
  let key = pick(keys)
  case int.random(12), world.attempts {
    0, _ -> load(world, key)
    // The owner does not learn that it has been replaced.
    1, _ -> World(..load(world, key), owners: world.owners)
    2, _ -> wake(world, key)
    3, [_, ..] ->
      case world.standby, int.random(3) {
        None, _ ->
          discard(world, pick({ pick_mostly_recent(world.attempts).1 }.sends))
        Some(saved), 0 -> {
          restore(world.memory, saved)
          world
        }
        Some(_), _ -> World(..world, standby: Some(save(world.memory)))
      }
    n, [_, ..] if n < 6 -> {
      let outcome = outcome(world, pick_mostly_recent(world.attempts))
      World(..world, tasks: [outcome, ..world.tasks])
    }
    n, [_, ..] if n < 10 ->
      list.map(numbers(1, 6), fn(_) { pick_mostly_recent(world.tasks) })
      |> list.filter(fn(it) { it.0 == key })
      |> list.map(fn(it) { it.1 })
      |> run(world, key, _)
    _, _ -> {
      let note = Note(new_id(), "caller", key, [pick(keys), pick(keys)])
      let bytes = value.term_to_bytes(note)
      run(world, key, [
        protocol.Handle(protocol.Command(note.id, 1000, bytes, False, <<>>)),
      ])
    }
  }
}

fn heal(world: World) -> World {
  // A row without a state expires meanwhile, so the loads come later.
  memory.move_clock(world.memory, world.store.now() + year)
  let world =
    list.fold(keys, World(..world, attempts: []), load)
    |> list.fold(keys, _, fn(world, key) { run(world, key, [protocol.Wake]) })
  case world.attempts {
    [] -> {
      assert list.all(dict.values(world.owners), fn(it) {
        it.outbox == outbox.new()
      })
      world
    }
    attempts ->
      heal({
        use world, #(to, attempt) <- list.fold(attempts, world)
        let world = run(world, to, [protocol.Deliver(attempt)])
        run(world, attempt.from.1, [outcome(world, #(to, attempt)).1])
      })
  }
}

fn run(world: World, key: String, tasks: List(Task)) -> World {
  let assert Ok(from) = dict.get(world.owners, key)
  let now = world.store.now()
  let batch = batch.run(rules(world), from, tasks, now, fn(_) { !fails(world) })
  let write = batch.to_write(batch, from, store.Claim(key, 1), now)
  let assert Ok([written]) = world.store.commit([write])
  case written, fails(world) {
    store.Spent(ids), _ ->
      run(world, key, list.map(tasks, batch.without_spent(_, ids)))
    store.Committed, False -> {
      let next = batch.to_snapshot(batch, store.next(from.version))
      let world = World(..world, owners: dict.insert(world.owners, key, next))
      use world, effect <- list.fold(batch.effects, world)
      case effect {
        batch.Deliver(#(_, to), sends, after) -> {
          let attempt = Attempt(#("k", key), sends, after, 0)
          World(..world, attempts: [#(to, attempt), ..world.attempts], tasks: [
            #(to, protocol.Deliver(attempt)),
            ..world.tasks
          ])
        }
        _ -> world
      }
    }
    _, _ -> load(world, key)
  }
}

fn rules(world: World) -> batch.Rules(Log, Note, Nil) {
  let #(logs, notes) = #(codec.unchecked(), codec.unchecked())
  use log: Log, note: Note, _ <- batch.Rules(
    logs,
    notes,
    codec.nil(),
    new_id,
    fn() { Log([], []) },
  )
  assert !fails(world)
  let log = Log(..log, received: [note, ..log.received])
  #(Nil, case note.route {
    [] -> [batch.Save(log)]
    [to, ..route] -> {
      let next = Note(new_id(), note.to, to, route)
      [
        batch.Save(Log(..log, sent: [next, ..log.sent])),
        batch.Send(#("k", to), value.encode(value.Command, notes, next)),
      ]
    }
  })
}

fn outcome(world: World, attempt: #(String, Attempt)) -> #(String, Task) {
  let #(to, Attempt(from: #(_, from), sends:, ..)) = attempt
  let assert [first, ..] as ids = list.map(sends, fn(send) { send.id })
  let spent =
    list.filter(ids, fn(id) {
      world.store.verify([store.IsSpent(id)]) == Ok([True])
    })
  let failed = pick([Some(#(first, "lost")), None])
  #(from, protocol.Settle(protocol.Outcome(#("k", to), spent, failed)))
}

fn discard(world: World, send: Send) -> World {
  let assert Ok(note) =
    value.decode(value.Command, codec.unchecked(), value.message(send.command))
  case world.store.spend(send.id) {
    Ok(True) -> World(..world, discarded: [note, ..world.discarded])
    _ -> world
  }
}

fn wake(world: World, key: String) -> World {
  memory.move_clock(world.memory, world.store.now() + year)
  run(world, key, [protocol.Wake])
}

fn load(world: World, key: String) -> World {
  let assert Ok([store.Claimed(version, contents)]) =
    world.store.claim([store.Claim(key, 1)])
  let assert Ok(snapshot) = batch.load(version, contents, codec.unchecked())
  World(..world, owners: dict.insert(world.owners, key, snapshot))
}

fn log(world: World, key: String) -> Log {
  let assert Ok(snapshot) = dict.get(world.owners, key)
  case snapshot.state {
    state.Saved(value:, ..) -> value
    state.Initial -> Log([], [])
  }
}

fn fails(world: World) -> Bool {
  world.has_faults && int.random(6) == 0
}

fn pick_mostly_recent(items: List(a)) -> a {
  pick(list.take(items, 1 + int.random(list.length(items))))
}
