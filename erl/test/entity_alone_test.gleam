//// Entities, each test in a VM of its own. Most run standalone, as an
//// application's tests do.

import gleam/erlang/process.{type Subject}
import gleam/int
import gleam/list
import gleam/option.{None, Some}
import gleam/otp/actor
import gleam/otp/static_supervisor as supervisor
import gleam/otp/supervision.{type ChildSpecification}
import gleam/result
import gleam/string
import remora
import remora/cluster
import remora/codec
import remora/election
import remora/entity.{type Entities, MaybeHandled, NotDelivered}
import remora/messaging.{type ReplyTo}
import remora/settings
import remora/testing
import tests

const patience: Int = 60_000

type Message {
  Add(amount: Int)
  Total(reply: ReplyTo(Int))
  Repeat(times: Int, reply: ReplyTo(String))
  Crash
  NotInCodec
}

pub type Event {
  Started(key: String, token: Int)
  Added(amount: Int)
}

fn counters() -> Entities(Message) {
  codec.variants([
    codec.variant1(Add, codec.int),
    codec.variant1(Total, messaging.reply_codec(codec.int)),
    codec.variant2(Repeat, codec.int, messaging.reply_codec(codec.string)),
    codec.variant0(Crash),
  ])
  |> entity.new("counters", _)
}

fn host(entities: Entities(Message), events: Subject(Event)) {
  use key, token <- entity.supervised(entities)
  process.send(events, Started(key, token))
  case key {
    "broken" -> Error(actor.InitFailed("the disk is full"))
    _ ->
      actor.new(0)
      |> actor.on_message(fn(sum, message) {
        actor.continue(handle(sum, message, events))
      })
      |> actor.start
  }
}

fn handle(sum: Int, message: Message, events: Subject(Event)) -> Int {
  case message {
    Add(amount) -> {
      // The delay leaves messages in the mailbox when a stop begins.
      process.sleep(1)
      process.send(events, Added(amount))
      sum + amount
    }
    Total(reply) -> {
      let _ = messaging.reply(reply, sum)
      sum
    }
    Repeat(times, reply) -> {
      let _ = messaging.reply(reply, string.repeat("x", times))
      sum
    }
    Crash | NotInCodec -> {
      process.kill(process.self())
      sum
    }
  }
}

fn start(builder: remora.Builder, child: ChildSpecification(Nil)) -> Nil {
  let assert Ok(_) =
    supervisor.new(supervisor.RestForOne)
    |> supervisor.restart_tolerance(0, 1)
    |> supervisor.add(remora.supervised(builder))
    |> supervisor.add(child)
    |> supervisor.start
  Nil
}

fn alone() -> remora.Builder {
  remora.new() |> remora.allow_standalone |> remora.with_cluster_size(1)
}

fn standalone(entities: Entities(Message), run: fn(Subject(Event)) -> a) -> a {
  use <- tests.in_plain_vm(tests.epmd_port())
  let events = process.new_subject()
  start(alone(), host(entities, events))
  run(events)
}

fn total(key: String) -> Result(Int, entity.EntityError) {
  entity.call(counters(), key, patience, codec.int, Total)
}

pub fn keys_are_listed_looked_up_and_stopped_test() {
  use _ <- standalone(counters())
  let assert Ok(None) = entity.lookup(counters(), "ann")
  let assert Ok(Nil) = entity.send(counters(), "ann", Add(1))
  let assert #(Ok(1), Ok(0)) = #(total("ann"), total("bob"))
  let assert Ok(entity.Page([first], next)) = entity.keys(counters(), None, 1)
  let assert Ok(entity.Page([second], None)) = entity.keys(counters(), next, 9)
  let assert ["ann", "bob"] = list.sort([first, second], string.compare)
  let assert Error(no_keys) = entity.keys(counters(), None, 0)
  let assert False = entity.is_retryable(no_keys)
  let assert Error(failed_start) = total("broken")
  let assert True = entity.is_retryable(failed_start)

  let assert Ok(Some(pid)) = entity.lookup(counters(), "ann")
  let assert Ok(Nil) = entity.stop(counters(), "ann", patience)
  let assert False = process.is_alive(pid)
  let assert Ok(0) = total("ann")
}

