//// Native scopes: cluster-wide names and groups with metadata, for up to
//// millions of entries such as devices, sessions or rooms.
////
//// A scope has one codec for its keys and one for its metadata. Declare it with
//// `remora.with_scope`, or call `start`. A `Name` or a `Group` adds the codec of
//// the messages, so that an actor or a subject can receive them. Start with
//// these typed functions:
////
//// | to | a name | a group |
//// |---|---|---|
//// | declare it | [`name`](#name) | [`group`](#group) |
//// | add a subject | [`register_subject`](#register_subject) | [`join_subject`](#join_subject) |
//// | start an actor in it | [`start_actor`](#start_actor), [`supervised`](#supervised) | [`start_member`](#start_member), [`supervised_member`](#supervised_member) |
//// | send to it | [`remote`](#remote) or [`await`](#await), then `messaging.send` | [`publish`](#publish) |
//// | read it | [`lookup`](#lookup) | [`members`](#members), [`watch`](#watch) |
//// | choose by metadata, and send | | [`remote_members`](#remote_members), [`watch_remotes`](#watch_remotes) |
//// | remove a subject | [`unregister`](#unregister) | [`leave_subject`](#leave_subject) |
////
//// **A Gleam actor discards what is sent to its plain pid.** `register`, `join`,
//// `re_register` and their `_many`, `_fenced` and `_eventually` forms take such
//// a pid. `broadcast` and `publish` count that member and return `Ok`, but the
//// actor's handler never runs. Use these functions only for Erlang processes,
//// and for entries that receive no messages.
////
//// ```gleam
//// import gleam/erlang/process
//// import remora/codec
//// import remora/messaging
//// import remora/scope
////
//// let devices = scope.new("devices", codec.string, codec.int)
//// let assert Ok(Nil) = scope.start(devices)
//// let lamp = scope.name(devices, "lamp", codec.bool)
//// let inbox = process.new_subject()
//// let assert Ok(Nil) = scope.register_subject(lamp, inbox, 7)
////
//// // On any node:
//// let assert Ok(remote) = scope.remote(lamp)
//// let assert Ok(Nil) = messaging.send(remote, True)
////
//// let assert Ok(True) = process.receive(inbox, within: 5000)
//// ```
////
//// Each subject gets a relay process per codec, which decodes messages and is
//// the pid that the scope lists; see `messaging.actor_pid`. A plain pid needs
//// no relay.
////
//// If several processes register a name at the same time, one gets it. Both
//// sides of a partition may grant a name; when they meet, one holder exits (see
//// `with_conflict`). With `register_fenced`, only the majority can grant it.
//// `remora/registry` and `remora/groups` use OTP's `global` and `pg` instead,
//// and suit a few thousand names that nodes without remora must find too.

import gleam/dynamic.{type Dynamic}
import gleam/erlang/process.{type Pid, type Subject}
import gleam/list
import gleam/otp/actor
import gleam/otp/supervision.{type ChildSpecification}
import gleam/result
import gleam/string
import remora/codec.{type Codec}
import remora/internal/child
import remora/internal/door
import remora/internal/subscription
import remora/internal/text
import remora/messaging.{type Remote, type ReplyTo}
import remora/unavailable.{type Unavailable, NotRunning, Timeout}

/// A scope, and the codecs of its keys and metadata.
pub opaque type Scope(key, metadata) {
  Scope(
    name: String,
    keys: Codec(key),
    metadata: Codec(metadata),
    options: List(Option),
  )
}

// These are the options of remora_scope:start/2. The latest comes first.
type Option {
  Policy(Policy)
  Grace(Int)
  ClaimWait(Int)
}

/// Which of two holders keeps a name when a partition heals. The other exits.
pub type Policy {
  /// The one that registered first.
  KeepFirst
  /// The one that registered last.
  KeepLast
}

/// A name in a scope, with the codec of the messages for its holder.
pub opaque type Name(key, metadata, message) {
  TypedName(scope: Scope(key, metadata), key: key, messages: Codec(message))
}

/// A group in a scope, with the codec of the messages for its members.
pub opaque type Group(key, metadata, message) {
  TypedGroup(
    scope: Scope(key, metadata),
    key: key,
    messages: Codec(message),
    wait: Bool,
  )
}

/// A holder or a member, and what was said of it.
pub type Entry(metadata) {
  Entry(pid: Pid, metadata: metadata)
}

/// A change of a scope, on whichever node.
pub type Event(key, metadata) {
  /// A name has this holder now, or its metadata is this.
  Registered(key: key, entry: Entry(metadata))
  /// A name has no holder.
  Unregistered(key: key, pid: Pid, reason: Reason)
  /// A group has this member, or its metadata is this.
  Joined(group: key, entry: Entry(metadata))
  /// A group has this member no longer.
  Left(group: key, pid: Pid, reason: Reason)
}

/// A change of the group that `watch` follows.
pub type MemberEvent(metadata) {
  /// The process is a new member.
  MemberJoined(entry: Entry(metadata))
  /// The member has joined again with other metadata.
  MemberUpdated(entry: Entry(metadata), previous: metadata)
  /// The process is no longer a member. The entry has its last metadata.
  MemberLeft(entry: Entry(metadata))
}

/// A member of a group with its metadata, and the `Remote` that reaches it.
pub type RemoteMember(metadata, message) {
  RemoteMember(pid: Pid, metadata: metadata, remote: Remote(message))
}

/// A change of the group that `watch_remotes` follows; see `MemberEvent`.
pub type RemoteEvent(metadata, message) {
  RemoteJoined(member: RemoteMember(metadata, message))
  RemoteUpdated(member: RemoteMember(metadata, message), previous: metadata)
  RemoteLeft(member: RemoteMember(metadata, message))
}

/// Why an entry has gone.
pub type Reason {
  /// Somebody asked for it.
  Dropped
  /// Its process ended.
  Ended
  /// It gave way to another holder, after a cut.
  Conflict
  /// Its node is gone.
  Gone
}

/// How many entries there are on all nodes.
pub type Count {
  Count(names: Int, members: Int)
}

/// What `unsubscribe` ends.
pub opaque type Subscription {
  Subscription(pid: Pid)
}

/// Why something was not done in a scope.
pub type ScopeError {
  /// Another process has the name.
  Taken(by: Pid)
  /// There is no such entry, or the one to remove belongs to another VM.
  NotFound
  /// The process runs on another node. A VM adds only its own processes.
  NotLocal
  /// A key has at most 1 KiB.
  KeyTooLarge
  /// Metadata has at most 4 KiB.
  MetadataTooLarge
  /// This VM has reached its limit of entries in the scope. For a fenced name,
  /// the cluster may have reached its limit of named elections.
  Full
  /// Too many registrations wait. Try again.
  Busy
  /// The process ended, or gave the name up, before all had answered.
  Withdrawn
  /// No companion leads the cluster's election, as in a minority, so nobody can
  /// say yes to `register_fenced`.
  NoLeader
  /// The election service does not run, or has no voters: see
  /// `remora/election`. `register_fenced` needs it.
  NoElection
  /// A fenced name cannot move, because its token belongs to one process.
  /// Unregister it, and register it again.
  Fenced
  /// The companion does not take part in this scope; see `start`.
  NoScope(scope: String)
  /// This VM has used its 1,024 free scope names, or the name is longer than
  /// 255 characters; see `settings.set_max_new_atoms`.
  NoSuchAtom(text: String)
  /// The budget of new atoms is used up; see `settings.set_max_new_atoms`.
  AtomBudgetSpent(limit: Int)
  /// The metadata there is of another type than this scope's codec reads.
  WrongMetadata(why: codec.DecodeError)
  /// The request is invalid: for example, a constructor is missing from
  /// `codec.variants`, a message is too large, or an option is out of range.
  Refused(reason: String)
  /// No companion runs, or it did not answer in time.
  Unavailable(why: Unavailable)
}

