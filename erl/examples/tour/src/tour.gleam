//// An application on two nodes, each with its companion. The first node runs a
//// printer. The second finds it, uses it, and sees it go when the first node is
//// killed. Neither is told the other's name.

import gleam/dynamic/decode
import gleam/erlang/process.{type Subject}
import gleam/int
import gleam/io
import gleam/list
import gleam/otp/static_supervisor as supervisor
import remora
import remora/cluster
import remora/codec
import remora/groups
import remora/messaging
import remora/monitor
import remora/registry
import remora/remote_call

const timeout = 60_000

/// The first node.
pub fn serve() -> Nil {
  start_companion()
  let inbox = process.new_subject()
  let assert Ok(Nil) = groups.join_subject(news(), inbox)
  let assert Ok(Nil) = registry.register_subject(printer(), inbox)
  print_forever(inbox)
}

fn print_forever(inbox: Subject(String)) -> Nil {
  say("received", process.receive_forever(inbox))
  print_forever(inbox)
}

/// The second node calls this function on the first.
pub fn add(a: Int, b: Int) -> Int {
  a + b
}

/// The second node.
pub fn main() -> Nil {
  start_companion()
  let assert Ok(remote) = registry.await(printer(), within: timeout)
  wait_until(fn() { cluster.nodes() != Ok([]) })
  let assert Ok([other]) = cluster.nodes()
  say("discovery", "found " <> other)

  let assert Ok(Nil) = messaging.send(remote, "a page to print")
  say("global name", "sent a page to \"printer\"")

  let assert Ok(Nil) = groups.join_subject(news(), process.new_subject())
  wait_until(fn() { list.length(members()) == 2 })
  let assert Ok(count) = groups.broadcast(news(), "the news")
  say("broadcast", "sent the news to " <> int.to_string(count) <> " members")

  let assert Ok(sum) =
    remote_call.call_typed(
      other,
      "tour",
      "add",
      [codec.to_term(codec.int, 2), codec.to_term(codec.int, 3)],
      within: timeout,
      expecting: decode.int,
    )
  say("rpc", "tour.add(2, 3) on " <> other <> " is " <> int.to_string(sum))

  let watch = monitor.monitor(messaging.pid(remote))
  say("monitor", "watching the printer")
  let assert Ok(reason) =
    process.new_selector()
    |> monitor.select_down(watch, fn(down) { down.reason })
    |> process.selector_receive(within: timeout)
  say(
    "monitor",
    "the printer is down: " <> monitor.describe_down_reason(reason),
  )
}

/// `local_epmd` discovers the nodes of this machine that have the same cookie.
fn start_companion() -> Nil {
  let assert Ok(_) =
    supervisor.new(supervisor.RestForOne)
    |> supervisor.add(remora.local_epmd() |> remora.supervised)
    |> supervisor.start
  Nil
}

fn printer() -> registry.GlobalName(String) {
  registry.name("printer", codec.string)
}

fn news() -> groups.Group(String) {
  groups.group("news", codec.string) |> groups.without_waiting
}

fn members() -> List(process.Pid) {
  let assert Ok(members) = groups.members("news")
  members
}

/// Names, groups and nodes each reach this node on their own, a moment apart.
fn wait_until(condition: fn() -> Bool) -> Nil {
  case condition() {
    True -> Nil
    False -> {
      process.sleep(10)
      wait_until(condition)
    }
  }
}

fn say(step: String, text: String) -> Nil {
  io.println(step <> ": " <> text)
}
