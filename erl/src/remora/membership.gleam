//// Which nodes are alive, by SWIM: the companions probe each other by
//// datagrams, so a node that hangs is declared dead even while its connections
//// stay open. That takes a few seconds at most. It is off until you start it
//// or use `remora.with_membership`.
////
//// ```gleam
//// import gleam/list
//// import remora/membership
////
//// let assert Ok(Nil) = membership.start_service(200)
//// let assert Ok(alive) = membership.alive()
//// let assert True = list.contains(alive, "app@127.0.0.1")
//// ```
////
//// Companions that have started it are members of the kind `Remora`. Other
//// nodes that are connected are members too, of the kind `Beam`: they are seen
//// by their connections, and dead when those are lost, or when several
//// companions cannot reach them. `members` and the events are of all members;
//// the other functions are about your nodes, without companions.
////
//// Better than `start_service` is `remora.with_membership`: then it is on from
//// the first moment. What was started, and said of itself, is told again to a
//// companion that is started again. Reads are of this VM's copy and ask nobody,
//// but `metrics`.

import gleam/erlang/process.{type Pid, type Subject}
import gleam/int
import gleam/option.{type Option}
import gleam/result
import remora/internal/subscription
import remora/internal/text
import remora/unavailable.{type Unavailable}

/// What is believed of a node.
pub type Status {
  /// It answers.
  Alive
  /// It did not answer somebody, and has some time to object.
  Suspect
  /// It did not object in time, or its connection is lost.
  Dead
  /// It said that it goes.
  Left
}

/// What a member is.
pub type Kind {
  /// A companion that takes part: it probes, and is probed.
  Remora
  /// A VM, or a companion without membership: seen by its connections.
  Beam
}

