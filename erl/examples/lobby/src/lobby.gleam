//// A game lobby. Every node runs this program and hosts one player.

import gleam/dynamic/decode
import gleam/erlang/process.{type Subject}
import gleam/io
import gleam/list
import gleam/otp/actor
import gleam/otp/static_supervisor as supervisor
import gleam/result
import gleam/string
import remora
import remora/cluster
import remora/codec
import remora/groups
import remora/messaging.{type ReplyTo}
import remora/monitor
import remora/remote_call
import remora/scope
import remora/singleton

pub type Request {
  Play(player: String, reply: ReplyTo(Bool))
}

fn players() -> scope.Scope(String, Nil) {
  scope.new("players", codec.string, codec.nil())
}

fn player(name: String) -> scope.Name(String, Nil, String) {
  scope.name(players(), name, codec.string)
}

fn chat() -> groups.Group(String) {
  groups.group("chat", codec.string) |> groups.without_waiting
}

fn matchmaker() -> singleton.Address(Request) {
  codec.variants([
    codec.variant2(Play, codec.string, messaging.reply_codec(codec.bool)),
  ])
  |> singleton.address("matchmaker", _)
}

pub fn main() -> Nil {
  let me = cluster.self_node()
  let options =
    remora.local_epmd()
    |> remora.with_cluster_size(3)
    |> remora.with_scope(players())
  let matchmaking =
    singleton.default_options()
    |> singleton.with_queue_mailbox
    |> singleton.supervised_with("matchmaker", _, start_matchmaker)
  let assert Ok(_) =
    supervisor.new(supervisor.RestForOne)
    |> supervisor.add(remora.supervised(options))
    |> supervisor.add(scope.supervised(player(me), Nil, printer("player: ")))
    |> supervisor.add(groups.supervised(chat(), printer("chat: ")))
    |> supervisor.add(matchmaking)
    |> supervisor.start
  let events = process.new_subject()
  let assert Ok(_) = monitor.monitor_app_nodes(events)
  loop(me, events)
}

fn printer(prefix: String) {
  use state, text <- actor.on_message(actor.new(Nil))
  io.println(prefix <> text)
  actor.continue(state)
}

fn start_matchmaker(_token: Int) {
  actor.new(Nil)
  |> actor.on_message(fn(state, request: Request) {
    let invitation = "invited by " <> cluster.self_node()
    let invited = case scope.remote(player(request.player)) {
      Ok(remote) -> result.is_ok(messaging.send(remote, invitation))
      Error(_) -> False
    }
    let _ = messaging.reply(request.reply, invited)
    actor.continue(state)
  })
  |> singleton.start_actor(matchmaker(), _)
}

fn loop(me: String, events: Subject(monitor.NodeEvent)) -> Nil {
  case process.receive(events, within: 500) {
    Ok(monitor.NodeUp(node)) ->
      remote_call.call_typed(node, "lobby", "motto", [], 5000, decode.string)
      |> result.unwrap("no answer from " <> node)
      |> io.println
    Ok(monitor.NodeDown(node, _reason)) -> {
      let _ = groups.broadcast(chat(), me <> " misses " <> node)
      Nil
    }
    Error(Nil) -> play(me)
  }
  loop(me, events)
}

pub fn motto() -> String {
  "welcome to " <> cluster.self_node()
}

fn play(me: String) -> Nil {
  let online = result.unwrap(scope.names(players(), beginning: ""), [])
  let names = list.sort(list.map(online, fn(one) { one.0 }), string.compare)
  io.println("online: " <> string.join(names, " "))
  case singleton.call(matchmaker(), 1000, codec.bool, Play(me, _)) {
    Ok(True) -> Nil
    _ -> io.println("no game yet")
  }
}
