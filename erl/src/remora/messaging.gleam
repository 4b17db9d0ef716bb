//// Messages to processes of other nodes.
////
//// A `Remote(message)` is a process somewhere in the cluster and the codec of
//// what it understands. It comes from a name, a group or `from_subject`, and
//// can travel in a message with `remote_codec`. What is sent is checked for its
//// size here, and for its shape where it arrives.
////
//// ```gleam
//// import gleam/erlang/process
//// import remora/codec
//// import remora/messaging
//// import remora/registry
////
//// // Here: a counter of words has a name.
//// let words = process.new_subject()
//// let name = registry.name("words", codec.string)
//// let assert Ok(Nil) = registry.register_subject(name, words)
////
//// // On any node of the cluster:
//// let assert Ok(counter) = registry.await(name, within: 5000)
//// let assert Ok(Nil) = messaging.send(counter, "hello")
////
//// // And here again:
//// let assert Ok("hello") = process.receive(words, within: 5000)
//// ```

import gleam/dynamic.{type Dynamic}
import gleam/dynamic/decode
import gleam/erlang/process.{type Pid, type Subject}
import gleam/list
import gleam/option.{type Option, None, Some}
import gleam/result
import remora/codec.{type Codec}
import remora/internal/door
import remora/internal/text
import remora/unavailable.{type Unavailable}

/// A process that understands messages of a type.
pub opaque type Remote(message) {
  // The subjects of `from_subject` share a relay, so each message names its own.
  Remote(pid: Pid, subject: Option(Dynamic), codec: Codec(message))
}

/// Where the answer to a call is expected, and the codec that it needs. It
/// travels inside the call's message.
pub opaque type ReplyTo(reply) {
  ReplyTo(address: Dynamic, codec: Codec(reply))
}

/// Why a message was not sent. That it was sent does not say that it arrived:
/// a process or a connection may end before.
pub type SendError {
  /// It takes `bytes` bytes, and a message may have `limit`; see
  /// `settings.set_max_message_size`. Nothing was sent.
  TooLarge(bytes: Int, limit: Int)
  /// No process has this name now.
  NoSuchName(name: String)
  /// A constructor in the message is missing from its `codec.variants`, and
  /// `why` says which one. Nothing was sent.
  MissingVariant(why: String)
  /// No companion runs, so it is not known who has the name. Messages to a
  /// `Remote` need none.
  Unavailable(why: Unavailable)
}

/// Why a call has no answer.
pub type CallError {
  /// No answer in time. Whether the call was carried out is not known; an
  /// answer that comes later is dropped.
  CallTimeout
  /// The process is not there any more, or ended before it answered: the
  /// reason, `noproc` for a process that had ended before, `noconnection` for
  /// a lost node. The reason is a sentence if the process is alive, but the
  /// request could not be decoded, or the reply not sent.
  CallDown(reason: String)
  /// The message is too large; see `SendError`.
  CallTooLarge(bytes: Int, limit: Int)
  /// The request cannot be encoded; see `MissingVariant`. Nothing was sent.
  CallMissingVariant(why: String)
  /// The answer has another shape than expected.
  CallBadReply(error: codec.DecodeError)
}

/// Why a subject cannot become a `Remote`.
pub type SubjectError {
  /// Its owner has exited or runs on another node, or no process has its name.
  NoLocalOwner
  /// Remora is not started.
  NotStarted
}

/// What a process of `call_all` answered.
pub type Answer(reply) {
  Answer(pid: Pid, result: Result(reply, CallError))
}

/// A process that understands what the codec writes. Nobody checks that it
/// does.
///
/// ```gleam
/// import gleam/erlang/process
/// import remora/codec
/// import remora/messaging
///
/// let me = messaging.remote(process.self(), codec.int)
/// let assert Ok(Nil) = messaging.send(me, 1)
/// ```
pub fn remote(pid: Pid, codec: Codec(message)) -> Remote(message) {
  Remote(pid, None, codec)
}

