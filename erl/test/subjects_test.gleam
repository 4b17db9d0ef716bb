//// Subjects without a name, which travel as a `Remote`.

import gleam/erlang/process.{type Subject}
import gleam/list
import gleam/otp/actor
import remora/codec.{type Codec}
import remora/messaging.{type Remote}
import tests

pub type Progress {
  Progress(percent: Int)
}

fn progress() -> Codec(Progress) {
  codec.record({
    use percent <- codec.field("percent", codec.int)
    codec.success(Progress(percent))
  })
  |> codec.tagged("progress", 1, _)
}

fn reachable(subject: Subject(Progress)) -> Remote(Progress) {
  let assert Ok(remote) = messaging.from_subject(subject, progress())
  remote
}

pub fn each_subject_gets_its_answers_from_another_node_test() {
  tests.together()
  let #(first, second) = #(process.new_subject(), process.new_subject())
  let plain = tests.collector()
  let remotes = fn() { codec.list(messaging.remote_codec(progress())) }
  let assert Ok(bits) =
    codec.encode(remotes(), [
      reachable(first),
      reachable(second),
      messaging.remote(plain, progress()),
    ])
  let assert [Ok(Nil), Ok(Nil), Ok(Nil), Ok(Nil)] =
    tests.on_other(fn() {
      let assert Ok([one, two, three]) = codec.decode(remotes(), bits)
      [#(one, 1), #(two, 2), #(one, 3), #(three, 4)]
      |> list.map(fn(to) { messaging.send(to.0, Progress(to.1)) })
    })
  let assert Ok(Progress(2)) = process.receive(second, within: 5000)
  let assert Ok(Progress(1)) = process.receive(first, within: 5000)
  let assert Ok(Progress(3)) = process.receive(first, within: 5000)
  let term = codec.to_term(progress(), Progress(4))
  let assert Ok(Nil) =
    tests.eventually(5000, fn() { tests.collected(plain) == [term] })
}

pub fn new_subjects_of_one_owner_share_a_relay_test() {
  let relay = messaging.pid(reachable(process.new_subject()))
  use _ <- list.each(list.repeat(Nil, 100))
  let assert True = messaging.pid(reachable(process.new_subject())) == relay
}

pub fn a_relay_outlives_its_caller_and_exits_with_its_owner_test() {
  let assert Ok(owner) =
    actor.new(Nil) |> actor.on_message(fn(_, _) { actor.stop() }) |> actor.start
  let made = process.new_subject()
  let caller = process.spawn(fn() { process.send(made, reachable(owner.data)) })
  let assert Ok(remote) = process.receive(made, within: 5000)
  await_exit(caller)
  let assert True =
    messaging.pid(reachable(owner.data)) == messaging.pid(remote)
  let assert True = messaging.actor_pid(messaging.pid(remote)) == Ok(owner.pid)

  let assert Ok(Nil) = messaging.send(remote, Progress(100))
  await_exit(messaging.pid(remote))
  let assert Error(messaging.NoLocalOwner) =
    messaging.from_subject(owner.data, progress())
}

fn await_exit(pid: process.Pid) -> Nil {
  let assert Ok(Nil) = tests.eventually(5000, fn() { !process.is_alive(pid) })
  Nil
}

pub fn a_subject_needs_an_owner_on_this_node_test() {
  tests.together()
  let foreign = tests.on_other(process.new_subject)
  let unregistered = process.named_subject(process.new_name("nobody"))
  use subject <- list.each([foreign, unregistered])
  let assert Error(messaging.NoLocalOwner) =
    messaging.from_subject(subject, progress())
}

pub fn what_does_not_decode_never_reaches_the_subject_test() {
  let inbox = process.new_subject()
  let remote = reachable(inbox)
  let assert Ok(as_number) =
    codec.to_term(messaging.remote_codec(progress()), remote)
    |> codec.from_term(messaging.remote_codec(codec.int), _)
  let assert Error(messaging.CallDown("the receiver could not decode" <> _)) =
    messaging.remote(messaging.pid(remote), messaging.reply_codec(codec.int))
    |> messaging.call(5000, codec.int, fn(reply_to) { reply_to })
  let assert Ok(Nil) = messaging.send(as_number, 1)
  let assert Ok(Nil) = messaging.send(remote, Progress(2))
  let assert Ok(Progress(2)) = process.receive(inbox, within: 5000)
}

pub fn subjects_that_share_a_relay_answer_a_call_each_test() {
  let made = process.new_subject()
  process.spawn(fn() {
    let inboxes = list.map([1, 2], fn(id) { #(id, process.new_subject()) })
    let question = messaging.reply_codec(codec.int)
    list.try_map(inboxes, fn(one) { messaging.from_subject(one.1, question) })
    |> process.send(made, _)
    list.each(inboxes, fn(one) {
      messaging.reply(process.receive_forever(one.1), one.0)
    })
  })
  let assert Ok(Ok(remotes)) = process.receive(made, within: 5000)
  let assert [messaging.Answer(_, Ok(1)), messaging.Answer(_, Ok(2))] =
    messaging.call_all(remotes, 5000, codec.int, fn(reply_to) { reply_to })
}
