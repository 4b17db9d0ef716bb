//// A native companion for this VM: a program that joins its cluster as a node
//// of its own, finds and connects the other nodes, and gives the application
//// names, groups, messages, remote calls and monitors.
////
//// Make a builder, choose what differs from the defaults, and put it into your
//// supervision tree:
////
//// <!-- alone -->
//// ```gleam
//// import gleam/otp/static_supervisor as supervisor
//// import remora
////
//// pub fn main() {
////   let assert Ok(_) =
////     supervisor.new(supervisor.RestForOne)
////     |> supervisor.add(remora.new() |> remora.supervised)
////     |> supervisor.start
//// }
//// ```
////
//// `discover` says where the other nodes are listed: the epmd of this host, DNS,
//// Kubernetes and so on, or several of them. The companion asks at once and every
//// few seconds, connects itself and this VM to what it finds, and connects again
//// what is lost. It disconnects only nodes that it connected, and only when
//// complete answers list them no longer; an error, or an empty answer,
//// disconnects no node, and a VM that runs remora stays connected.
////
//// One companion belongs to one VM, as epmd does, so the other modules need no
//// handle. While it restarts, reads, joins, leaves and RPC go on, other writes
//// wait for it, and calls such as `status` return `unavailable.NotRunning`.
////
//// The VM has to be a node: start it with `-name app@host` or
//// `cluster.start_node`. The companion is called `app_remora@host` then. With
//// `allow_standalone`, a VM without a name runs as a cluster of one.

import gleam/erlang/process.{type Pid, type Subject}
import gleam/int
import gleam/list
import gleam/option.{type Option, None, Some}
import gleam/otp/actor
import gleam/otp/supervision.{type ChildSpecification}
import gleam/result
import gleam/string
import remora/binary.{type Binary}
import remora/cluster.{type ConnectError, type DisconnectError}
import remora/discovery.{type Source}
import remora/election
import remora/internal/source
import remora/internal/start_option.{type StartOption}
import remora/internal/subscription
import remora/internal/text
import remora/log
import remora/membership
import remora/scope.{type Scope}
import remora/strategy.{type DiscoveryError, type Strategy}
import remora/unavailable.{type Unavailable}

/// How to start remora, and how it finds the other nodes.
pub opaque type Builder {
  Builder(
    sources: Option(List(source.Source)),
    discovery: List(Setting),
    name: Option(String),
    listener: Option(Listener),
    discovery_listener: Option(Listener),
    options: List(StartOption(Visibility, Setting)),
    scopes: List(fn() -> Result(Nil, String)),
  )
}

// How to find the subject's owner, and how to send it an event.
type Listener =
  #(fn() -> Result(Pid, Nil), fn(Event) -> Nil)

// These are options of remora_discovery as they are written in Erlang.
type Setting {
  Side(Side)
  Allow(List(String))
  PollInterval(Int)
  PollJitter(Float)
  Grace(Int)
  KeepMissingNodes(Bool)
  DialLimit(Int)
  DialTimeout(Int)
  BackoffMin(Int)
  BackoffMax(Int)
  AskTimeout(Int)
  DnsServers(List(String))
}

/// Who is connected to the nodes that are found.
pub type Side {
  /// This VM.
  App
  /// Its companion.
  Companion
  /// Both of them.
  Both
}

/// Serves metrics for Prometheus, probes for Kubernetes and a page about the
/// cluster by HTTP, at `PORT` of this machine alone or at `ADDRESS:PORT`. Other
/// addresses than this machine's own need `with_metrics_token_file`. Without a
/// token, only the node's user and root see the page. By default there is no
/// server.
///
/// ```gleam
/// import remora
///
/// remora.new()
/// |> remora.with_metrics(at: "9100")
/// |> remora.supervised
/// ```
pub fn with_metrics(builder: Builder, at address: String) -> Builder {
  put(builder, start_option.Metrics(address))
}

/// A file with the token that each request for metrics has to have: one word of
/// at least 16 characters, that nobody else can read.
///
/// ```gleam
/// import remora
///
/// remora.new()
/// |> remora.with_metrics(at: "0.0.0.0:9100")
/// |> remora.with_metrics_token_file("/etc/app/metrics_token")
/// |> remora.supervised
/// ```
pub fn with_metrics_token_file(builder: Builder, path: String) -> Builder {
  put(builder, start_option.MetricsTokenFile(path))
}

/// Whether other nodes count the companion among `nodes()`.
pub type Visibility {
  /// They do, and connect to it as to each other.
  Visible
  /// They do not. Names, groups and RPC then use the VM's own `global`, `pg` and
  /// `erpc`; `doc/hidden.md` lists the differences.
  Hidden
}

/// Why remora did not start.
pub type StartError {
  /// This VM is no node. Start it with `-name`, or call `cluster.start_node`
  /// before. `allow_standalone` lets remora run without a node name.
  NotDistributed
  /// Remora is started already. One belongs to a VM.
  AlreadyStarted(pid: Pid)
  /// This option cannot have this value.
  InvalidOption(name: String, given: String)
  /// There is no program to start.
  BinaryFailed(error: binary.BinaryError)
  /// The program does not take what it was given: its own words.
  UsageRefused(text: String)
  /// Another node has the companion's name.
  NameTaken(text: String)
  /// There is no epmd, or it does not answer.
  NoEpmd(text: String)
  /// The address or port to listen on is taken, or none of this machine.
  AddressUnavailable(text: String)
  /// The program ended: its exit code and last words.
  CompanionEnded(status: Int, text: String)
  /// The companion was not there in time.
  StartTimeout(milliseconds: Int)
  /// The companion's node has another cookie than this VM.
  CookieMismatch(node: String)
  /// The companion's node cannot be reached from this VM.
  Unreachable(node: String)
  /// A scope's name is longer than 255 characters, or this VM has used its
  /// 1,024 free scope names; see `with_max_new_atoms`.
  ScopeNotAllowed(scope: String)
  /// This option of discovery is invalid: what it is and what it should be.
  InvalidDiscovery(option: String, text: String)
  /// This option of membership is not right: what it is and what it should be.
  InvalidMembership(option: String, text: String)
  /// This option of the election is not right: what it is and what it should be.
  InvalidElection(option: String, text: String)
  /// Something else: as it was said.
  StartFailed(text: String)
}