pub fn queued_messages_survive_a_crash_test() {
  use _ <- standalone(counters())
  list.each([Add(1), Crash, Add(2), Add(3)], entity.send(counters(), "ann", _))
  let assert Ok(5) = total("ann")
}

pub fn with_standalone_stops_the_children_of_any_test_test() {
  use <- tests.in_plain_vm(tests.epmd_port())
  let children = [host(counters(), process.new_subject())]
  let totals = process.new_subject()
  let one_test = fn(end: fn() -> Nil) {
    use <- testing.with_standalone(remora.new(), children)
    let assert Ok(Nil) = entity.send(counters(), "ann", Add(1))
    process.send(totals, total("ann"))
    end()
  }
  let failures = [
    fn() { panic as "on purpose" },
    fn() { process.kill(process.self()) },
  ]
  list.each(failures, fn(end) {
    process.spawn_unlinked(fn() { one_test(end) })
    let assert Ok(1) = process.receive_forever(totals)
  })
  one_test(fn() { Nil })
  let assert Ok(1) = process.receive_forever(totals)
  let assert Error(NotDelivered("not_started", _)) = total("ann")
}

pub fn with_standalone_is_a_cluster_of_one_on_a_node_too_test() {
  use <- tests.in_plain_vm(tests.epmd_port())
  let assert Ok(Nil) = cluster.start_node("named@127.0.0.1", "secret")
  let children = [host(counters(), process.new_subject())]
  let of_production = remora.local_epmd() |> remora.with_cluster_size(3)
  use options <- list.each([remora.new(), of_production])
  use <- testing.with_standalone(options, children)
  await(fn() { total("ann") == Ok(0) })
}

pub fn with_cluster_size_keeps_earlier_election_options_test() {
  let _ = remora.shutdown(within: 10_000)
  let options =
    election.default_options()
    |> election.with_postgres_lease("app", fn(_, _) { Error("no driver") })
  let assert Error(remora.InvalidElection("postgres_lease", _)) =
    remora.new()
    |> remora.with_election(options)
    |> remora.with_cluster_size(1)
    |> remora.start_link
}

pub fn with_cluster_size_overrides_earlier_voters_test() {
  let none = election.default_options()
  use earlier <- list.each([
    election.with_voters(none, ["a@127.0.0.1"]),
    election.with_bootstrap_expect(none, 3),
    election.with_kubernetes_lease(none, "app"),
  ])
  let options =
    remora.new() |> remora.with_election(earlier) |> remora.with_cluster_size(1)
  let _ = remora.shutdown(within: 10_000)
  let assert Ok(_) = options |> remora.allow_standalone |> remora.start_link
}

pub fn with_election_keeps_an_earlier_cluster_size_test() {
  let none = election.default_options()
  let timing = election.with_name_lease(none, 3000)
  let sized = remora.new() |> remora.with_cluster_size(1)
  let _ = remora.shutdown(within: 10_000)
  let assert Error(remora.InvalidElection("name_lease", _)) =
    remora.with_election(sized, election.with_name_lease(none, -1))
    |> remora.start_link
  let assert Ok(_) = remora.with_election(sized, timing) |> remora.start_link
  let assert Ok(election.Leader(..)) = election.elect()
}

pub fn with_election_replaces_an_earlier_cluster_size_with_its_arbiter_test() {
  let none = election.default_options()
  let sized = remora.new() |> remora.with_cluster_size(3)
  let voters =
    election.with_voters(none, ["app_remora@127.0.0.1"])
    |> election.with_state_dir("state")
  use later <- list.each([election.with_cluster_size(none, 1), voters])
  let _ = remora.shutdown(within: 10_000)
  let assert Ok(_) = remora.with_election(sized, later) |> remora.start_link
  let assert Ok(election.Leader(..)) = election.elect()
}

