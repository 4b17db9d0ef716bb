//// One actor for each key, anywhere in the cluster. It starts with its first
//// message, and moves when nodes come and go.
////
//// <!-- alone, no node -->
//// ```gleam
//// import gleam/option.{None}
//// import gleam/otp/actor
//// import gleam/otp/static_supervisor as supervisor
//// import remora
//// import remora/codec
//// import remora/entity
//// import remora/messaging.{type ReplyTo}
////
//// pub type Message {
////   Add(amount: Int)
////   Total(reply: ReplyTo(Int))
//// }
////
//// fn start_counter(_key: String, _token: Int) {
////   actor.new(0)
////   |> actor.on_message(fn(total, message) {
////     case message {
////       Add(amount) -> actor.continue(total + amount)
////       Total(reply) -> {
////         let _ = messaging.reply(reply, total)
////         actor.continue(total)
////       }
////     }
////   })
////   |> actor.start
//// }
////
//// pub fn main() {
////   let counters =
////     codec.variants([
////       codec.variant1(Add, codec.int),
////       codec.variant1(Total, messaging.reply_codec(codec.int)),
////     ])
////     |> entity.new("counters", _)
////   // This is a cluster of one. In production, give the number of your nodes.
////   let cluster =
////     remora.new() |> remora.allow_standalone |> remora.with_cluster_size(1)
////   let assert Ok(_) =
////     supervisor.new(supervisor.RestForOne)
////     |> supervisor.add(remora.supervised(cluster))
////     |> supervisor.add(entity.supervised(counters, start_counter))
////     |> supervisor.start
////
////   // On any node of the cluster:
////   let assert Ok(Nil) = entity.send(counters, "ann", Add(40))
////   let assert Ok(40) = entity.call(counters, "ann", 30_000, codec.int, Total)
////   let assert Ok(_pid) = entity.whereis(counters, "ann")
////   let assert Ok(status) = entity.status(counters)
////   let assert 1 = status.local_entities
////   let assert Ok(entity.Page(["ann"], None)) = entity.keys(counters, None, 100)
////   let assert Ok(Nil) = entity.stop(counters, "ann", waiting: 30_000)
////   let assert Ok(None) = entity.lookup(counters, "ann")
//// }
//// ```
////
//// Keys hash to shards, and each shard is leased to one node. An actor starts
//// only after the previous one of its key has exited or lost its name lease. A
//// node that is cut off from the majority stops its actors.
////
//// State does not move with an actor. The package `remora_durable` stores an
//// entity's state, timers and replies in PostgreSQL for you; the manual's
//// "Durable entities" is its guide.
////
//// With a store of your own, write before you reply. A paused VM can wake up
//// with an actor that has been replaced, so make each write depend on the
//// fencing token. The manual's "Entity state" has the SQL.

import gleam/dynamic.{type Dynamic}
import gleam/erlang/process.{type Pid, type Subject}
import gleam/option.{type Option}
import gleam/otp/actor
import gleam/otp/supervision.{type ChildSpecification}
import gleam/result
import remora/codec.{type Codec}
import remora/internal/door
import remora/messaging.{type ReplyTo}

/// One kind of entity, such as all accounts. Build it in one function that all
/// nodes use.
pub opaque type Entities(message) {
  Entities(name: String, codec: Codec(message), settings: List(Setting))
}

// These are the options of remora_entity as they are written in Erlang.
type Setting {
  Shards(Int)
  BufferSize(Int)
  IdleTimeout(Int)
  Shutdown(Int)
  Keep(fn() -> List(String))
  Mailbox(Mailbox)
}

type Mailbox {
  Queue
  Direct
}

