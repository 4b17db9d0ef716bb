//// A seeded simulation of the cores under backlogs, at the real limits. Callers fill
//// keys that answer each other or pass sends on, while lines and outcomes take their
//// turns in a random order.

import durable_support.{new_id, numbers, pick, seed}
import gleam/bool
import gleam/dict.{type Dict}
import gleam/int
import gleam/list
import gleam/option.{None, Some}
import gleam/result
import gleam/string
import remora/codec
import remora/durable
import remora/durable/internal/batch
import remora/durable/internal/census
import remora/durable/internal/line.{type Line, type Progress}
import remora/durable/internal/outbox
import remora/durable/internal/protocol.{
  type Address, type Attempt, type Task, Attempt, Outcome,
}
import remora/durable/internal/store
import remora/durable/internal/turns
import remora/durable/internal/value
import remora/durable/internal/window

/// A step sends to each route's first key, which gets the rest of that route.
type Note {
  Note(routes: List(List(Address)), padding: String)
}

type World {
  World(
    keys: List(Address),
    owners: Dict(Address, batch.Snapshot(Nil)),
    lines: Dict(Address, Line),
    untold: List(Progress),
    now: Int,
    scene: Scene,
    arrived: Int,
    refused_calls: Int,
    fullest: Int,
  )
}

type Scene {
  Scene(
    // The padding of a send weighs so much, and that of its answer.
    weight: Int,
    answer_weight: Int,
    copies: Int,
    // Without margins, a backlog locks up. A database may hold such a one.
    tells_margin: Bool,
    unreachable: List(Address),
    // A request takes one of these times.
    delays: List(Int),
  )
}

const seeds = 12

const limit = 10_000

pub fn handlers_with_one_send_never_lock_up(_store: durable.Store) {
  use number <- list.each(numbers(1, seeds))
  let world = fill(seeded(number, tells_margin: True)) |> drain
  assert #(number, pending(world)) == #(number, 0)
  assert world.refused_calls > 0
  assert world.fullest < 2 * limit
}

pub fn a_stored_backlog_that_is_locked_drains(_store: durable.Store) {
  let locked =
    list.map(numbers(1, seeds), fn(number) {
      fill(seeded(number, tells_margin: False)) |> drain
    })
    |> list.filter(fn(world) { pending(world) > 0 })
  assert list.length(locked) >= seeds / 2
  use old <- list.each(locked)
  let scene = Scene(..old.scene, tells_margin: True)
  let world = World(..old, scene:, lines: dict.new())
  let world = list.fold(world.keys, world, take_over) |> drain
  assert pending(world) == 0
  assert world.fullest < 2 * limit
}

pub fn heavier_answers_do_not_lock_up(_store: durable.Store) {
  use number <- list.each(numbers(1, 3))
  let world = seeded(number, tells_margin: True)
  let scene = Scene(..world.scene, answer_weight: 2 * world.scene.weight)
  assert pending(drain(fill(World(..world, scene:)))) == 0
}

pub fn a_receiver_that_never_takes_a_send_stops_the_callers(_: durable.Store) {
  use number <- list.each(numbers(1, 3))
  let world = seeded(number, tells_margin: True)
  let scene = Scene(..world.scene, unreachable: list.take(world.keys, 1))
  let world = World(..world, scene:) |> fill |> drain |> fill |> drain
  assert world.refused_calls > 0
  assert world.fullest < 2 * limit
}

pub fn handlers_that_multiply_sends_meet_the_limit(_store: durable.Store) {
  use number <- list.each(numbers(1, 3))
  let world = seeded(number, tells_margin: True)
  let world = World(..world, scene: Scene(..world.scene, copies: 3))
  let world = drain(fill(world))
  assert world.fullest < limit + world.scene.weight
}