/// Something happened to the companion, its nodes, or discovery.
pub type Event {
  /// The companion runs: calls reach it from here on.
  CompanionUp
  /// It does not any more, and why. It is started again.
  CompanionDown(reason: String)
  /// A node is connected to the companion. Companions of other VMs are told,
  /// too; `monitor.monitor_app_nodes` leaves them out.
  NodeUp(node: String)
  /// A node is not any more. The reason is one word. With membership, a node
  /// that hangs is down with `"died"`, and up again if it resumes.
  NodeDown(node: String, reason: String)
  /// This process has taken a global name from one of this VM's. With `None`,
  /// a subject has lost the name in a conflict, or the name was lost while the
  /// companion was away. The log says which.
  NameLost(name: String, by: Option(Pid))
  /// The companion refused this member, because it does not run the scope or
  /// has reached a limit.
  MembershipLost(scope: String, group: String, pid: Pid)
  /// A `drain` has begun, or had when the listener subscribed. Take no new
  /// work. The drain does not wait for listeners.
  Draining
  /// The drain was cancelled.
  Undrained
  /// A round of discovery has ended: the nodes that were found and are connected,
  /// or what was not possible.
  Refreshed(result: Result(List(String), RefreshError))
  /// An attempt to connect to a node that was found failed; who tried it, and
  /// after how many milliseconds it is tried again.
  AttemptFailed(node: String, side: Side, error: ConnectError, again_in: Int)
  /// A node was disconnected because it is not found any more.
  Dropped(node: String, side: Side)
  /// A source could not be asked, or gave a part of its answer only. Nobody is
  /// disconnected for it.
  SourceFailed(source: String, error: DiscoveryError)
  /// Discovery waits for `resume`.
  Paused
  /// Discovery goes on.
  Resumed
  /// Remora was shut down. It is the last event.
  Stopped
}