fn await(condition: fn() -> Bool) -> Nil {
  let assert Ok(Nil) = tests.eventually(patience, condition)
  Nil
}

fn count(from: Int, to: Int) -> List(Int) {
  case from > to {
    True -> []
    False -> [from, ..count(from + 1, to)]
  }
}

pub fn each_key_has_its_own_actor_test() {
  use _ <- standalone(
    counters() |> entity.with_shards(2) |> entity.with_shards(4),
  )
  let assert Ok(Nil) = entity.send(counters(), "ann", Add(40))
  let assert Ok(Nil) = entity.send(counters(), "Zoë", Add(7))
  let assert Ok(Nil) = entity.send(counters(), "ann", Add(2))
  let assert [Ok(42), Ok(7), Ok(0)] = list.map(["ann", "Zoë", ""], total)
  let expected = entity.Status(4, [#("nonode@nohost", 4)], 0, 3, None)
  await(fn() { entity.status(counters()) == Ok(expected) })
}

pub fn keys_do_not_become_atoms_test() {
  use _ <- standalone(counters())
  let assert Ok(0) = total("first")
  let before = tests.atom_count()
  list.each(count(1, 2000), fn(number) {
    let assert Ok(0) = total("key " <> int.to_string(number))
  })
  let assert True = tests.atom_count() - before < 1000
}

pub fn a_crash_or_a_failed_start_affects_no_other_actor_test() {
  use _ <- standalone(counters() |> entity.with_shards(1))
  let assert Ok(Nil) = entity.send(counters(), "ann", Add(1))
  let assert Ok(Nil) = entity.send(counters(), "ben", Add(1))
  let assert Error(MaybeHandled("exited", _)) =
    entity.call(counters(), "ben", patience, codec.int, fn(_) { Crash })
  let assert Error(NotDelivered("start_failed", why)) = total("broken")
  let assert True = string.contains(why, "the disk is full")
  let assert Error(NotDelivered("start_failed", _)) = total(tests.believe(1))
  let assert Ok(1) = total("ann")
  let assert Ok(0) = total("ben")
}

pub fn a_bad_request_is_not_delivered_test() {
  use _ <- standalone(counters())
  let assert Ok(Nil) = entity.send(counters(), "ann", Add(1))
  let assert Error(NotDelivered("bad_message", why)) =
    entity.send(counters(), "ann", NotInCodec)
  let assert True = string.contains(why, "NotInCodec")
  let assert Error(NotDelivered("bad_message", _)) =
    entity.call(counters(), "ann", patience, codec.int, fn(_) { NotInCodec })

  let other_release = entity.new("counters", codec.string)
  let assert Error(NotDelivered("bad_message", _)) =
    entity.call(other_release, "ann", patience, codec.int, fn(_) { "hello" })
  let long = string.repeat("x", settings.max_message_size())
  let assert Error(NotDelivered("too_large", _)) =
    entity.send(other_release, "ann", long <> long)
  let assert Error(NotDelivered("key_too_large", _)) = total(long)
  let assert Ok(1) = total("ann")
}

pub fn both_sides_learn_the_name_of_an_unknown_constructor_test() {
  use _ <- standalone(counters())
  let newer = entity.new("counters", codec.unchecked())
  let call = fn() {
    let assert Error(NotDelivered("bad_message", why)) =
      entity.call(newer, "ann", patience, codec.int, fn(_) { NotInCodec })
    let assert True = string.contains(why, "found NotInCodec")
    process.sleep(100)
  }
  use <- await
  use line <- list.any(tests.with_log(call))
  string.contains(line.1, "counters") && string.contains(line.1, "NotInCodec")
}

pub fn a_decoder_that_panics_fails_only_its_message_test() {
  use <- tests.in_plain_vm(tests.epmd_port())
  let positive = fn(number) {
    let assert True = number > 0
    number
  }
  let numbers =
    entity.new("numbers", codec.map(codec.int, positive, fn(n) { n }))
  start(
    alone(),
    entity.supervised(numbers, fn(_, _) { actor.start(actor.new(0)) }),
  )
  let assert Ok(pid) = entity.whereis(numbers, "ann")
  let assert Error(NotDelivered("bad_message", _)) =
    entity.call(numbers, "ann", patience, codec.int, fn(_) { 0 })
  let assert True = entity.whereis(numbers, "ann") == Ok(pid)
}

pub fn a_request_without_a_good_reply_may_be_handled_test() {
  use _ <- standalone(counters())
  let assert Ok(0) = total("ann")
  let assert Error(MaybeHandled("timeout", _)) =
    entity.call(counters(), "ann", 50, codec.int, fn(_) { Add(1) })
  let assert Error(MaybeHandled("bad_reply", _)) =
    entity.call(counters(), "ann", patience, codec.string, fn(reply) {
      Total(tests.believe(reply))
    })
  let too_long = Repeat(settings.max_message_size() + 1, _)
  let assert Error(MaybeHandled("no_reply", _)) =
    entity.call(counters(), "ann", patience, codec.string, too_long)
  let assert Ok(1) = total("ann")
}

pub fn without_a_child_nothing_is_delivered_test() {
  let assert Error(NotDelivered("not_started", _)) = total("ann")
  let assert Error(NotDelivered("not_started", _)) =
    entity.whereis(counters(), "ann")
  let assert Error(NotDelivered("not_started", _)) = entity.status(counters())
}

pub fn without_a_host_the_buffer_fills_test() {
  use <- tests.in_plain_vm(tests.epmd_port())
  start(
    alone(),
    entity.supervised_caller(entity.with_buffer_size(counters(), 2)),
  )
  let assert Error(NotDelivered("no_owner", _)) =
    entity.call(counters(), "ben", 50, codec.int, Total)
  let assert [Ok(Nil), Ok(Nil), Error(NotDelivered("buffer_full", _))] =
    list.map([Add(1), Add(2), Add(3)], entity.send(counters(), "ann", _))
  let assert Ok(entity.Status(128, [], 128, 0, Some(_))) =
    entity.status(counters())
}

pub fn a_bad_option_fails_the_start_with_its_name_test() {
  use events <- standalone(counters())
  use #(entities, cause) <- list.each([
    #(entity.with_shards(counters(), 0), "shards"),
    #(entity.with_shards(counters(), 1025), "shards"),
    #(entity.with_buffer_size(counters(), -1), "buffer_size"),
    #(entity.with_idle_timeout(counters(), -1), "idle_timeout"),
    #(entity.with_shutdown(counters(), -1), "shutdown"),
    #(entity.new("", codec.unchecked()), "name"),
    #(counters(), "already has a child"),
  ])
  let child: ChildSpecification(Nil) = host(entities, events)
  let assert Error(actor.InitFailed(why)) = child.start()
  let assert True = string.contains(why, cause)
}