type Mode {
  Arbitrated
  Eventual
}

/// A scope by its name, which all nodes must give the same codecs.
///
/// ```gleam
/// import remora/codec
/// import remora/scope
///
/// let _carts = scope.new("carts", codec.int, codec.string)
/// ```
pub fn new(
  name: String,
  keys: Codec(key),
  metadata: Codec(metadata),
) -> Scope(key, metadata) {
  Scope(name, keys, metadata, [])
}

/// The scope's name.
///
/// ```gleam
/// import remora/codec
/// import remora/scope
///
/// let assert "carts" = scope.to_string(scope.new("carts", codec.int, codec.int))
/// ```
pub fn to_string(scope: Scope(key, metadata)) -> String {
  scope.name
}

/// Sets which holder keeps a name after a partition. Defaults to `KeepFirst`.
/// Options take effect when the scope starts. Give all nodes the same ones.
///
/// ```gleam
/// import remora/codec
/// import remora/scope
///
/// let assert Ok(Nil) =
///   scope.new("sessions", codec.string, codec.int)
///   |> scope.with_conflict(scope.KeepLast)
///   |> scope.with_grace(10_000)
///   |> scope.with_claim_wait(500)
///   |> scope.start
/// ```
pub fn with_conflict(
  scope: Scope(key, metadata),
  policy: Policy,
) -> Scope(key, metadata) {
  Scope(..scope, options: [Policy(policy), ..scope.options])
}

/// Sets how long a node's entries stay after its connection is lost, and its
/// names after membership has declared its VM dead, in milliseconds. Defaults
/// to 5000; the maximum is one hour.
pub fn with_grace(
  scope: Scope(key, metadata),
  milliseconds: Int,
) -> Scope(key, metadata) {
  Scope(..scope, options: [Grace(milliseconds), ..scope.options])
}

/// Sets how long a registration waits for a node that does not answer, from 50
/// to 60 000 milliseconds. Defaults to 1000.
pub fn with_claim_wait(
  scope: Scope(key, metadata),
  milliseconds: Int,
) -> Scope(key, metadata) {
  Scope(..scope, options: [ClaimWait(milliseconds), ..scope.options])
}

/// Starts the scope on this node; it stays started when the companion restarts.
/// Starting it again is no error and keeps its options. `remora.with_scope` does
/// this for you. A VM's first 1,024 scope names need no atom budget.
///
/// ```gleam
/// import remora/codec
/// import remora/scope
///
/// let carts = scope.new("doc_start", codec.int, codec.string)
/// let assert Ok(Nil) = scope.start(carts)
/// let assert Ok(Nil) = scope.stop(carts)
/// ```
pub fn start(scope: Scope(key, metadata)) -> Result(Nil, ScopeError) {
  do_start(scope.name, scope.options)
}

/// Stops the scope on this node, and removes the entries of this VM.
///
/// ```gleam
/// import remora/codec
/// import remora/scope
///
/// let carts = scope.new("old_carts", codec.int, codec.string)
/// let assert Ok(Nil) = scope.start(carts)
/// let assert Ok(Nil) = scope.stop(carts)
/// ```
pub fn stop(scope: Scope(key, metadata)) -> Result(Nil, ScopeError) {
  do_stop(scope.name)
}

/// Gives a name to a process of this VM, once all companions have been heard.
/// A process that has it already gets the metadata. A Gleam actor discards
/// what is sent to such a name, so use `register_subject` or `supervised` for it.
///
/// ```gleam
/// import gleam/erlang/process
/// import remora/codec
/// import remora/scope
///
/// let carts = scope.new("doc_register", codec.int, codec.string)
/// let assert Ok(Nil) = scope.start(carts)
/// let assert Ok(Nil) = scope.register(carts, 7, process.self(), "ann")
/// let assert Ok(Nil) = scope.unregister(carts, 7)
/// let assert Error(scope.NotFound) = scope.lookup(carts, 7)
/// let assert Ok(Nil) = scope.stop(carts)
/// ```
pub fn register(
  scope: Scope(key, metadata),
  key: key,
  pid: Pid,
  metadata: metadata,
) -> Result(Nil, ScopeError) {
  put(scope, key, pid, metadata, Arbitrated)
}

/// As `register`, and asks nobody: two nodes may give the name away at the same
/// time, and then the later process exits.
///
/// ```gleam
/// import gleam/erlang/process
/// import remora/codec
/// import remora/scope
///
/// let carts = scope.new("doc_eventually", codec.int, codec.string)
/// let me = process.self()
/// let assert Ok(Nil) = scope.start(carts)
/// let assert Ok(Nil) = scope.register_eventually(carts, 7, me, "ann")
/// let assert Ok(Nil) = scope.stop(carts)
/// ```
pub fn register_eventually(
  scope: Scope(key, metadata),
  key: key,
  pid: Pid,
  metadata: metadata,
) -> Result(Nil, ScopeError) {
  put(scope, key, pid, metadata, Eventual)
}

/// As `register`, by an election: only the side of a partition that has the
/// majority grants the name, and each holder gets a greater token than all before
/// it. Pass the token to your store, and have the store refuse a lower one than it
/// has seen. The election must be running; see `remora.with_cluster_size`.
///
/// An actor that is to receive messages needs `register_subject_fenced`. If the
/// process has the name by a subject already, it keeps receiving them.
///
/// <!-- alone -->
/// ```gleam
/// import gleam/erlang/process
/// import remora
/// import remora/cluster
/// import remora/codec
/// import remora/scope
///
/// let jobs = scope.new("jobs", codec.string, codec.string)
/// let assert Ok(_) =
///   remora.new()
///   |> remora.with_cluster_size(1)
///   |> remora.with_scope(jobs)
///   |> remora.start
/// let assert Ok(_role) = cluster.await(1, within: 30_000)
///
/// let me = process.self()
/// let assert Ok(token) = scope.register_fenced(jobs, "billing", me, "")
/// let assert True = scope.holds(jobs, "billing", me) == Ok(token)
/// let assert True = scope.token(jobs, "billing") == Ok(token)
/// ```
pub fn register_fenced(
  scope: Scope(key, metadata),
  key: key,
  pid: Pid,
  metadata: metadata,
) -> Result(Int, ScopeError) {
  use key, metadata <- with_terms(scope, key, metadata)
  do_register_fenced(scope.name, key, pid, metadata)
}

/// Asks the companion whether this process, or a subject of it, is guaranteed to
/// hold the fenced name now, and returns its token. The error is `NotFound` if it
/// is not, also on the minority side of a partition. See `register_fenced`.
pub fn holds(
  scope: Scope(key, metadata),
  key: key,
  pid: Pid,
) -> Result(Int, ScopeError) {
  do_holds(scope.name, codec.to_term(scope.keys, key), pid)
}

/// The token of a fenced name's holder, from this VM's copy, which may be out of
/// date. `NotFound` also if the name is not fenced. See `register_fenced`.
pub fn token(scope: Scope(key, metadata), key: key) -> Result(Int, ScopeError) {
  do_token(scope.name, codec.to_term(scope.keys, key))
}