/// The constructor says whether it is safe to send the message again. `code`
/// names the cause for programs, and later releases may add codes. `detail` is
/// a sentence for people.
pub type EntityError {
  /// No actor got the message, and none will.
  ///
  /// - `"not_started"`: this node has no child for these entities.
  /// - `"no_owner"`: no node took the key's shard in time.
  /// - `"buffer_full"`: too many messages already wait for the shard or the key.
  /// - `"refused"`: this node is stopping, or has another number of shards.
  /// - `"start_failed"`: the start function failed.
  /// - `"too_many_entities"`: the shard's node is at its limit.
  /// - `"key_too_large"`, `"too_large"`: the key or the message is too large.
  /// - `"bad_message"`: the message could not be encoded or decoded.
  NotDelivered(code: String, detail: String)
  /// The actor may have handled the message, or may still. Send it again only if
  /// handling it twice does no harm.
  ///
  /// - `"timeout"`: no reply came in time. A later one is dropped.
  /// - `"owner_lost"`: the actor's node was lost.
  /// - `"exited"`: the actor exited before it replied.
  /// - `"no_reply"`: the actor could not send its reply.
  /// - `"bad_reply"`: the reply could not be decoded.
  MaybeHandled(code: String, detail: String)
}

/// Some of the running keys. `next` is `None` on the last page.
pub type Page {
  Page(keys: List(String), next: Option(Cursor))
}

/// Where the next page of `keys` begins.
pub type Cursor

