//// A handle outlasts the name or the group by which it was found, as a pid does.

import gleam/erlang/atom
import gleam/erlang/process.{type Pid, type Subject}
import gleam/list
import gleam/result
import remora/codec.{type Codec}
import remora/groups
import remora/messaging
import remora/registry
import remora/scope
import tests

// One way to be listed and to stop being so, by a key.
type Way {
  Way(
    enter: fn(String, Subject(Int), Codec(Int)) -> Bool,
    find: fn(String) -> Result(Pid, Nil),
    release: fn(String, Subject(Int)) -> Bool,
  )
}

fn ways() -> List(Way) {
  let users = new_scope()
  let global =
    Way(
      enter: fn(key, inbox, messages) {
        registry.register_subject(registry.name(key, messages), inbox)
        == Ok(Nil)
      },
      find: fn(key) { result.replace_error(registry.whereis(key), Nil) },
      release: fn(key, _) { registry.unregister(key) == Ok(Nil) },
    )
  let group =
    Way(
      enter: fn(key, inbox, messages) {
        groups.join_subject(groups.group(key, messages), inbox) == Ok(Nil)
      },
      find: fn(key) { list.first(result.unwrap(groups.members(key), [])) },
      release: fn(key, inbox) {
        groups.leave_subject(groups.group(key, codec.int), inbox) == Ok(Nil)
      },
    )
  let scope_group =
    Way(
      enter: fn(key, inbox, messages) {
        scope.join_subject(scope.group(users, key, messages), inbox, 0)
        == Ok(Nil)
      },
      find: fn(key) {
        list.first(result.unwrap(scope.members(users, key), []))
        |> result.map(fn(entry) { entry.pid })
      },
      release: fn(key, inbox) {
        scope.leave_subject(scope.group(users, key, codec.int), inbox)
        == Ok(Nil)
      },
    )
  [global, group, scope_name(users), scope_group]
}

fn scope_name(users: scope.Scope(String, Int)) -> Way {
  Way(
    enter: fn(key, inbox, messages) {
      scope.register_subject(scope.name(users, key, messages), inbox, 0)
      == Ok(Nil)
    },
    find: fn(key) {
      scope.lookup(users, key)
      |> result.map(fn(entry) { entry.pid })
      |> result.replace_error(Nil)
    },
    release: fn(key, _) { scope.unregister(users, key) == Ok(Nil) },
  )
}

fn listed(way: Way, inbox: Subject(Int), messages: Codec(Int)) -> #(String, Pid) {
  let key = tests.unique("key")
  let assert True = way.enter(key, inbox, messages)
  let assert Ok(relay) = way.find(key)
  #(key, relay)
}

fn released(way: Way, inbox: Subject(Int)) -> Pid {
  let #(key, relay) = listed(way, inbox, codec.int)
  let assert True = way.release(key, inbox)
  let assert Error(Nil) = way.find(key)
  relay
}

fn reaches(relay: Pid, inbox: Subject(Int)) -> Bool {
  let assert Ok(Nil) = messaging.send(messaging.remote(relay, codec.int), 7)
  process.receive(inbox, within: 20_000) == Ok(7)
}

fn distinct(times: Int, make: fn() -> Pid) -> List(Pid) {
  list.repeat(Nil, times) |> list.map(fn(_) { make() }) |> list.unique
}

pub fn a_kept_handle_reaches_its_subject_test() {
  use way <- list.each(ways())
  let inbox = process.new_subject()
  let relay = released(way, inbox)
  let assert True = reaches(relay, inbox)
  let assert True = messaging.actor_pid(relay) == Ok(process.self())
}

// One relay also keeps the order between an old handle and a new one.
pub fn later_names_and_groups_use_the_same_relay_test() {
  let inbox = process.new_subject()
  let all = ways()
  let assert [_] =
    list.append(all, all) |> list.map(released(_, inbox)) |> list.unique
}

pub fn another_subject_or_codec_gets_another_relay_test() {
  use way <- list.each(ways())
  let inbox = process.new_subject()
  let relay = released(way, inbox)
  let negate = fn(number) { 0 - number }
  let negated = codec.map(codec.int, negate, negate)
  let assert False = listed(way, inbox, negated).1 == relay
  let assert False = listed(way, process.new_subject(), codec.int).1 == relay
  let assert True = reaches(relay, inbox)
}

