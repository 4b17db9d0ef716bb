//// Process groups of the whole cluster: OTP's `pg`, through the companion.
////
//// What joins here is a member for `pg:get_members/2` on every node, and the
//// other way round. A group's name is text; it is never made into an atom.
//// Erlang's groups are often atoms, so if the text has no members, reads and
//// broadcasts use the group whose name is the same atom. A process leaves when
//// it exits, and rejoins by itself after a companion restart.
////
//// `Group(message)` is a group with the codec of the messages for its members:
////
//// ```gleam
//// import gleam/erlang/process
//// import remora/codec
//// import remora/groups
////
//// pub fn workers() -> groups.Group(String) {
////   groups.group("workers", codec.string) |> groups.without_waiting
//// }
////
//// pub fn main() {
////   let inbox = process.new_subject()
////   let assert Ok(Nil) = groups.join_subject(workers(), inbox)
////   let assert Ok(1) = groups.broadcast(workers(), "sweep")
////   let assert Ok("sweep") = process.receive(inbox, within: 5000)
////   let assert Ok(Nil) = groups.leave_subject(workers(), inbox)
//// }
//// ```
////
//// Groups live in scopes: one runs on those nodes that were told to run it.
//// Everything without a scope in its name is about the scope `pg`.

import gleam/dynamic.{type Dynamic}
import gleam/erlang/process.{type Pid, type Subject}
import gleam/list
import gleam/otp/actor
import gleam/otp/supervision.{type ChildSpecification}
import gleam/result
import remora/codec.{type Codec}
import remora/internal/child
import remora/internal/door
import remora/internal/subscription
import remora/internal/text
import remora/messaging.{type Remote}
import remora/unavailable.{type Unavailable, NotRunning}

/// A group, and the codec of the messages for its members.
pub opaque type Group(message) {
  Group(scope: String, name: String, codec: Codec(message), wait: Bool)
}

/// Why something was not done with a group.
pub type GroupError {
  /// This VM has not joined the process to the group.
  NotJoined
  /// The group is empty.
  NoMember
  /// The companion does not run this scope; see `start_scope`.
  NoScope(scope: String)
  /// The companion's limit of members, groups or scopes is reached.
  LimitReached
  /// A process of another kind has the scope's name at the companion.
  ScopeNameTaken(scope: String)
  /// The message is too large; see `settings.set_max_message_size`. Nothing
  /// was sent.
  TooLarge(bytes: Int, limit: Int)
  /// The subject has no owner: its name is not registered with any process.
  NoOwner
  /// The scope is no atom, and none may be made; see
  /// `settings.set_allow_atom_creation`.
  NoSuchAtom(text: String)
  /// The budget of new atoms is used up; see `settings.set_max_new_atoms`.
  AtomBudgetSpent(limit: Int)
  /// The request is invalid, for example because the message's constructor is
  /// missing from `codec.variants`.
  Refused(reason: String)
  /// No companion runs, or it did not answer in time.
  Unavailable(why: Unavailable)
}

/// A change of a group.
pub type GroupEvent {
  /// These joined. A process that joined twice stands there twice.
  Joined(group: String, pids: List(Pid))
  /// These left, or ended.
  Left(group: String, pids: List(Pid))
}

/// What `unsubscribe` ends.
pub opaque type Subscription {
  Subscription(pid: Pid)
}

/// The scope that OTP uses when none is said.
pub const default_scope: String = "pg"

/// A group of the scope `pg`, with the codec of the messages for it.
///
/// ```gleam
/// import remora/codec
/// import remora/groups
///
/// let _workers = groups.group("workers", codec.string)
/// ```
pub fn group(name: String, codec: Codec(message)) -> Group(message) {
  Group(default_scope, name, codec, wait: True)
}

/// A group of another scope.
///
/// ```gleam
/// import remora/codec
/// import remora/groups
///
/// let _workers = groups.group_in("billing", "workers", codec.string)
/// ```
pub fn group_in(
  scope scope: String,
  name name: String,
  codec codec: Codec(message),
) -> Group(message) {
  Group(scope, name, codec, wait: True)
}

/// Makes `broadcast` return without waiting for other nodes, which is faster.
/// Members still get a sender's broadcasts in order, but its later direct
/// messages and its exit can overtake them.
///
/// ```gleam
/// import remora/codec
/// import remora/groups
///
/// let prices = groups.group("doc prices", codec.int) |> groups.without_waiting
/// let assert Ok(0) = groups.broadcast(prices, 42)
/// ```
pub fn without_waiting(group: Group(message)) -> Group(message) {
  Group(..group, wait: False)
}

