//// Supervised actors that lose their names.

import gleam/erlang/process.{type Pid, type Subject}
import gleam/list
import gleam/otp/actor
import gleam/otp/static_supervisor as supervisor
import gleam/otp/supervision.{type ChildSpecification}
import gleam/result
import remora/codec
import remora/messaging
import remora/registry
import remora/scope
import tests

// One kind of name, by its key.
type Names {
  Names(
    child: fn(String) -> ChildSpecification(Subject(Int)),
    find: fn(String) -> Result(Pid, Nil),
    take: fn(String, Pid) -> Bool,
    // What the loser of a conflict is sent.
    signal: fn(Pid) -> Nil,
  )
}

fn kinds() -> List(Names) {
  let users = scope.new(tests.unique("scope"), codec.string, codec.int)
  let assert Ok(Nil) = scope.start(users)
  let in_scope =
    Names(
      child: fn(key) {
        scope.supervised(scope.name(users, key, codec.int), 0, actor.new(Nil))
      },
      find: fn(key) {
        scope.lookup(users, key)
        |> result.map(fn(entry) { entry.pid })
        |> result.replace_error(Nil)
      },
      take: fn(key, pid) {
        scope.unregister(users, key) == Ok(Nil)
        && scope.register(users, key, pid, 0) == Ok(Nil)
      },
      signal: tests.exit_pid(_, tests.term(#("name_conflict", 1))),
    )
  let global =
    Names(
      child: fn(key) {
        registry.supervised(registry.name(key, codec.int), actor.new(Nil))
      },
      find: fn(key) { result.replace_error(registry.whereis(key), Nil) },
      take: fn(key, pid) { registry.re_register(key, pid) == Ok(Nil) },
      signal: process.kill,
    )
  [in_scope, global]
}

fn actor_of(names: Names, key: String) -> Pid {
  let assert Ok(Nil) =
    tests.eventually(20_000, fn() { result.is_ok(names.find(key)) })
  let assert Ok(relay) = names.find(key)
  let assert Ok(pid) = messaging.actor_pid(relay)
  pid
}

fn await_exit(pid: Pid) -> Nil {
  let assert Ok(Nil) = tests.eventually(20_000, fn() { !process.is_alive(pid) })
  Nil
}

fn start(names: Names, keys: List(String), restarts: Int) -> Pid {
  let assert Ok(started) =
    supervisor.new(supervisor.OneForAll)
    |> supervisor.restart_tolerance(intensity: restarts, period: 3600)
    |> list.fold(keys, _, fn(all, key) { supervisor.add(all, names.child(key)) })
    |> supervisor.start
  process.unlink(started.pid)
  started.pid
}

pub fn conflicts_use_up_no_restarts_test() {
  use names <- list.each(kinds())
  let keys = list.map(list.repeat("key", 5), tests.unique)
  let bystander = tests.unique("bystander")
  let running = start(names, [bystander, ..keys], 0)
  let unrelated = actor_of(names, bystander)
  let losers = list.map(keys, actor_of(names, _))
  list.each(keys, fn(key) {
    let assert Ok(relay) = names.find(key)
    names.signal(relay)
  })
  list.each(losers, await_exit)

  // The names are free, so new actors take them.
  let successors = list.map(keys, actor_of(names, _))
  let assert True = actor_of(names, bystander) == unrelated
  process.kill(running)
  list.each([unrelated, ..successors], await_exit)
}

pub fn a_restart_waits_for_a_name_that_is_taken_test() {
  use names <- list.each(kinds())
  let key = tests.unique("key")
  let sibling = tests.unique("sibling")
  let running = start(names, [key, sibling], 1)
  let first = actor_of(names, key)
  let first_sibling = actor_of(names, sibling)
  let rival = tests.collector()
  let assert True = names.take(key, rival)
  let assert Error(actor.InitFailed(_)) = names.child(key).start()

  // A crash is the supervisor's business, so it restarts the sibling too.
  process.kill(first)
  await_exit(first_sibling)
  let _ = actor_of(names, sibling)
  let assert True = names.find(key) == Ok(rival)
  process.unlink(rival)
  process.kill(rival)
  await_exit(rival)
  let assert Ok(Nil) =
    tests.eventually(20_000, fn() { names.find(key) != Ok(rival) })
  let second = actor_of(names, key)
  process.kill(second)
  await_exit(running)
}
