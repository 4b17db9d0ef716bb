//// Names that the whole cluster knows: OTP's `global`, through the companion.
////
//// A name registered here is found on every node, by `global:whereis_name/1`
//// as by this module, and names that Erlang registered are found here. A name
//// is text; it is never made into an atom. Where nothing has the name as text,
//// the atom of that text is looked up, if there is one, because Erlang's names
//// are mostly atoms.
////
//// `GlobalName(message)` is a name with the codec of the messages that its
//// process understands. Make it once, in a function that both sides use:
////
//// ```gleam
//// import gleam/erlang/process
//// import remora/codec
//// import remora/messaging
//// import remora/registry
////
//// pub fn orders() -> registry.GlobalName(Int) {
////   registry.name("orders", codec.int)
//// }
////
//// pub fn main() {
////   let inbox = process.new_subject()
////   let assert Ok(Nil) = registry.register_subject(orders(), inbox)
////   let assert Ok(remote) = registry.lookup(orders())
////   let assert Ok(Nil) = messaging.send(remote, 7)
////   let assert Ok(7) = process.receive(inbox, within: 5000)
////   let assert Ok(Nil) = registry.unregister("orders")
//// }
//// ```
////
//// Reads send no message, and see every registration that is `Ok` on any node.
//// A VM's first registrations wait for the cluster's names. While the companion
//// restarts, reads return the last known names, writes wait, and registered names
//// are kept.

import gleam/erlang/process.{type Pid, type Subject}
import gleam/otp/actor
import gleam/otp/supervision.{type ChildSpecification}
import gleam/result
import gleam/string
import remora/codec.{type Codec}
import remora/internal/child
import remora/internal/door
import remora/internal/subscription
import remora/internal/text
import remora/messaging.{type Remote}
import remora/unavailable.{type Unavailable, NotRunning, Timeout}

/// A name, and the codec of the messages for the process that has it.
pub opaque type GlobalName(message) {
  GlobalName(name: String, codec: Codec(message))
}

/// What happens to a name that two processes have, because two parts of a
/// cluster that were cut off from each other meet again.
pub type Conflict {
  /// An arbitrary one of the two is killed. This is the default, as in OTP.
  RandomExit
  /// An arbitrary one of the two loses the name, and is sent
  /// `{global_name_conflict, Name}`.
  RandomNotify
  /// Both lose it, and are sent `{global_name_conflict, Name, OtherPid}`.
  NotifyAll
  /// The one with the lower pid keeps it; the other one is told.
  LowestPid
  /// The one with the higher pid keeps it; the other one is told.
  HighestPid
  /// The one that the deciding node knew keeps it; the other one is told.
  KeepLocal
  /// Both are killed.
  KillBoth
  /// The one whose node stands first in the list keeps it; the other one is
  /// told. Nodes that no atom of this VM spells are an error.
  NodePriority(nodes: List(String))
}

/// Why a function of this module failed.
pub type RegisterError {
  /// No process has the name now.
  NotFound
  /// This process has it.
  Taken(by: Pid)
  /// The process has a name already: this one or another. It can have one.
  AlreadyNamed
  /// This node did not answer while all were asked. Try again; a registration gave
  /// the name to no process.
  MemberTimeout(node: String)
  /// Too many requests wait for the cluster's lock already. Try again.
  Busy
  /// The subject has no owner: its name is not registered with any process.
  NoOwner
  /// A node of `NodePriority` is no atom, and none may be made; see
  /// `settings.set_allow_atom_creation`.
  NoSuchAtom(text: String)
  /// The budget of new atoms is used up; see `settings.set_max_new_atoms`.
  AtomBudgetSpent(limit: Int)
  /// The companion refused it for a reason that is remora's fault.
  Refused(reason: String)
  /// No companion runs, or it did not answer in time. A registration is withdrawn,
  /// unless the nodes were already being given the name. A name that was to be
  /// unregistered may be gone, or soon be.
  Unavailable(why: Unavailable)
}

/// A change of the cluster's names.
pub type NameEvent {
  /// A process has the name now, whether it is new or somebody else had it.
  Registered(name: String, pid: Pid)
  /// Nobody has the name any more.
  Unregistered(name: String)
}