pub fn a_silent_receiver_leaves_room_for_the_others(_store: durable.Store) {
  let world = quick_world(12)
  let assert [first, middle, silent, ..others] = world.keys
  // The first key is at its limit, because no other receiver takes its sends.
  let world = {
    use world, to <- list.fold(others, world)
    call_while_accepted(world, first, [to])
  }
  let world = {
    use world, _ <- list.fold(numbers(1, 100), world)
    World(..world, now: world.now + outbox.active_time)
    |> call_while_accepted(first, [middle, silent])
    |> serve(middle)
    |> tell_all
  }
  assert world.fullest >= limit
  assert owner(world, middle).outbox.weight < 2500
}

pub fn silent_receivers_behind_relays_refuse_no_other_call(_: durable.Store) {
  let world = quick_world(9)
  let assert [first, relay, next, hub, healthy, ..silent] = world.keys
  let world = {
    use world, _ <- list.fold(numbers(1, 100), world)
    let fed = {
      use world, to <- list.fold(silent, world)
      call_with(world, first, [[relay, next, hub, to]])
    }
    tell_all(list.fold([relay, next, hub], fed, serve))
  }
  assert owner(world, hub).outbox.weight >= limit
  assert call_with(world, hub, [[healthy]]).refused_calls == world.refused_calls
}

pub fn a_ring_that_other_keys_fill_moves_in_each_round(_: durable.Store) {
  let world = quick_world(6)
  let assert [a, b, c, ..feeders] = world.keys
  let routes = list.zip(feeders, [[a, b, c, a], [b, c, a, b], [c, a, b, c]])
  let world = {
    use world, round <- list.fold(numbers(1, 60), world)
    let fed = {
      use world, #(feeder, route) <- list.fold(routes, world)
      call_while_accepted(world, feeder, route)
    }
    let served = list.fold([a, b, c], fed, serve)
    assert #(round, served.arrived > fed.arrived) == #(round, True)
    tell_all(served)
  }
  assert world.fullest > 2000
  assert world.fullest < 4000
}

pub fn a_long_queue_of_answers_raises_no_limit_much(_store: durable.Store) {
  let world = quick_world(3)
  let assert [client, hub, silent] = world.keys
  let world = {
    use world, _ <- list.fold(numbers(1, 100), world)
    call_while_accepted(world, client, [hub, client, silent])
    |> serve(hub)
    |> serve(client)
    |> tell_all
    |> take_over(client)
    |> take_over(hub)
  }
  assert owner(world, hub).outbox.weight >= limit
  assert owner(world, client).outbox.weight < 3500
}

pub fn a_window_soon_passes_receivers_that_are_all_silent(_: durable.Store) {
  let #(busy, next) = window.end(full_window(address), address(1), 1)
  assert next == [address(window.recent_max + 1)]
  let #(_, later) =
    list.map_fold(numbers(1, 20), busy, fn(all, _) { window.review(all, 1) })
  let assert [[], second, ..] = later
  assert list.length(second) == window.recent_max
  let #(quick, slow) = #(list.take(later, 10), list.drop(later, 10))
  assert list.length(list.flatten(quick))
    == window.quick_max - window.recent_max
  assert list.map(slow, list.length) == list.repeat(window.slow_step, 10)
}

pub fn a_window_has_room_until_silent_requests_time_out(_: durable.Store) {
  let reviews = protocol.send_patience / window.review_interval
  let full = full_window(address)
  let #(_, begun) = {
    use all, number <- list.map_fold(numbers(1, 2 * reviews), full)
    window.review(all, number * window.review_interval)
  }
  assert !list.contains(list.take(begun, reviews), [])
  assert list.length(list.flatten(begun))
    == window.unblocked_max - window.recent_max
}

pub fn a_window_passes_blocked_receivers_at_once(_store: durable.Store) {
  let keys = [address(1), address(2), address(window.recent_max + 9)]
  let #(full, next) = window.block(full_window(address), keys, 1)
  assert next == list.map([1, 2], fn(n) { address(window.recent_max + n) })
  assert window.review(full, 2).1 == []
  // A blocked request has given up its place, and its key still has only one.
  assert window.end(full, address(1), 2).1 == []
  assert window.join(full, address(2), address(2), 2) == #(full, [])
}

