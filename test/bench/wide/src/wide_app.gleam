//// The application that the Gleam rows talk to.

import gleam/erlang/process.{type Subject}
import gleam/otp/actor
import gleam/otp/static_supervisor.{type Supervisor} as supervisor
import gleam/otp/supervision.{type ChildSpecification}
import remora
import remora/codec
import remora/entity.{type Entities}
import remora/messaging.{type ReplyTo}
import remora/remote_call.{type Function}
import remora/scope.{type Scope}
import remora/singleton.{type Address}
import wide_types.{type Item, type Message, type Payload, Ask, Ping, Tell}

pub type Server(payload, reply) =
  actor.Builder(Nil, Message(payload, reply), Subject(Message(payload, reply)))

pub fn start(options: remora.Builder) -> actor.StartResult(Supervisor) {
  options
  |> remora.with_cluster_size(3)
  |> remora.with_scope(devices())
  |> remora.supervised
  |> supervise
}

pub fn devices() -> Scope(String, Item) {
  scope.new("devices", codec.string, wide_types.item())
}

pub fn accept() -> Function(Payload, Bool) {
  remote_call.function(fn(_) { True }, wide_types.payload(), codec.bool)
}

pub fn host_entities(
  kind: Entities(Message(payload, ReplyTo(Int))),
) -> actor.StartResult(Supervisor) {
  supervise(entity.supervised(kind, fn(_, _) { actor.start(typed_server()) }))
}

pub fn host_singleton(
  name: String,
  address: Address(Message(payload, ReplyTo(Int))),
) -> actor.StartResult(Supervisor) {
  let start = fn(_) { singleton.start_actor(address, typed_server()) }
  supervise(singleton.supervised(name, start))
}

pub fn typed_server() -> Server(payload, ReplyTo(Int)) {
  use caller <- server
  let assert Ok(Nil) = messaging.reply(caller, 1)
  Nil
}

pub fn plain_server() -> Server(payload, Subject(Int)) {
  server(process.send(_, 1))
}

fn server(answer: fn(reply) -> Nil) -> Server(payload, reply) {
  use _, message <- actor.on_message(actor.new(Nil))
  case message {
    Tell(_) -> Nil
    Ask(_, caller) | Ping(caller) -> answer(caller)
  }
  actor.continue(Nil)
}

fn supervise(child: ChildSpecification(a)) -> actor.StartResult(Supervisor) {
  supervisor.new(supervisor.OneForOne)
  |> supervisor.add(child)
  |> supervisor.start
}