/// What `unsubscribe` ends.
pub opaque type Subscription {
  Subscription(pid: Pid)
}

/// A name with the codec of the messages for it.
///
/// ```gleam
/// import remora/codec
/// import remora/registry
///
/// let orders = registry.name("orders", codec.list(codec.int))
/// let assert "orders" = registry.to_string(orders)
/// ```
pub fn name(name: String, codec: Codec(message)) -> GlobalName(message) {
  GlobalName(name, codec)
}

/// The text of a name.
///
/// ```gleam
/// import remora/codec
/// import remora/registry
///
/// let assert "orders" =
///   registry.to_string(registry.name("orders", codec.int))
/// ```
pub fn to_string(name: GlobalName(message)) -> String {
  name.name
}

/// Gives a process a name. Messages to the name reach its mailbox as they are;
/// for a typed process use `register_subject`. The name is free again when the
/// process ends.
///
/// ```gleam
/// import gleam/erlang/process
/// import remora/registry
///
/// let me = process.self()
/// let assert Ok(Nil) = registry.register("front desk", me)
/// let assert Error(registry.AlreadyNamed) =
///   registry.register("front desk", me)
/// let assert True = registry.whereis("front desk") == Ok(me)
/// ```
pub fn register(name: String, pid: Pid) -> Result(Nil, RegisterError) {
  register_with(name, pid, RandomExit)
}

/// As `register`, and says what happens when two parts of a cluster meet that
/// both have the name.
///
/// ```gleam
/// import gleam/erlang/process
/// import remora/registry
///
/// let assert Ok(Nil) =
///   registry.register_with(
///     "back office",
///     process.self(),
///     registry.LowestPid,
///   )
/// ```
@external(erlang, "remora_registry_ffi", "register_name")
pub fn register_with(
  name: String,
  pid: Pid,
  conflict: Conflict,
) -> Result(Nil, RegisterError)

/// Gives the name to a process, whoever had it.
///
/// ```gleam
/// import gleam/erlang/process
/// import remora/registry
///
/// let first = process.spawn(fn() { process.sleep(10_000) })
/// let assert Ok(Nil) = registry.register("the one", first)
/// let assert Ok(Nil) = registry.re_register("the one", process.self())
/// let assert True = registry.whereis("the one") == Ok(process.self())
/// ```
@external(erlang, "remora_registry_ffi", "re_register_name")
pub fn re_register(name: String, pid: Pid) -> Result(Nil, RegisterError)