pub fn a_window_limits_its_blocked_receivers(_store: durable.Store) {
  let #(full, begun) = {
    use all, _ <- list.map_fold(numbers(1, 50), full_window(address))
    window.block(all, window.in_the_way(all), 1)
  }
  let begun = list.flatten(begun)
  assert list.length(begun) == window.blocked_max
  assert window.block(full, begun, 1).1 == []
  assert list.length(window.review(full, 1 + outbox.active_time).1)
    == window.recent_max
  let assert #(full, []) = window.end(full, address(1), 2)
  assert list.length(window.block(full, begun, 2).1) == 1
}

pub fn a_window_is_fair_and_passes_old_requests(_store: durable.Store) {
  let full = full_window(fn(_) { #("list", "long") })
  let assert #(full, []) =
    window.join(full, #("k", "other"), #("list", "short"), 0)
  let assert #(full, [_]) = window.end(full, address(1), 1)
  let assert #(full, [#("k", "other")]) = window.end(full, address(2), 1)
  assert window.review(full, outbox.active_time - 1).1 == []
  assert list.length(window.review(full, outbox.active_time).1)
    == window.recent_max - 2
}

pub fn every_other_place_goes_to_the_heaviest_request(_store: durable.Store) {
  let waiting = {
    use all, number <- list.fold(numbers(1, 7), turns.new())
    turns.add(all, address(number), address(number))
  }
  let weights = [#(5, 2), #(6, 9), #(7, 3), #(5, 4), #(6, 2), #(8, 99)]
  let waiting = {
    use all, #(number, weight) <- list.fold(weights, waiting)
    turns.weigh(all, address(number), weight)
  }
  assert take_all(waiting) == list.map([6, 1, 5, 2, 7, 3, 4], address)
}

pub fn heavy_requests_cost_their_sender_no_turn(_store: durable.Store) {
  let #(hub, other) = #(#("list", "hub"), #("list", "other"))
  let add = fn(all, numbers, sender) {
    list.fold(numbers, all, fn(all, n) { turns.add(all, address(n), sender) })
  }
  let assert Ok(#(waiting, #("k", "1"))) =
    add(turns.new(), [1, 2], hub)
    |> add([11, 12, 13], other)
    |> turns.weigh(address(1), 2)
    |> turns.take
  assert turns.has_sender(waiting, hub)
  assert take_all(add(waiting, [3], hub))
    == list.map([2, 11, 3, 12, 13], address)
}

fn take_all(waiting: turns.Turns) -> List(Address) {
  case turns.take(waiting) {
    Ok(#(rest, to)) -> [to, ..take_all(rest)]
    Error(Nil) -> []
  }
}

fn full_window(sender: fn(Int) -> Address) -> window.Window {
  let #(full, begun) = {
    use all, number <- list.map_fold(numbers(1, 35_000), window.new())
    window.join(all, address(number), sender(number), 0)
  }
  assert list.flatten(begun) == list.map(numbers(1, window.recent_max), address)
  full
}

fn address(number: Int) -> Address {
  #("k", int.to_string(number))
}

fn seeded(number: Int, tells_margin tells_margin: Bool) -> World {
  seed(number)
  let count = pick([3, 4, 13, 15])
  let weight = pick([40, 70, 100])
  new_world(count, Scene(weight, weight, 1, tells_margin, [], [10, 100, 5000]))
}

fn quick_world(count: Int) -> World {
  seed(1)
  new_world(count, Scene(50, 50, 1, True, [], delays: [10]))
}

fn new_world(count: Int, scene: Scene) -> World {
  let keys = list.map(numbers(1, count), address)
  let assert Ok(empty) = load(None)
  let owners = dict.from_list(list.map(keys, fn(key) { #(key, empty) }))
  World(keys, owners, dict.new(), [], 0, scene, 0, 0, 0)
}

fn load(sends: option.Option(BitArray)) {
  let contents = store.Contents(None, None, sends)
  batch.load(store.Version(1, 1, True), contents, codec.nil())
}

// The callers take all the room that the sends make.
fn fill(world: World) -> World {
  use world, _ <- list.fold(numbers(1, 40 * list.length(world.keys)), world)
  case int.random(3), world.untold {
    0, _ | _, [] ->
      serve(call_until_refused(world, pick(world.keys)), pick(world.keys))
    _, _ -> {
      let one = pick(world.untold)
      let untold = list.filter(world.untold, fn(it) { it != one })
      tell(World(..world, untold:), one) |> call_until_refused(one.attempt.from)
    }
  }
}

fn call_until_refused(world: World, key: Address) -> World {
  let after = list.fold(numbers(1, 4), world, fn(all, _) { call(all, key) })
  case after.refused_calls - world.refused_calls {
    4 -> after
    _ -> call_until_refused(after, key)
  }
}

fn call(world: World, key: Address) -> World {
  let routes = {
    use _ <- list.map(numbers(1, pick([1, 1, 5])))
    let to = pick(list.filter(world.keys, fn(it) { it != key }))
    case list.length(world.keys) > 4 || int.random(2) == 0 {
      True -> [to, key, ..pick([[], [to], [next_in_ring(world, key)]])]
      False -> {
        let second = next_in_ring(world, key)
        let third = next_in_ring(world, second)
        [second, third, next_in_ring(world, third)]
      }
    }
  }
  call_with(world, key, routes)
}

fn call_while_accepted(
  world: World,
  key: Address,
  route: List(Address),
) -> World {
  let after = call_with(world, key, [route])
  case after.refused_calls == world.refused_calls {
    True -> call_while_accepted(after, key, route)
    False -> after
  }
}

fn call_with(world: World, key: Address, routes: List(List(Address))) -> World {
  let bytes = value.term_to_bytes(Note(routes, ""))
  let task = protocol.Handle(protocol.Command(new_id(), 1, bytes, False, <<>>))
  let #(world, batch) = run(world, key, [task])
  case batch.answer_to(batch, task) {
    Ok(Ok(_)) -> world
    _ -> World(..world, refused_calls: world.refused_calls + 1)
  }
}

fn next_in_ring(world: World, key: Address) -> Address {
  let assert Ok(number) = int.parse(key.1)
  address(number % list.length(world.keys) + 1)
}

// It ends when every line has turned twice without an arrival, although all pauses
// have passed.
fn drain(world: World) -> World {
  let world = World(..world, now: world.now + store.pause_max)
  let world =
    list.fold(world.keys, world, fn(all, key) {
      run(all, key, [protocol.Wake]).0
    })
  let after = {
    use world, _ <- list.fold(numbers(1, 2 * list.length(world.keys)), world)
    tell_all(list.fold(world.keys, world, serve))
  }
  case after.arrived > world.arrived {
    True -> drain(after)
    False -> after
  }
}

fn serve(world: World, to: Address) -> World {
  case line.ask(find(world, to), world.now) {
    Error(Nil) -> world
    Ok(#(asking, attempts)) -> {
      let world = World(..world, lines: dict.insert(world.lines, to, asking))
      let attempts = list.map(attempts, with_margin(world, _, to))
      let #(world, batch) = run(world, to, list.map(attempts, protocol.Deliver))
      let now = world.now + pick(world.scene.delays)
      let progress = list.filter_map(attempts, judge(_, to, batch))
      let #(line, ended) = line.answered(find(world, to), progress, now)
      World(
        ..world,
        now:,
        lines: dict.insert(world.lines, to, line),
        untold: list.append(ended, world.untold),
        arrived: world.arrived + list.length(batch.tickets.received),
      )
    }
  }
}

fn with_margin(world: World, attempt: Attempt, to: Address) -> Attempt {
  use <- bool.guard(!world.scene.tells_margin, attempt)
  let margin =
    census.summarise(owner(world, attempt.from).outbox, world.now)
    |> census.set(census.new(), attempt.from.1, _)
    |> census.margin(attempt.from.1, to)
  Attempt(..attempt, margin:)
}

fn judge(
  attempt: Attempt,
  to: Address,
  batch: batch.Batch(Nil),
) -> Result(Progress, Nil) {
  let assert [head, ..] as ids = list.map(attempt.sends, fn(send) { send.id })
  let failed = fn(why) { Outcome(to, [], Some(#(head, why))) }
  use answer <- result.map(batch.answer_to(batch, protocol.Deliver(attempt)))
  case answer {
    Ok(_) -> {
      let spent = list.filter(ids, list.contains(batch.tickets.received, _))
      line.Ended(attempt, Outcome(to, spent, None))
    }
    Error(failure) if failure.is_retryable ->
      line.Deferred(attempt, failed(failure.detail))
    Error(failure) -> line.Ended(attempt, failed(failure.detail))
  }
}

fn tell_all(world: World) -> World {
  list.fold(world.untold, World(..world, untold: []), tell)
}

fn tell(world: World, one: Progress) -> World {
  let to = one.outcome.to
  let line = line.settled(find(world, to), one.attempt, True, world.now)
  let world = World(..world, lines: dict.insert(world.lines, to, line))
  run(world, one.attempt.from, [protocol.Settle(one.outcome)]).0
}

fn take_over(world: World, key: Address) -> World {
  let assert Ok(loaded) = case outbox.encode(owner(world, key).outbox) {
    store.Put(bytes) -> load(Some(bytes))
    _ -> load(None)
  }
  let world = World(..world, owners: dict.insert(world.owners, key, loaded))
  run(world, key, [protocol.TakeOver]).0
}

fn run(
  world: World,
  key: Address,
  tasks: List(Task),
) -> #(World, batch.Batch(Nil)) {
  let from = owner(world, key)
  let batch =
    batch.run(rules(world.scene, key), from, tasks, world.now, fn(_) { True })
  let owners =
    dict.insert(world.owners, key, batch.to_snapshot(batch, from.version))
  let fullest = int.max(world.fullest, batch.outbox.weight)
  let world = {
    use world, effect <- list.fold(batch.effects, world)
    case effect {
      batch.Deliver(to:, sends:, after:) -> {
        let attempt = Attempt(from: key, sends:, after:, margin: 0)
        let line = line.join(find(world, to), attempt, world.now)
        World(..world, lines: dict.insert(world.lines, to, line))
      }
      _ -> world
    }
  }
  #(World(..world, owners:, fullest:), batch)
}

fn rules(scene: Scene, key: Address) -> batch.Rules(Nil, Note, Nil) {
  let nothing = codec.nil()
  use _, note: Note, _ <- batch.Rules(
    nothing,
    codec.unchecked(),
    nothing,
    new_id,
    fn() { Nil },
  )
  assert !list.contains(scene.unreachable, key)
  let #(weight, copies) = case note.padding {
    "" -> #(scene.weight, 1)
    _ -> #(scene.answer_weight, scene.copies)
  }
  let padding = string.repeat(string.repeat("x", 1024), weight - 1)
  #(Nil, {
    use route <- list.flat_map(note.routes)
    case route {
      [] -> []
      [to, ..rest] -> {
        let bytes = value.term_to_bytes(Note([rest], padding))
        list.repeat(batch.Send(to, Ok(value.message(bytes))), copies)
      }
    }
  })
}

fn owner(world: World, key: Address) -> batch.Snapshot(Nil) {
  let assert Ok(snapshot) = dict.get(world.owners, key)
  snapshot
}

fn find(world: World, to: Address) -> Line {
  result.unwrap(dict.get(world.lines, to), line.new())
}

fn pending(world: World) -> Int {
  dict.fold(world.owners, 0, fn(sum, _, it) { sum + it.outbox.weight })
}