pub fn new_subjects_leave_a_limited_number_of_relays_test() {
  use way <- list.each(ways())
  let inbox = process.new_subject()
  let #(_, in_use) = listed(way, inbox, codec.int)
  let relays = distinct(40, fn() { released(way, process.new_subject()) })
  let #(ended, kept) = #(list.take(relays, 7), list.drop(relays, 7))
  let assert False = list.any(ended, process.is_alive)
  let assert True = list.all(kept, process.is_alive)
  let assert True = reaches(in_use, inbox)
}

pub fn a_name_that_erlang_removes_frees_its_relay_test() {
  let assert [global, ..] = ways()
  let inbox = process.new_subject()
  let assert [_] = {
    use <- distinct(3)
    let #(key, relay) = listed(global, inbox, codec.int)
    tests.unregister_global(tests.term(key))
    relay
  }
}

pub fn a_refusal_or_a_lost_name_leaves_the_relay_test() {
  let assert [global, ..] = ways()
  let inbox = process.new_subject()
  let #(key, relay) = listed(global, inbox, codec.int)
  let assert Ok(Nil) = registry.re_register(key, tests.collector())
  let assert False = global.enter(key, inbox, codec.int)
  let assert True = reaches(relay, inbox)

  let #(key, again) = listed(global, inbox, codec.int)
  tests.send_raw(again, tests.term(#(atom.create("global_name_conflict"), key)))
  let assert True = again == relay && reaches(relay, inbox)
}

pub fn a_conflict_over_a_released_name_spares_the_owner_test() {
  use way <- list.each(ways())
  let inbox = process.new_subject()
  let relay = released(way, inbox)
  process.kill(relay)
  let assert False = process.is_alive(relay)
  let assert True = reaches(released(way, inbox), inbox)
}

pub fn an_idle_relay_exits_with_its_owners_reason_test() {
  use way <- list.each(ways())
  let found = process.new_subject()
  let owner =
    process.spawn_unlinked(fn() {
      process.send(found, released(way, process.new_subject()))
      process.sleep_forever()
    })
  let assert Ok(relay) = process.receive(found, within: 20_000)
  let down =
    process.new_selector()
    |> process.select_specific_monitor(process.monitor(relay), fn(down) { down })
  // The answer follows the monitor, which the owner's exit could overtake.
  process_info(relay, atom.create("monitored_by"))
  tests.exit_pid(owner, tests.term("tired"))
  let assert Ok(process.ProcessDown(_, _, process.Abnormal(reason))) =
    process.selector_receive(down, 20_000)
  let assert True = reason == tests.term("tired")
}

pub fn a_reused_relay_takes_its_owner_along_test() {
  let assert [global, ..] = ways()
  let owner =
    process.spawn_unlinked(fn() {
      let inbox = process.new_subject()
      released(global, inbox)
      process.kill(listed(global, inbox, codec.int).1)
      process.sleep_forever()
    })
  let assert Ok(Nil) =
    tests.eventually(20_000, fn() { !process.is_alive(owner) })
}

pub fn an_owner_that_traps_a_conflict_keeps_its_other_names_test() {
  let users = new_scope()
  let way = scope_name(users)
  let inbox = process.new_subject()
  let #(lost, relay) = listed(way, inbox, codec.int)
  let #(kept, _) = listed(way, inbox, codec.int)
  process.trap_exits(True)
  signal_conflict(relay, users, lost)
  let assert Ok(process.ExitMessage(from, process.Abnormal(_))) =
    process.new_selector()
    |> process.select_trapped_exits(fn(exit) { exit })
    |> process.selector_receive(20_000)
  let assert True = from == relay && way.find(kept) == Ok(relay)
  let assert True = reaches(relay, inbox)
}

// The relay takes this long to decode each message.
fn slow(milliseconds: Int) -> Codec(Int) {
  let wait = fn(number) {
    process.sleep(milliseconds)
    number
  }
  codec.map(codec.int, wait, fn(number) { number })
}

fn flood(relay: Pid, messages: Int) -> Nil {
  list.repeat(tests.term(1), messages) |> list.each(tests.send_raw(relay, _))
}

fn new_scope() -> scope.Scope(String, Int) {
  let users = scope.new(tests.unique("scope"), codec.string, codec.int)
  let assert Ok(Nil) = scope.start(users)
  users
}

fn signal_conflict(
  relay: Pid,
  users: scope.Scope(String, Int),
  key: String,
) -> Nil {
  let name = #(atom.create(scope.to_string(users)), key)
  tests.exit_pid(
    relay,
    tests.term(#(atom.create("name_conflict"), name, relay)),
  )
}

fn next_exit() -> Result(Pid, Nil) {
  process.new_selector()
  |> process.select_trapped_exits(fn(exit) { exit.pid })
  |> process.selector_receive(20_000)
}

pub fn a_backlog_delays_no_conflict_and_no_crash_test() {
  let users = new_scope()
  let way = scope_name(users)
  use is_conflict <- list.each([True, False])
  // The signal comes before or after the relay has seen its backlog.
  use delay <- list.each([10, 300])
  let found = process.new_subject()
  let owner =
    process.spawn_unlinked(fn() {
      let inbox = process.new_subject()
      let #(key, relay) = listed(way, inbox, slow(100))
      flood(relay, 2)
      let assert Ok(_) = process.receive(inbox, within: 20_000)
      flood(relay, 1000)
      process.sleep(delay)
      process.send(found, #(key, relay))
      process.sleep_forever()
    })
  let assert Ok(#(key, relay)) = process.receive(found, within: 20_000)
  case is_conflict {
    True -> signal_conflict(relay, users, key)
    False -> process.kill(owner)
  }
  let assert Ok(Nil) =
    tests.eventually(20_000, fn() {
      !process.is_alive(owner) && way.find(key) == Error(Nil)
    })
}

pub fn a_backlog_costs_an_owner_that_traps_no_other_name_test() {
  let users = new_scope()
  let #(way, inbox) = #(scope_name(users), process.new_subject())
  let messages = slow(1)
  let #(lost, relay) = listed(way, inbox, messages)
  let #(kept, _) = listed(way, inbox, messages)
  process.trap_exits(True)
  flood(relay, 200)
  let assert Ok(_) = process.receive(inbox, within: 20_000)
  let assert Ok(_) = process.receive(inbox, within: 20_000)
  signal_conflict(relay, users, lost)
  let assert True = next_exit() == Ok(relay) && process.is_alive(relay)
  let assert True = way.find(kept) == Ok(relay)
}

@external(erlang, "erlang", "process_info")
fn process_info(pid: Pid, item: atom.Atom) -> #(atom.Atom, a)

pub fn an_idle_relay_keeps_no_message_test() {
  use way <- list.each(ways())
  let inbox = process.new_subject()
  let length = codec.map(codec.list(codec.int), list.length, list.repeat(0, _))
  let #(key, relay) = listed(way, inbox, length)
  let assert Ok(Nil) = messaging.send(messaging.remote(relay, length), 50_000)
  let assert Ok(50_000) = process.receive(inbox, within: 20_000)
  let assert True = way.release(key, inbox)
  let assert True = process_info(relay, atom.create("memory")).1 < 100_000
}

@external(erlang, "remora_relay", "adopt")
fn adopt(relay: Pid, owner: Pid) -> Pid

// The test takes the part of a supervised child, whose actor is quick to add a name.
pub fn a_second_name_hides_no_conflict_from_the_supervised_child_test() {
  let users = new_scope()
  let #(way, found) = #(scope_name(users), process.new_subject())
  let owner =
    process.spawn_unlinked(fn() {
      let inbox = process.new_subject()
      process.send(found, inbox)
      let assert Ok(_) = process.receive(inbox, within: 20_000)
      listed(way, inbox, codec.int)
      process.send(found, inbox)
      process.sleep_forever()
    })
  let assert Ok(inbox) = process.receive(found, within: 20_000)
  let #(key, relay) = listed(way, inbox, codec.int)
  process.send(inbox, 0)
  let assert Ok(_) = process.receive(found, within: 20_000)
  process.trap_exits(True)
  let assert True = adopt(relay, owner) == relay
  signal_conflict(relay, users, key)
  let assert True = next_exit() == Ok(relay) && process.is_alive(owner)
  process.kill(owner)
}