/// A node, and what it says of itself.
pub type Member {
  Member(
    node: String,
    status: Status,
    /// How often it has objected to being suspected.
    incarnation: Int,
    kind: Kind,
    /// Of a VM.
    companion: Option(String),
    /// Where it hears datagrams.
    address: Option(String),
    metadata: List(#(String, String)),
  )
}

/// What is believed of one of your nodes.
pub type Standing {
  Standing(
    node: String,
    status: Status,
    /// How often it has objected to being suspected.
    incarnation: Int,
  )
}

/// How the service runs. Times in milliseconds.
pub opaque type Options {
  Options(settings: List(Setting))
}

// These are options of remora_membership as they are written in Erlang.
type Setting {
  Interval(Int)
  ProbeTimeout(Int)
  IndirectProbes(Int)
  SuspicionMin(Int)
  SuspicionMaxFactor(Int)
  SyncInterval(Int)
  Expel(Expelling)
  Port(Int)
  Address(String)
  KeyFile(String)
  Metadata(List(#(String, String)))
}

type Expelling {
  ExpelNever
  ExpelDead
  ExpelBlocking
}

/// Counts since the service was started.
pub type Metrics {
  Metrics(
    probes: Int,
    /// Without a direct answer.
    probes_failed: Int,
    indirect_probes: Int,
    /// Over the distribution's connection.
    fallback_probes: Int,
    /// Of others, by this node.
    suspicions: Int,
    /// Of suspicions of this node.
    refutations: Int,
    /// Verdicts.
    deaths: Int,
    packets_out: Int,
    packets_in: Int,
    bytes_out: Int,
    bytes_in: Int,
    /// Exchanges of all that two nodes know.
    syncs: Int,
    /// Packets that were dropped: no packets, of strangers, or replayed.
    refused: Int,
  )
}

/// Something was learnt of a node.
pub type MembershipEvent {
  /// It is alive, and was not known, or dead, or had left.
  MemberJoined(member: Member)
  MemberSuspected(member: Member)
  /// It has objected: suspected no more.
  MemberCleared(member: Member)
  MemberDied(member: Member)
  MemberLeft(member: Member)
  /// What it says of itself is another thing than before.
  MemberUpdated(member: Member)
  /// It was dead or had left for long, and is not listed any more.
  MemberForgotten(node: String)
  /// The greatest node name has changed; see `greatest_node`. It is no election.
  LeaderChanged(node: String)
  /// A member has called `event`.
  EventHeard(from: String, name: String, payload: BitArray)
  ServiceStarted
  /// And nothing is known of any member.
  ServiceStopped
}

/// Why a function of this module or of `remora/gossip` failed.
pub type MembershipError {
  /// The service is not started.
  NotStarted
  /// No companion runs, or it did not answer in time.
  Unavailable(why: Unavailable)
  /// The companion's word for why it did not do it.
  Refused(reason: String)
  /// The service cannot start with this value of an option.
  InvalidOption(option: String, text: String)
  /// The UDP port cannot be opened. The text is the system's.
  NoSocket(text: String)
  /// The metadata or the event exceeds its limit, and was not sent.
  TooLarge(bytes: Int, limit: Int)
  /// In `gossip.send_to`: no member has this name, or it does not run membership.
  UnknownNode(node: String)
}

/// What `unsubscribe` ends.
pub opaque type Subscription {
  Subscription(pid: Pid)
}

// ---- starting ---------------------------------------------------------------

/// The default options, with a probe every 300 ms.
///
/// ```gleam
/// import remora/membership
///
/// let options =
///   membership.default_options()
///   |> membership.with_interval(200)
///   |> membership.with_probe_timeout(80)
/// let assert Ok(Nil) = membership.start_service_with(options)
/// ```
pub fn default_options() -> Options {
  Options([])
}

/// Milliseconds between two probes. Defaults to 300.
///
/// ```gleam
/// import remora
/// import remora/membership
///
/// remora.new()
/// |> remora.with_membership(
///   membership.default_options() |> membership.with_interval(500),
/// )
/// |> remora.supervised
/// ```
pub fn with_interval(options: Options, milliseconds: Int) -> Options {
  with(options, Interval(milliseconds))
}

/// How long a probed node may take to answer, in milliseconds. Defaults to two
/// fifths of the interval.
///
/// ```gleam
/// import remora
/// import remora/membership
///
/// remora.new()
/// |> remora.with_membership(
///   membership.default_options() |> membership.with_probe_timeout(200),
/// )
/// |> remora.supervised
/// ```
pub fn with_probe_timeout(options: Options, milliseconds: Int) -> Options {
  with(options, ProbeTimeout(milliseconds))
}

/// How many others are asked to probe a node that did not answer. Defaults to
/// 3.
///
/// ```gleam
/// import remora
/// import remora/membership
///
/// remora.new()
/// |> remora.with_membership(
///   membership.default_options() |> membership.with_indirect_probes(5),
/// )
/// |> remora.supervised
/// ```
pub fn with_indirect_probes(options: Options, count: Int) -> Options {
  with(options, IndirectProbes(count))
}

/// The shortest time that a suspected node has to object, in milliseconds. By
/// default it follows from the interval and the number of members.
///
/// ```gleam
/// import remora
/// import remora/membership
///
/// remora.new()
/// |> remora.with_membership(
///   membership.default_options() |> membership.with_suspicion_min(1000),
/// )
/// |> remora.supervised
/// ```
pub fn with_suspicion_min(options: Options, milliseconds: Int) -> Options {
  with(options, SuspicionMin(milliseconds))
}

/// How many times longer it has while only one node suspects it. Defaults to 6.
///
/// ```gleam
/// import remora
/// import remora/membership
///
/// remora.new()
/// |> remora.with_membership(
///   membership.default_options() |> membership.with_suspicion_max_factor(3),
/// )
/// |> remora.supervised
/// ```
pub fn with_suspicion_max_factor(options: Options, factor: Int) -> Options {
  with(options, SuspicionMaxFactor(factor))
}

/// Milliseconds between two exchanges of all that is known, with one node each
/// time. Defaults to 30 000.
///
/// ```gleam
/// import remora
/// import remora/membership
///
/// remora.new()
/// |> remora.with_membership(
///   membership.default_options() |> membership.with_sync_interval(10_000),
/// )
/// |> remora.supervised
/// ```
pub fn with_sync_interval(options: Options, milliseconds: Int) -> Options {
  with(options, SyncInterval(milliseconds))
}

/// Whether a node that the members found dead is disconnected as well. That
/// frees its global names within seconds, but a VM that has only stalled for
/// 3 s then loses its links and monitors, and mnesia stays split.
///
/// Without this option, a node expels nobody itself, and follows the nodes that
/// do. With `False`, it does not follow them either.
///
/// ```gleam
/// import remora
/// import remora/membership
///
/// remora.new()
/// |> remora.with_membership(
///   membership.default_options() |> membership.with_expelling(True),
/// )
/// |> remora.supervised
/// ```
pub fn with_expelling(options: Options, expel: Bool) -> Options {
  case expel {
    True -> with(options, Expel(ExpelDead))
    False -> with(options, Expel(ExpelNever))
  }
}

/// Disconnects a dead node only when a new node waits for it to join `global`.
/// A VM that stalls during a deploy then pays the price of `with_expelling`,
/// whose value this replaces.
///
/// ```gleam
/// import remora
/// import remora/membership
///
/// remora.new()
/// |> remora.with_membership(
///   membership.default_options() |> membership.with_expelling_when_blocking,
/// )
/// |> remora.supervised
/// ```
pub fn with_expelling_when_blocking(options: Options) -> Options {
  with(options, Expel(ExpelBlocking))
}

/// The port for datagrams. Defaults to the number of the distribution's port.
///
/// ```gleam
/// import remora
/// import remora/membership
///
/// remora.new()
/// |> remora.with_membership(
///   membership.default_options() |> membership.with_port(4370),
/// )
/// |> remora.supervised
/// ```
pub fn with_port(options: Options, port: Int) -> Options {
  with(options, Port(port))
}

/// The IP address at which others reach this node. Defaults to that of its
/// name.
///
/// ```gleam
/// import remora
/// import remora/membership
///
/// remora.new()
/// |> remora.with_membership(
///   membership.default_options() |> membership.with_address("10.0.0.7"),
/// )
/// |> remora.supervised
/// ```
pub fn with_address(options: Options, address: String) -> Options {
  with(options, Address(address))
}

/// A file with a key in each line: what is sent is sealed with the first, and
/// opened with all of them. By default a key is made of the cookie.
///
/// ```gleam
/// import remora
/// import remora/membership
///
/// remora.new()
/// |> remora.with_membership(
///   membership.default_options() |> membership.with_key_file("/etc/app/keys"),
/// )
/// |> remora.supervised
/// ```
pub fn with_key_file(options: Options, path: String) -> Options {
  with(options, KeyFile(path))
}

/// What this node says of itself from the first moment, as `set_metadata`.
///
/// ```gleam
/// import remora
/// import remora/membership
///
/// remora.new()
/// |> remora.with_membership(
///   membership.default_options() |> membership.with_metadata([#("zone", "a")]),
/// )
/// |> remora.supervised
/// ```
pub fn with_metadata(
  options: Options,
  metadata: List(#(String, String)),
) -> Options {
  with(options, Metadata(metadata))
}

/// Starts the service with a probe each so many milliseconds.
///
/// ```gleam
/// import remora/membership
///
/// let assert Ok(Nil) = membership.start_service(500)
/// ```
pub fn start_service(interval_ms: Int) -> Result(Nil, MembershipError) {
  default_options() |> with_interval(interval_ms) |> start_service_with
}

/// Starts the service; when it runs, it runs with these options from here on.
///
/// ```gleam
/// import remora/membership
///
/// let options = membership.default_options() |> membership.with_interval(0)
/// let assert Error(membership.InvalidOption("interval", _text)) =
///   membership.start_service_with(options)
/// ```
pub fn start_service_with(options: Options) -> Result(Nil, MembershipError) {
  do_start(options.settings)
}

/// Stops the service; others see this node as `Left`.
///
/// ```gleam
/// import remora/membership
///
/// let assert Ok(Nil) = membership.start_service(500)
/// let assert Ok(Nil) = membership.stop_service()
/// let assert Error(membership.NotStarted) = membership.alive()
/// ```
@external(erlang, "remora_membership_ffi", "stop")
pub fn stop_service() -> Result(Nil, MembershipError)

// ---- reads ------------------------------------------------------------------

/// Your nodes that are alive, this VM among them, without companions.
///
/// ```gleam
/// import gleam/list
/// import remora/membership
///
/// let assert Ok(Nil) = membership.start_service(500)
/// let assert Ok(alive) = membership.alive()
/// let assert True = list.contains(alive, "app@127.0.0.1")
/// ```
@external(erlang, "remora_membership_ffi", "alive")
pub fn alive() -> Result(List(String), MembershipError)

/// Your nodes that are suspected, without companions.
///
/// ```gleam
/// import remora/membership
///
/// let assert Ok(Nil) = membership.start_service(500)
/// let assert Ok([]) = membership.suspect()
/// ```
@external(erlang, "remora_membership_ffi", "suspect")
pub fn suspect() -> Result(List(String), MembershipError)

/// Your nodes, without companions, each with its status and incarnation: also
/// those that are dead or have left, until they are forgotten. The incarnation
/// is the one with which it was last told; `gossip.local_view` has those of now.
///
/// ```gleam
/// import gleam/list
/// import remora/membership
///
/// let assert Ok(Nil) = membership.start_service(500)
/// let assert Ok(members) = membership.members_with_status()
/// let assert Ok(own) =
///   list.find(members, fn(member) { member.node == "app@127.0.0.1" })
/// let assert membership.Alive = own.status
/// ```
@external(erlang, "remora_membership_ffi", "members_with_status")
pub fn members_with_status() -> Result(List(Standing), MembershipError)

/// All members, companions too, with all that is known of them. What a node says
/// of itself, its `metadata`, is with its companion.
///
/// ```gleam
/// import gleam/list
/// import remora/membership
///
/// let assert Ok(Nil) = membership.start_service(500)
/// let assert Ok(members) = membership.members()
/// let assert Ok(own) =
///   list.find(members, fn(member) { member.node == "app_remora@127.0.0.1" })
/// let assert membership.Remora = own.kind
/// ```
@external(erlang, "remora_membership_ffi", "members")
pub fn members() -> Result(List(Member), MembershipError)

/// The greatest name among your nodes that are alive or suspected. It is not a
/// leader: each side of a partition has its own, and two nodes may disagree for a
/// moment at any time. For work that only one node may do, use `remora/election`.
///
/// ```gleam
/// import remora/membership
///
/// let assert Ok(Nil) = membership.start_service(500)
/// let assert Ok(_node) = membership.greatest_node()
/// ```
@external(erlang, "remora_membership_ffi", "leader")
pub fn greatest_node() -> Result(String, MembershipError)

/// The same as `greatest_node`, under distribute's name. Nobody elects this node;
/// `election.current_leader` returns one that is elected.
///
/// ```gleam
/// import remora/membership
///
/// let assert Ok(Nil) = membership.start_service(500)
/// let assert Ok(_node) = membership.current_leader()
/// ```
pub fn current_leader() -> Result(String, MembershipError) {
  greatest_node()
}

/// Counts since the service was started: the companion is asked.
///
/// ```gleam
/// import remora/membership
///
/// let assert Ok(Nil) = membership.start_service(500)
/// let assert Ok(metrics) = membership.metrics()
/// let assert True = metrics.probes >= metrics.probes_failed
/// ```
@external(erlang, "remora_membership_ffi", "metrics")
pub fn metrics() -> Result(Metrics, MembershipError)

// ---- what is told to others -------------------------------------------------

/// What this node says of itself to all others, all of it anew. It may have 512
/// bytes, with 3 for each pair.
///
/// ```gleam
/// import gleam/string
/// import remora/membership
///
/// let assert Ok(Nil) = membership.start_service(500)
/// let assert Ok(Nil) = membership.set_metadata([#("zone", "a")])
/// let assert Error(membership.TooLarge(_bytes, 512)) =
///   membership.set_metadata([#("zone", string.repeat("a", times: 600))])
/// ```
@external(erlang, "remora_membership_ffi", "set_metadata")
pub fn set_metadata(
  metadata: List(#(String, String)),
) -> Result(Nil, MembershipError)

/// Tells the subscribers at all members, this one included, as `EventHeard`. It
/// reaches the members of this moment, and is not repeated. Name and payload may have
/// 512 bytes together.
///
/// ```gleam
/// import remora/membership
///
/// let assert Ok(Nil) = membership.start_service(500)
/// let assert Ok(Nil) = membership.event("deployed", <<"v12":utf8>>)
/// ```
@external(erlang, "remora_membership_ffi", "event")
pub fn event(name: String, payload: BitArray) -> Result(Nil, MembershipError)

/// Does each node that is there say so of itself, by a key of its metadata? For
/// releases that run beside older ones: who has a feature says so, and uses it
/// when all have it. A node that says nothing has it not.
///
/// ```gleam
/// import remora/membership
///
/// let assert Ok(Nil) = membership.start_service(500)
/// let assert Ok(Nil) = membership.set_metadata([#("checksums", "yes")])
/// case membership.all_have("checksums") {
///   Ok(True) -> "write them"
///   _ -> "an older release could not read them"
/// }
/// ```
@external(erlang, "remora_membership_ffi", "all_have")
pub fn all_have(feature: String) -> Result(Bool, MembershipError)

// ---- what happens -----------------------------------------------------------

/// Tells a subject of each change from here on, until its owner ends or it is
/// unsubscribed. It outlives companions: when one is back, what is different is
/// told, after a few seconds in which it hears of the others.
///
/// ```gleam
/// import gleam/erlang/process
/// import remora/membership
///
/// let events = process.new_subject()
/// let assert Ok(Nil) = membership.start_service(500)
/// let assert Ok(subscription) = membership.subscribe(events)
/// let assert Ok(Nil) = membership.event("deployed", <<"v12":utf8>>)
/// let assert Ok(_event) = process.receive(events, within: 5000)
/// membership.unsubscribe(subscription)
/// ```
pub fn subscribe(
  listener: Subject(MembershipEvent),
) -> Result(Subscription, MembershipError) {
  subscription.owner(listener)
  |> do_subscribe(subscription.forward(listener))
  |> result.map(Subscription)
}

/// Tells a subject what `all_have` says now, and each time that it becomes
/// another. It is `False` while membership does not run.
///
/// ```gleam
/// import gleam/erlang/process
/// import remora/membership
///
/// let all_have_it = process.new_subject()
/// let assert Ok(subscription) =
///   membership.subscribe_feature("compression", all_have_it)
/// let assert Ok(False) = process.receive(all_have_it, within: 5000)
/// membership.unsubscribe(subscription)
/// ```
pub fn subscribe_feature(
  feature: String,
  listener: Subject(Bool),
) -> Result(Subscription, MembershipError) {
  subscription.owner(listener)
  |> do_subscribe_feature(feature, subscription.forward(listener))
  |> result.map(Subscription)
}

/// Ends a subscription. When this returns, no more events are on their way.
///
/// ```gleam
/// import gleam/erlang/process
/// import remora/membership
///
/// let assert Ok(subscription) = membership.subscribe(process.new_subject())
/// membership.unsubscribe(subscription)
/// ```
pub fn unsubscribe(subscription: Subscription) -> Nil {
  subscription.stop(subscription.pid)
}

// ---- errors for people ------------------------------------------------------

/// The error as text, for a log or a user.
///
/// ```gleam
/// import remora/membership
///
/// let assert "the request was refused: badarg" =
///   membership.describe_membership_error(membership.Refused("badarg"))
/// ```
pub fn describe_membership_error(error: MembershipError) -> String {
  case error {
    NotStarted -> text.not_started("membership")
    Unavailable(why) -> unavailable.describe(why)
    Refused(reason) -> text.refused(reason)
    InvalidOption(option, words) ->
      "the option " <> option <> " of membership is invalid: " <> words
    UnknownNode(node) -> node <> " is unknown, or does not run membership"
    NoSocket(words) -> "the UDP port could not be opened: " <> words
    TooLarge(bytes, limit) ->
      int.to_string(bytes)
      <> " bytes exceed the limit of "
      <> int.to_string(limit)
      <> " for data that is sent to all members"
  }
}

// ---- what Erlang does -------------------------------------------------------

// The latest comes first.
fn with(options: Options, setting: Setting) -> Options {
  Options([setting, ..options.settings])
}

@external(erlang, "remora_membership_ffi", "start")
fn do_start(settings: List(Setting)) -> Result(Nil, MembershipError)

@external(erlang, "remora_membership_ffi", "subscribe")
fn do_subscribe(
  owner: Pid,
  forward: fn(MembershipEvent) -> Nil,
) -> Result(Pid, MembershipError)

@external(erlang, "remora_membership_ffi", "subscribe_feature")
fn do_subscribe_feature(
  owner: Pid,
  feature: String,
  forward: fn(Bool) -> Nil,
) -> Result(Pid, MembershipError)