/// As `register`, for many names in few requests. The results are in the same
/// order.
///
/// ```gleam
/// import gleam/erlang/process
/// import remora/codec
/// import remora/scope
///
/// let carts = scope.new("bulk_carts", codec.int, codec.string)
/// let assert Ok(Nil) = scope.start(carts)
/// let me = process.self()
/// let assert [Ok(Nil), Ok(Nil)] =
///   scope.register_many(carts, [#(1, me, "ann"), #(2, me, "ben")])
/// ```
pub fn register_many(
  scope: Scope(key, metadata),
  entries: List(#(key, Pid, metadata)),
) -> List(Result(Nil, ScopeError)) {
  do_register_many(scope.name, list.map(entries, encode_entry(scope, _)))
}

/// Replaces the metadata of a name that a process of this VM holds.
///
/// ```gleam
/// import gleam/erlang/process
/// import remora/codec
/// import remora/scope
///
/// let users = scope.new("statuses", codec.string, codec.string)
/// let assert Ok(Nil) = scope.start(users)
/// let assert Ok(Nil) = scope.register(users, "ann", process.self(), "here")
/// let assert Ok(Nil) = scope.update_metadata(users, "ann", "away")
/// let assert Ok(scope.Entry(_pid, "away")) = scope.lookup(users, "ann")
/// ```
pub fn update_metadata(
  scope: Scope(key, metadata),
  key: key,
  metadata: metadata,
) -> Result(Nil, ScopeError) {
  use key, metadata <- with_terms(scope, key, metadata)
  do_update_metadata(scope.name, key, metadata)
}

/// Gives a name from a process of this VM to another one. Nobody sees it free.
/// Moving a subject's name to an actor's pid is `Refused`, because the actor would
/// discard its messages; use `re_register_subject`.
///
/// ```gleam
/// import gleam/erlang/process
/// import remora/codec
/// import remora/scope
///
/// let carts = scope.new("doc_re_register", codec.int, codec.string)
/// let assert Ok(Nil) = scope.start(carts)
/// let assert Ok(Nil) = scope.register(carts, 7, process.self(), "ann")
/// let next = process.spawn(fn() { process.sleep_forever() })
/// let assert Ok(Nil) = scope.re_register(carts, 7, next, "ann")
/// let assert Ok(scope.Entry(_next, "ann")) = scope.lookup(carts, 7)
/// let assert Ok(Nil) = scope.stop(carts)
/// ```
pub fn re_register(
  scope: Scope(key, metadata),
  key: key,
  pid: Pid,
  metadata: metadata,
) -> Result(Nil, ScopeError) {
  use key, metadata <- with_terms(scope, key, metadata)
  do_re_register(scope.name, key, pid, metadata)
}

fn encode(codec: Codec(a), value: a) -> Result(Dynamic, ScopeError) {
  codec.try_to_term(codec, value)
  |> result.map_error(Refused)
}

fn with_terms(
  scope: Scope(key, metadata),
  key: key,
  metadata: metadata,
  run: fn(Dynamic, Dynamic) -> Result(a, ScopeError),
) -> Result(a, ScopeError) {
  use key <- result.try(encode(scope.keys, key))
  use metadata <- result.try(encode(scope.metadata, metadata))
  run(key, metadata)
}

type Encoded =
  Result(#(Dynamic, Pid, Dynamic), ScopeError)

fn encode_entry(
  scope: Scope(key, metadata),
  entry: #(key, Pid, metadata),
) -> Encoded {
  use key, metadata <- with_terms(scope, entry.0, entry.2)
  Ok(#(key, entry.1, metadata))
}

fn put(
  scope: Scope(key, metadata),
  key: key,
  pid: Pid,
  metadata: metadata,
  mode: Mode,
) -> Result(Nil, ScopeError) {
  use key, metadata <- with_terms(scope, key, metadata)
  do_register(scope.name, key, pid, metadata, mode)
}

/// Releases a name that a process or a subject of this VM holds.
///
/// ```gleam
/// import gleam/erlang/process
/// import remora/codec
/// import remora/scope
///
/// let carts = scope.new("paid_carts", codec.int, codec.string)
/// let assert Ok(Nil) = scope.start(carts)
/// let assert Ok(Nil) = scope.register(carts, 7, process.self(), "ann")
/// let assert Ok(Nil) = scope.unregister(carts, 7)
/// ```
pub fn unregister(
  scope: Scope(key, metadata),
  key: key,
) -> Result(Nil, ScopeError) {
  do_unregister(scope.name, codec.to_term(scope.keys, key))
}

/// The holder of a name and its metadata, read from this VM's copy.
///
/// ```gleam
/// import gleam/erlang/process
/// import remora/codec
/// import remora/scope
///
/// let carts = scope.new("open_carts", codec.int, codec.string)
/// let assert Ok(Nil) = scope.start(carts)
/// let assert Ok(Nil) = scope.register(carts, 7, process.self(), "ann")
/// let assert Ok(scope.Entry(_pid, "ann")) = scope.lookup(carts, 7)
/// let assert Error(scope.NotFound) = scope.lookup(carts, 8)
/// ```
pub fn lookup(
  scope: Scope(key, metadata),
  key: key,
) -> Result(Entry(metadata), ScopeError) {
  case do_lookup(scope.name, codec.to_term(scope.keys, key)) {
    Ok(found) -> entry(scope, found)
    Error(error) -> Error(error)
  }
}

/// The names whose keys are text, or other binaries, that begin with it. It
/// goes through all names of the scope: a million take some tenths of a
/// second. What the scope's codecs do not read is left out.
///
/// ```gleam
/// import gleam/erlang/process
/// import remora/codec
/// import remora/scope
///
/// let devices = scope.new("doc_names", codec.string, codec.int)
/// let me = process.self()
/// let assert Ok(Nil) = scope.start(devices)
/// let assert Ok(Nil) = scope.register(devices, "lamp/1", me, 7)
/// let assert Ok(Nil) = scope.register(devices, "door/1", me, 8)
/// let assert Ok([#("lamp/1", scope.Entry(_me, 7))]) =
///   scope.names(devices, beginning: "lamp/")
/// let assert Ok(scope.Count(names: 2, members: 0)) = scope.count(devices)
/// let assert Ok(Nil) = scope.stop(devices)
/// ```
pub fn names(
  scope: Scope(key, metadata),
  beginning prefix: String,
) -> Result(List(#(key, Entry(metadata))), ScopeError) {
  use found <- result.map(do_names(scope.name, prefix))
  list.filter_map(found, fn(name) {
    use key <- result.try(codec.from_term(scope.keys, name.0))
    use metadata <- result.map(codec.from_term(scope.metadata, name.2))
    #(key, Entry(name.1, metadata))
  })
}

/// Counts the names and memberships of all nodes. It scans the memberships of
/// the scope.
///
/// ```gleam
/// import gleam/erlang/process
/// import remora/codec
/// import remora/scope
///
/// let rooms = scope.new("counted_rooms", codec.string, codec.string)
/// let assert Ok(Nil) = scope.start(rooms)
/// let assert Ok(Nil) = scope.join(rooms, "lobby", process.self(), "ann")
/// let assert Ok(scope.Count(names: 0, members: 1)) = scope.count(rooms)
/// ```
pub fn count(scope: Scope(key, metadata)) -> Result(Count, ScopeError) {
  use found <- result.map(do_count(scope.name))
  Count(names: found.0, members: found.1)
}

/// Makes a process of this VM a member of a group, once. Joining again changes
/// its metadata. A Gleam actor that joins this way discards the group's
/// messages, so use `join_subject` for it.
///
/// ```gleam
/// import gleam/erlang/process
/// import remora/codec
/// import remora/scope
///
/// let rooms = scope.new("doc_join", codec.string, codec.string)
/// let me = process.self()
/// let assert Ok(Nil) = scope.start(rooms)
/// let assert Ok(Nil) = scope.join(rooms, "lobby", me, "ann")
/// let assert Ok([scope.Entry(_me, "ann")]) = scope.members(rooms, "lobby")
/// let assert Ok(Nil) = scope.leave(rooms, "lobby", me)
/// let assert Ok([]) = scope.members(rooms, "lobby")
/// let assert Ok(Nil) = scope.stop(rooms)
/// ```
pub fn join(
  scope: Scope(key, metadata),
  group: key,
  pid: Pid,
  metadata: metadata,
) -> Result(Nil, ScopeError) {
  use group, metadata <- with_terms(scope, group, metadata)
  do_join(scope.name, group, pid, metadata)
}

/// As `join`, for many memberships at once. The results are in the same order.
///
/// ```gleam
/// import gleam/erlang/process
/// import remora/codec
/// import remora/scope
///
/// let rooms = scope.new("bulk_rooms", codec.string, codec.string)
/// let assert Ok(Nil) = scope.start(rooms)
/// let me = process.self()
/// let assert [Ok(Nil), Ok(Nil)] =
///   scope.join_many(rooms, [#("lobby", me, "ann"), #("bar", me, "ann")])
/// let assert Ok([scope.Entry(_me, "ann")]) = scope.local_members(rooms, "bar")
/// ```
pub fn join_many(
  scope: Scope(key, metadata),
  entries: List(#(key, Pid, metadata)),
) -> List(Result(Nil, ScopeError)) {
  do_join_many(scope.name, list.map(entries, encode_entry(scope, _)))
}

/// Removes a process of this VM from a group. `join` has an example.
pub fn leave(
  scope: Scope(key, metadata),
  group: key,
  pid: Pid,
) -> Result(Nil, ScopeError) {
  do_leave(scope.name, codec.to_term(scope.keys, group), pid)
}

/// The members of a group on all nodes, read from this VM's copy. `join` has an
/// example.
pub fn members(
  scope: Scope(key, metadata),
  group: key,
) -> Result(List(Entry(metadata)), ScopeError) {
  do_members(scope.name, codec.to_term(scope.keys, group))
  |> result.try(list.try_map(_, entry(scope, _)))
}

/// The members of a group that are processes of this VM.
pub fn local_members(
  scope: Scope(key, metadata),
  group: key,
) -> Result(List(Entry(metadata)), ScopeError) {
  do_local_members(scope.name, codec.to_term(scope.keys, group))
  |> result.try(list.try_map(_, entry(scope, _)))
}

/// The number of a group's members on all nodes, read from this VM's copy.
/// `groups` has an example.
pub fn count_members(
  scope: Scope(key, metadata),
  group: key,
) -> Result(Int, ScopeError) {
  do_count_members(scope.name, codec.to_term(scope.keys, group))
}

/// The groups that have members, and whose keys are text, or other binaries,
/// with this prefix. Keys that the scope's codec cannot decode are left out.
///
/// ```gleam
/// import gleam/erlang/process
/// import remora/codec
/// import remora/scope
///
/// let rooms = scope.new("listed_rooms", codec.string, codec.string)
/// let assert Ok(Nil) = scope.start(rooms)
/// let lobby = scope.group(rooms, "public/lobby", codec.string)
/// let assert Ok(Nil) = scope.join_subject(lobby, process.new_subject(), "ann")
/// let assert Ok(["public/lobby"]) = scope.groups(rooms, beginning: "public/")
/// let assert Ok(1) = scope.count_members(rooms, "public/lobby")
/// ```
pub fn groups(
  scope: Scope(key, metadata),
  beginning prefix: String,
) -> Result(List(key), ScopeError) {
  do_groups(scope.name, prefix)
  |> result.map(list.filter_map(_, codec.from_term(scope.keys, _)))
}

/// `False` while the companion does not hear the node of an entry's process,
/// and still keeps the entry; see `with_grace`. The entry may then be out of
/// date. It is also `False` if remora is not running.
/// This reads the VM's copy, and does not check that the process is alive.
pub fn is_reachable(scope: Scope(key, metadata), pid: Pid) -> Bool {
  do_is_reachable(scope.name, pid) == Ok(True)
}

/// Sends a message to every member, and returns their number. A pid that entered
/// with `join` gets the plain term, which an Erlang process can receive but a Gleam
/// actor discards. Actors enter with `join_subject`; `publish` is the typed form.
/// A message over `settings.max_message_size` is `Refused`, and nothing is sent.
///
/// ```gleam
/// import gleam/erlang/process
/// import remora/codec
/// import remora/scope
///
/// let rooms = scope.new("loud_rooms", codec.string, codec.string)
/// let assert Ok(Nil) = scope.start(rooms)
/// let inbox = process.new_subject()
/// let lobby = scope.group(rooms, "lobby", codec.string)
/// let assert Ok(Nil) = scope.join_subject(lobby, inbox, "ann")
/// let assert Ok(1) = scope.broadcast(rooms, "lobby", codec.string, "all")
/// let assert Ok(1) = scope.broadcast_local(rooms, "lobby", codec.string, "us")
/// let assert Ok("all") = process.receive(inbox, within: 5000)
/// ```
pub fn broadcast(
  scope: Scope(key, metadata),
  group: key,
  messages: Codec(message),
  message: message,
) -> Result(Int, ScopeError) {
  publish(TypedGroup(scope, group, messages, wait: True), message)
}

/// As `broadcast`, to the members of this VM.
pub fn broadcast_local(
  scope: Scope(key, metadata),
  group: key,
  messages: Codec(message),
  message: message,
) -> Result(Int, ScopeError) {
  use term <- result.try(encode(messages, message))
  sent(do_broadcast_local(scope.name, codec.to_term(scope.keys, group), term))
}

type Sent =
  Result(Result(Int, messaging.SendError), ScopeError)

fn sent(outcome: Sent) -> Result(Int, ScopeError) {
  use count <- result.try(outcome)
  use error <- result.map_error(count)
  Refused(messaging.describe_send_error(error))
}

/// Tells a subject of each change from here on, until its owner ends or it is
/// unsubscribed. What the scope's codecs do not read is left out.
///
/// ```gleam
/// import gleam/erlang/process
/// import remora/codec
/// import remora/scope
///
/// let devices = scope.new("doc_subscribe", codec.string, codec.int)
/// let changes = process.new_subject()
/// let assert Ok(Nil) = scope.start(devices)
/// let assert Ok(subscription) = scope.subscribe(devices, changes)
/// let assert Ok(Nil) = scope.register(devices, "lamp", process.self(), 7)
/// let assert Ok(scope.Registered("lamp", scope.Entry(_me, 7))) =
///   process.receive(changes, within: 5000)
/// scope.unsubscribe(subscription)
/// let assert Ok(Nil) = scope.stop(devices)
/// ```
pub fn subscribe(
  scope: Scope(key, metadata),
  listener: Subject(Event(key, metadata)),
) -> Result(Subscription, ScopeError) {
  let forward = subscription.forward(to: listener)
  let tell = fn(change) {
    case event(scope, change) {
      Ok(event) -> forward(event)
      Error(_) -> Nil
    }
  }
  do_subscribe(scope.name, subscription.owner(listener), tell)
  |> result.map(Subscription)
}

/// Ends a subscription. When this returns, no more events are on their way.
///
/// ```gleam
/// import gleam/erlang/process
/// import remora/codec
/// import remora/scope
///
/// let devices = scope.new("doc_unsubscribe", codec.string, codec.int)
/// let assert Ok(Nil) = scope.start(devices)
/// let assert Ok(subscription) =
///   scope.subscribe(devices, process.new_subject())
/// scope.unsubscribe(subscription)
/// let assert Ok(Nil) = scope.stop(devices)
/// ```
pub fn unsubscribe(subscription: Subscription) -> Nil {
  subscription.stop(subscription.pid)
}

// As remora_scope_ffi tells it.
type Change {
  Entered(what: What, key: Dynamic, pid: Pid, metadata: Dynamic)
  Exited(what: What, key: Dynamic, pid: Pid, reason: Reason)
}

type What {
  Name
  Member
}

fn event(
  scope: Scope(key, metadata),
  change: Change,
) -> Result(Event(key, metadata), codec.DecodeError) {
  use key <- result.try(codec.from_term(scope.keys, change.key))
  case change {
    Entered(what, _, pid, term) -> {
      use metadata <- result.map(codec.from_term(scope.metadata, term))
      case what {
        Name -> Registered(key, Entry(pid, metadata))
        Member -> Joined(key, Entry(pid, metadata))
      }
    }
    Exited(Name, _, pid, reason) -> Ok(Unregistered(key, pid, reason))
    Exited(Member, _, pid, reason) -> Ok(Left(key, pid, reason))
  }
}

/// Calls every member, and waits for at most `milliseconds` in all. Each member
/// has its own result; see `messaging.call`.
///
/// ```gleam
/// import gleam/otp/actor
/// import remora/codec
/// import remora/messaging
/// import remora/scope
///
/// let rooms = scope.new("polled_rooms", codec.string, codec.string)
/// let assert Ok(Nil) = scope.start(rooms)
/// let polls = messaging.reply_codec(codec.int)
/// let voter =
///   actor.new(Nil)
///   |> actor.on_message(fn(state, reply_to) {
///     let _ = messaging.reply(reply_to, 42)
///     actor.continue(state)
///   })
/// let assert Ok(_) =
///   scope.start_member(scope.group(rooms, "lobby", polls), "ann", voter)
/// let assert Ok([messaging.Answer(_pid, Ok(42))]) =
///   scope.multi_call(
///     rooms,
///     "lobby",
///     polls,
///     waiting: 5000,
///     expecting: codec.int,
///     sending: fn(reply_to) { reply_to },
///   )
/// ```
pub fn multi_call(
  scope: Scope(key, metadata),
  group: key,
  messages: Codec(message),
  waiting milliseconds: Int,
  expecting answer: Codec(reply),
  sending make_message: fn(ReplyTo(reply)) -> message,
) -> Result(List(messaging.Answer(reply)), ScopeError) {
  use found <- result.map(do_members(
    scope.name,
    codec.to_term(scope.keys, group),
  ))
  list.map(found, fn(member) { messaging.remote(member.0, messages) })
  |> messaging.call_all(
    waiting: milliseconds,
    expecting: answer,
    sending: make_message,
  )
}

fn entry(
  scope: Scope(key, metadata),
  found: #(Pid, Dynamic),
) -> Result(Entry(metadata), ScopeError) {
  case codec.from_term(scope.metadata, found.1) {
    Ok(metadata) -> Ok(Entry(found.0, metadata))
    Error(why) -> Error(WrongMetadata(why))
  }
}

// ---- typed names ------------------------------------------------------------

/// A name with the codec of its messages. Make it in one function that senders
/// and the receiver share. The module's first example uses it.
pub fn name(
  scope: Scope(key, metadata),
  key: key,
  messages: Codec(message),
) -> Name(key, metadata, message) {
  TypedName(scope, key, messages)
}

/// Gives a name to a subject of this VM, until its owner exits or `unregister`
/// is called. Registering the same subject again replaces the metadata.
///
/// A message that the codec cannot decode is logged and dropped, and a call in
/// it fails at once. If the name is lost in a conflict, the owner exits.
pub fn register_subject(
  name: Name(key, metadata, message),
  subject: Subject(message),
  metadata: metadata,
) -> Result(Nil, ScopeError) {
  enter(name.scope, name.key, name.messages, subject, metadata, do_enter_name)
}

/// As `register_subject`, by an election, and returns the fencing token; see
/// `register_fenced`. A subject that has the name unfenced keeps it, with a token.
///
/// <!-- alone -->
/// ```gleam
/// import gleam/otp/actor
/// import remora
/// import remora/cluster
/// import remora/codec
/// import remora/scope
///
/// let accounts = scope.new("accounts", codec.string, codec.int)
/// let assert Ok(_) =
///   remora.new()
///   |> remora.with_cluster_size(1)
///   |> remora.with_scope(accounts)
///   |> remora.start
/// let assert Ok(_role) = cluster.await(1, within: 30_000)
///
/// let ann = scope.name(accounts, "ann", codec.int)
/// let assert Ok(account) = actor.start(actor.new(0))
/// let assert Ok(token) = scope.register_subject_fenced(ann, account.data, 0)
/// let assert True = scope.holds(accounts, "ann", account.pid) == Ok(token)
/// ```
pub fn register_subject_fenced(
  name: Name(key, metadata, message),
  subject: Subject(message),
  metadata: metadata,
) -> Result(Int, ScopeError) {
  enter(name.scope, name.key, name.messages, subject, metadata, do_enter_fenced)
}

/// Moves an unfenced name from a process or a subject of this VM to a subject.
/// No reader sees it free, and the former holder keeps running. Messages that are
/// still on their way to the former holder may be lost.
///
/// ```gleam
/// import gleam/erlang/process
/// import remora/codec
/// import remora/scope
///
/// let carts = scope.new("moved_carts", codec.int, codec.string)
/// let assert Ok(Nil) = scope.start(carts)
/// let cart = scope.name(carts, 7, codec.string)
/// let assert Ok(Nil) = scope.register_subject(cart, process.new_subject(), "a")
/// let assert Ok(Nil) =
///   scope.re_register_subject(cart, process.new_subject(), "b")
/// let assert Ok(_remote) = scope.await(cart, within: 5000)
/// ```
pub fn re_register_subject(
  name: Name(key, metadata, message),
  subject: Subject(message),
  metadata: metadata,
) -> Result(Nil, ScopeError) {
  enter(name.scope, name.key, name.messages, subject, metadata, do_enter_moved)
}

// A subject, its owner, and the steps with which its relay passes terms on.
type Receiver(message) =
  #(Subject(message), Pid, door.Forward(message))

fn enter(
  scope: Scope(key, metadata),
  key: key,
  messages: Codec(message),
  subject: Subject(message),
  metadata: metadata,
  put: fn(String, Dynamic, Dynamic, Receiver(message)) -> Result(a, ScopeError),
) -> Result(a, ScopeError) {
  use owner <- result.try(owner(subject))
  use key, metadata <- with_terms(scope, key, metadata)
  let forward = door.forward(messages, subject)
  put(scope.name, key, metadata, #(subject, owner, forward))
}

fn owner(subject: Subject(message)) -> Result(Pid, ScopeError) {
  process.subject_owner(subject)
  |> result.replace_error(Refused(text.no_owner))
}

/// The holder of a name, for `messaging.send` and `messaging.call`.
pub fn remote(
  name: Name(key, metadata, message),
) -> Result(Remote(message), ScopeError) {
  let key = codec.to_term(name.scope.keys, name.key)
  use found <- result.map(do_lookup(name.scope.name, key))
  messaging.remote(found.0, name.messages)
}

/// As `remote`, and waits until the name has a holder. It also waits for remora
/// and the scope to start. When the time is over, the error is that of `remote`.
/// `re_register_subject` has an example.
pub fn await(
  name: Name(key, metadata, message),
  within milliseconds: Int,
) -> Result(Remote(message), ScopeError) {
  let key = codec.to_term(name.scope.keys, name.key)
  use found <- result.map(do_await(name.scope.name, key, milliseconds))
  messaging.remote(found.0, name.messages)
}

/// An actor with a name, as a child of your supervisor. It registers at each
/// start, so the name follows it through restarts. The first start fails if
/// another process has the name. Put remora before it in the supervisor.
///
/// If the actor later loses its name, it exits and the child stays: it waits until
/// the name is free, and then starts another actor. That uses up none of the
/// supervisor's restarts. The child's pid is therefore not the actor's.
///
/// ```gleam
/// import gleam/otp/actor
/// import gleam/otp/static_supervisor as supervisor
/// import remora/codec
/// import remora/scope
///
/// let players = scope.new("players", codec.string, codec.int)
/// let assert Ok(Nil) = scope.start(players)
/// let ann = scope.name(players, "ann", codec.string)
/// let red_team = scope.group(players, "red", codec.string)
/// let assert Ok(_) =
///   supervisor.new(supervisor.RestForOne)
///   |> supervisor.add(scope.supervised(ann, 1, actor.new(Nil)))
///   |> supervisor.add(scope.supervised_member(red_team, 1, actor.new(Nil)))
///   |> supervisor.start
/// let assert Ok(_remote) = scope.remote(ann)
/// ```
pub fn supervised(
  name: Name(key, metadata, message),
  metadata: metadata,
  builder: actor.Builder(state, message, Subject(message)),
) -> ChildSpecification(Subject(message)) {
  let register = register_subject(name, _, metadata)
  use <- child.supervised(fn() { start_with(builder, register, child.Blocked) })
  case remote(name) {
    Ok(holder) -> Ok(messaging.pid(holder))
    Error(NotFound) -> Error(child.Free)
    Error(_) -> Error(child.Unknown)
  }
}

/// Starts an actor and gives it a name. If that fails, the actor is stopped and
/// the error says why. While the companion restarts, this waits for it.
///
/// ```gleam
/// import gleam/otp/actor
/// import remora/codec
/// import remora/scope
///
/// let games = scope.new("games", codec.int, codec.string)
/// let assert Ok(Nil) = scope.start(games)
/// let game = scope.name(games, 1, codec.string)
/// let assert Ok(_) = scope.start_actor(game, "chess", actor.new(Nil))
/// let assert Error(actor.InitFailed(_taken)) =
///   scope.start_actor(game, "chess", actor.new(Nil))
/// ```
pub fn start_actor(
  name: Name(key, metadata, message),
  metadata: metadata,
  builder: actor.Builder(state, message, Subject(message)),
) -> actor.StartResult(Subject(message)) {
  start_with(builder, register_subject(name, _, metadata), child.Never)
}

fn start_with(
  builder: actor.Builder(state, message, Subject(message)),
  enter: fn(Subject(message)) -> Result(Nil, ScopeError),
  on_timeout: fn(String) -> child.Refusal,
) -> actor.StartResult(Subject(message)) {
  use subject <- child.start(builder)
  use error <- result.map_error(enter(subject))
  let why = describe_scope_error(error)
  case error {
    Unavailable(NotRunning) | Busy -> child.NotNow(why)
    Unavailable(Timeout) -> on_timeout(why)
    _ -> child.Never(why)
  }
}

// ---- typed groups -----------------------------------------------------------

/// A group with the codec of its messages.
///
/// ```gleam
/// import gleam/erlang/process
/// import remora/codec
/// import remora/scope
///
/// let rooms = scope.new("rooms", codec.string, codec.string)
/// let assert Ok(Nil) = scope.start(rooms)
/// let lobby = scope.group(rooms, "lobby", codec.string)
/// let inbox = process.new_subject()
/// let assert Ok(Nil) = scope.join_subject(lobby, inbox, "ann")
///
/// let assert Ok(1) = scope.publish(scope.without_waiting(lobby), "hello")
/// let assert Ok("hello") = process.receive(inbox, within: 5000)
/// let assert Ok([_remote]) = scope.remotes(lobby)
/// let assert Ok([scope.Entry(_me, "ann")]) = scope.actors(lobby)
/// let assert Ok(Nil) = scope.leave_subject(lobby, inbox)
/// ```
pub fn group(
  scope: Scope(key, metadata),
  key: key,
  messages: Codec(message),
) -> Group(key, metadata, message) {
  TypedGroup(scope, key, messages, wait: True)
}

/// Makes `publish` return without waiting for other nodes, which is faster.
/// Members still get a sender's broadcasts in order, but its later direct
/// messages and its exit can overtake them. `group` has an example.
pub fn without_waiting(
  group: Group(key, metadata, message),
) -> Group(key, metadata, message) {
  TypedGroup(..group, wait: False)
}

/// Adds a subject of this VM to a group, until its owner exits or it leaves.
/// Joining again replaces the metadata. Messages are decoded as for
/// `register_subject`.
pub fn join_subject(
  group: Group(key, metadata, message),
  subject: Subject(message),
  metadata: metadata,
) -> Result(Nil, ScopeError) {
  enter(
    group.scope,
    group.key,
    group.messages,
    subject,
    metadata,
    do_enter_group,
  )
}

/// Removes a subject from a group. The error is `NotFound` if it is no member.
pub fn leave_subject(
  group: Group(key, metadata, message),
  subject: Subject(message),
) -> Result(Nil, ScopeError) {
  use owner <- result.try(owner(subject))
  let key = codec.to_term(group.scope.keys, group.key)
  do_leave_subject(group.scope.name, key, #(subject, owner))
}

/// An actor in a group, as a child of your supervisor. It joins at each start.
/// `supervised` has an example.
pub fn supervised_member(
  group: Group(key, metadata, message),
  metadata: metadata,
  builder: actor.Builder(state, message, Subject(message)),
) -> ChildSpecification(Subject(message)) {
  use <- supervision.worker()
  start_with(builder, join_subject(group, _, metadata), child.Blocked)
}

/// Starts an actor and adds it to a group. If that fails, the actor is stopped
/// and the error says why. `multi_call` has an example.
pub fn start_member(
  group: Group(key, metadata, message),
  metadata: metadata,
  builder: actor.Builder(state, message, Subject(message)),
) -> actor.StartResult(Subject(message)) {
  start_with(builder, join_subject(group, _, metadata), child.Never)
}

/// Sends a message to every member, and returns their number. A message over
/// `settings.max_message_size` is `Refused`, and nothing is sent. The call can
/// take a round trip; see `without_waiting`. A node that hangs holds the caller
/// for less than a second, as `groups.broadcast` describes.
pub fn publish(
  group: Group(key, metadata, message),
  message: message,
) -> Result(Int, ScopeError) {
  use term <- result.try(encode(group.messages, message))
  let key = codec.to_term(group.scope.keys, group.key)
  sent(do_broadcast(group.scope.name, key, term, group.wait))
}

/// The members of a group, for `messaging.send` and `messaging.call_all`.
pub fn remotes(
  group: Group(key, metadata, message),
) -> Result(List(Remote(message)), ScopeError) {
  let key = codec.to_term(group.scope.keys, group.key)
  use found <- result.map(do_members(group.scope.name, key))
  list.map(found, fn(member) { messaging.remote(member.0, group.messages) })
}

/// The members of a group, each with its metadata and its `Remote`.
///
/// ```gleam
/// import gleam/erlang/process
/// import gleam/list
/// import remora/codec
/// import remora/messaging
/// import remora/scope
///
/// // The metadata is the number of a worker's free slots.
/// let pools = scope.new("pools", codec.string, codec.int)
/// let assert Ok(Nil) = scope.start(pools)
/// let workers = scope.group(pools, "workers", codec.string)
/// let jobs = process.new_subject()
/// let assert Ok(Nil) = scope.join_subject(workers, jobs, 4)
///
/// let assert Ok(members) = scope.remote_members(workers)
/// let assert Ok(free) = list.find(members, fn(one) { one.metadata > 0 })
/// let assert Ok(Nil) = messaging.send(free.remote, "teapot")
/// let assert Ok("teapot") = process.receive(jobs, within: 5000)
/// ```
pub fn remote_members(
  group: Group(key, metadata, message),
) -> Result(List(RemoteMember(metadata, message)), ScopeError) {
  members(group.scope, group.key)
  |> result.map(list.map(_, remote_member(group, _)))
}

fn remote_member(
  group: Group(key, metadata, message),
  entry: Entry(metadata),
) -> RemoteMember(metadata, message) {
  let remote = messaging.remote(entry.pid, group.messages)
  RemoteMember(entry.pid, entry.metadata, remote)
}

/// As `members`, with the actors' own pids instead of their relays. This asks
/// the members' nodes; see `messaging.actor_pid`.
pub fn actors(
  group: Group(key, metadata, message),
) -> Result(List(Entry(metadata)), ScopeError) {
  let key = codec.to_term(group.scope.keys, group.key)
  use found <- result.try(do_members(group.scope.name, key))
  door.actors(found)
  |> result.map_error(Unavailable)
  |> result.try(list.try_map(_, entry(group.scope, _)))
}

/// Returns a group's members, and sends each later change to a subject, until
/// its owner exits or `unsubscribe` is called. Applying the events to the list
/// gives the current members: no change is missed or reported twice.
///
/// A member is left out while the scope's codec cannot decode its metadata, so
/// an update to or from such metadata arrives as `MemberLeft` or `MemberJoined`.
///
/// ```gleam
/// import gleam/erlang/process
/// import remora/codec
/// import remora/scope
///
/// let rooms = scope.new("watched_rooms", codec.string, codec.string)
/// let assert Ok(Nil) = scope.start(rooms)
/// let lobby = scope.group(rooms, "lobby", codec.string)
/// let inbox = process.new_subject()
/// let assert Ok(Nil) = scope.join_subject(lobby, inbox, "here")
///
/// let changes = process.new_subject()
/// let assert Ok(#(subscription, [scope.Entry(_pid, "here")])) =
///   scope.watch(lobby, changes)
/// let assert Ok(Nil) = scope.join_subject(lobby, inbox, "away")
/// let assert Ok(scope.MemberUpdated(scope.Entry(_pid, "away"), "here")) =
///   process.receive(changes, within: 5000)
/// scope.unsubscribe(subscription)
/// ```
pub fn watch(
  group: Group(key, metadata, message),
  listener: Subject(MemberEvent(metadata)),
) -> Result(#(Subscription, List(Entry(metadata))), ScopeError) {
  watch_with(group, listener, fn(event) { event })
}

/// As `watch`, and each member has its `Remote`, in the list and in the events.
///
/// ```gleam
/// import gleam/erlang/process
/// import remora/codec
/// import remora/messaging
/// import remora/scope
///
/// let pools = scope.new("watched_pools", codec.string, codec.int)
/// let assert Ok(Nil) = scope.start(pools)
/// let workers = scope.group(pools, "workers", codec.string)
/// let changes = process.new_subject()
/// let assert Ok(#(subscription, [])) = scope.watch_remotes(workers, changes)
///
/// let assert Ok(Nil) = scope.join_subject(workers, process.new_subject(), 4)
/// let assert Ok(scope.RemoteJoined(worker)) =
///   process.receive(changes, within: 5000)
/// let assert 4 = worker.metadata
/// let assert Ok(Nil) = messaging.send(worker.remote, "teapot")
/// scope.unsubscribe(subscription)
/// ```
pub fn watch_remotes(
  group: Group(key, metadata, message),
  listener: Subject(RemoteEvent(metadata, message)),
) -> Result(#(Subscription, List(RemoteMember(metadata, message))), ScopeError) {
  let watched = watch_with(group, listener, remote_event(group, _))
  use #(subscription, entries) <- result.map(watched)
  #(subscription, list.map(entries, remote_member(group, _)))
}

fn remote_event(
  group: Group(key, metadata, message),
  event: MemberEvent(metadata),
) -> RemoteEvent(metadata, message) {
  let member = remote_member(group, event.entry)
  case event {
    MemberJoined(_) -> RemoteJoined(member)
    MemberUpdated(_, previous) -> RemoteUpdated(member, previous)
    MemberLeft(_) -> RemoteLeft(member)
  }
}

fn watch_with(
  group: Group(key, metadata, message),
  listener: Subject(event),
  convert: fn(MemberEvent(metadata)) -> event,
) -> Result(#(Subscription, List(Entry(metadata))), ScopeError) {
  let TypedGroup(scope:, key:, ..) = group
  let send = subscription.forward(to: listener)
  let forward = fn(event) { send(convert(event)) }
  let tell = fn(change) { result.map(member_event(scope, change), forward) }
  let key = codec.to_term(scope.keys, key)
  let owner = subscription.owner(listener)
  use #(pid, found) <- result.map(do_watch(scope.name, key, owner, tell))
  #(Subscription(pid), list.filter_map(found, entry(scope, _)))
}

fn member_event(
  scope: Scope(key, metadata),
  change: MemberEvent(Dynamic),
) -> Result(MemberEvent(metadata), ScopeError) {
  let decode = fn(term) { entry(scope, #(change.entry.pid, term)) }
  let current = decode(change.entry.metadata)
  case change {
    MemberJoined(_) -> result.map(current, MemberJoined)
    MemberLeft(_) -> result.map(current, MemberLeft)
    // The listener knows the member only if its previous metadata decoded.
    MemberUpdated(_, previous) ->
      case decode(previous), current {
        Ok(known), Ok(current) -> Ok(MemberUpdated(current, known.metadata))
        Ok(known), Error(_) -> Ok(MemberLeft(known))
        Error(_), _ -> result.map(current, MemberJoined)
      }
  }
}

// ---- errors -----------------------------------------------------------------

/// The error as text, for a log or a user.
///
/// ```gleam
/// import remora/scope
///
/// let assert "the key is larger than the limit of 1 KiB" =
///   scope.describe_scope_error(scope.KeyTooLarge)
/// ```
pub fn describe_scope_error(error: ScopeError) -> String {
  case error {
    Taken(by) -> "the name is already registered to " <> string.inspect(by)
    NotFound ->
      "there is no such entry; an entry can be changed only on its own node"
    NotLocal -> "the process is on another node; make this call on that node"
    KeyTooLarge -> "the key is larger than the limit of 1 KiB"
    MetadataTooLarge -> "the metadata is larger than the limit of 4 KiB"
    Full ->
      "this VM has reached its limit of 4,000,000 entries or 1 GiB in the scope, or the cluster its limit of 10,000 fenced names"
    Busy -> "too many registrations are pending; try again"
    Withdrawn ->
      "the process exited or unregistered before the registration finished"
    NoLeader ->
      "there is no leader; check that a majority of the voters is connected"
    NoElection ->
      "the election is not configured; start with remora.with_cluster_size"
    Fenced ->
      "a fenced name cannot move to another process; unregister it first"
    NoScope(name) ->
      "the scope "
      <> name
      <> " is not started; use remora.with_scope or scope.start"
    NoSuchAtom(name) -> text.no_such_atom(name)
    AtomBudgetSpent(limit) -> text.atom_budget_spent(limit)
    WrongMetadata(why) ->
      "the metadata could not be decoded: " <> codec.describe_decode_error(why)
    Refused(reason) -> text.refused(reason)
    Unavailable(why) -> unavailable.describe(why)
  }
}

@external(erlang, "remora_scope_ffi", "start")
fn do_start(scope: String, options: List(Option)) -> Result(Nil, ScopeError)

@external(erlang, "remora_scope_ffi", "stop")
fn do_stop(scope: String) -> Result(Nil, ScopeError)

@external(erlang, "remora_scope_ffi", "register")
fn do_register(
  scope: String,
  key: Dynamic,
  pid: Pid,
  metadata: Dynamic,
  mode: Mode,
) -> Result(Nil, ScopeError)

@external(erlang, "remora_scope_ffi", "register_fenced")
fn do_register_fenced(
  scope: String,
  key: Dynamic,
  pid: Pid,
  metadata: Dynamic,
) -> Result(Int, ScopeError)

@external(erlang, "remora_scope_ffi", "holds")
fn do_holds(scope: String, key: Dynamic, pid: Pid) -> Result(Int, ScopeError)

@external(erlang, "remora_scope_ffi", "re_register")
fn do_re_register(
  scope: String,
  key: Dynamic,
  pid: Pid,
  metadata: Dynamic,
) -> Result(Nil, ScopeError)

@external(erlang, "remora_scope_ffi", "unregister")
fn do_unregister(scope: String, key: Dynamic) -> Result(Nil, ScopeError)

@external(erlang, "remora_scope_ffi", "lookup")
fn do_lookup(scope: String, key: Dynamic) -> Result(#(Pid, Dynamic), ScopeError)

@external(erlang, "remora_scope_ffi", "await")
fn do_await(
  scope: String,
  key: Dynamic,
  milliseconds: Int,
) -> Result(#(Pid, Dynamic), ScopeError)

@external(erlang, "remora_scope_ffi", "join")
fn do_join(
  scope: String,
  group: Dynamic,
  pid: Pid,
  metadata: Dynamic,
) -> Result(Nil, ScopeError)

@external(erlang, "remora_scope_ffi", "leave")
fn do_leave(scope: String, group: Dynamic, pid: Pid) -> Result(Nil, ScopeError)

@external(erlang, "remora_scope_ffi", "members")
fn do_members(
  scope: String,
  group: Dynamic,
) -> Result(List(#(Pid, Dynamic)), ScopeError)

@external(erlang, "remora_scope_ffi", "broadcast")
fn do_broadcast(
  scope: String,
  group: Dynamic,
  message: Dynamic,
  wait: Bool,
) -> Sent

@external(erlang, "remora_scope_ffi", "broadcast_local")
fn do_broadcast_local(scope: String, group: Dynamic, message: Dynamic) -> Sent

@external(erlang, "remora_scope_ffi", "names")
fn do_names(
  scope: String,
  prefix: String,
) -> Result(List(#(Dynamic, Pid, Dynamic)), ScopeError)

@external(erlang, "remora_scope_ffi", "count")
fn do_count(scope: String) -> Result(#(Int, Int), ScopeError)

@external(erlang, "remora_scope_ffi", "subscribe")
fn do_subscribe(
  scope: String,
  owner: Pid,
  tell: fn(Change) -> Nil,
) -> Result(Pid, ScopeError)

@external(erlang, "remora_scope_ffi", "watch")
fn do_watch(
  scope: String,
  group: Dynamic,
  owner: Pid,
  tell: fn(MemberEvent(Dynamic)) -> ignored,
) -> Result(#(Pid, List(#(Pid, Dynamic))), ScopeError)

@external(erlang, "remora_scope_ffi", "count_members")
fn do_count_members(scope: String, group: Dynamic) -> Result(Int, ScopeError)

@external(erlang, "remora_scope_ffi", "groups")
fn do_groups(scope: String, prefix: String) -> Result(List(Dynamic), ScopeError)

@external(erlang, "remora_scope_ffi", "is_reachable")
fn do_is_reachable(scope: String, pid: Pid) -> Result(Bool, ScopeError)

@external(erlang, "remora_scope_ffi", "token")
fn do_token(scope: String, key: Dynamic) -> Result(Int, ScopeError)

@external(erlang, "remora_scope_ffi", "update_metadata")
fn do_update_metadata(
  scope: String,
  key: Dynamic,
  metadata: Dynamic,
) -> Result(Nil, ScopeError)

@external(erlang, "remora_scope_ffi", "register_many")
fn do_register_many(
  scope: String,
  entries: List(Encoded),
) -> List(Result(Nil, ScopeError))

@external(erlang, "remora_scope_ffi", "join_many")
fn do_join_many(
  scope: String,
  entries: List(Encoded),
) -> List(Result(Nil, ScopeError))

@external(erlang, "remora_scope_ffi", "local_members")
fn do_local_members(
  scope: String,
  group: Dynamic,
) -> Result(List(#(Pid, Dynamic)), ScopeError)

@external(erlang, "remora_scope_ffi", "enter_name")
fn do_enter_name(
  scope: String,
  key: Dynamic,
  metadata: Dynamic,
  receiver: Receiver(message),
) -> Result(Nil, ScopeError)

@external(erlang, "remora_scope_ffi", "enter_fenced")
fn do_enter_fenced(
  scope: String,
  key: Dynamic,
  metadata: Dynamic,
  receiver: Receiver(message),
) -> Result(Int, ScopeError)

@external(erlang, "remora_scope_ffi", "enter_moved")
fn do_enter_moved(
  scope: String,
  key: Dynamic,
  metadata: Dynamic,
  receiver: Receiver(message),
) -> Result(Nil, ScopeError)

@external(erlang, "remora_scope_ffi", "enter_group")
fn do_enter_group(
  scope: String,
  key: Dynamic,
  metadata: Dynamic,
  receiver: Receiver(message),
) -> Result(Nil, ScopeError)

@external(erlang, "remora_scope_ffi", "leave_subject")
fn do_leave_subject(
  scope: String,
  group: Dynamic,
  subject_and_owner: #(Subject(message), Pid),
) -> Result(Nil, ScopeError)