/// Gives names to many processes at once; the results are in the same order.
/// They share the rounds in which all nodes are asked, so this is much faster
/// than one after the other.
///
/// ```gleam
/// import gleam/erlang/process
/// import remora/registry
///
/// let a = process.spawn(fn() { process.sleep(10_000) })
/// let b = process.spawn(fn() { process.sleep(10_000) })
/// let assert [Ok(Nil), Ok(Nil)] =
///   registry.register_many([#("shard 1", a), #("shard 2", b)])
/// ```
@external(erlang, "remora_registry_ffi", "register_many")
pub fn register_many(
  names: List(#(String, Pid)),
) -> List(Result(Nil, RegisterError))

/// Gives a subject a name. What is sent to the name from any node is decoded
/// with the name's codec and then sent to the subject; what the codec does not
/// understand is logged and dropped, so the process never meets it.
///
/// A process that is linked to the subject's owner stands in front of it, and
/// is what `whereis` finds. When a conflict ends by a rule that kills, the owner
/// of the subject that loses the name ends, too.
/// The name is free when the owner ends, also that of a named subject: for an
/// actor that is restarted use `supervised`, or register in its initialiser.
///
/// ```gleam
/// import gleam/erlang/process
/// import remora/codec
/// import remora/messaging
/// import remora/registry
///
/// let inbox = process.new_subject()
/// let name = registry.name("greeter", codec.string)
/// let assert Ok(Nil) = registry.register_subject(name, inbox)
/// let assert Ok(Nil) =
///   messaging.send_global("greeter", "hello", codec.string)
/// let assert Ok("hello") = process.receive(inbox, within: 5000)
/// ```
pub fn register_subject(
  name: GlobalName(message),
  subject: Subject(message),
) -> Result(Nil, RegisterError) {
  register_subject_with(name, subject, RandomExit)
}

/// An actor with a name, as a child of your supervisor. It is registered each
/// time that it is started, so the name follows it through restarts. Put remora
/// before it in the same supervisor.
///
/// The first start fails if another process has the name. If every node runs the
/// same code, put the node into the name. For one actor in the cluster, use
/// `singleton.start_actor` and `singleton.call`, which need no global name.
///
/// If the actor later loses its name, it exits and the child stays: it waits until
/// the name is free, and then starts another actor. That uses up none of the
/// supervisor's restarts. The child's pid is therefore not the actor's.
///
/// A global name needs every node. While one hangs, the start waits, and with it
/// the supervisor, until that node resumes or is disconnected after
/// `net_ticktime`. Waiting uses up none of the supervisor's restarts.
///
/// ```gleam
/// import gleam/otp/actor
/// import gleam/otp/static_supervisor as supervisor
/// import remora/codec
/// import remora/messaging
/// import remora/registry
///
/// pub fn total() -> registry.GlobalName(Int) {
///   registry.name("total", codec.int)
/// }
///
/// pub fn main() {
///   let counter =
///     actor.new(0)
///     |> actor.on_message(fn(sum, number) { actor.continue(sum + number) })
///   let assert Ok(_) =
///     supervisor.new(supervisor.RestForOne)
///     |> supervisor.add(registry.supervised(total(), counter))
///     |> supervisor.start
///
///   // On any node of the cluster:
///   let assert Ok(Nil) = messaging.send_global("total", 5, codec.int)
/// }
/// ```
pub fn supervised(
  name: GlobalName(message),
  builder: actor.Builder(state, message, Subject(message)),
) -> ChildSpecification(Subject(message)) {
  use <- child.supervised(fn() { start_named(name, builder, child.Blocked) })
  use error <- result.map_error(whereis(name.name))
  case error {
    NotFound -> child.Free
    _ -> child.Unknown
  }
}

/// Starts an actor and gives it a name. When the name cannot be had, the actor
/// is ended again, and the error says why. While the companion is away this
/// waits for it, 5 seconds at most.
///
/// ```gleam
/// import gleam/otp/actor
/// import remora/codec
/// import remora/registry
///
/// let name = registry.name("echo", codec.string)
/// let echo_actor =
///   actor.new(Nil) |> actor.on_message(fn(state, _) { actor.continue(state) })
/// let assert Ok(_started) = registry.start_actor(name, echo_actor)
/// let assert Error(actor.InitFailed(_taken)) =
///   registry.start_actor(name, echo_actor)
/// ```
pub fn start_actor(
  name: GlobalName(message),
  builder: actor.Builder(state, message, Subject(message)),
) -> actor.StartResult(Subject(message)) {
  start_named(name, builder, child.Never)
}

fn start_named(
  name: GlobalName(message),
  builder: actor.Builder(state, message, Subject(message)),
  on_timeout: fn(String) -> child.Refusal,
) -> actor.StartResult(Subject(message)) {
  use subject <- child.start(builder)
  use error <- result.map_error(register_subject(name, subject))
  case error {
    Unavailable(NotRunning) | Busy ->
      child.NotNow(describe_register_error(error))
    MemberTimeout(_) | Unavailable(Timeout) ->
      on_timeout(describe_register_error(error))
    _ -> child.Never(describe_register_error(error))
  }
}

/// As `register_subject`, and says what happens when two parts of a cluster
/// meet that both have the name. A subject that loses it under a rule that tells
/// keeps running; `subscribe` tells who has the name.
///
/// ```gleam
/// import gleam/erlang/process
/// import remora/codec
/// import remora/registry
///
/// let assert Ok(Nil) =
///   registry.register_subject_with(
///     registry.name("porter", codec.string),
///     process.new_subject(),
///     registry.KeepLocal,
///   )
/// ```
pub fn register_subject_with(
  name: GlobalName(message),
  subject: Subject(message),
  conflict: Conflict,
) -> Result(Nil, RegisterError) {
  use owner <- result.try(
    process.subject_owner(subject)
    |> result.replace_error(NoOwner),
  )
  register_door(name.name, conflict, owner, door.forward(name.codec, subject))
}

/// Takes a name away from whoever has it. It is no error when nobody does.
///
/// ```gleam
/// import gleam/erlang/process
/// import remora/registry
///
/// let assert Ok(Nil) = registry.register("gone soon", process.self())
/// let assert Ok(Nil) = registry.unregister("gone soon")
/// let assert Error(registry.NotFound) = registry.whereis("gone soon")
/// ```
@external(erlang, "remora_registry_ffi", "unregister_name")
pub fn unregister(name: String) -> Result(Nil, RegisterError)

/// The process that has a name, read in this VM. For a subject or an
/// actor this is its relay; `whereis_actor` returns the actor.
///
/// ```gleam
/// import remora/registry
///
/// let assert Error(registry.NotFound) = registry.whereis("nobody")
/// ```
@external(erlang, "remora_registry_ffi", "whereis")
pub fn whereis(name: String) -> Result(Pid, RegisterError)

/// As `whereis`, and returns the actor's own pid instead of its relay. For an
/// actor of another node, this asks that node; see `messaging.actor_pid`.
///
/// ```gleam
/// import gleam/otp/actor
/// import remora/codec
/// import remora/registry
///
/// let name = registry.name("doorman", codec.int)
/// let assert Ok(started) = registry.start_actor(name, actor.new(Nil))
/// let assert True = registry.whereis_actor("doorman") == Ok(started.pid)
/// ```
pub fn whereis_actor(name: String) -> Result(Pid, RegisterError) {
  use pid <- result.try(whereis(name))
  case door.actors([#(pid, Nil)]) {
    Ok([#(actor, _), ..]) -> Ok(actor)
    Ok([]) -> Error(NotFound)
    Error(why) -> Error(Unavailable(why))
  }
}

/// The process that has a name, as the companion knows it at this moment: a
/// call.
///
/// ```gleam
/// import remora/registry
///
/// let assert Error(registry.NotFound) = registry.whereis_fresh("nobody")
/// ```
@external(erlang, "remora_registry_ffi", "whereis_fresh")
pub fn whereis_fresh(name: String) -> Result(Pid, RegisterError)

/// The process that has a name, to send messages to. Read here, without a
/// message.
///
/// ```gleam
/// import remora/codec
/// import remora/registry
///
/// let assert Error(registry.NotFound) =
///   registry.lookup(registry.name("nobody", codec.int))
/// ```
pub fn lookup(
  name: GlobalName(message),
) -> Result(Remote(message), RegisterError) {
  use pid <- result.map(whereis(name.name))
  messaging.remote(pid, name.codec)
}

/// As `lookup`, and waits until somebody has the name, `milliseconds` at most.
/// When nobody gets it in that time, the error is `NotFound`.
///
/// ```gleam
/// import gleam/erlang/process
/// import remora/codec
/// import remora/registry
///
/// let name = registry.name("late riser", codec.int)
/// let assert Error(registry.NotFound) = registry.await(name, within: 10)
///
/// process.spawn(fn() {
///   let assert Ok(Nil) =
///     registry.register_subject(name, process.new_subject())
///   process.sleep(5000)
/// })
/// let assert Ok(_remote) = registry.await(name, within: 5000)
/// ```
pub fn await(
  name: GlobalName(message),
  within milliseconds: Int,
) -> Result(Remote(message), RegisterError) {
  use pid <- result.map(await_name(name.name, milliseconds))
  messaging.remote(pid, name.codec)
}

/// As `await`, without waiting: the subject is told what came of it. For an
/// actor, that has others to answer meanwhile. It is told nothing after its owner
/// has ended.
///
/// ```gleam
/// import gleam/erlang/process
/// import remora/codec
/// import remora/registry
///
/// let found = process.new_subject()
/// let name = registry.name("not yet there", codec.int)
/// registry.lookup_async(name, within: 5000, to: found)
/// let assert Ok(Nil) =
///   registry.register_subject(name, process.new_subject())
/// let assert Ok(Ok(_remote)) = process.receive(found, within: 5000)
/// ```
pub fn lookup_async(
  name: GlobalName(message),
  within milliseconds: Int,
  to listener: Subject(Result(Remote(message), RegisterError)),
) -> Nil {
  let tell = subscription.forward(listener)
  await_name_async(
    subscription.owner(listener),
    name.name,
    milliseconds,
    fn(answer) {
      result.map(answer, messaging.remote(_, name.codec))
      |> tell
    },
  )
}

/// Whether somebody has the name, as far as this VM knows. `False` if remora is
/// not started.
///
/// ```gleam
/// import remora/registry
///
/// let assert False = registry.is_registered("nobody")
/// ```
pub fn is_registered(name: String) -> Bool {
  result.is_ok(whereis(name))
}

/// All names that are text, or atoms; the latter as their text. Names that
/// Erlang made of other terms are left out. Read here, without a message.
///
/// ```gleam
/// import gleam/erlang/process
/// import gleam/list
/// import remora/registry
///
/// let assert Ok(Nil) = registry.register("listed", process.self())
/// let assert Ok(names) = registry.names()
/// let assert True = list.contains(names, "listed")
/// ```
@external(erlang, "remora_registry_ffi", "names")
pub fn names() -> Result(List(String), RegisterError)

/// Tells a subject of each change from here on, until its owner ends or it is
/// unsubscribed. Companions may come and go meanwhile: when one is back, what
/// is different is told.
///
/// ```gleam
/// import gleam/erlang/process
/// import remora/registry
///
/// let changes = process.new_subject()
/// let assert Ok(subscription) = registry.subscribe(changes)
/// let assert Ok(Nil) = registry.register("newcomer", process.self())
/// let assert Ok(_registered) = process.receive(changes, within: 5000)
/// registry.unsubscribe(subscription)
/// ```
pub fn subscribe(
  listener: Subject(NameEvent),
) -> Result(Subscription, RegisterError) {
  subscription.owner(listener)
  |> subscribe_names(subscription.forward(listener))
  |> result.map(Subscription)
}

/// Ends a subscription. When this returns, no more events are on their way.
///
/// ```gleam
/// import gleam/erlang/process
/// import remora/registry
///
/// let assert Ok(subscription) = registry.subscribe(process.new_subject())
/// registry.unsubscribe(subscription)
/// ```
pub fn unsubscribe(subscription: Subscription) -> Nil {
  subscription.stop(subscription.pid)
}

/// The error as text, for a log or a user.
///
/// ```gleam
/// import remora/registry
///
/// let assert "the process already has a global name, and can have only one" =
///   registry.describe_register_error(registry.AlreadyNamed)
/// ```
pub fn describe_register_error(error: RegisterError) -> String {
  case error {
    NotFound -> "no process is registered under this name"
    Taken(by) -> "the name is already registered to " <> string.inspect(by)
    AlreadyNamed ->
      "the process already has a global name, and can have only one"
    MemberTimeout(node) ->
      "the node " <> node <> " did not answer during the update; try again"
    Busy -> "too many requests are waiting for the cluster's lock; try again"
    NoOwner -> text.no_owner
    NoSuchAtom(name) -> text.no_such_atom(name)
    AtomBudgetSpent(limit) -> text.atom_budget_spent(limit)
    Refused(reason) -> text.refused(reason)
    Unavailable(why) -> unavailable.describe(why)
  }
}

/// The same as `describe_register_error`, for the result of a lookup.
///
/// ```gleam
/// import remora/registry
///
/// let assert "no process is registered under this name" =
///   registry.describe_lookup_error(registry.NotFound)
/// ```
pub fn describe_lookup_error(error: RegisterError) -> String {
  describe_register_error(error)
}

@external(erlang, "remora_registry_ffi", "register_door")
fn register_door(
  name: String,
  conflict: Conflict,
  owner: Pid,
  forward: door.Forward(message),
) -> Result(Nil, RegisterError)

@external(erlang, "remora_registry_ffi", "await_name")
fn await_name(name: String, milliseconds: Int) -> Result(Pid, RegisterError)

@external(erlang, "remora_registry_ffi", "await_name_async")
fn await_name_async(
  owner: Pid,
  name: String,
  milliseconds: Int,
  tell: fn(Result(Pid, RegisterError)) -> Nil,
) -> Nil

@external(erlang, "remora_registry_ffi", "subscribe_names")
fn subscribe_names(
  owner: Pid,
  forward: fn(NameEvent) -> Nil,
) -> Result(Pid, RegisterError)
