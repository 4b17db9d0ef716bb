//// Native scopes: typed names and groups, and the writes for many entries.

import gleam/erlang/atom.{type Atom}
import gleam/erlang/process.{type Subject}
import gleam/list
import gleam/option.{None, Some}
import gleam/otp/actor
import gleam/otp/static_supervisor as supervisor
import gleam/string
import remora
import remora/codec
import remora/messaging
import remora/scope.{type Scope, Entry, MemberJoined, MemberLeft, MemberUpdated}
import remora/settings
import tests

fn started() -> Scope(String, Int) {
  let new = scope.new(tests.unique("scope"), codec.string, codec.int)
  let assert Ok(Nil) = scope.start(new)
  new
}

// It passes each message on, and exits normally at "stop".
fn forwarder(to: Subject(String)) {
  actor.new(Nil)
  |> actor.on_message(fn(state, message) {
    process.send(to, message)
    case message {
      "stop" -> actor.stop()
      _ -> actor.continue(state)
    }
  })
}

pub fn an_actor_gets_what_is_sent_and_broadcast_test() {
  tests.together()
  let users = started()
  let got = process.new_subject()
  let ann = scope.name(users, "ann", codec.string)
  let room = scope.group(users, "room", codec.string)
  let assert Ok(actor) = scope.start_actor(ann, 1, forwarder(got))
  let assert Ok(Nil) = scope.join_subject(room, actor.data, 2)

  let assert Ok(remote) = scope.remote(ann)
  let assert Ok(Nil) = tests.on_other(fn() { messaging.send(remote, "one") })
  let assert Ok("one") = process.receive(got, within: 5000)
  let assert Ok(1) = scope.broadcast(users, "room", codec.string, "two")
  let assert Ok("two") = process.receive(got, within: 5000)
  let assert Ok(1) = scope.publish(room, "three")
  let assert Ok("three") = process.receive(got, within: 5000)
  let assert True = scope.actors(room) == Ok([Entry(actor.pid, 2)])
}

pub fn supervised_actors_keep_their_entries_through_restarts_test() {
  let users = started()
  let got = process.new_subject()
  let ann = scope.name(users, "ann", codec.string)
  let room = scope.group(users, "room", codec.string)
  let assert Ok(_) =
    supervisor.new(supervisor.OneForOne)
    // A start that finds the name taken would use up one more.
    |> supervisor.restart_tolerance(intensity: 20, period: 3600)
    |> supervisor.add(scope.supervised(ann, 1, forwarder(got)))
    |> supervisor.add(scope.supervised_member(room, 1, forwarder(got)))
    |> supervisor.start
  let member = fn() {
    case scope.remotes(room) {
      Ok([one]) -> Ok(one)
      _ -> Error(scope.NotFound)
    }
  }
  use find <- list.each([fn() { scope.remote(ann) }, member])
  use _ <- list.each(list.repeat(Nil, 10))
  let assert Ok(before) = find()
  let assert Ok(Nil) = messaging.send(before, "stop")
  let assert Ok("stop") = process.receive(got, within: 5000)
  let assert Ok(Nil) =
    tests.eventually(10_000, fn() {
      case find() {
        Ok(now) -> messaging.pid(now) != messaging.pid(before)
        Error(_) -> False
      }
    })
}

pub fn a_name_moves_to_a_subject_and_not_to_an_actors_pid_test() {
  let users = started()
  let got = process.new_subject()
  let ann = scope.name(users, "ann", codec.string)
  let assert Ok(first) = scope.start_actor(ann, 1, actor.new(Nil))
  let assert Ok(Entry(relay, 1)) = scope.lookup(users, "ann")
  let assert Ok(next) = actor.start(forwarder(got))
  let assert Error(scope.Refused(_)) =
    scope.re_register(users, "ann", next.pid, 2)
  let assert Ok(Nil) = scope.re_register(users, "ann", first.pid, 2)
  let assert True = scope.lookup(users, "ann") == Ok(Entry(relay, 2))

  let assert Ok(Nil) = scope.re_register_subject(ann, next.data, 3)
  let assert True = process.is_alive(relay)
  let assert True = process.is_alive(first.pid)
  let assert Ok(remote) = scope.remote(ann)
  let assert Ok(Nil) = messaging.send(remote, "moved")
  let assert Ok("moved") = process.receive(got, within: 5000)
  let free = scope.name(users, "ben", codec.string)
  let assert Error(scope.NotFound) = scope.re_register_subject(free, got, 1)
}

