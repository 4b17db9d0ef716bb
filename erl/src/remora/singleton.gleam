//// An actor that runs on one node of the cluster at a time.
////
//// ```gleam
//// import gleam/otp/actor
//// import gleam/otp/static_supervisor as supervisor
//// import remora/codec
//// import remora/election
//// import remora/singleton
////
//// // At the start, this is `remora.with_cluster_size(1)`.
//// let assert Ok(Nil) =
////   election.default_options()
////   |> election.with_cluster_size(1)
////   |> election.start_service_with
//// let bills = singleton.address("billing", codec.int)
//// let billing = fn(_token) {
////   singleton.start_actor(
////     bills,
////     actor.new(0)
////       |> actor.on_message(fn(sum, bill) { actor.continue(sum + bill) }),
////   )
//// }
//// let assert Ok(_) =
////   supervisor.new(supervisor.RestForOne)
////   |> supervisor.add(singleton.supervised("billing", billing))
////   |> supervisor.start
////
//// // On any node of the cluster:
//// let assert Ok(pid) =
////   singleton.whereis_or_wait("billing", within: 10_000)
//// let assert True = singleton.whereis("billing") == Ok(pid)
//// let assert Ok(Nil) = singleton.send(bills, 40)
//// ```
////
//// Every node has this child. The children campaign for that name
//// (`remora/election`), and the winner starts the actor. A node that loses the
//// name stops the actor before another one starts it, and no supervisor notices.
//// If the start fails, the failure is logged and another node tries.
////
//// The actor gets a fencing token. Pass it with each write, and let your store
//// refuse a token that is lower than one it has seen, because a VM that hung can
//// write late. `holds` checks that the name lease is still valid.

import gleam/dynamic.{type Dynamic}
import gleam/erlang/process.{type Pid, type Subject}
import gleam/int
import gleam/option.{type Option}
import gleam/otp/actor
import gleam/otp/supervision.{type ChildSpecification}
import gleam/result
import remora/codec.{type Codec}
import remora/election
import remora/entity.{type EntityError}
import remora/internal/child as announced
import remora/internal/door
import remora/messaging.{type ReplyTo}
import remora/unavailable.{type Unavailable}

/// How it is run.
pub opaque type Options {
  Options(settings: List(Setting))
}

// These are options of remora_singleton as they are written in Erlang.
type Setting {
  Shutdown(Int)
  HandoverTimeout(Int)
  Prefer(List(Preference))
  Mailbox(Mailbox)
}

type Mailbox {
  Queue
  Direct
}

/// Which nodes are better than others.
pub type Preference {
  /// Those that say this of themselves: `membership.set_metadata`.
  Metadata(key: String, value: String)
  /// This one.
  Node(name: String)
}

/// Why there is no process.
pub type SingletonError {
  /// Nobody runs it now, or in the time that was given.
  Nobody
  Unavailable(why: Unavailable)
}

/// The child for the supervisor of each node. Put remora before it.
pub fn supervised(
  name: String,
  start: fn(Int) -> actor.StartResult(data),
) -> ChildSpecification(Nil) {
  supervised_with(name, default_options(), start)
}

/// The same, with options.
///
/// ```gleam
/// import gleam/otp/actor
/// import remora/codec
/// import remora/singleton
///
/// let bills = singleton.address("billing", codec.int)
/// let billing = fn(_token) {
///   actor.new(0)
///   |> actor.on_message(fn(sum, number) { actor.continue(sum + number) })
///   |> singleton.start_actor(bills, _)
/// }
/// let options =
///   singleton.default_options()
///   |> singleton.with_preferred([singleton.Metadata("region", "eu")])
/// let _child = singleton.supervised_with("billing", options, billing)
/// ```
pub fn supervised_with(
  name: String,
  options: Options,
  start: fn(Int) -> actor.StartResult(data),
) -> ChildSpecification(Nil) {
  child(options, fn() { do_start(name, options.settings, start) })
}