/// Makes a subject of this VM reachable from other nodes, without a name. Send
/// the result in a message, and an answer can come at any later time.
///
/// All subjects with the same owner and an equal codec share one relay, which
/// exits with that owner. A new subject for each request therefore costs no
/// process, unless the codec has a function that captures another value each time.
///
/// ```gleam
/// import gleam/erlang/process
/// import remora/codec
/// import remora/messaging
/// import remora/registry
///
/// // An order is a scene, and where its progress is wanted.
/// let order = codec.pair(codec.string, messaging.remote_codec(codec.int))
/// let name = registry.name("renderer", order)
/// let orders = process.new_subject()
/// let assert Ok(Nil) = registry.register_subject(name, orders)
///
/// // A customer, on any node:
/// let progress = process.new_subject()
/// let assert Ok(me) = messaging.from_subject(progress, codec.int)
/// let assert Ok(renderer) = registry.await(name, within: 5000)
/// let assert Ok(Nil) = messaging.send(renderer, #("teapot", me))
///
/// // The renderer:
/// let assert Ok(#("teapot", customer)) = process.receive(orders, within: 5000)
/// let assert Ok(Nil) = messaging.send(customer, 100)
///
/// let assert Ok(100) = process.receive(progress, within: 5000)
/// ```
pub fn from_subject(
  subject: Subject(message),
  codec: Codec(message),
) -> Result(Remote(message), SubjectError) {
  use owner <- result.try(
    process.subject_owner(subject) |> result.replace_error(NoLocalOwner),
  )
  use relay <- result.map(shared_relay(
    owner,
    door.decode(codec, _),
    process.send,
  ))
  Remote(relay, Some(codec.to_term(codec.unchecked(), subject)), codec)
}

/// How a `Remote` travels inside a message. Its own codec stays behind, and the
/// receiver writes to it with this one. `from_subject` has an example.
pub fn remote_codec(messages: Codec(message)) -> Codec(Remote(message)) {
  codec.map(
    codec.pair(codec.pid(), codec.option(codec.term())),
    fn(target) { Remote(target.0, target.1, messages) },
    target,
  )
}

type Target =
  #(Pid, Option(Dynamic))

fn target(remote: Remote(message)) -> Target {
  #(remote.pid, remote.subject)
}

fn encode_for(
  remote: Remote(message),
  message: message,
) -> Result(Dynamic, String) {
  case codec.try_to_term(remote.codec, message), remote.subject {
    Ok(term), Some(subject) -> Ok(dynamic.array([subject, term]))
    encoded, _ -> encoded
  }
}

/// The process to which messages go. For a subject or an actor this is its relay:
/// the process that decodes messages and exits with it. See `actor_pid`.
///
/// ```gleam
/// import gleam/erlang/process
/// import remora/codec
/// import remora/messaging
///
/// let me = messaging.remote(process.self(), codec.int)
/// let assert True = messaging.pid(me) == process.self()
/// ```
pub fn pid(remote: Remote(message)) -> Pid {
  remote.pid
}

/// The actor behind a relay, on any node; any other process is returned as it
/// is. Names, groups, scopes and their events list a subject by its relay. Use
/// this to compare pids, or to monitor the actor and get its exit reason.
///
/// For a process of another node, this asks that node and waits for at most
/// `remora.with_call_timeout`.
///
/// ```gleam
/// import gleam/erlang/process
/// import remora/codec
/// import remora/messaging
/// import remora/registry
///
/// let name = registry.name("cashier", codec.int)
/// let assert Ok(Nil) = registry.register_subject(name, process.new_subject())
/// let assert Ok(relay) = registry.whereis("cashier")
/// let assert True = messaging.actor_pid(relay) == Ok(process.self())
/// ```
@external(erlang, "remora_messaging_ffi", "actor_pid")
pub fn actor_pid(pid: Pid) -> Result(Pid, CallError)

