//// A property of the pure core. Keys send and forward, while attempts and their
//// outcomes are lost, repeated and reordered, owners are replaced, handlers fail,
//// sends are discarded, and years pass. In the end, each key has received what
//// each other has sent and not discarded, once and in order.

import durable_support.{numbers}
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
import remora/durable/internal/protocol.{type Send, type Task}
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
    attempts: List(#(String, String, List(Send))),
    tasks: List(#(String, Task)),
    discarded: List(Note),
    has_faults: Bool,
  )
}

const keys = ["a", "b", "c"]

const year = 31_536_000_000

pub fn sends_take_effect_once_and_in_order(_store: durable.Store) {
  use number <- list.each(numbers(1, 60))
  seed(Exsss, number)
  let memory = memory.start()
  let world =
    World(memory, memory.store(memory, "k"), dict.new(), [], [], [], True)
    |> list.fold(keys, _, load)
    |> list.fold(numbers(1, 200), _, fn(world, _) { disturb(world) })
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
  let assert [#(#("k", "501"), _)] =
    outbox.dispatch(outbox.settle(pending, failed, 502).0, 2000).1
}

pub fn a_deferred_sender_makes_way_and_fails_if_nothing_moves(
  _store: durable.Store,
) {
  let assert [first, second] = {
    use key <- list.map(["a", "b"])
    protocol.Attempt(#("k", key), [protocol.Send(<<key:utf8>>, <<1>>, <<>>)])
  }
  let deferred = [line.Deferred(first, protocol.Outcome(#("k", "c"), [], None))]
  let assert Ok(#(asking, _)) =
    line.new(0) |> line.join(first, 0) |> line.join(second, 0) |> line.ask
  assert line.ask(asking) == Error(Nil)
  assert line.answered(asking, deferred, protocol.send_patience).1 == deferred
  let assert #(waiting, []) = line.answered(asking, deferred, 1)
  let assert Ok(#(_, attempts)) = line.ask(waiting)
  assert attempts == [second, first]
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
    protocol.Handle(protocol.Command(new_id(), 1, number(to), False))
  }
  let sends =
    list.map(numbers(601, 1200), fn(to) {
      protocol.Send(new_id(), number(to), <<>>)
    })
  let run = fn(from, tasks) { batch.run(rules, from, tasks, 0, fn(_) { True }) }
  let last =
    batch.to_snapshot(run(empty, calls), version)
    |> run([protocol.Deliver(#("k", "a"), sends)])
  assert list.length(last.tickets.received) == 500
}

fn disturb(world: World) -> World {
  let key = pick(keys)
  case int.random(12), world.attempts {
    0, _ -> load(world, key)
    // The owner does not learn that it has been replaced.
    1, _ -> World(..load(world, key), owners: world.owners)
    2, _ -> wake(world, key)
    3, [_, ..] -> discard(world, pick(pick_mostly_recent(world.attempts).2))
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
        protocol.Handle(protocol.Command(note.id, 1000, bytes, False)),
      ])
    }
  }
}

fn heal(world: World) -> World {
  let world =
    list.fold(keys, World(..world, attempts: []), load)
    |> list.fold(keys, _, wake)
  case world.attempts {
    [] -> {
      assert list.all(dict.values(world.owners), fn(it) {
        it.outbox == outbox.new()
      })
      world
    }
    attempts ->
      heal({
        use world, #(from, to, sends) as attempt <- list.fold(attempts, world)
        let world = run(world, to, [protocol.Deliver(#("k", from), sends)])
        run(world, from, [outcome(world, attempt).1])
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
        batch.Deliver(#(_, to), sends) ->
          World(
            ..world,
            attempts: [#(key, to, sends), ..world.attempts],
            tasks: [#(to, protocol.Deliver(#("k", key), sends)), ..world.tasks],
          )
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

fn outcome(
  world: World,
  attempt: #(String, String, List(Send)),
) -> #(String, Task) {
  let #(from, to, sends) = attempt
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
  let assert Ok(batch.Snapshot(state: state.Saved(value:, ..), ..)) =
    dict.get(world.owners, key)
  value
}

fn fails(world: World) -> Bool {
  world.has_faults && int.random(6) == 0
}

fn pick(items: List(a)) -> a {
  let assert [item, ..] = list.drop(items, int.random(list.length(items)))
  item
}

fn pick_mostly_recent(items: List(a)) -> a {
  pick(list.take(items, 1 + int.random(list.length(items))))
}

fn new_id() -> BitArray {
  <<int.random(1_000_000_000_000_000):64>>
}

type Algorithm {
  Exsss
}

@external(erlang, "rand", "seed")
fn seed(algorithm: Algorithm, seed: Int) -> anything