/// Why discovery did not do what it was asked.
pub type RefreshError {
  /// Of these sources it is not known which nodes there should be. What others
  /// list is connected all the same.
  DiscoveryFailed(sources: List(#(String, DiscoveryError)))
  /// These could not be connected.
  ConnectFailed(nodes: List(#(String, ConnectError)))
  /// These could not be disconnected.
  DisconnectFailed(nodes: List(#(String, DisconnectError)))
  /// This option of discovery is invalid: what it is and what it should be.
  InvalidSource(option: String, text: String)
  /// Discovery is paused. `resume` lets it go on.
  DiscoveryPaused
  /// The companion's word for why it did not do it.
  RefreshRefused(reason: String)
  /// No companion runs, or it was not done in time.
  Unavailable(why: Unavailable)
}

/// What runs.
pub type Status {
  Status(
    /// The name given by `with_name`.
    name: Option(String),
    /// The companion's node.
    companion: String,
    /// The program's version.
    version: String,
    /// Its number at the operating system.
    os_pid: Int,
    /// What tells one run of it from the next.
    creation: Int,
    /// Visible nodes that are connected to it, without this VM.
    nodes: List(String),
  )
}

/// What `unsubscribe` ends.
pub opaque type Subscription {
  Subscription(pid: Pid)
}

/// What discovery does now.
pub type DiscoveryStatus {
  DiscoveryStatus(
    state: DiscoveryState,
    /// Milliseconds until the sources are asked again, if they will be.
    next_round: Option(Int),
    sources: List(SourceStatus),
    /// Those that are listed now, or were until a moment ago.
    nodes: List(NodeStatus),
  )
}

/// Whether discovery runs.
pub type DiscoveryState {
  /// Remora was started without a source.
  NotDiscovering
  /// It does.
  Discovering
  /// It waits for `resume`.
  Resting
  /// It was ended for good, from Erlang.
  Ended
}

/// What a source has said.
pub type SourceStatus {
  SourceStatus(
    source: String,
    /// How many nodes it lists.
    nodes: Int,
    /// Whether it has ever answered.
    answered: Bool,
    /// What is wrong with its last answer.
    trouble: Option(DiscoveryError),
  )
}

/// A node that is listed, and how the companion and this VM are connected to it.
pub type NodeStatus {
  NodeStatus(node: String, companion: Link, app: Link)
}

/// A connection that there should be.
pub type Link {
  /// There need not be one; see `with_side`.
  NotWanted
  /// It is there.
  Connected
  /// It is being made, after so many attempts that failed.
  Connecting(failures: Int)
  /// The last attempt failed; it is made again after so many milliseconds.
  Waiting(failures: Int, reason: String, next: Option(Int))
}

// ---- where nodes are found --------------------------------------------------

/// A remora that looks for no nodes: they are connected with `cluster.connect`,
/// or connect to this one. `discover` says where it should look.
///
/// ```gleam
/// import remora
///
/// let assert Ok(_nodes) = remora.run_once(remora.new())
/// ```
pub fn new() -> Builder {
  Builder(
    sources: None,
    discovery: [],
    name: None,
    listener: None,
    discovery_listener: None,
    options: [],
    scopes: [],
  )
}

/// Looks for nodes there, too; see `remora/discovery` for the sources. Nodes are
/// those that any of the sources lists.
///
/// ```gleam
/// import remora
/// import remora/discovery
///
/// let assert Ok(_nodes) =
///   remora.new()
///   |> remora.discover(discovery.local_epmd())
///   |> remora.discover(discovery.nodes(["other@127.0.0.1"]))
///   |> remora.run_once
/// ```
pub fn discover(builder: Builder, source: Source(kind)) -> Builder {
  let before = option.unwrap(builder.sources, [])
  let sources = list.append(before, [discovery.inner(source)])
  Builder(..builder, sources: Some(sources))
}

/// The same as `new() |> discover(discovery.local_epmd())`: the nodes that are
/// registered at the epmd of this host.
///
/// ```gleam
/// import gleam/list
/// import remora
///
/// let assert Ok(nodes) = remora.run_once(remora.local_epmd())
/// let assert True = list.contains(nodes, "other@127.0.0.1")
/// ```
pub fn local_epmd() -> Builder {
  new() |> discover(discovery.local_epmd())
}

/// The same as `new() |> discover(discovery.nodes(nodes))`: these nodes,
/// `name@host` each.
///
/// ```gleam
/// import remora
///
/// let assert Ok(["other@127.0.0.1"]) =
///   remora.run_once(remora.epmd(["other@127.0.0.1"]))
/// ```
pub fn epmd(nodes: List(String)) -> Builder {
  new() |> discover(discovery.nodes(nodes))
}

/// The same as `new() |> discover(discovery.dns(basename, hostname))`: the node
/// `basename@address` for each address of a host.
///
/// ```gleam
/// import remora
///
/// let assert Ok(basename) = remora.node_basename("app@10.0.0.1")
/// remora.dns(basename, "app.example.com")
/// |> remora.supervised
/// ```
pub fn dns(basename basename: String, hostname hostname: String) -> Builder {
  new() |> discover(discovery.dns(basename, hostname))
}

/// The same as `new() |> discover(discovery.custom(own))`: the nodes that your
/// own strategy finds.
///
/// ```gleam
/// import remora
/// import remora/strategy
///
/// let find = fn() { Ok(["other@127.0.0.1"]) }
/// let assert Ok(["other@127.0.0.1"]) =
///   remora.run_once(remora.custom(strategy.new(find)))
/// ```
pub fn custom(own: Strategy) -> Builder {
  new() |> discover(discovery.custom(own))
}

/// What the program's configuration file says of discovery, for this VM too: see
/// `with_config_file`, and `remora run --help`.
///
/// ```gleam
/// import remora
///
/// remora.as_configured("/etc/app/remora.toml")
/// |> remora.supervised
/// ```
pub fn as_configured(path: String) -> Builder {
  Builder(..new(), sources: Some([])) |> with_config_file(path)
}

// ---- options ----------------------------------------------------------------

/// A name for people, which `status` shows.
///
/// ```gleam
/// import remora
///
/// remora.new()
/// |> remora.with_name("shop")
/// |> remora.supervised
/// ```
pub fn with_name(builder: Builder, name: String) -> Builder {
  Builder(..builder, name: Some(name))
}

/// Milliseconds between two rounds of discovery, 100 or more. Defaults to 5000.
/// With 0 there is a round at the start, and when you ask for one.
///
/// ```gleam
/// import remora
///
/// remora.local_epmd()
/// |> remora.with_poll_interval(15_000)
/// |> remora.supervised
/// ```
pub fn with_poll_interval(builder: Builder, milliseconds: Int) -> Builder {
  set(builder, PollInterval(milliseconds))
}

/// Moves each round by a random part of the interval, so that not all nodes ask
/// at once. Defaults to 0.1; 0.9 at most.
///
/// ```gleam
/// import remora
///
/// remora.local_epmd()
/// |> remora.with_poll_jitter(0.5)
/// |> remora.supervised
/// ```
pub fn with_poll_jitter(builder: Builder, part: Float) -> Builder {
  set(builder, PollJitter(part))
}

/// Who is connected to the nodes that are found. Defaults to `Both`, and to
/// `App` where a strategy of your own connects.
///
/// ```gleam
/// import remora
///
/// remora.local_epmd()
/// |> remora.with_side(remora.Companion)
/// |> remora.supervised
/// ```
pub fn with_side(builder: Builder, side: Side) -> Builder {
  set(builder, Side(side))
}

/// Only nodes whose names match one of these patterns are connected, with `*`
/// for any text and `?` for one character. Where others decide what a source
/// lists, as with DNS, this limits the names that count.
///
/// ```gleam
/// import remora
///
/// remora.dns("app", "nodes.example.org")
/// |> remora.with_allowed_names(["app@10.0.0.*"])
/// |> remora.supervised
/// ```
pub fn with_allowed_names(builder: Builder, patterns: List(String)) -> Builder {
  set(builder, Allow(patterns))
}

/// How many complete answers without a node it takes until the node is
/// disconnected. Defaults to 2.
///
/// ```gleam
/// import remora
///
/// remora.local_epmd()
/// |> remora.with_grace(5)
/// |> remora.supervised
/// ```
pub fn with_grace(builder: Builder, answers: Int) -> Builder {
  set(builder, Grace(answers))
}

/// Leaves nodes connected that discovery does not find any more.
///
/// ```gleam
/// import remora
///
/// remora.local_epmd()
/// |> remora.keep_missing_nodes
/// |> remora.supervised
/// ```
pub fn keep_missing_nodes(builder: Builder) -> Builder {
  set(builder, KeepMissingNodes(True))
}

/// How many nodes it connects to at the same time. Defaults to 64.
///
/// ```gleam
/// import remora
///
/// remora.local_epmd()
/// |> remora.with_dial_limit(16)
/// |> remora.supervised
/// ```
pub fn with_dial_limit(builder: Builder, count: Int) -> Builder {
  set(builder, DialLimit(count))
}

/// How long one attempt to connect to a node may take, in milliseconds.
/// Defaults to 7000.
///
/// ```gleam
/// import remora
///
/// remora.local_epmd()
/// |> remora.with_dial_timeout(3000)
/// |> remora.supervised
/// ```
pub fn with_dial_timeout(builder: Builder, milliseconds: Int) -> Builder {
  set(builder, DialTimeout(milliseconds))
}

/// The pause before a node is tried again doubles with each failed attempt,
/// from the first of these to the second at most, in milliseconds. Defaults to
/// 100 and 30 000. Each pause is shortened by a random part.
///
/// ```gleam
/// import remora
///
/// remora.local_epmd()
/// |> remora.with_backoff(from: 50, to: 5000)
/// |> remora.supervised
/// ```
pub fn with_backoff(
  builder: Builder,
  from shortest: Int,
  to longest: Int,
) -> Builder {
  builder
  |> set(BackoffMin(shortest))
  |> set(BackoffMax(longest))
}

/// How long one question to a source may take, in milliseconds. Defaults to
/// 5000. A strategy of your own has as long.
///
/// ```gleam
/// import remora
///
/// remora.local_epmd()
/// |> remora.with_ask_timeout(1000)
/// |> remora.supervised
/// ```
pub fn with_ask_timeout(builder: Builder, milliseconds: Int) -> Builder {
  set(builder, AskTimeout(milliseconds))
}

/// The addresses of the name servers to ask, with or without a port. Defaults
/// to the system's.
///
/// ```gleam
/// import remora
///
/// remora.dns("app", "app.example.com")
/// |> remora.with_dns_servers(["10.0.0.53", "10.0.1.53:5353"])
/// |> remora.supervised
/// ```
pub fn with_dns_servers(builder: Builder, servers: List(String)) -> Builder {
  set(builder, DnsServers(servers))
}

// The first one of a kind counts.
fn set(builder: Builder, setting: Setting) -> Builder {
  Builder(..builder, discovery: [setting, ..builder.discovery])
}

fn put(builder: Builder, new: StartOption(Visibility, Setting)) -> Builder {
  Builder(..builder, options: [new, ..builder.options])
}

/// Tells a subject of each event from the start on.
///
/// A named subject may belong to an actor that is started after remora, or
/// again: what happens while no process has the name is not told.
///
/// ```gleam
/// import gleam/erlang/process
/// import remora
///
/// let name = process.new_name("cluster_events")
/// remora.new()
/// |> remora.with_listener(process.named_subject(name))
/// |> remora.supervised
/// ```
pub fn with_listener(builder: Builder, listener: Subject(Event)) -> Builder {
  let owner = fn() { process.subject_owner(listener) }
  let forward = subscription.forward(listener)
  Builder(..builder, listener: Some(#(owner, forward)))
}

/// As `with_listener`, for `Refreshed`, `Paused`, `Resumed` and `Stopped` only,
/// like barnacle's listener. A builder may have one listener of each kind.
///
/// ```gleam
/// import gleam/erlang/process
/// import remora
///
/// remora.local_epmd()
/// |> remora.with_discovery_listener(process.new_subject())
/// |> remora.supervised
/// ```
pub fn with_discovery_listener(
  builder: Builder,
  listener: Subject(Event),
) -> Builder {
  let owner = fn() { process.subject_owner(listener) }
  let forward = subscription.forward(listener)
  let filter = fn(event) {
    case event {
      Refreshed(_) | Paused | Resumed | Stopped -> forward(event)
      _ -> Nil
    }
  }
  Builder(..builder, discovery_listener: Some(#(owner, filter)))
}

/// Where the program is, or that somebody else runs the companion.
///
/// ```gleam
/// import remora
/// import remora/binary
///
/// remora.new()
/// |> remora.with_binary(binary.managed_elsewhere("app_remora@10.0.0.1"))
/// |> remora.supervised
/// ```
pub fn with_binary(builder: Builder, binary: Binary) -> Builder {
  put(builder, start_option.Binary(binary))
}

/// The companion's name. Without `@host` it has this VM's host. By default it
/// is this VM's name with `_remora` behind its first part.
///
/// ```gleam
/// import remora
///
/// remora.new()
/// |> remora.with_node_name("shop_companion")
/// |> remora.supervised
/// ```
pub fn with_node_name(builder: Builder, name: String) -> Builder {
  put(builder, start_option.Companion(name))
}

/// A file that the program reads the cookie from. By default the program is
/// given this VM's cookie, on its standard input.
///
/// ```gleam
/// import remora
///
/// remora.new()
/// |> remora.with_cookie_file("/etc/app/cookie")
/// |> remora.supervised
/// ```
pub fn with_cookie_file(builder: Builder, path: String) -> Builder {
  put(builder, start_option.CookieFile(path))
}

/// A configuration file for the program: TOML, all settings of `remora run`.
///
/// ```gleam
/// import remora
///
/// remora.new()
/// |> remora.with_config_file("/etc/app/remora.toml")
/// |> remora.supervised
/// ```
pub fn with_config_file(builder: Builder, path: String) -> Builder {
  put(builder, start_option.Config(path))
}

/// Whether other nodes count the companion among `nodes()`. Defaults to
/// `Visible`.
///
/// ```gleam
/// import remora
///
/// remora.new()
/// |> remora.with_visibility(remora.Hidden)
/// |> remora.supervised
/// ```
pub fn with_visibility(builder: Builder, visibility: Visibility) -> Builder {
  put(builder, start_option.Visibility(visibility))
}

/// Connects only nodes that say the same `cluster_id`, so that two clusters may
/// share a name server, a namespace or a machine. Each node has to say it.
///
/// ```gleam
/// import remora
///
/// let _builder = remora.new() |> remora.with_cluster_id("shop")
/// ```
pub fn with_cluster_id(builder: Builder, cluster_id: String) -> Builder {
  put(builder, start_option.ClusterId(cluster_id))
}

/// What other nodes have to say alike to be connected, each key with its value.
/// Who is refused is told why, on both sides.
///
/// ```gleam
/// import remora
///
/// let _builder = remora.new() |> remora.with_requirements([#("release", "1.4")])
/// ```
pub fn with_requirements(
  builder: Builder,
  require: List(#(String, String)),
) -> Builder {
  put(builder, start_option.Require(require))
}

/// Starts a scope of `remora/scope` together with remora, so that the next
/// child of your supervisor can use it. Call it once for each scope. If the
/// scope cannot start, remora's start fails with `StartFailed`.
///
/// <!-- alone -->
/// ```gleam
/// import gleam/erlang/process
/// import remora
/// import remora/codec
/// import remora/scope
///
/// let users = scope.new("users", codec.string, codec.int)
/// let assert Ok(_) = remora.new() |> remora.with_scope(users) |> remora.start
/// let assert Ok(Nil) = scope.register(users, "ann", process.self(), 1)
/// ```
pub fn with_scope(builder: Builder, declared: Scope(key, metadata)) -> Builder {
  let start = fn() {
    use error <- result.map_error(scope.start(declared))
    let why = scope.describe_scope_error(error)
    "the scope " <> scope.to_string(declared) <> " could not start: " <> why
  }
  Builder(..builder, scopes: list.append(builder.scopes, [start]))
}

/// Scopes of OTP's `pg` for `remora/groups`, in addition to the default one. For
/// a scope of `remora/scope`, use `with_scope`.
///
/// ```gleam
/// import remora
///
/// remora.new()
/// |> remora.with_scopes(["billing"])
/// |> remora.supervised
/// ```
pub fn with_scopes(builder: Builder, scopes: List(String)) -> Builder {
  put(builder, start_option.PgScopes(scopes))
}

/// The lowest level of the companion's log lines. Defaults to `log.Info`. They
/// go to Erlang's `logger`.
///
/// ```gleam
/// import remora
/// import remora/log
///
/// remora.new()
/// |> remora.with_log_level(log.Debug)
/// |> remora.supervised
/// ```
pub fn with_log_level(builder: Builder, level: log.Level) -> Builder {
  put(builder, start_option.LogLevel(level))
}

/// Allows this many atoms to be made from text; see
/// `settings.set_allow_atom_creation`. Defaults to 0. Discovered nodes, modules
/// of the code path and the first 1,024 scope names need none of them.
///
/// ```gleam
/// import remora
///
/// remora.new()
/// |> remora.with_max_new_atoms(1000)
/// |> remora.supervised
/// ```
pub fn with_max_new_atoms(builder: Builder, count: Int) -> Builder {
  put(builder, start_option.MaxNewAtoms(count))
}

/// How long the companion may take to start, in milliseconds. Defaults to 10
/// 000.
///
/// ```gleam
/// import remora
///
/// remora.new()
/// |> remora.with_start_timeout(3000)
/// |> remora.supervised
/// ```
pub fn with_start_timeout(builder: Builder, milliseconds: Int) -> Builder {
  put(builder, start_option.StartTimeout(milliseconds))
}

/// Takes part in membership from the first moment; see `remora/membership`.
///
/// ```gleam
/// import remora
/// import remora/membership
///
/// remora.new()
/// |> remora.with_membership(
///   membership.default_options() |> membership.with_interval(200),
/// )
/// |> remora.supervised
/// ```
pub fn with_membership(
  builder: Builder,
  options: membership.Options,
) -> Builder {
  put(builder, start_option.Membership(options))
}

/// The number of nodes that you run. Entities, singletons and fenced names need
/// only this and a discovery source. It adds `election.with_cluster_size` to the
/// options of an earlier `with_election`, or replaces them if they name voters or
/// a Kubernetes Lease. A later `with_election` keeps it, unless its options have
/// their own size, voters or lease.
///
/// ```gleam
/// import remora
///
/// remora.new() |> remora.with_cluster_size(3) |> remora.supervised
/// ```
pub fn with_cluster_size(builder: Builder, nodes: Int) -> Builder {
  election_options(builder)
  |> result.unwrap(election.default_options())
  |> election.override_with_cluster_size(nodes)
  |> with_election(builder, _)
}

fn election_options(builder: Builder) -> Result(election.Options, Nil) {
  use latest, option <- list.fold(builder.options, Error(Nil))
  case latest, option {
    Error(Nil), start_option.Election(options) -> Ok(options)
    _, _ -> latest
  }
}

/// Without peers it is a cluster of one, whether or not this VM has a node name.
@internal
pub fn for_test(builder: Builder, has_peers has_peers: Bool) -> Builder {
  let builder = case has_peers {
    True -> builder
    False -> Builder(..builder, sources: None)
  }
  case election_options(builder), has_peers {
    Ok(_), True -> builder
    Ok(options), False -> with_election(builder, election.alone(options))
    Error(Nil), True -> with_cluster_size(builder, 1)
    Error(Nil), False ->
      with_election(builder, election.alone(election.default_options()))
  }
  |> allow_standalone
}

/// Takes part in elections from the first moment; see `remora/election`. It
/// replaces earlier election options, but keeps their cluster size unless the
/// options have their own size, voters or lease.
///
/// ```gleam
/// import remora
/// import remora/election
///
/// remora.new()
/// |> remora.with_election(
///   election.default_options()
///   |> election.with_voters(["a_remora@h1", "b_remora@h2", "c_remora@h3"])
///   |> election.with_state_dir("/var/lib/app"),
/// )
/// |> remora.supervised
/// ```
pub fn with_election(builder: Builder, options: election.Options) -> Builder {
  let merged = case election_options(builder) {
    Ok(earlier) -> election.keep_cluster_size(options, of: earlier)
    Error(Nil) -> options
  }
  put(builder, start_option.Election(merged))
}

/// How long functions without a `within` wait for the companion, in
/// milliseconds. Defaults to 5000.
///
/// ```gleam
/// import remora
///
/// remora.new()
/// |> remora.with_call_timeout(1000)
/// |> remora.supervised
/// ```
pub fn with_call_timeout(builder: Builder, milliseconds: Int) -> Builder {
  put(builder, start_option.CallTimeout(milliseconds))
}

/// On SIGTERM the companion drains before this VM stops, for so many
/// milliseconds at most; see `drain`. So other nodes do not take the VM for
/// dead. Defaults to 0: it does not.
///
/// ```gleam
/// import remora
///
/// remora.new()
/// |> remora.with_drain_timeout(20_000)
/// |> remora.supervised
/// ```
pub fn with_drain_timeout(builder: Builder, milliseconds: Int) -> Builder {
  put(builder, start_option.DrainTimeout(milliseconds))
}

/// Makes SIGTERM stop the children that follow remora in its supervisor, in
/// reverse order. A web server then stops before the entities that it calls,
/// and those stop before their database pool. Without this option, entities and
/// singletons stop while all other children still run.
///
/// It also stops the VM with status 1 when the top supervisor gives up and
/// `main` ends with it, so that a service manager restarts the VM.
///
/// Use it under `gleam run` and in a shipment, where no OTP application stops
/// your supervisor. It has no effect inside an application, or with `start`.
/// `main` keeps running until the VM exits, and must not crash meanwhile.
pub fn with_ordered_shutdown(builder: Builder) -> Builder {
  put(builder, start_option.OrderedShutdown(True))
}

/// Lets remora start on a VM without a node name, as under `gleam test`. It
/// then runs as a cluster of one and starts no program. Names, groups, scopes,
/// entities, singletons and events work. On a named VM this has no effect. Omit
/// it in production, where a VM that lacks its name by mistake would run its own
/// copy of every entity and singleton.
///
/// <!-- compile only: it needs a VM without a node name -->
/// ```gleam
/// import remora
///
/// remora.new()
/// |> remora.allow_standalone
/// |> remora.start_link
/// ```
pub fn allow_standalone(builder: Builder) -> Builder {
  put(builder, start_option.AllowStandalone(True))
}

// ---- start and stop ---------------------------------------------------------

/// Starts remora, linked to the calling process. It returns when the companion
/// answers. Better have a supervisor do it, with `supervised`.
///
/// <!-- alone -->
/// ```gleam
/// import remora
///
/// let assert Ok(_started) = remora.start(remora.new())
/// let assert Ok(Nil) = remora.shutdown(within: 10_000)
/// ```
pub fn start(builder: Builder) -> actor.StartResult(Nil) {
  case start_link(builder) {
    Ok(pid) -> Ok(actor.Started(pid, Nil))
    Error(error) -> Error(actor.InitFailed(describe_start_error(error)))
  }
}

/// As `start`, with an error that says which cause it was.
///
/// <!-- alone -->
/// ```gleam
/// import remora
///
/// let assert Error(remora.InvalidDiscovery("grace", _text)) =
///   remora.start_link(remora.local_epmd() |> remora.with_grace(0))
/// let assert Ok(_pid) = remora.start_link(remora.new())
/// let assert Error(remora.AlreadyStarted(_pid)) =
///   remora.start_link(remora.new())
/// ```
pub fn start_link(builder: Builder) -> Result(Pid, StartError) {
  let listeners = [builder.listener, builder.discovery_listener]
  use pid <- result.try(do_start(options(builder), builder.name, listeners))
  case list.try_map(builder.scopes, fn(start_scope) { start_scope() }) {
    Ok(_) -> Ok(pid)
    Error(why) -> {
      let _ = shutdown(within: 30_000)
      Error(StartFailed(why))
    }
  }
}

/// Remora as a child of your supervisor. Put it first, under `RestForOne`.
///
/// <!-- alone -->
/// ```gleam
/// import gleam/otp/static_supervisor as supervisor
/// import remora
///
/// let child = remora.new() |> remora.supervised
/// let assert Ok(_) =
///   supervisor.new(supervisor.RestForOne)
///   |> supervisor.add(child)
///   |> supervisor.start
/// ```
pub fn supervised(builder: Builder) -> ChildSpecification(Nil) {
  supervision.supervisor(fn() { start(builder) })
}

/// The same as `supervised`, under barnacle's name.
///
/// <!-- alone -->
/// ```gleam
/// import gleam/otp/static_supervisor as supervisor
/// import remora
///
/// let assert Ok(_) =
///   supervisor.new(supervisor.RestForOne)
///   |> supervisor.add(remora.child_spec(remora.new()))
///   |> supervisor.start
/// ```
pub fn child_spec(builder: Builder) -> ChildSpecification(Nil) {
  supervised(builder)
}

/// Stops a remora that was started by `start`. All names, memberships and
/// subscriptions of this VM end, the companion leaves the cluster gracefully,
/// and then this returns. One that a supervisor started is ended by ending the
/// supervisor; else that would start it again.
///
/// ```gleam
/// import remora
///
/// pub fn leave() -> Result(Nil, remora.RefreshError) {
///   remora.shutdown(within: 10_000)
/// }
/// ```
@external(erlang, "remora_ffi", "shutdown")
pub fn shutdown(within milliseconds: Int) -> Result(Nil, RefreshError)

/// Why a node is not drained.
pub type DrainError {
  /// What is still there when the time is over, in sentences. It goes on
  /// draining.
  StillThere(what: List(String))
  DrainUnavailable(why: Unavailable)
}

/// Prepares this node to stop: its leadership, entities and singletons move, and
/// calls through the companion end. Others see `draining` in its
/// metadata. Names, groups and connections stay until it is stopped.
///
/// ```gleam
/// import remora
///
/// let assert Ok(Nil) = remora.drain(within: 20_000)
/// let assert Ok(Nil) = remora.undrain()
/// ```
@external(erlang, "remora_ffi", "drain")
pub fn drain(within milliseconds: Int) -> Result(Nil, DrainError)

/// This node stays after all.
@external(erlang, "remora_ffi", "undrain")
pub fn undrain() -> Result(Nil, Unavailable)

/// The error as text, for a log or a user.
///
/// ```gleam
/// import remora
///
/// let assert "not yet drained: it leads the cluster" =
///   remora.describe_drain_error(remora.StillThere(["it leads the cluster"]))
/// ```
pub fn describe_drain_error(error: DrainError) -> String {
  case error {
    StillThere(what) -> "not yet drained: " <> string.join(what, "; ")
    DrainUnavailable(why) -> unavailable.describe(why)
  }
}

// ---- discovery --------------------------------------------------------------

/// One round of discovery with this builder, whatever remora was started with:
/// the nodes that were found and are connected afterwards. Nobody is
/// disconnected. Without a source these are the nodes that are connected
/// now.
///
/// ```gleam
/// import remora
///
/// let assert Ok(["other@127.0.0.1"]) =
///   remora.run_once(remora.epmd(["other@127.0.0.1"]))
/// let assert Error(remora.ConnectFailed([#("absent@127.0.0.1", _error)])) =
///   remora.run_once(remora.epmd(["absent@127.0.0.1"]))
/// ```
pub fn run_once(builder: Builder) -> Result(List(String), RefreshError) {
  case builder.sources {
    None -> connected()
    Some(sources) -> do_run_once(sources, builder.discovery)
  }
}

/// A round of discovery now: the nodes that were found and are connected
/// afterwards. It connects at once to each node that it finds, however long that
/// was away, and ends a `pause`. Without a source it returns the nodes that are
/// connected.
///
/// ```gleam
/// import remora
///
/// let assert Ok(_nodes) = remora.refresh(within: 5000)
/// ```
pub fn refresh(within milliseconds: Int) -> Result(List(String), RefreshError) {
  case resumed(do_refresh(milliseconds), milliseconds) {
    Ok(Some(nodes)) -> Ok(nodes)
    Ok(None) -> connected()
    Error(error) -> Error(error)
  }
}

fn resumed(
  answer: Result(Option(List(String)), RefreshError),
  milliseconds: Int,
) -> Result(Option(List(String)), RefreshError) {
  case answer {
    Error(DiscoveryPaused) -> {
      use _ <- result.try(resume(milliseconds))
      do_refresh(milliseconds)
    }
    _ -> answer
  }
}

/// Suspends polling and the dialling of listed nodes until `resume` or `refresh`.
/// Connections stay, and missing links between members are still repaired.
///
/// ```gleam
/// import remora
///
/// let assert Ok(Nil) = remora.pause(within: 1000)
/// let assert Ok(Nil) = remora.resume(within: 1000)
/// ```
@external(erlang, "remora_discovery_ffi", "pause")
pub fn pause(within milliseconds: Int) -> Result(Nil, RefreshError)

/// Lets discovery go on.
///
/// ```gleam
/// import remora
///
/// let assert Ok(Nil) = remora.resume(within: 1000)
/// ```
@external(erlang, "remora_discovery_ffi", "resume")
pub fn resume(within milliseconds: Int) -> Result(Nil, RefreshError)

/// The first part of a node's name, before `@`.
///
/// ```gleam
/// import remora
///
/// let assert Ok("app") = remora.node_basename("app@10.0.0.1")
/// let assert Error(Nil) = remora.node_basename("app")
/// ```
pub fn node_basename(node: String) -> Result(String, Nil) {
  case string.split(node, on: "@") {
    ["", _] -> Error(Nil)
    [_, ""] -> Error(Nil)
    [basename, _host] -> Ok(basename)
    _ -> Error(Nil)
  }
}

/// The same as `node_basename`, under barnacle's name.
///
/// ```gleam
/// import remora
///
/// let assert Ok("app") = remora.get_node_basename("app@10.0.0.1")
/// ```
pub fn get_node_basename(node: String) -> Result(String, Nil) {
  node_basename(node)
}

// ---- what happens -----------------------------------------------------------

/// What runs: the companion is asked.
///
/// ```gleam
/// import remora
///
/// let assert Ok(status) = remora.status()
/// let assert "app_remora@127.0.0.1" = status.companion
/// ```
@external(erlang, "remora_ffi", "status")
pub fn status() -> Result(Status, Unavailable)

/// What discovery does now, source by source and node by node: the companion is
/// asked.
///
/// ```gleam
/// import remora
///
/// let assert Ok(status) = remora.discovery_status()
/// let assert remora.NotDiscovering = status.state
/// ```
@external(erlang, "remora_discovery_ffi", "status")
pub fn discovery_status() -> Result(DiscoveryStatus, Unavailable)

/// Tells a subject of each event from here on, until its owner ends, remora is
/// shut down, or it is unsubscribed. The first events say how it is now:
/// `CompanionUp` if it runs, and `NodeUp` for each node.
///
/// ```gleam
/// import gleam/erlang/process
/// import remora
///
/// let events = process.new_subject()
/// let assert Ok(subscription) = remora.subscribe(events)
/// let assert Ok(remora.CompanionUp) = process.receive(events, within: 5000)
/// remora.unsubscribe(subscription)
/// ```
pub fn subscribe(
  listener: Subject(Event),
) -> Result(Subscription, Unavailable) {
  subscription.owner(listener)
  |> subscribe_events(subscription.forward(listener))
  |> result.map(Subscription)
}

/// Ends a subscription. When this returns, no more events are on their way.
///
/// ```gleam
/// import gleam/erlang/process
/// import remora
///
/// let assert Ok(subscription) = remora.subscribe(process.new_subject())
/// remora.unsubscribe(subscription)
/// ```
pub fn unsubscribe(subscription: Subscription) -> Nil {
  subscription.stop(subscription.pid)
}

// ---- errors for people ------------------------------------------------------

/// The error as text, for a log or a user.
///
/// ```gleam
/// import remora
///
/// let assert "the companion did not start within 3000 ms" =
///   remora.describe_start_error(remora.StartTimeout(3000))
/// ```
pub fn describe_start_error(error: StartError) -> String {
  case error {
    NotDistributed ->
      "this VM is not a node; start it with -name, or call cluster.start_node"
      <> ", or use remora.allow_standalone"
    AlreadyStarted(pid) ->
      "remora is already started as " <> string.inspect(pid)
    InvalidOption(name, given) -> name <> " cannot be " <> given
    BinaryFailed(error) -> binary.describe_binary_error(error)
    UsageRefused(words) ->
      "the companion rejected its options: " <> words
    NameTaken(words) -> "the companion's name is taken: " <> words
    NoEpmd(words) -> "the companion needs an epmd: " <> words
    AddressUnavailable(words) -> "the companion cannot listen: " <> words
    CompanionEnded(status, words) ->
      "the companion exited with code "
      <> int.to_string(status)
      <> ": "
      <> words
    StartTimeout(milliseconds) ->
      "the companion did not start within "
      <> int.to_string(milliseconds)
      <> " ms"
    CookieMismatch(node) -> node <> " has a different cookie from this VM"
    Unreachable(node) -> node <> " cannot be reached from this VM"
    ScopeNotAllowed(scope) -> text.no_such_atom(scope)
    InvalidDiscovery(name, words) -> wrong_option(name, words)
    InvalidMembership(name, words) ->
      membership.InvalidOption(name, words)
      |> membership.describe_membership_error
    InvalidElection(name, words) ->
      election.describe_election_error(election.InvalidOption(name, words))
    StartFailed(words) -> "remora did not start: " <> words
  }
}

/// The error as text, for a log or a user.
///
/// ```gleam
/// import remora
///
/// let assert "discovery is paused; call remora.resume" =
///   remora.describe_refresh_error(remora.DiscoveryPaused)
/// ```
pub fn describe_refresh_error(error: RefreshError) -> String {
  case error {
    DiscoveryFailed(sources) -> each_source(sources)
    ConnectFailed(nodes) ->
      "not connected: " <> each(nodes, cluster.describe_connect_error)
    DisconnectFailed(nodes) ->
      "not disconnected: " <> each(nodes, cluster.describe_disconnect_error)
    InvalidSource(name, words) -> wrong_option(name, words)
    DiscoveryPaused -> "discovery is paused; call remora.resume"
    RefreshRefused(reason) -> "the companion refused the request: " <> reason
    Unavailable(why) -> unavailable.describe(why)
  }
}

fn each(
  nodes: List(#(String, error)),
  describe: fn(error) -> String,
) -> String {
  case nodes {
    [] -> ""
    [#(_, error)] -> describe(error)
    [#(_, error), ..rest] -> describe(error) <> "; " <> each(rest, describe)
  }
}

fn each_source(sources: List(#(String, DiscoveryError))) -> String {
  list.map(sources, fn(failed) {
    failed.0 <> ": " <> strategy.describe_discovery_error(failed.1)
  })
  |> string.join("; ")
}

fn wrong_option(name: String, words: String) -> String {
  "the option " <> name <> " of discovery is invalid: " <> words
}

// ---- what Erlang does -------------------------------------------------------

fn options(builder: Builder) -> List(StartOption(Visibility, Setting)) {
  case builder.sources {
    None -> builder.options
    Some(sources) -> [
      start_option.Discovery(sources, builder.discovery),
      ..builder.options
    ]
  }
}

fn connected() -> Result(List(String), RefreshError) {
  cluster.nodes()
  |> result.map_error(Unavailable)
}

@external(erlang, "remora_ffi", "start_link")
fn do_start(
  options: List(StartOption(Visibility, Setting)),
  name: Option(String),
  listeners: List(Option(Listener)),
) -> Result(Pid, StartError)

@external(erlang, "remora_discovery_ffi", "run_once")
fn do_run_once(
  sources: List(source.Source),
  settings: List(Setting),
) -> Result(List(String), RefreshError)

// None: there is nothing to refresh.
@external(erlang, "remora_discovery_ffi", "refresh")
fn do_refresh(milliseconds: Int) -> Result(Option(List(String)), RefreshError)

@external(erlang, "remora_ffi", "subscribe_events")
fn subscribe_events(
  owner: Pid,
  forward: fn(Event) -> Nil,
) -> Result(Pid, Unavailable)