/// Sends a message. Messages between two processes keep their order.
///
/// ```gleam
/// import gleam/erlang/process
/// import gleam/string
/// import remora/codec
/// import remora/messaging
///
/// let me = messaging.remote(process.self(), codec.string)
/// let assert Ok(Nil) = messaging.send(me, "short")
///
/// let long = string.repeat("x", times: 20_000_000)
/// let assert Error(messaging.TooLarge(_, 10_485_760)) =
///   messaging.send(me, long)
/// ```
pub fn send(
  to remote: Remote(message),
  message message: message,
) -> Result(Nil, SendError) {
  case encode_for(remote, message) {
    Ok(term) -> send_term(remote.pid, term)
    Error(reason) -> Error(MissingVariant(reason))
  }
}

fn encode(codec: Codec(a), value: a) -> Result(Dynamic, SendError) {
  codec.try_to_term(codec, value)
  |> result.map_error(MissingVariant)
}

/// Sends a message to whoever has the name now.
///
/// ```gleam
/// import remora/codec
/// import remora/messaging
///
/// let assert Error(messaging.NoSuchName("nobody")) =
///   messaging.send_global("nobody", "hello", codec.string)
/// ```
pub fn send_global(
  name: String,
  message: message,
  codec: Codec(message),
) -> Result(Nil, SendError) {
  result.try(encode(codec, message), send_name(name, _))
}