/// Joins a process, of any node. Messages to the group reach its mailbox as
/// they are; for a typed process use `join_subject`. A process may join several
/// times, and has to leave as often. With a hidden companion, only a process of
/// this node can be joined.
///
/// ```gleam
/// import gleam/erlang/process
/// import remora/groups
///
/// let assert Ok(Nil) = groups.join("doc join", process.self())
/// let assert Ok([_me]) = groups.members("doc join")
/// ```
pub fn join(group: String, pid: Pid) -> Result(Nil, GroupError) {
  join_in(default_scope, group, pid)
}

/// As `join`, in another scope.
///
/// ```gleam
/// import gleam/erlang/process
/// import remora/groups
///
/// let assert Ok(Nil) = groups.join_in("pg", "doc join_in", process.self())
/// ```
@external(erlang, "remora_groups_ffi", "join")
pub fn join_in(
  scope scope: String,
  group group: String,
  pid pid: Pid,
) -> Result(Nil, GroupError)

/// Leaves once.
///
/// ```gleam
/// import gleam/erlang/process
/// import remora/groups
///
/// let me = process.self()
/// let assert Ok(Nil) = groups.join("doc leave", me)
/// let assert Ok(Nil) = groups.leave("doc leave", me)
/// let assert Error(groups.NotJoined) = groups.leave("doc leave", me)
/// ```
pub fn leave(group: String, pid: Pid) -> Result(Nil, GroupError) {
  leave_in(default_scope, group, pid)
}

/// As `leave`, in another scope.
///
/// ```gleam
/// import gleam/erlang/process
/// import remora/groups
///
/// let assert Error(groups.NotJoined) =
///   groups.leave_in("pg", "doc leave_in", process.self())
/// ```
@external(erlang, "remora_groups_ffi", "leave")
pub fn leave_in(
  scope scope: String,
  group group: String,
  pid pid: Pid,
) -> Result(Nil, GroupError)

/// Joins a subject. What is sent to the group from any node is decoded with the
/// group's codec and then sent to the subject; what the codec does not
/// understand is logged and dropped. A process that is linked to the subject's
/// owner stands in front of it, and is the member that others see. It ends with
/// the owner, also with that of a named subject: for an actor that is restarted
/// use `supervised`, or join in its initialiser.
///
/// ```gleam
/// import gleam/erlang/process
/// import remora/codec
/// import remora/groups
///
/// let numbers = groups.group("doc join_subject", codec.int)
/// let inbox = process.new_subject()
/// let assert Ok(Nil) = groups.join_subject(numbers, inbox)
/// let assert Ok(1) = groups.broadcast(groups.without_waiting(numbers), 4)
/// let assert Ok(4) = process.receive(inbox, within: 5000)
/// ```
pub fn join_subject(
  group: Group(message),
  subject: Subject(message),
) -> Result(Nil, GroupError) {
  use owner <- result.try(
    process.subject_owner(subject)
    |> result.replace_error(NoOwner),
  )
  let forward = door.forward(group.codec, subject)
  join_door(group.scope, group.name, subject, owner, forward)
}

/// An actor that is a member of a group, as a child of your supervisor. It joins
/// each time that it is started, so the group has it again after a restart. Put
/// remora before it in the same supervisor.
///
/// ```gleam
/// import gleam/otp/actor
/// import gleam/otp/static_supervisor as supervisor
/// import remora/codec
/// import remora/groups
///
/// pub fn main() {
///   let sinks = groups.group("doc supervised", codec.string)
///   let sink =
///     actor.new(Nil) |> actor.on_message(fn(state, _) { actor.continue(state) })
///   let assert Ok(_) =
///     supervisor.new(supervisor.RestForOne)
///     |> supervisor.add(groups.supervised(sinks, sink))
///     |> supervisor.add(groups.supervised(sinks, sink))
///     |> supervisor.start
///   let assert Ok(2) = groups.broadcast(groups.without_waiting(sinks), "to both")
/// }
/// ```
pub fn supervised(
  group: Group(message),
  builder: actor.Builder(state, message, Subject(message)),
) -> ChildSpecification(Subject(message)) {
  supervision.worker(fn() { start_actor(group, builder) })
}