pub fn await_waits_for_the_scope_and_the_name_test() {
  let users = scope.new(tests.unique("scope"), codec.string, codec.int)
  let ann = scope.name(users, "ann", codec.string)
  let assert Error(scope.NoScope(_)) = scope.await(ann, within: 10)
  let inbox = process.new_subject()
  process.spawn(fn() {
    let assert Ok(remote) = scope.await(ann, within: 20_000)
    messaging.send(remote, "found")
  })
  let assert Ok(Nil) = scope.start(users)
  let assert Error(scope.NotFound) = scope.await(ann, within: 10)
  let assert Ok(Nil) = scope.register_subject(ann, inbox, 1)
  let assert Ok("found") = process.receive(inbox, within: 20_000)
}

pub fn a_subject_has_one_relay_which_outlives_its_name_test() {
  let users = started()
  let ann = scope.name(users, "ann", codec.string)
  let inbox = process.new_subject()
  let assert Ok(Nil) = scope.register_subject(ann, inbox, 1)
  let assert Ok(Entry(relay, 1)) = scope.lookup(users, "ann")
  let assert Ok(Nil) = scope.register_subject(ann, inbox, 2)
  let assert True = scope.lookup(users, "ann") == Ok(Entry(relay, 2))
  let assert Ok(Nil) = scope.update_metadata(users, "ann", 3)
  let assert True = scope.lookup(users, "ann") == Ok(Entry(relay, 3))
  let assert True =
    scope.register_subject(ann, process.new_subject(), 4)
    == Error(scope.Taken(relay))
  let assert Error(scope.NotFound) = scope.token(users, "ann")

  let assert Ok(Nil) = scope.unregister(users, "ann")
  let assert True = process.is_alive(relay)
  let assert Error(scope.NotFound) = scope.update_metadata(users, "ann", 5)
}

// With many groups, the relay is looked for in another way than with few.
pub fn a_subject_is_a_member_once_test() {
  let users = started()
  let inbox = process.new_subject()
  let keys = list.map(list.repeat("room", 50), tests.unique)
  let room = scope.group(users, _, codec.string)
  list.each(keys, fn(key) {
    let assert Ok(Nil) = scope.join_subject(room(key), inbox, 1)
    let assert Ok(Nil) = scope.join_subject(room(key), inbox, 2)
  })
  use key <- list.each(keys)
  let assert Ok([Entry(relay, 2)]) = scope.local_members(users, key)
  let assert Ok(Nil) = scope.leave_subject(room(key), inbox)
  let assert True = process.is_alive(relay)
  let assert Ok([]) = scope.members(users, key)
  let assert Error(scope.NotFound) = scope.leave_subject(room(key), inbox)
}

pub fn a_subject_needs_an_owner_on_this_node_test() {
  tests.together()
  let ann = scope.name(started(), "ann", codec.string)
  let assert Error(scope.NotLocal) =
    scope.register_subject(ann, tests.on_other(process.new_subject), 1)
  let unowned = process.named_subject(process.new_name("unowned"))
  let assert Error(scope.Refused("no process is registered" <> _)) =
    scope.register_subject(ann, unowned, 1)
}