// The shutdown time outlasts the test, so the actor must stop without a kill.
pub fn an_idle_actor_stops_and_keeps_its_token_test() {
  use events <- standalone(
    counters() |> entity.with_idle_timeout(20) |> entity.with_shutdown(600_000),
  )
  let assert Ok(pid) = entity.whereis(counters(), "ann")
  let assert Ok(first) = process.receive(events, patience)
  await(fn() { !process.is_alive(pid) })
  let assert Ok(0) = total("ann")
  let assert True = process.receive(events, patience) == Ok(first)
}

pub fn a_kept_key_runs_without_a_message_test() {
  use events <- standalone(entity.with_keep(counters(), fn() { ["clock"] }))
  let assert Ok(Started("clock", _)) = process.receive(events, patience)
}

pub fn a_drain_moves_an_actor_and_loses_no_message_test() {
  use <- tests.in_plain_vm(tests.epmd_port())
  let assert Ok(Nil) = cluster.start_node("teller@127.0.0.1", "secret")
  let builder =
    remora.epmd(["teller@127.0.0.1", "east@127.0.0.1", "west@127.0.0.1"])
    |> remora.with_cluster_size(3)
  let entities =
    counters() |> entity.with_shards(2) |> entity.with_shutdown(patience)
  let events = process.new_subject()
  start(builder, entity.supervised_caller(entities))
  let peers =
    list.map(["east", "west"], fn(name) {
      let assert Ok(peer) = testing.start_peer(name)
      let assert Ok(Nil) =
        testing.run(peer, fn() { start(builder, host(entities, events)) })
      peer
    })
  await(fn() {
    result.map(entity.status(entities), fn(status) { status.owners })
    == Ok([#("east@127.0.0.1", 1), #("west@127.0.0.1", 1)])
  })
  let assert Ok(0) = total("ann")
  let assert Ok(Started("ann", old_token)) = process.receive(events, patience)
  let assert [owner] = list.filter(peers, has_an_actor)

  let add = fn(amount) {
    let assert Ok(Nil) = entity.send(entities, "ann", Add(amount))
  }
  list.each(count(1, 200), add)
  let assert Ok(Ok(Nil)) = testing.run(owner, fn() { remora.drain(patience) })
  // The first actor handles some of them, and the rest move with the key.
  let assert Ok(moved) = total("ann")
  let history =
    list.map(count(0, 200), fn(_) { process.receive_forever(events) })
  let assert Ok(#(new_token, later)) = after_start(history, count(1, 200))
  let assert True = moved == list.fold(later, 0, fn(sum, n) { sum + n })
  let assert True = new_token > old_token
  let assert False = has_an_actor(owner)
  list.each(peers, testing.stop_peer)
}

// The events must be these amounts in order, with one start among them.
fn after_start(events: List(Event), amounts: List(Int)) {
  case events, amounts {
    [Added(amount), ..events], [next, ..amounts] if amount == next ->
      after_start(events, amounts)
    [Started("ann", token), ..events], _ -> {
      let assert True = events == list.map(amounts, Added)
      Ok(#(token, amounts))
    }
    _, _ -> Error(events)
  }
}

fn has_an_actor(peer: testing.Peer) -> Bool {
  let assert Ok(Ok(status)) =
    testing.run(peer, fn() { entity.status(counters()) })
  status.local_entities > 0
}

// Each message causes a step of the actor's own, during which the next is offered.
pub fn an_actor_wakes_from_its_sleep_while_messages_wait_test() {
  use <- tests.in_plain_vm(tests.epmd_port())
  let done = process.new_subject()
  let sleepers = entity.new("sleepers", codec.bool) |> entity.with_queue_mailbox
  let sleeper = fn(_key, _token) {
    actor.new_with_initialiser(patience, fn(self) {
      Ok(actor.initialised(self) |> actor.returning(self))
    })
    |> actor.on_message(fn(self, is_own_step) {
      process.sleep(3)
      case is_own_step {
        True -> process.send(done, Nil)
        False -> process.send(self, True)
      }
      actor.continue(self)
    })
    |> actor.start
  }
  start(alone(), entity.supervised(sleepers, sleeper))
  let keys =
    string.split("a b c d e f g h i j k l m n o p q r s t u v w x y z", " ")
    |> list.repeat(100)
    |> list.flatten
  list.each(keys, fn(key) {
    let assert Ok(_) = entity.send(sleepers, key, False)
  })
  use _ <- list.each(keys)
  let assert Ok(Nil) = process.receive(done, patience)
}