/// Starts an actor and joins it. When it cannot be a member, the actor is ended
/// again, and the error says why. While the companion is away this waits for it,
/// 5 seconds at most.
///
/// ```gleam
/// import gleam/otp/actor
/// import remora/codec
/// import remora/groups
///
/// let sinks = groups.group("doc start_actor", codec.string)
/// let sink =
///   actor.new(Nil) |> actor.on_message(fn(state, _) { actor.continue(state) })
/// let assert Ok(_started) = groups.start_actor(sinks, sink)
/// let assert Ok([_]) = groups.members("doc start_actor")
/// ```
pub fn start_actor(
  group: Group(message),
  builder: actor.Builder(state, message, Subject(message)),
) -> actor.StartResult(Subject(message)) {
  use subject <- child.start(builder)
  use error <- result.map_error(join_subject(group, subject))
  case error {
    Unavailable(NotRunning) -> child.NotNow(describe_group_error(error))
    _ -> child.Never(describe_group_error(error))
  }
}

/// Takes a subject out of a group, once.
///
/// ```gleam
/// import gleam/erlang/process
/// import remora/codec
/// import remora/groups
///
/// let numbers = groups.group("doc leave_subject", codec.int)
/// let inbox = process.new_subject()
/// let assert Ok(Nil) = groups.join_subject(numbers, inbox)
/// let assert Ok(Nil) = groups.leave_subject(numbers, inbox)
/// let assert Ok([]) = groups.members("doc leave_subject")
/// ```
pub fn leave_subject(
  group: Group(message),
  subject: Subject(message),
) -> Result(Nil, GroupError) {
  leave_door(group.scope, group.name, subject)
}

/// The members on all nodes, one for each time that it joined. A group that
/// nobody is in has none. Read here, without a message. A subject or an actor is
/// listed by its relay; `actors` lists the actors.
///
/// ```gleam
/// import remora/groups
///
/// let assert Ok([]) = groups.members("doc members")
/// ```
pub fn members(group: String) -> Result(List(Pid), GroupError) {
  members_in(default_scope, group)
}

/// As `members`, in another scope.
///
/// ```gleam
/// import remora/groups
///
/// let assert Ok(Nil) = groups.start_scope("imports")
/// let assert Ok([]) = groups.members_in("imports", "workers")
/// ```
@external(erlang, "remora_groups_ffi", "members")
pub fn members_in(
  scope scope: String,
  group group: String,
) -> Result(List(Pid), GroupError)

/// The members that joined through this VM.
///
/// ```gleam
/// import remora/groups
///
/// let assert Ok([]) = groups.local_members("doc local_members")
/// ```
pub fn local_members(group: String) -> Result(List(Pid), GroupError) {
  local_members_in(default_scope, group)
}

/// As `local_members`, in another scope.
///
/// ```gleam
/// import remora/groups
///
/// let assert Ok([]) = groups.local_members_in("pg", "doc local_members_in")
/// ```
@external(erlang, "remora_groups_ffi", "local_members")
pub fn local_members_in(
  scope scope: String,
  group group: String,
) -> Result(List(Pid), GroupError)

/// The members of a group, to send messages to one of them.
///
/// ```gleam
/// import gleam/erlang/process
/// import remora/codec
/// import remora/groups
/// import remora/messaging
///
/// let numbers = groups.group("doc remotes", codec.int)
/// let inbox = process.new_subject()
/// let assert Ok(Nil) = groups.join_subject(numbers, inbox)
/// let assert Ok([one]) = groups.remotes(numbers)
/// let assert Ok(Nil) = messaging.send(one, 5)
/// let assert Ok(5) = process.receive(inbox, within: 5000)
/// ```
pub fn remotes(
  group: Group(message),
) -> Result(List(Remote(message)), GroupError) {
  use pids <- result.map(members_in(group.scope, group.name))
  list.map(pids, messaging.remote(_, group.codec))
}