/// The same for an actor that passes its state to the next one when it is
/// stopped gracefully: by its supervisor, a drain, SIGTERM or a preferred node.
///
/// `hand_over` gets what the actor's start returned, usually its subject, and
/// asks it for its state. Have the actor stop with that reply, so that it accepts
/// no more work. The state may be as large as a message. Only the next actor gets
/// it, and only within 10 seconds. After a crash it gets `None`, so persist the
/// state too.
///
/// ```gleam
/// import gleam/erlang/process.{type Subject}
/// import gleam/option
/// import gleam/otp/actor
/// import remora/codec
/// import remora/singleton
///
/// pub type Message {
///   Add(Int)
///   // This one stays in the VM, so the codec lacks it.
///   HandOver(Subject(Int))
/// }
///
/// pub fn counter() -> singleton.Address(Message) {
///   codec.variants([codec.variant1(Add, codec.int)])
///   |> singleton.address("counter", _)
/// }
///
/// pub fn main() {
///   singleton.supervised_with_handover(
///     "counter",
///     singleton.default_options(),
///     state: codec.int,
///     start: fn(_token, handed_over) {
///       actor.new(option.unwrap(handed_over, 0))
///       |> actor.on_message(handle)
///       |> singleton.start_actor(counter(), _)
///     },
///     hand_over: process.call(_, 1000, HandOver),
///   )
/// }
///
/// fn handle(count: Int, message: Message) {
///   case message {
///     Add(number) -> actor.continue(count + number)
///     HandOver(reply) -> {
///       process.send(reply, count)
///       actor.stop()
///     }
///   }
/// }
/// ```
pub fn supervised_with_handover(
  name: String,
  options: Options,
  state state: Codec(state),
  start start: fn(Int, Option(state)) -> actor.StartResult(data),
  hand_over hand_over: fn(data) -> state,
) -> ChildSpecification(Nil) {
  let encode = fn(data) { codec.try_to_term(state, hand_over(data)) }
  let decode = fn(term) {
    codec.from_term(state, term)
    |> result.map_error(codec.describe_decode_error)
  }
  child(options, fn() {
    do_start_with_handover(name, options.settings, start, encode, decode)
  })
}

fn child(
  options: Options,
  start: fn() -> Result(Pid, String),
) -> ChildSpecification(Nil) {
  supervision.worker(fn() {
    case start() {
      Ok(pid) -> Ok(actor.Started(pid, Nil))
      Error(why) -> Error(actor.InitFailed(why))
    }
  })
  |> supervision.timeout(stop_time(options.settings))
}

// The supervisor has to wait longer than the actor may take.
@external(erlang, "remora_singleton_ffi", "stop_time")
fn stop_time(settings: List(Setting)) -> Int

@external(erlang, "remora_singleton_ffi", "start_link")
fn do_start(
  name: String,
  settings: List(Setting),
  start: fn(Int) -> actor.StartResult(data),
) -> Result(Pid, String)

@external(erlang, "remora_singleton_ffi", "start_link")
fn do_start_with_handover(
  name: String,
  settings: List(Setting),
  start: fn(Int, Option(state)) -> actor.StartResult(data),
  encode: fn(data) -> Result(Dynamic, String),
  decode: fn(Dynamic) -> Result(state, String),
) -> Result(Pid, String)

/// Usual options.
///
/// ```gleam
/// import remora/singleton
///
/// let _options = singleton.default_options()
/// ```
pub fn default_options() -> Options {
  Options([])
}

/// How many milliseconds the actor, and all that it has started, have to end
/// before they are killed. Defaults to 5000. When the name lease is not renewed,
/// they have half a second. With this option they then have as much of it as
/// fits into half of the election's `with_name_lease`.
///
/// ```gleam
/// import remora/singleton
///
/// let _options = singleton.default_options() |> singleton.with_shutdown(200)
/// ```
pub fn with_shutdown(options: Options, milliseconds: Int) -> Options {
  Options([Shutdown(int.max(1, milliseconds)), ..options.settings])
}

/// Gives the actor one message at a time, as `entity.with_queue_mailbox` does.
/// This is the default.
///
/// ```gleam
/// import remora/singleton
///
/// let _options = singleton.default_options() |> singleton.with_queue_mailbox
/// ```
pub fn with_queue_mailbox(options: Options) -> Options {
  Options([Mailbox(Queue), ..options.settings])
}

/// Puts every message into the actor's mailbox at once, as
/// `entity.with_direct_mailbox` does.
///
/// ```gleam
/// import remora/singleton
///
/// let _options = singleton.default_options() |> singleton.with_direct_mailbox
/// ```
pub fn with_direct_mailbox(options: Options) -> Options {
  Options([Mailbox(Direct), ..options.settings])
}

/// How many milliseconds the `hand_over` of `supervised_with_handover` has.
/// Defaults to 1000.
///
/// ```gleam
/// import remora/singleton
///
/// let _options =
///   singleton.default_options() |> singleton.with_handover_timeout(200)
/// ```
pub fn with_handover_timeout(options: Options, milliseconds: Int) -> Options {
  Options([HandoverTimeout(int.max(1, milliseconds)), ..options.settings])
}