/// Sends many messages, in their order. Each has a result of its own, in the
/// same order: one that is too large does not keep the others from leaving.
///
/// ```gleam
/// import gleam/erlang/process
/// import remora/codec
/// import remora/messaging
///
/// let me = messaging.remote(process.self(), codec.int)
/// let assert [Ok(Nil), Ok(Nil)] = messaging.send_batch([#(me, 1), #(me, 2)])
/// ```
pub fn send_batch(
  messages: List(#(Remote(message), message)),
) -> List(Result(Nil, SendError)) {
  list.map(messages, fn(entry) { send(entry.0, entry.1) })
}

/// Sends a question and waits for its answer, `milliseconds` at most. The
/// question carries the address for the answer: give the function that puts it
/// into a message, and let the message's codec use `reply_codec` for it.
///
/// ```gleam
/// import gleam/erlang/process
/// import remora/codec
/// import remora/messaging
/// import remora/registry
///
/// pub fn main() {
///   // A message that only asks: it is the address for the answer.
///   let name = registry.name("clock", messaging.reply_codec(codec.int))
///   process.spawn(fn() { serve(name) })
///
///   let assert Ok(clock) = registry.await(name, within: 5000)
///   let assert Ok(1200) =
///     messaging.call(
///       clock,
///       waiting: 1000,
///       expecting: codec.int,
///       sending: fn(reply_to) { reply_to },
///     )
/// }
///
/// fn serve(name: registry.GlobalName(messaging.ReplyTo(Int))) {
///   let questions = process.new_subject()
///   let assert Ok(Nil) = registry.register_subject(name, questions)
///   let assert Ok(question) = process.receive(questions, within: 5000)
///   let assert Ok(Nil) = messaging.reply(to: question, with: 1200)
/// }
/// ```
pub fn call(
  remote: Remote(message),
  waiting milliseconds: Int,
  expecting answer: Codec(reply),
  sending make_message: fn(ReplyTo(reply)) -> message,
) -> Result(reply, CallError) {
  let make_term = fn(address) {
    encode_for(remote, make_message(ReplyTo(address, answer)))
  }
  use term <- result.try(call_term(remote.pid, milliseconds, make_term))
  codec.from_term(answer, term)
  |> result.map_error(CallBadReply)
}

/// The same question to many processes at once, `milliseconds` at most for all
/// of them. The results are in the same order.
///
/// ```gleam
/// import gleam/erlang/process
/// import remora/codec
/// import remora/messaging
///
/// let gone = process.spawn(fn() { Nil })
/// let nobody = messaging.remote(gone, messaging.reply_codec(codec.int))
/// let assert [messaging.Answer(_gone, Error(messaging.CallDown(_)))] =
///   messaging.call_all(
///     [nobody],
///     waiting: 1000,
///     expecting: codec.int,
///     sending: fn(reply_to) { reply_to },
///   )
/// ```
pub fn call_all(
  remotes: List(Remote(message)),
  waiting milliseconds: Int,
  expecting answer: Codec(reply),
  sending make_message: fn(ReplyTo(reply)) -> message,
) -> List(Answer(reply)) {
  let asked = list.map(remotes, fn(remote) { #(target(remote), remote.codec) })
  let make_term = fn(target: Target, codec, address) {
    Remote(target.0, target.1, codec)
    |> encode_for(make_message(ReplyTo(address, answer)))
  }
  list.map(call_terms(asked, make_term, milliseconds), fn(answered) {
    Answer(answered.0, result.try(answered.1, read_answer(_, answer)))
  })
}

fn read_answer(term: Dynamic, answer: Codec(reply)) -> Result(reply, CallError) {
  codec.from_term(answer, term)
  |> result.map_error(CallBadReply)
}

/// Calls a `gen_server` of Erlang, Elixir or C++ with `GenServer.call`'s
/// protocol, and waits for its answer, `milliseconds` at most.
///
/// ```gleam
/// import gleam/erlang/process
/// import remora/codec
/// import remora/messaging
///
/// let gone = process.spawn(fn() { Nil })
/// let nobody = messaging.remote(gone, codec.string)
/// let assert Error(messaging.CallDown(_)) =
///   messaging.call_server(
///     nobody,
///     waiting: 1000,
///     expecting: codec.term(),
///     sending: "status",
///   )
/// ```
pub fn call_server(
  remote: Remote(message),
  waiting milliseconds: Int,
  expecting answer: Codec(reply),
  sending message: message,
) -> Result(reply, CallError) {
  use request <- result.try(
    encode_for(remote, message)
    |> result.map_error(CallMissingVariant),
  )
  use term <- result.try(server_call(remote.pid, request, milliseconds))
  codec.from_term(answer, term)
  |> result.map_error(CallBadReply)
}

/// Answers a call. An answer to a caller that does not wait any more is
/// dropped. If the answer cannot be sent, the call fails at once with the cause.
///
/// ```gleam
/// import remora/messaging
///
/// pub fn double(number: Int, reply_to: messaging.ReplyTo(Int)) {
///   messaging.reply(to: reply_to, with: number * 2)
/// }
/// ```
pub fn reply(
  to reply_to: ReplyTo(reply),
  with answer: reply,
) -> Result(Nil, SendError) {
  let sent =
    result.try(encode(reply_to.codec, answer), send_reply(reply_to.address, _))
  use error <- result.map_error(sent)
  let why = "the reply could not be sent: " <> describe_send_error(error)
  fail_calls(reply_to.address, why)
  error
}

@internal
pub fn reply_to(address: Dynamic, answer: Codec(reply)) -> ReplyTo(reply) {
  ReplyTo(address, answer)
}

/// How the address for an answer travels inside a message, and with which codec
/// the answer is written.
///
/// ```gleam
/// import remora/codec
/// import remora/messaging
///
/// // A question about a customer: the name, and where the age is expected.
/// let _question =
///   codec.pair(codec.string, messaging.reply_codec(codec.int))
/// ```
pub fn reply_codec(answer: Codec(reply)) -> Codec(ReplyTo(reply)) {
  codec.new(
    fn(reply_to: ReplyTo(reply)) { reply_to.address },
    decode.new_primitive_decoder("ReplyTo", read_address)
      |> decode.map(fn(address) { ReplyTo(address, answer) }),
  )
}

/// The correlation id that the caller had, if it had one; see
/// `log.with_correlation_id`.
///
/// ```gleam
/// import gleam/option.{None, Some}
/// import remora/log
/// import remora/messaging
///
/// pub fn note(question: messaging.ReplyTo(Int)) {
///   case messaging.correlation_id(question) {
///     Some(id) -> log.info_with_correlation("asked", [], id)
///     None -> log.info("asked", [])
///   }
/// }
/// ```
pub fn correlation_id(reply_to: ReplyTo(reply)) -> Option(String) {
  address_correlation(reply_to.address)
}

/// The error as text, for a log or a user.
///
/// ```gleam
/// import remora/messaging
///
/// let assert "no process is registered as \"words\"" =
///   messaging.describe_send_error(messaging.NoSuchName("words"))
/// ```
pub fn describe_send_error(error: SendError) -> String {
  case error {
    TooLarge(bytes, limit) -> text.too_large(bytes, limit)
    NoSuchName(name) -> "no process is registered as \"" <> name <> "\""
    MissingVariant(reason) -> reason
    Unavailable(why) -> unavailable.describe(why)
  }
}

/// The error as text, for a log or a user.
///
/// ```gleam
/// import remora/messaging
///
/// let assert "the call failed without a reply: noconnection" =
///   messaging.describe_call_error(messaging.CallDown("noconnection"))
/// ```
pub fn describe_call_error(error: CallError) -> String {
  case error {
    CallTimeout -> "the call timed out; the process may still handle it"
    CallDown(reason) | CallMissingVariant(reason) ->
      "the call failed without a reply: " <> reason
    CallTooLarge(bytes, limit) -> text.too_large(bytes, limit)
    CallBadReply(error) ->
      "the reply could not be decoded: " <> codec.describe_decode_error(error)
  }
}

/// The error as text, for a log or a user.
///
/// ```gleam
/// import remora/messaging
///
/// let assert "the subject has no owner that runs on this node" =
///   messaging.describe_subject_error(messaging.NoLocalOwner)
/// ```
pub fn describe_subject_error(error: SubjectError) -> String {
  case error {
    NoLocalOwner -> "the subject has no owner that runs on this node"
    NotStarted -> unavailable.describe(unavailable.NotRunning)
  }
}

@external(erlang, "remora_subjects", "relay")
fn shared_relay(
  owner: Pid,
  decode: fn(Dynamic) -> Result(message, String),
  send: fn(Subject(message), message) -> Nil,
) -> Result(Pid, SubjectError)

@external(erlang, "remora_messaging_ffi", "send")
fn send_term(pid: Pid, term: Dynamic) -> Result(Nil, SendError)

@external(erlang, "remora_messaging_ffi", "send_name")
fn send_name(name: String, term: Dynamic) -> Result(Nil, SendError)

@external(erlang, "remora_messaging_ffi", "call")
fn call_term(
  pid: Pid,
  milliseconds: Int,
  make_term: fn(Dynamic) -> Result(Dynamic, String),
) -> Result(Dynamic, CallError)

@external(erlang, "remora_messaging_ffi", "call_all")
fn call_terms(
  asked: List(#(Target, Codec(message))),
  make_term: fn(Target, Codec(message), Dynamic) -> Result(Dynamic, String),
  milliseconds: Int,
) -> List(#(Pid, Result(Dynamic, CallError)))

@external(erlang, "remora_messaging_ffi", "call_server")
fn server_call(
  pid: Pid,
  request: Dynamic,
  milliseconds: Int,
) -> Result(Dynamic, CallError)

@external(erlang, "remora_reply", "send")
fn send_reply(address: Dynamic, term: Dynamic) -> Result(Nil, SendError)

@external(erlang, "remora_reply", "fail_calls")
fn fail_calls(address: Dynamic, why: String) -> Nil

@external(erlang, "remora_reply", "read_address")
fn read_address(term: Dynamic) -> Result(Dynamic, Dynamic)

@external(erlang, "remora_reply", "correlation")
fn address_correlation(address: Dynamic) -> Option(String)