/// The members' own pids instead of their relays, to compare or monitor them.
/// This asks the members' nodes; see `messaging.actor_pid`.
///
/// ```gleam
/// import gleam/otp/actor
/// import remora/codec
/// import remora/groups
///
/// let cooks = groups.group("cooks", codec.int)
/// let assert Ok(started) = groups.start_actor(cooks, actor.new(Nil))
/// let assert True = groups.actors(cooks) == Ok([started.pid])
/// ```
pub fn actors(group: Group(message)) -> Result(List(Pid), GroupError) {
  use pids <- result.try(members_in(group.scope, group.name))
  door.actors(list.map(pids, fn(pid) { #(pid, Nil) }))
  |> result.map(list.map(_, fn(found: #(Pid, Nil)) { found.0 }))
  |> result.map_error(Unavailable)
}

/// The member to ask: one of this VM if there is one, else any. One on a node
/// that drains only where there is no other.
///
/// ```gleam
/// import gleam/erlang/process
/// import remora/codec
/// import remora/groups
/// import remora/messaging
///
/// let numbers = groups.group("doc closest", codec.int)
/// let assert Error(groups.NoMember) = groups.closest(numbers)
/// let inbox = process.new_subject()
/// let assert Ok(Nil) = groups.join_subject(numbers, inbox)
/// let assert Ok(one) = groups.closest(numbers)
/// let assert Ok(Nil) = messaging.send(one, 5)
/// ```
pub fn closest(group: Group(message)) -> Result(Remote(message), GroupError) {
  use pid <- result.map(closest_member(group.scope, group.name))
  messaging.remote(pid, group.codec)
}

/// The groups that have members, if their names are text, or atoms; the latter
/// as their text.
///
/// ```gleam
/// import gleam/erlang/process
/// import gleam/list
/// import remora/groups
///
/// let assert Ok(Nil) = groups.join("doc groups", process.self())
/// let assert Ok(names) = groups.groups()
/// let assert True = list.contains(names, "doc groups")
/// ```
pub fn groups() -> Result(List(String), GroupError) {
  groups_in(default_scope)
}

/// As `groups`, in another scope.
///
/// ```gleam
/// import remora/groups
///
/// let assert Ok(_names) = groups.groups_in("pg")
/// ```
@external(erlang, "remora_groups_ffi", "groups")
pub fn groups_in(scope: String) -> Result(List(String), GroupError)

/// Sends a message to every member, once for each membership, and returns their
/// number. Each member gets the caller's broadcasts in order. A VM gets one copy
/// if waiting for its answer is faster than a copy for each member; see
/// `without_waiting`.
///
/// A node that hangs holds the caller once, for less than a second. Up to 64 MiB
/// of broadcasts then wait for it, and direct messages can overtake them. At
/// that limit the caller waits until the node reads or its connection is lost.
///
/// ```gleam
/// import remora/codec
/// import remora/groups
///
/// let news = groups.group("doc nobody", codec.string) |> groups.without_waiting
/// let assert Ok(0) = groups.broadcast(news, "hello")
/// ```
pub fn broadcast(
  group: Group(message),
  message: message,
) -> Result(Int, GroupError) {
  use term <- result.try(encode(group, message))
  broadcast_term(group.scope, group.name, term, group.wait)
}

fn encode(
  group: Group(message),
  message: message,
) -> Result(Dynamic, GroupError) {
  codec.try_to_term(group.codec, message)
  |> result.map_error(Refused)
}

/// Sends a message to the members that joined through this VM.
///
/// ```gleam
/// import remora/codec
/// import remora/groups
///
/// let nobody = groups.group("doc nobody", codec.string)
/// let assert Ok(0) = groups.broadcast_local(nobody, "hello")
/// ```
pub fn broadcast_local(
  group: Group(message),
  message: message,
) -> Result(Int, GroupError) {
  use term <- result.try(encode(group, message))
  broadcast_term_local(group.scope, group.name, term)
}

/// Tells a subject of each change of a group from here on, until its owner ends
/// or it is unsubscribed; and gives the members as they are now. A group that
/// Erlang has named by an atom is heard if it has members now.
///
/// ```gleam
/// import gleam/erlang/process
/// import remora/groups
///
/// let changes = process.new_subject()
/// let assert Ok(#(subscription, [])) =
///   groups.subscribe("doc subscribe", changes)
/// let assert Ok(Nil) = groups.join("doc subscribe", process.self())
/// let assert Ok(groups.Joined("doc subscribe", [_me])) =
///   process.receive(changes, within: 5000)
/// groups.unsubscribe(subscription)
/// ```
pub fn subscribe(
  group: String,
  listener: Subject(GroupEvent),
) -> Result(#(Subscription, List(Pid)), GroupError) {
  subscribe_in(default_scope, group, listener)
}

/// As `subscribe`, in another scope.
///
/// ```gleam
/// import gleam/erlang/process
/// import remora/groups
///
/// let assert Ok(#(subscription, [])) =
///   groups.subscribe_in("pg", "doc subscribe_in", process.new_subject())
/// groups.unsubscribe(subscription)
/// ```
pub fn subscribe_in(
  scope scope: String,
  group group: String,
  listener listener: Subject(GroupEvent),
) -> Result(#(Subscription, List(Pid)), GroupError) {
  let forward = subscription.forward(listener)
  let owner = subscription.owner(listener)
  use #(pid, members) <- result.map(subscribe_group(
    scope,
    group,
    owner,
    forward,
  ))
  #(Subscription(pid), members)
}

/// As `subscribe`, for all groups of a scope that have names of text, or atoms.
///
/// ```gleam
/// import gleam/erlang/process
/// import remora/groups
///
/// let assert Ok(#(subscription, _groups)) =
///   groups.subscribe_scope("pg", process.new_subject())
/// groups.unsubscribe(subscription)
/// ```
pub fn subscribe_scope(
  scope: String,
  listener: Subject(GroupEvent),
) -> Result(#(Subscription, List(#(String, List(Pid)))), GroupError) {
  let forward = subscription.forward(listener)
  let owner = subscription.owner(listener)
  use #(pid, groups) <- result.map(subscribe_groups(scope, owner, forward))
  #(Subscription(pid), groups)
}

/// Ends a subscription. When this returns, no more events are on their way.
///
/// ```gleam
/// import gleam/erlang/process
/// import remora/groups
///
/// let assert Ok(#(subscription, _)) =
///   groups.subscribe("doc unsubscribe", process.new_subject())
/// groups.unsubscribe(subscription)
/// ```
pub fn unsubscribe(subscription: Subscription) -> Nil {
  subscription.stop(subscription.pid)
}

/// Has the companion take part in a scope from here on, also after it had to be
/// started again. It is no error when it does. The name becomes an atom; a VM's
/// first 1,024 scope names need no atom budget.
///
/// ```gleam
/// import remora/groups
///
/// let assert Ok(Nil) = groups.start_scope("doc_billing")
/// let assert Ok([]) = groups.members_in("doc_billing", "workers")
/// let assert Ok(Nil) = groups.stop_scope("doc_billing")
/// ```
@external(erlang, "remora_groups_ffi", "start_scope")
pub fn start_scope(scope: String) -> Result(Nil, GroupError)

/// Stops the scope in the companion. The processes that this VM has joined to
/// its groups leave them.
///
/// ```gleam
/// import remora/groups
///
/// let assert Ok(Nil) = groups.start_scope("reports")
/// let assert Ok(Nil) = groups.stop_scope("reports")
/// let assert Error(groups.NoScope(_)) = groups.members_in("reports", "daily")
/// ```
@external(erlang, "remora_groups_ffi", "stop_scope")
pub fn stop_scope(scope: String) -> Result(Nil, GroupError)

/// The error as text, for a log or a user.
///
/// ```gleam
/// import remora/groups
///
/// let assert "the process did not join the group on this VM" =
///   groups.describe_group_error(groups.NotJoined)
/// ```
pub fn describe_group_error(error: GroupError) -> String {
  case error {
    NotJoined -> "the process did not join the group on this VM"
    NoMember -> "the group has no members"
    NoScope(scope) ->
      "the pg scope " <> scope <> " is not started; call groups.start_scope"
    LimitReached ->
      "the companion's limit of members, groups or scopes is reached"
    ScopeNameTaken(scope) ->
      "the companion has a process called " <> scope <> "; use another name"
    TooLarge(bytes, limit) -> text.too_large(bytes, limit)
    NoOwner -> text.no_owner
    NoSuchAtom(name) -> text.no_such_atom(name)
    AtomBudgetSpent(limit) -> text.atom_budget_spent(limit)
    Refused(reason) -> text.refused(reason)
    Unavailable(why) -> unavailable.describe(why)
  }
}

@external(erlang, "remora_groups_ffi", "closest")
fn closest_member(scope: String, group: String) -> Result(Pid, GroupError)

@external(erlang, "remora_groups_ffi", "join_door")
fn join_door(
  scope: String,
  group: String,
  subject: Subject(message),
  owner: Pid,
  forward: door.Forward(message),
) -> Result(Nil, GroupError)

@external(erlang, "remora_groups_ffi", "leave_door")
fn leave_door(
  scope: String,
  group: String,
  subject: Subject(message),
) -> Result(Nil, GroupError)

@external(erlang, "remora_groups_ffi", "broadcast")
fn broadcast_term(
  scope: String,
  group: String,
  term: Dynamic,
  wait: Bool,
) -> Result(Int, GroupError)

@external(erlang, "remora_groups_ffi", "broadcast_local")
fn broadcast_term_local(
  scope: String,
  group: String,
  term: Dynamic,
) -> Result(Int, GroupError)

@external(erlang, "remora_groups_ffi", "subscribe_group")
fn subscribe_group(
  scope: String,
  group: String,
  owner: Pid,
  forward: fn(GroupEvent) -> Nil,
) -> Result(#(Pid, List(Pid)), GroupError)

@external(erlang, "remora_groups_ffi", "subscribe_groups")
fn subscribe_groups(
  scope: String,
  owner: Pid,
  forward: fn(GroupEvent) -> Nil,
) -> Result(#(Pid, List(#(String, List(Pid)))), GroupError)