pub fn an_undecodable_message_is_logged_with_its_group_test() {
  let users = started()
  let inbox = process.new_subject()
  let room = scope.group(users, "room", codec.string)
  let assert Ok(Nil) = scope.join_subject(room, inbox, 1)
  let assert [#("warning", line, _)] =
    tests.with_log(fn() {
      let assert Ok(1) = scope.broadcast(users, "room", codec.int, 5)
      let assert Ok(1) = scope.publish(room, "next")
      let assert Ok("next") = process.receive(inbox, within: 5000)
    })
  let assert "a message for the group \"room\" of the scope scope_" <> _ = line
}

pub fn what_cannot_be_encoded_is_refused_test() {
  let partial = codec.variants([codec.variant0(None)])
  let users = scope.new(tests.unique("scope"), partial, partial)
  let me = process.self()
  let assert Ok(Nil) = scope.start(users)
  let assert Error(scope.Refused("the codec has no variant for Some/1" <> _)) =
    scope.register(users, Some(1), me, None)
  let assert Error(scope.Refused(_)) = scope.join(users, None, me, Some(1))
  let assert Error(scope.Refused(_)) =
    scope.broadcast(users, None, partial, Some(1))
  let assert Error(scope.Refused(_)) =
    scope.publish(scope.group(users, None, partial), Some(1))
  let assert [Error(scope.Refused(_)), Ok(Nil)] =
    scope.join_many(users, [#(Some(1), me, None), #(None, me, None)])
  let assert Ok(scope.Count(names: 0, members: 1)) = scope.count(users)

  let assert Ok(Nil) = settings.set_max_message_size(100)
  let large = string.repeat("x", 100)
  let assert Error(scope.Refused("a message of" <> _)) =
    scope.publish(scope.group(users, None, codec.string), large)
  let assert Error(scope.Refused("a message of" <> _)) =
    scope.broadcast(users, None, codec.string, large)
  let assert Error(scope.Refused("a message of" <> _)) =
    scope.broadcast_local(users, None, codec.string, large)
}

pub fn each_of_many_names_has_its_own_result_test() {
  let users = started()
  let me = process.self()
  let assert Ok(Nil) = scope.register(users, "ben", tests.collector(), 0)
  let long = string.repeat("x", 2000)
  let entries = [#("ann", me, 1), #("ben", me, 2), #(long, me, 3)]
  let assert [Ok(Nil), Error(scope.Taken(_)), Error(scope.KeyTooLarge)] =
    scope.register_many(users, entries)
  let absent = scope.new(tests.unique("absent"), codec.string, codec.int)
  let assert [Error(scope.NoScope(_)), _, _] =
    scope.register_many(absent, entries)
}

fn next(subject: Subject(message)) -> message {
  let assert Ok(message) = process.receive(subject, within: 60_000)
  message
}

pub fn a_watch_returns_the_members_and_sends_each_change_once_test() {
  let users = started()
  let room = scope.group(users, "room", codec.string)
  let inbox = process.new_subject()
  let assert Ok(Nil) = scope.join_subject(room, inbox, 1)
  let changes = process.new_subject()
  let assert Ok(#(subscription, [Entry(ann, 1)])) = scope.watch(room, changes)
  let assert True = scope.members(users, "room") == Ok([Entry(ann, 1)])

  // Another group, a name with the same key and equal metadata cause no event.
  let ben = tests.collector()
  let assert Ok(Nil) = scope.join(users, "hall", ben, 2)
  let assert Ok(Nil) = scope.register(users, "room", ben, 2)
  let assert Ok(Nil) = scope.join_subject(room, inbox, 1)
  let assert Ok(Nil) = scope.join(users, "room", ben, 3)
  let assert True = next(changes) == MemberJoined(Entry(ben, 3))
  let assert Ok(Nil) = scope.join_subject(room, inbox, 4)
  let assert True = next(changes) == MemberUpdated(Entry(ann, 4), previous: 1)
  let assert Ok(Nil) = scope.leave_subject(room, inbox)
  let assert True = next(changes) == MemberLeft(Entry(ann, 4))
  process.kill(ben)
  let assert True = next(changes) == MemberLeft(Entry(ben, 3))

  // The second watch shows when the first would have had the event.
  scope.unsubscribe(subscription)
  let later = process.new_subject()
  let assert Ok(#(_, [])) = scope.watch(room, later)
  let assert Ok(Nil) = scope.join_subject(room, inbox, 5)
  let assert MemberJoined(Entry(_, 5)) = next(later)
  let assert Error(Nil) = process.receive(changes, within: 0)
}

pub fn a_watch_leaves_out_members_whose_metadata_does_not_decode_test() {
  let users = started()
  let other_release =
    scope.new(scope.to_string(users), codec.string, codec.string)
  let ann = tests.collector()
  let ben = tests.collector()
  let assert Ok(Nil) = scope.join(other_release, "room", ann, "a")
  let changes = process.new_subject()
  let assert Ok(#(_, [])) =
    scope.watch(scope.group(users, "room", codec.string), changes)

  let assert Ok(Nil) = scope.join(other_release, "room", ben, "a")
  let assert Ok(Nil) = scope.join(other_release, "room", ben, "b")
  let assert Ok(Nil) = scope.leave(other_release, "room", ben)
  let assert Ok(Nil) = scope.join(users, "room", ann, 1)
  let assert True = next(changes) == MemberJoined(Entry(ann, 1))
  let assert Ok(Nil) = scope.join(other_release, "room", ann, "b")
  let assert True = next(changes) == MemberLeft(Entry(ann, 1))
  let assert Ok(Nil) = scope.leave(users, "room", ann)
  let assert Ok(Nil) = scope.join(users, "room", ben, 2)
  let assert True = next(changes) == MemberJoined(Entry(ben, 2))
  let assert True = scope.members(users, "room") == Ok([Entry(ben, 2)])
}

pub fn groups_are_listed_by_prefix_and_counted_test() {
  let users = started()
  let me = process.self()
  let entries = [#("a/1", me, 0), #("a/1", tests.collector(), 0)]
  let assert [Ok(Nil), Ok(Nil), Ok(Nil), Ok(Nil)] =
    scope.join_many(users, [#("a/2", me, 0), #("b/1", me, 0), ..entries])
  let assert Ok(Nil) = scope.register(users, "a/3", me, 0)
  let not_text = tests.believe(<<"a/", 255>>)
  let assert Ok(Nil) = scope.join(users, not_text, me, 0)
  let assert Ok(found) = scope.groups(users, beginning: "a/")
  let assert ["a/1", "a/2"] = list.sort(found, string.compare)
  let assert Ok(2) = scope.count_members(users, "a/1")
  let assert Ok(0) = scope.count_members(users, "a/3")
}

pub fn a_scope_that_is_not_started_has_no_groups_to_read_or_watch_test() {
  let stopped = started()
  let assert Ok(Nil) = scope.stop(stopped)
  let unknown = scope.new(tests.unique("absent"), codec.string, codec.int)
  use users <- list.each([stopped, unknown])
  let error = scope.NoScope(scope.to_string(users))
  let room = scope.group(users, "room", codec.string)
  let assert True = scope.watch(room, process.new_subject()) == Error(error)
  let assert True = scope.groups(users, beginning: "") == Error(error)
  let assert True = scope.count_members(users, "room") == Error(error)
}

@external(erlang, "sys", "suspend")
fn suspend(name: Atom) -> Atom

@external(erlang, "sys", "resume")
fn resume(name: Atom) -> Atom

pub fn a_watch_follows_another_node_through_a_restart_of_its_companion_test() {
  tests.together()
  let users =
    scope.new(tests.unique("scope"), codec.string, codec.int)
    |> scope.with_grace(3_600_000)
  let assert Ok(Nil) = scope.start(users)
  // remora stops with the process that started it.
  let ready = process.new_subject()
  let starter =
    tests.on_other(fn() {
      use <- process.spawn_unlinked
      process.send(
        ready,
        remora.new() |> remora.with_scope(users) |> remora.start,
      )
      process.sleep_forever()
    })
  let assert Ok(_) = next(ready)
  let ann = tests.on_other(tests.collector)
  let join = fn(metadata) {
    tests.on_other(fn() { scope.join(users, "room", ann, metadata) })
  }
  let changes = process.new_subject()
  let assert Ok(#(_, [])) =
    scope.watch(scope.group(users, "room", codec.string), changes)
  let assert Ok(Nil) = join(1)
  let assert True = next(changes) == MemberJoined(Entry(ann, 1))
  let assert Ok(["room"]) = scope.groups(users, beginning: "")
  let assert True = scope.is_reachable(users, ann)

  // A suspended supervisor starts no new companion, so the outage lasts.
  tests.on_other(fn() {
    suspend(atom.create("remora_sup"))
    tests.kill_companion()
  })
  let assert Ok(Nil) =
    tests.eventually(60_000, fn() { !scope.is_reachable(users, ann) })
  let assert Ok(1) = scope.count_members(users, "room")
  let assert Ok(Nil) = join(2)
  tests.on_other(fn() { resume(atom.create("remora_sup")) })
  let assert True = next(changes) == MemberUpdated(Entry(ann, 2), previous: 1)
  let assert Ok(Nil) =
    tests.eventually(60_000, fn() { scope.is_reachable(users, ann) })

  process.kill(ann)
  let assert True = next(changes) == MemberLeft(Entry(ann, 2))
  let assert Ok([]) = scope.members(users, "room")
  let assert Ok(Nil) = tests.on_other(fn() { remora.shutdown(within: 20_000) })
  process.kill(starter)
}

pub fn members_have_their_metadata_and_a_remote_test() {
  let workers = scope.group(started(), "workers", codec.string)
  let #(small, large) = #(process.new_subject(), process.new_subject())
  let assert Ok(Nil) = scope.join_subject(workers, small, 1)
  let changes = process.new_subject()
  let assert Ok(#(subscription, [first])) =
    scope.watch_remotes(workers, changes)
  let assert True = scope.remote_members(workers) == Ok([first])
  let assert 1 = first.metadata

  let assert Ok(Nil) = scope.join_subject(workers, large, 8)
  let assert scope.RemoteJoined(second) = next(changes)
  let assert 8 = second.metadata
  let assert Ok(Nil) = messaging.send(first.remote, "cup")
  let assert Ok(Nil) = messaging.send(second.remote, "teapot")
  let assert #("cup", "teapot") = #(next(small), next(large))

  let busy = scope.RemoteMember(..second, metadata: 7)
  let assert Ok(Nil) = scope.join_subject(workers, large, 7)
  let assert True = next(changes) == scope.RemoteUpdated(busy, previous: 8)
  let assert Ok(Nil) = scope.leave_subject(workers, large)
  let assert True = next(changes) == scope.RemoteLeft(busy)
  scope.unsubscribe(subscription)
}