/// Lists the preferred nodes, the best first. The actor moves gracefully when a
/// better node has been up for 3 seconds. A node that stops gracefully passes it
/// to the best remaining one. Give all nodes the same list.
///
/// ```gleam
/// import remora/singleton
///
/// let _options =
///   singleton.default_options()
///   |> singleton.with_preferred([
///     singleton.Metadata("region", "eu"),
///     singleton.Metadata("region", "us"),
///     singleton.Node("app@spare"),
///   ])
/// ```
pub fn with_preferred(options: Options, nodes: List(Preference)) -> Options {
  Options([Prefer(nodes), ..options.settings])
}

/// How any node reaches a singleton: its name, and the codec of its messages.
pub opaque type Address(message) {
  Address(name: String, codec: Codec(message))
}

/// The name is the one that the singleton is supervised under.
pub fn address(name: String, codec: Codec(message)) -> Address(message) {
  Address(name, codec)
}

/// Starts the actor as the receiver of `call` and `send`. Use it in place of
/// `actor.start` in the singleton's start function. Before a graceful stop, the
/// actor handles its mailbox.
pub fn start_actor(
  address: Address(message),
  builder: actor.Builder(state, message, Subject(message)),
) -> actor.StartResult(Subject(message)) {
  use subject <- announced.start(builder)
  case process.subject_owner(subject) {
    Ok(pid) -> serve(address.name, pid, subject, door.decode(address.codec, _))
    Error(Nil) -> Error("the actor has exited")
  }
  |> result.map_error(announced.Never)
}

/// Calls the actor of `start_actor` from any node, and waits while it moves. The
/// guarantees and the errors are those of `entity.call`.
///
/// ```gleam
/// import remora/codec
/// import remora/entity
/// import remora/messaging
/// import remora/singleton
///
/// let total = singleton.address("runs nowhere", messaging.reply_codec(codec.int))
/// let assert Error(entity.NotDelivered("no_owner", _)) =
///   singleton.call(total, 50, codec.int, fn(reply) { reply })
/// ```
pub fn call(
  address: Address(message),
  waiting milliseconds: Int,
  expecting answer: Codec(reply),
  sending make_message: fn(ReplyTo(reply)) -> message,
) -> Result(reply, EntityError) {
  use make_term <- entity.typed_call(address.codec, answer, make_message)
  call_term(address.name, milliseconds, make_term)
}

/// Sends to that actor. This node keeps up to 10,000 messages while it runs
/// nowhere, and they arrive in order.
///
/// The actor sees the sender's earlier joins, leaves and scope writes. The
/// message waits for that on this node, for at most a second, and the sender
/// goes on.
pub fn send(
  address: Address(message),
  message: message,
) -> Result(Nil, EntityError) {
  send_term(address.name, codec.try_to_term(address.codec, message))
}

@external(erlang, "remora_entity_ffi", "serve_singleton")
fn serve(
  name: String,
  pid: Pid,
  subject: Subject(message),
  decode: fn(Dynamic) -> Result(message, String),
) -> Result(Nil, String)

@external(erlang, "remora_entity_ffi", "call_singleton")
fn call_term(
  name: String,
  milliseconds: Int,
  make_term: fn(Dynamic) -> Result(Dynamic, String),
) -> Result(Dynamic, EntityError)

@external(erlang, "remora_entity_ffi", "send_singleton")
fn send_term(
  name: String,
  encoded: Result(Dynamic, String),
) -> Result(Nil, EntityError)

/// Where it runs now, on any node. After a join, a leave or a scope write, this
/// waits until that node has the write, for at most a second.
@external(erlang, "remora_singleton_ffi", "whereis")
pub fn whereis(name: String) -> Result(Pid, SingletonError)

/// The same, and waits while nobody runs it, for example because it moves.
@external(erlang, "remora_singleton_ffi", "whereis_or_wait")
pub fn whereis_or_wait(
  name: String,
  within milliseconds: Int,
) -> Result(Pid, SingletonError)

/// Does the actor of this node surely have its turn at this moment? Answers the
/// token of it. For the actor itself, before it does what must not be done twice.
///
/// ```gleam
/// import remora/election
/// import remora/singleton
///
/// let assert Error(election.NotHeld) = singleton.holds("doc holds")
/// ```
@external(erlang, "remora_singleton_ffi", "holds")
pub fn holds(name: String) -> Result(Int, election.ElectionError)
