//// The actor's own pid behind a name or a membership.

import gleam/erlang/process
import gleam/list
import gleam/otp/actor
import remora/codec
import remora/groups
import remora/messaging
import remora/registry
import tests

pub fn an_actor_of_this_node_test() {
  let name = tests.unique("actor")
  let group = groups.group(name, codec.int)
  let assert Ok(started) = groups.start_actor(group, actor.new(Nil))
  let assert Ok(Nil) =
    registry.register_subject(registry.name(name, codec.int), started.data)
  let plain = tests.collector()
  let assert Ok(Nil) = groups.join(name, plain)

  let assert True = registry.whereis_actor(name) == Ok(started.pid)
  let assert Ok([_, _] as actors) = groups.actors(group)
  let assert True = list.all([started.pid, plain], list.contains(actors, _))
}

pub fn an_actor_of_another_node_test() {
  tests.together()
  let name = tests.unique("actor")
  let typed = registry.name(name, codec.int)
  let assert Ok(started) = registry.start_actor(typed, actor.new(Nil))
  let assert Ok(relay) = registry.whereis(name)
  // A link from a third process does not make that one the actor.
  let assert True = process.link(relay)
  let from_there = fn() { tests.on_other(fn() { messaging.actor_pid(relay) }) }
  let assert True = from_there() == Ok(started.pid)

  process.unlink(relay)
  process.unlink(started.pid)
  process.kill(started.pid)
  let assert Ok(Nil) = tests.eventually(5000, fn() { !process.is_alive(relay) })
  let assert Error(messaging.CallDown("noproc")) = from_there()
  let assert Error(registry.NotFound) = registry.whereis_actor(name)
}

pub fn a_process_without_a_relay_is_its_own_actor_test() {
  tests.together()
  use pid <- list.each([tests.on_other(tests.collector), tests.native_pid()])
  let assert True = messaging.actor_pid(pid) == Ok(pid)
}