/// What this node knows about the shards.
pub type Status {
  Status(
    shards: Int,
    /// Each node with the number of its shards, sorted by node.
    owners: List(#(String, Int)),
    /// Messages for this many shards wait for an owner.
    unowned: Int,
    /// The number of actors that run on this node.
    local_entities: Int,
    /// What this node waits for, or why it was refused.
    problem: Option(String),
  )
}

/// Describes the entities of this name, whose messages the codec carries. It
/// starts nothing. The name has at most 64 bytes, and a key at most 1024. An
/// invalid name or option fails the start of the child, with the reason.
///
/// ```gleam
/// import remora/codec
/// import remora/entity
///
/// let _rooms =
///   entity.new("rooms", codec.string)
///   |> entity.with_shards(256)
///   |> entity.with_buffer_size(1000)
///   |> entity.with_idle_timeout(120_000)
///   |> entity.with_shutdown(10_000)
///   |> entity.with_keep(fn() { ["lobby"] })
/// ```
pub fn new(name: String, codec: Codec(message)) -> Entities(message) {
  Entities(name, codec, [])
}

/// The number of shards, from 1 to 1024. Defaults to 128. A node whose number
/// differs from the cluster's is refused.
pub fn with_shards(entities: Entities(message), count: Int) -> Entities(message) {
  set(entities, Shards(count))
}

/// How many messages of this node may wait for one shard, for example while it
/// moves. Defaults to 10,000. Further messages fail with `"buffer_full"`.
/// Messages that wait for a busy actor do not count.
pub fn with_buffer_size(
  entities: Entities(message),
  messages: Int,
) -> Entities(message) {
  set(entities, BufferSize(messages))
}

/// Stops an actor this long after it has finished its last `call` or `send`.
/// Its next message starts it again. By default, idle actors keep running.
pub fn with_idle_timeout(
  entities: Entities(message),
  milliseconds: Int,
) -> Entities(message) {
  set(entities, IdleTimeout(milliseconds))
}

/// How long an actor has to finish its work when its node drains or stops, and
/// then to exit, before it is killed. Defaults to 5000. Idle stops and
/// rebalancing wait for its work without a limit.
pub fn with_shutdown(
  entities: Entities(message),
  milliseconds: Int,
) -> Entities(message) {
  set(entities, Shutdown(milliseconds))
}

/// Gives the actor one message at a time, which is the default. The others wait
/// in remora, and so survive its stop, crash or kill. A handler that receives,
/// counts or batches later messages needs `with_direct_mailbox`.
pub fn with_queue_mailbox(entities: Entities(message)) -> Entities(message) {
  set(entities, Mailbox(Queue))
}

/// Puts every message into the actor's mailbox at once, where a handler can receive
/// it. Those that are there when the actor stops itself or is killed are lost, and
/// the log counts them.
pub fn with_direct_mailbox(entities: Entities(message)) -> Entities(message) {
  set(entities, Mailbox(Direct))
}

/// Lists the keys whose actors run without waiting for a message, also after a
/// move. Idle stops spare them. Each hosting node calls the function every 10
/// seconds, when it gains shards, and before it restarts an actor that has
/// stopped. If the function panics, the previous list stays.
pub fn with_keep(
  entities: Entities(message),
  keys: fn() -> List(String),
) -> Entities(message) {
  set(entities, Keep(keys))
}

fn set(entities: Entities(message), setting: Setting) -> Entities(message) {
  Entities(..entities, settings: [setting, ..entities.settings])
}

/// The child for each node that hosts these entities. Put it after remora, and
/// after what the actors use, such as a database pool.
///
/// `start` gets the key and the fencing token. The token grows each time the
/// key's shard gets a new owner. An actor that starts again under the same owner,
/// after a crash or an idle stop, gets the same token. An actor that crashes or
/// fails to start affects no other actor and no supervisor.
pub fn supervised(
  entities: Entities(message),
  start: fn(String, Int) -> actor.StartResult(Subject(message)),
) -> ChildSpecification(Nil) {
  let Entities(name, messages, settings) = entities
  child(fn() { start_host(name, settings, start, door.decode(messages, _)) })
}

/// The child for a node that calls these entities and hosts none. Of the options,
/// only the shard count and the buffer size concern it.
///
/// ```gleam
/// import remora/codec
/// import remora/entity
///
/// let _child = entity.supervised_caller(entity.new("rooms", codec.string))
/// ```
pub fn supervised_caller(entities: Entities(message)) -> ChildSpecification(Nil) {
  child(fn() { start_caller(entities.name, entities.settings) })
}

// A supervisor has no shutdown timeout. The child enforces that of its actors.
fn child(start: fn() -> Result(Pid, String)) -> ChildSpecification(Nil) {
  supervision.supervisor(fn() {
    case start() {
      Ok(pid) -> Ok(actor.Started(pid, Nil))
      Error(why) -> Error(actor.InitFailed(why))
    }
  })
}

/// Sends a request to the key's actor and waits for its `messaging.reply`. The
/// time includes starting the actor, and waiting while it moves.
pub fn call(
  entities: Entities(message),
  key: String,
  waiting milliseconds: Int,
  expecting answer: Codec(reply),
  sending make_message: fn(ReplyTo(reply)) -> message,
) -> Result(reply, EntityError) {
  use make_term <- typed_call(entities.codec, answer, make_message)
  call_term(entities.name, key, milliseconds, make_term)
}

@internal
pub fn typed_call(
  messages: Codec(message),
  answer: Codec(reply),
  make_message: fn(ReplyTo(reply)) -> message,
  route: fn(fn(Dynamic) -> Result(Dynamic, String)) ->
    Result(Dynamic, EntityError),
) -> Result(reply, EntityError) {
  let make_term = fn(address) {
    let message = make_message(messaging.reply_to(address, answer))
    codec.try_to_term(messages, message)
  }
  use term <- result.try(route(make_term))
  use error <- result.map_error(codec.from_term(answer, term))
  messaging.describe_call_error(messaging.CallBadReply(error))
  |> MaybeHandled("bad_reply", _)
}

/// Sends a message to the key's actor, and starts the actor if necessary. `Ok`
/// means that the message is on its way. Queued messages keep their order through
/// a move, a stop or a crash of the actor. The loss of its node can lose them, so
/// use `call` when you need to know. While the key's queue is full, this waits
/// for as long as the actor makes progress.
///
/// The actor sees the sender's earlier joins, leaves and scope writes. The
/// message waits for that on this node, for at most a second, and the sender
/// goes on.
pub fn send(
  entities: Entities(message),
  key: String,
  message: message,
) -> Result(Nil, EntityError) {
  send_term(entities.name, key, codec.try_to_term(entities.codec, message))
}

/// Returns the key's actor, for example to monitor it, and starts it if
/// necessary. It waits for at most `remora.with_call_timeout`. The pid changes
/// with each move.
pub fn whereis(
  entities: Entities(message),
  key: String,
) -> Result(Pid, EntityError) {
  do_whereis(entities.name, key)
}

/// Returns the key's actor if it is running, and starts nothing.
pub fn lookup(
  entities: Entities(message),
  key: String,
) -> Result(Option(Pid), EntityError) {
  do_lookup(entities.name, key)
}

/// Returns a page of the keys that run anywhere in the cluster. Pass `None` for
/// the first page, and a limit from 1 to 10,000. A key that runs throughout is
/// listed exactly once.
pub fn keys(
  entities: Entities(message),
  after cursor: Option(Cursor),
  limit limit: Int,
) -> Result(Page, EntityError) {
  do_keys(entities.name, cursor, limit)
}

/// Stops the key's actor, if there is one, once it has handled the earlier
/// messages and given its replies. Returns when it has exited. Later messages go
/// to a new actor. Inside the actor it returns at once, and the stop follows the
/// current message.
pub fn stop(
  entities: Entities(message),
  key: String,
  waiting milliseconds: Int,
) -> Result(Nil, EntityError) {
  do_stop(entities.name, key, milliseconds)
}

/// Returns this node's view of the shards.
pub fn status(entities: Entities(message)) -> Result(Status, EntityError) {
  do_status(entities.name)
}

/// The error as text, for a log or a user.
///
/// ```gleam
/// import gleam/io
/// import remora/codec
/// import remora/entity
///
/// let rooms = entity.new("rooms without a child", codec.string)
/// let assert Error(error) = entity.send(rooms, "lobby", "hello")
/// let assert entity.NotDelivered("not_started", _) = error
/// let assert True = entity.is_retryable(error)
/// io.println(entity.describe_error(error))
/// ```
pub fn describe_error(error: EntityError) -> String {
  error.detail
}

/// Whether the cause may pass, so that the same request is worth another attempt.
/// After `MaybeHandled`, retry only a request that does no harm when it is
/// handled twice.
///
/// It is false for a message, key or reply that is invalid or too large, for
/// another number of shards, and for a start that returns `ignore`.
pub fn is_retryable(error: EntityError) -> Bool {
  do_is_retryable(error.code, error.detail)
}

@external(erlang, "remora_entity_error", "is_retryable")
fn do_is_retryable(code: String, detail: String) -> Bool

@external(erlang, "remora_entity_ffi", "lookup")
fn do_lookup(name: String, key: String) -> Result(Option(Pid), EntityError)

@external(erlang, "remora_entity_ffi", "keys")
fn do_keys(
  name: String,
  cursor: Option(Cursor),
  limit: Int,
) -> Result(Page, EntityError)

@external(erlang, "remora_entity_ffi", "stop")
fn do_stop(
  name: String,
  key: String,
  milliseconds: Int,
) -> Result(Nil, EntityError)

@external(erlang, "remora_entity_ffi", "start_host")
fn start_host(
  name: String,
  settings: List(Setting),
  start: fn(String, Int) -> actor.StartResult(Subject(message)),
  decode: fn(Dynamic) -> Result(message, String),
) -> Result(Pid, String)

@external(erlang, "remora_entity_ffi", "start_caller")
fn start_caller(name: String, settings: List(Setting)) -> Result(Pid, String)

@external(erlang, "remora_entity_ffi", "call")
fn call_term(
  name: String,
  key: String,
  milliseconds: Int,
  make_term: fn(Dynamic) -> Result(Dynamic, String),
) -> Result(Dynamic, EntityError)

@external(erlang, "remora_entity_ffi", "send")
fn send_term(
  name: String,
  key: String,
  encoded: Result(Dynamic, String),
) -> Result(Nil, EntityError)

@external(erlang, "remora_entity_ffi", "whereis")
fn do_whereis(name: String, key: String) -> Result(Pid, EntityError)

@external(erlang, "remora_entity_ffi", "status")
fn do_status(name: String) -> Result(Status, EntityError)
