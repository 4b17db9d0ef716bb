import gleam/erlang/process.{type Subject}
import gleam/otp/actor
import gleam/result
import remora/codec
import remora/entity
import remora/messaging.{type ReplyTo}
import remora/scope

pub type Message {
  Say(line: String, published: ReplyTo(Bool))
}

/// Each room is a group of this scope. A member's metadata is its label.
pub fn members() -> scope.Scope(String, String) {
  scope.new("members", codec.string, codec.string)
}

pub fn group(room: String) -> scope.Group(String, String, String) {
  scope.group(members(), room, codec.string)
}

pub fn kind() -> entity.Entities(Message) {
  let reply = messaging.reply_codec(codec.bool)
  entity.new(
    "rooms",
    codec.variants([codec.variant2(Say, codec.string, reply)]),
  )
  |> entity.with_queue_mailbox
  |> entity.with_idle_timeout(600_000)
}

pub fn start(room: String, _token: Int) -> actor.StartResult(Subject(Message)) {
  actor.new(group(room))
  |> actor.on_message(fn(group, message: Message) {
    let published = result.is_ok(scope.publish(group, message.line))
    let _ = messaging.reply(message.published, published)
    actor.continue(group)
  })
  |> actor.start
}

/// Returns whether the room has confirmed the line.
pub fn say(room: String, line: String) -> Bool {
  entity.call(kind(), room, 15_000, codec.bool, Say(line, _)) == Ok(True)
}
