//// One leader for the cluster, elected as Raft does: at most one in a term, none
//// by a minority, and a token that only grows with each new one. Beside it named
//// elections, as many as you like: which process of the cluster does this?
////
//// ```gleam
//// import remora/election
////
//// let options =
////   election.default_options()
////   |> election.with_voters(["app_remora@127.0.0.1"])
////   |> election.with_state_dir("state")
//// let assert Ok(Nil) = election.start_service_with(options)
//// let assert Ok(election.Leader("app_remora@127.0.0.1", _token)) =
////   election.elect()
//// let assert True = election.am_i_leader()
//// ```
////
//// Most applications need only `remora.with_cluster_size`, which starts the
//// election with remora and lets the leader choose the voters. The example names
//// them instead; give all nodes the same list. Voters and leaders are companions,
//// and go by their node names.
////
//// `am_i_leader`, `fencing_token` and `holds` ask the companion, and succeed only
//// while the leader lease or external lease is valid, or for `holds` the name
//// lease. A process can still be paused between the check and
//// its write. So pass the token with each write, and let your store refuse a
//// token that is lower than one it has seen.
////
//// A VM that hangs loses what it leads and holds. When its companion ends, all
//// of it is over at once, and listeners are told. A companion that is started
//// again is told what was started, and which processes campaign.

import gleam/erlang/process.{type Pid, type Subject}
import gleam/list
import gleam/option.{type Option}
import gleam/result
import remora/internal/subscription
import remora/internal/text
import remora/unavailable.{type Unavailable}

/// Who leads.
pub type ElectionResult {
  /// `node` is the leading companion, and never its VM; `am_i_leader` says
  /// whether it is this VM's. The token grows with each leader.
  Leader(node: String, token: Int)
  /// Nobody does now.
  NoLeader
}

/// How the service runs. Times in milliseconds.
pub opaque type Options {
  Options(settings: List(Setting))
}

// These are options of remora_election as they are written in Erlang.
type Setting {
  ClusterSize(Int)
  PostgresLease(
    #(String, fn(String, List(String)) -> Result(List(String), String)),
  )
  // No report shows what a function holds.
  PostgresLeaseUrl(#(String, fn() -> String))
  KubernetesLease(String)
  KubernetesLeaseDuration(Int)
  KubernetesServer(String)
  KubernetesTokenFile(String)
  KubernetesCaFile(String)
  Voters(List(String))
  BootstrapExpect(Int)
  StateDir(String)
  Observer(Bool)
  Priority(Int)
  Heartbeat(Int)
  TimeoutMin(Int)
  TimeoutMax(Int)
  Lease(Int)
  NameLease(Int)
  HasNoPredecessor(Bool)
}

/// What this node is in the election.
pub type Role {
  /// There are no voters yet.
  Unconfigured
  /// It hears who leads, and never votes.
  Observing
  /// It is a voter that does not vote now; `Status` says why.
  Abstaining
  Follower
  /// It stands for election.
  Candidate
  Leading
}

/// What the companion says of the election.
pub type Status {
  Status(
    role: Role,
    term: Int,
    leader: ElectionResult,
    /// How many milliseconds the own leadership surely goes on; 0 when it does
    /// not lead.
    lease_left: Int,
    voters: List(String),
    /// Of the voters: each change makes it one more.
    version: Int,
    /// Why it does not vote.
    abstains: Option(String),
  )
}

/// Something changed.
pub type ElectionEvent {
  LeaderElected(node: String, term: Int, token: Int)
  LeaderLost(term: Int)
  /// This node does not vote from here on, and why.
  Abstained(why: String)
  /// It votes again.
  VotesAgain
  ServiceStarted
  ServiceStopped
}

/// Something changed in a named election.
pub type NameEvent {
  /// It is held through this companion, as the leader says.
  NameLed(name: String, node: String, token: Int)
  /// Nobody holds it, as the leader says.
  NameFree(name: String)
  /// A process of this VM holds it.
  NameHeld(name: String, pid: Pid, token: Int)
  /// It does not any more.
  NameLost(name: String, pid: Pid)
  /// The node of this process drains (`remora.drain`): it is to resign soon.
  NameAskedBack(name: String, pid: Pid)
}

/// Why a function of this module failed.
pub type ElectionError {
  /// There are no voters yet. Set `with_cluster_size`, or wait until enough
  /// nodes are connected.
  NotConfigured
  /// The service is not started.
  NotStarted
  /// No companion runs, or it did not answer in time.
  Unavailable(why: Unavailable)
  /// The companion's word for why it did not do it.
  Refused(reason: String)
  /// The service cannot start with this value of an option.
  InvalidOption(option: String, text: String)
  /// There is no leader to make the change, or `resign` was called on another node.
  NotLeader
  /// The node is not connected, or runs no election.
  UnknownNode(node: String)
  AlreadyVoter(node: String)
  NotVoter(node: String)
  /// There may be 31.
  TooManyVoters
  /// Another change of the leader or the voters is in progress. Try again.
  Busy
  /// There is no token: this node does not lead, the process does not hold the
  /// name, or the lease has expired.
  NotHeld
  /// The token belongs to a former leader.
  StaleToken
  /// No leader has had this token.
  UnknownToken
  /// There is no leader to check the token. Try again.
  NobodyToAsk
  /// There may be 10 000 campaigns of a node, and 1024 of a name.
  TooManyCampaigns
  /// The name of an election has 1 to 255 bytes.
  InvalidName(name: String)
  /// The process does not campaign for the name.
  NotCampaigning
}

/// What `unsubscribe` ends.
pub opaque type Subscription {
  Subscription(pid: Pid)
}

// ---- starting ---------------------------------------------------------------

/// Usual options. They name no voters, so add `with_cluster_size`,
/// `with_postgres_lease_url`, `with_kubernetes_lease`, or `with_voters` and
/// `with_state_dir`.
///
/// ```gleam
/// import remora/election
///
/// let assert Ok(Nil) =
///   election.start_service_with(election.default_options())
/// ```
pub fn default_options() -> Options {
  Options([])
}

/// The number of nodes that you run. The first election needs more than half of
/// them, or all of them if discovery cannot list every running node. After that
/// the leader chooses the voters, which need neither stable names nor a folder.
///
/// ```gleam
/// import remora/election
///
/// let _options = election.default_options() |> election.with_cluster_size(3)
/// ```
pub fn with_cluster_size(options: Options, nodes: Int) -> Options {
  with(options, ClusterSize(nodes))
}

/// Instead of voters, the holder of a lease in PostgreSQL leads, so one or two
/// nodes are enough. Each application needs its own name. The companion connects
/// to the URL as psql would. Run `remora migrate --lease NAME` first.
///
/// ```gleam
/// import remora/election
///
/// let _options =
///   election.default_options()
///   |> election.with_postgres_lease_url("app", "postgres://app@localhost/app")
/// ```
pub fn with_postgres_lease_url(
  options: Options,
  name: String,
  url: String,
) -> Options {
  with(options, PostgresLeaseUrl(#(name, fn() { url })))
}

/// As `with_postgres_lease_url`, through your own driver. `query` runs one
/// statement with text parameters, outside any transaction, and returns the one
/// text column of each row. Give it a small pool of its own, which starts before
/// remora.
///
/// ```gleam
/// import remora/election
///
/// let query = fn(_sql, _parameters) { Error("no driver") }
/// let _options =
///   election.default_options() |> election.with_postgres_lease("app", query)
/// ```
pub fn with_postgres_lease(
  options: Options,
  name: String,
  query: fn(String, List(String)) -> Result(List(String), String),
) -> Options {
  with(options, PostgresLease(#(name, query)))
}

/// Instead of voters, the holder of this Kubernetes Lease leads. The name is
/// `NAME` in the pod's namespace, or `NAMESPACE/NAME`.
///
/// ```gleam
/// import remora/election
///
/// let _options =
///   election.default_options() |> election.with_kubernetes_lease("app")
/// ```
pub fn with_kubernetes_lease(options: Options, name: String) -> Options {
  with(options, KubernetesLease(name))
}

/// How long a Kubernetes Lease that is not renewed stays with its holder.
/// Defaults to 15,000 milliseconds.
///
/// ```gleam
/// import remora/election
///
/// let _options =
///   election.default_options()
///   |> election.with_kubernetes_lease("app")
///   |> election.with_kubernetes_lease_duration(30_000)
/// ```
pub fn with_kubernetes_lease_duration(
  options: Options,
  milliseconds: Int,
) -> Options {
  with(options, KubernetesLeaseDuration(milliseconds))
}

/// How to reach the Kubernetes Lease from outside a pod.
///
/// ```gleam
/// import remora/election
///
/// let _options =
///   election.default_options()
///   |> election.with_kubernetes_lease("default/app")
///   |> election.with_kubernetes_server(
///     "https://127.0.0.1:6443",
///     token_file: "token",
///     ca_file: "ca.crt",
///   )
/// ```
pub fn with_kubernetes_server(
  options: Options,
  url: String,
  token_file token_file: String,
  ca_file ca_file: String,
) -> Options {
  options
  |> with(KubernetesServer(url))
  |> with(KubernetesTokenFile(token_file))
  |> with(KubernetesCaFile(ca_file))
}

/// After a majority of automatic voters is lost, this node begins a new cluster,
/// and the connected nodes join it. Call it only when the missing nodes have
/// stopped: behind a partition they would keep a leader of their own. It is
/// refused while a listed node is seen to run.
///
/// ```gleam
/// import remora/election
///
/// let assert Error(election.NotStarted) = {
///   let _ = election.stop_service()
///   election.recover()
/// }
/// ```
@external(erlang, "remora_election_ffi", "recover")
pub fn recover() -> Result(Nil, ElectionError)

/// As `recover`, even though a listed node is seen to run. If that node belongs
/// to this application, each singleton can run twice.
///
/// ```gleam
/// import remora/election
///
/// let assert Error(election.NotStarted) = {
///   let _ = election.stop_service()
///   election.force_recover()
/// }
/// ```
@external(erlang, "remora_election_ffi", "force_recover")
pub fn force_recover() -> Result(Nil, ElectionError)

/// The first voters: VMs or their companions, the same on all of them. They count
/// once, when there are none yet; afterwards `add_voter` and `remove_voter`
/// change them. Each needs `with_state_dir`.
///
/// ```gleam
/// import remora
/// import remora/election
///
/// remora.new()
/// |> remora.with_election(
///   election.default_options()
///   |> election.with_voters(["a_remora@h1", "b_remora@h2", "c_remora@h3"]),
/// )
/// |> remora.supervised
/// ```
pub fn with_voters(options: Options, nodes: List(String)) -> Options {
  with(options, Voters(nodes))
}

/// Instead of a list: when `remora/membership` shows so many companions that
/// have no voters yet, they are the first ones.
///
/// ```gleam
/// import remora
/// import remora/election
///
/// remora.new()
/// |> remora.with_election(
///   election.default_options() |> election.with_bootstrap_expect(3),
/// )
/// |> remora.supervised
/// ```
pub fn with_bootstrap_expect(options: Options, count: Int) -> Options {
  with(options, BootstrapExpect(count))
}

/// The folder in which term and vote are kept. It must outlive the companion, as
/// a vote that is forgotten could be given twice.
///
/// ```gleam
/// import remora
/// import remora/election
///
/// remora.new()
/// |> remora.with_election(
///   election.default_options() |> election.with_state_dir("/var/lib/app"),
/// )
/// |> remora.supervised
/// ```
pub fn with_state_dir(options: Options, path: String) -> Options {
  with(options, StateDir(path))
}

/// Whether this node only hears who leads.
///
/// ```gleam
/// import remora
/// import remora/election
///
/// remora.new()
/// |> remora.with_election(
///   election.default_options() |> election.with_observer(True),
/// )
/// |> remora.supervised
/// ```
pub fn with_observer(options: Options, observer: Bool) -> Options {
  with(options, Observer(observer))
}

/// A leader hands over to a voter with a higher priority. With 0 this node
/// never leads. Defaults to 1.
///
/// ```gleam
/// import remora
/// import remora/election
///
/// remora.new()
/// |> remora.with_election(
///   election.default_options() |> election.with_priority(2),
/// )
/// |> remora.supervised
/// ```
pub fn with_priority(options: Options, priority: Int) -> Options {
  with(options, Priority(priority))
}

/// Milliseconds between two heartbeats of the leader. Defaults to 100.
///
/// ```gleam
/// import remora
/// import remora/election
///
/// remora.new()
/// |> remora.with_election(
///   election.default_options() |> election.with_heartbeat(50),
/// )
/// |> remora.supervised
/// ```
pub fn with_heartbeat(options: Options, milliseconds: Int) -> Options {
  with(options, Heartbeat(milliseconds))
}

/// How long a voter waits at least and at most for the leader before it stands
/// itself, in milliseconds. Defaults to 500 and 1000. Use the same values on
/// all voters.
///
/// ```gleam
/// import remora
/// import remora/election
///
/// remora.new()
/// |> remora.with_election(
///   election.default_options() |> election.with_election_timeout(150, 300),
/// )
/// |> remora.supervised
/// ```
pub fn with_election_timeout(
  options: Options,
  min min: Int,
  max max: Int,
) -> Options {
  options |> with(TimeoutMin(min)) |> with(TimeoutMax(max))
}

/// The leader lease: how long voters promise not to elect another leader, in
/// milliseconds. Defaults to three fifths of the shortest election timeout.
///
/// ```gleam
/// import remora
/// import remora/election
///
/// remora.new()
/// |> remora.with_election(
///   election.default_options() |> election.with_lease(300),
/// )
/// |> remora.supervised
/// ```
pub fn with_lease(options: Options, milliseconds: Int) -> Options {
  with(options, Lease(milliseconds))
}

/// The name lease: how long a silent node keeps its names, or a silent VM its
/// leadership, in milliseconds. A VM always has at least 2000. That is also the
/// default, except in a cluster with entities, where it is longer. Use the same
/// value on all voters.
///
/// ```gleam
/// import remora
/// import remora/election
///
/// remora.new()
/// |> remora.with_election(
///   election.default_options() |> election.with_name_lease(1000),
/// )
/// |> remora.supervised
/// ```
pub fn with_name_lease(options: Options, milliseconds: Int) -> Options {
  with(options, NameLease(milliseconds))
}

/// Takes part in elections, with what the companion's own options say.
///
/// ```gleam
/// import remora/election
///
/// let assert Ok(Nil) = election.start_service()
/// ```
pub fn start_service() -> Result(Nil, ElectionError) {
  start_service_with(default_options())
}

/// Takes part in elections; when it does already, with these options from here
/// on.
///
/// ```gleam
/// import remora/election
///
/// let options = election.default_options() |> election.with_heartbeat(0)
/// let assert Error(election.InvalidOption("heartbeat", _text)) =
///   election.start_service_with(options)
/// ```
pub fn start_service_with(options: Options) -> Result(Nil, ElectionError) {
  do_start(options.settings)
}

/// Takes part no longer. A leader hands over first, and the campaigns of this VM's
/// processes end.
///
/// ```gleam
/// import remora/election
///
/// let assert Ok(Nil) = election.start_service()
/// let assert Ok(Nil) = election.stop_service()
/// let assert Error(election.NotStarted) = election.current_leader()
/// ```
@external(erlang, "remora_election_ffi", "stop")
pub fn stop_service() -> Result(Nil, ElectionError)

// ---- the leader -------------------------------------------------------------

/// Who leads, after an election if there has to be one. Where this VM has named
/// the voters, it waits until they have agreed.
///
/// ```gleam
/// import remora/election
///
/// let options =
///   election.default_options()
///   |> election.with_voters(["app_remora@127.0.0.1"])
///   |> election.with_state_dir("state")
/// let assert Ok(Nil) = election.start_service_with(options)
/// let assert Ok(election.Leader("app_remora@127.0.0.1", _token)) =
///   election.elect()
/// ```
@external(erlang, "remora_election_ffi", "elect")
pub fn elect() -> Result(ElectionResult, ElectionError)

/// Who leads, as far as this node knows. Read here, without a call, when
/// somebody does.
///
/// ```gleam
/// import remora/election
///
/// case election.current_leader() {
///   Ok(election.Leader(node, _token)) -> node
///   _ -> "nobody"
/// }
/// ```
@external(erlang, "remora_election_ffi", "current_leader")
pub fn current_leader() -> Result(ElectionResult, ElectionError)

/// Whether this VM's companion leads, surely so at this moment. `False` when
/// that is not known.
///
/// ```gleam
/// import remora/election
///
/// let options =
///   election.default_options()
///   |> election.with_voters(["app_remora@127.0.0.1"])
///   |> election.with_state_dir("state")
/// let assert Ok(Nil) = election.start_service_with(options)
/// let assert Ok(_leader) = election.elect()
/// let assert True = election.am_i_leader()
/// ```
@external(erlang, "remora_election", "am_i_leader")
pub fn am_i_leader() -> Bool

/// The term: it grows with each election.
///
/// ```gleam
/// import remora/election
///
/// let assert Ok(Nil) = election.start_service()
/// let assert Ok(_term) = election.current_term()
/// ```
@external(erlang, "remora_election_ffi", "current_term")
pub fn current_term() -> Result(Int, ElectionError)

/// The token of this node's leadership, while that surely holds.
///
/// ```gleam
/// import remora/election
///
/// let options =
///   election.default_options()
///   |> election.with_voters(["app_remora@127.0.0.1"])
///   |> election.with_state_dir("state")
/// let assert Ok(Nil) = election.start_service_with(options)
/// let assert Ok(election.Leader(_node, token)) = election.elect()
/// let assert Ok(same) = election.fencing_token()
/// let assert True = same == token
/// ```
@external(erlang, "remora_election_ffi", "fencing_token")
pub fn fencing_token() -> Result(Int, ElectionError)

/// Whether a token is the present leader's: the leader is asked. A store can
/// refuse a token below one that it has seen, without asking; this is for all
/// that cannot.
///
/// ```gleam
/// import remora/election
///
/// case election.check_token(1) {
///   Ok(Nil) -> "go on"
///   Error(error) -> election.describe_election_error(error)
/// }
/// ```
@external(erlang, "remora_election_ffi", "check_token")
pub fn check_token(token: Int) -> Result(Nil, ElectionError)

/// What the companion says of it: it is asked.
///
/// ```gleam
/// import remora/election
///
/// let assert Ok(Nil) = election.start_service()
/// let assert Ok(status) = election.status()
/// let assert True = status.term >= 0
/// ```
@external(erlang, "remora_election_ffi", "status")
pub fn status() -> Result(Status, ElectionError)

// ---- changing it ------------------------------------------------------------

/// Asks the leader to hand over to another voter, which leads when this returns.
///
/// ```gleam
/// import remora/election
///
/// let assert Error(_error) = election.transfer(to: "b_remora@10.0.0.2")
/// ```
@external(erlang, "remora_election_ffi", "transfer")
pub fn transfer(to node: String) -> Result(Nil, ElectionError)

/// Gives this node's leadership up, to the node that it thinks best.
///
/// ```gleam
/// import remora/election
///
/// case election.resign() {
///   Ok(Nil) -> "somebody else leads"
///   Error(error) -> election.describe_election_error(error)
/// }
/// ```
@external(erlang, "remora_election_ffi", "resign")
pub fn resign() -> Result(Nil, ElectionError)

/// Asks the leader to take a companion in as a voter, one at a time.
///
/// ```gleam
/// import remora/election
///
/// let assert Error(_error) = election.add_voter("unheard_of@10.0.0.2")
/// ```
@external(erlang, "remora_election_ffi", "add_voter")
pub fn add_voter(node: String) -> Result(Nil, ElectionError)

/// Asks the leader to take a voter out, one at a time.
///
/// ```gleam
/// import remora/election
///
/// let assert Error(_error) = election.remove_voter("unheard_of@10.0.0.2")
/// ```
@external(erlang, "remora_election_ffi", "remove_voter")
pub fn remove_voter(node: String) -> Result(Nil, ElectionError)

// ---- named elections --------------------------------------------------------

/// The calling process stands for the election of this name, until it ends or
/// calls `resign_name`. Of all that do, one holds it; `subscribe_name` tells
/// when, and `holds` whether. It is no error when it stands already.
///
/// ```gleam
/// import gleam/erlang/process
/// import remora/election
///
/// let options =
///   election.default_options()
///   |> election.with_voters(["app_remora@127.0.0.1"])
///   |> election.with_state_dir("state")
/// let assert Ok(Nil) = election.start_service_with(options)
/// let events = process.new_subject()
/// let assert Ok(_subscription) = election.subscribe_name("billing", events)
/// let assert Ok(Nil) = election.campaign("billing")
/// let assert Ok(_event) = process.receive(events, within: 10_000)
/// let assert Ok(Nil) = election.resign_name("billing")
/// ```
@external(erlang, "remora_election_ffi", "campaign")
pub fn campaign(name: String) -> Result(Nil, ElectionError)

/// The calling process does not stand any more, and gives back what it holds.
///
/// ```gleam
/// import remora/election
///
/// let assert Ok(Nil) = election.start_service()
/// let assert Error(election.NotCampaigning) = election.resign_name("nothing")
/// ```
@external(erlang, "remora_election_ffi", "resign_name")
pub fn resign_name(name: String) -> Result(Nil, ElectionError)

/// The companion through which a name is held, and the token, as the leader last
/// told. Read here, without a call.
///
/// ```gleam
/// import remora/election
///
/// let assert Ok(Nil) = election.start_service()
/// let assert Ok(election.NoLeader) = election.leader("nobody's")
/// ```
@external(erlang, "remora_election_ffi", "leader")
pub fn leader(name: String) -> Result(ElectionResult, ElectionError)

/// The token of the calling process for a name, while it surely holds it.
///
/// ```gleam
/// import remora/election
///
/// let assert Ok(Nil) = election.start_service()
/// let assert Error(election.NotHeld) = election.holds("nobody's")
/// ```
@external(erlang, "remora_election_ffi", "holds")
pub fn holds(name: String) -> Result(Int, ElectionError)

// ---- what happens -----------------------------------------------------------

/// Tells a subject of each change of the leader from here on, until its owner
/// ends or it is unsubscribed. It outlives companions.
///
/// ```gleam
/// import gleam/erlang/process
/// import remora/election
///
/// let assert Ok(subscription) = election.subscribe(process.new_subject())
/// election.unsubscribe(subscription)
/// ```
pub fn subscribe(
  listener: Subject(ElectionEvent),
) -> Result(Subscription, ElectionError) {
  subscription.owner(listener)
  |> do_subscribe(subscription.forward(listener))
  |> result.map(Subscription)
}

/// The same of a named election.
///
/// ```gleam
/// import gleam/erlang/process
/// import remora/election
///
/// let assert Ok(subscription) =
///   election.subscribe_name("billing", process.new_subject())
/// election.unsubscribe(subscription)
/// ```
pub fn subscribe_name(
  name: String,
  listener: Subject(NameEvent),
) -> Result(Subscription, ElectionError) {
  subscription.owner(listener)
  |> do_subscribe_name(name, subscription.forward(listener))
  |> result.map(Subscription)
}

/// Ends a subscription. When this returns, no more events are on their way.
///
/// ```gleam
/// import gleam/erlang/process
/// import remora/election
///
/// let assert Ok(subscription) = election.subscribe(process.new_subject())
/// election.unsubscribe(subscription)
/// ```
pub fn unsubscribe(subscription: Subscription) -> Nil {
  subscription.stop(subscription.pid)
}

// ---- errors for people ------------------------------------------------------

/// The error as text, for a log or a user.
///
/// ```gleam
/// import remora/election
///
/// let assert "the request was refused: badarg" =
///   election.describe_election_error(election.Refused("badarg"))
/// ```
pub fn describe_election_error(error: ElectionError) -> String {
  case error {
    NotConfigured ->
      "the election has no voters; set with_cluster_size or with_voters"
    NotStarted -> text.not_started("the election")
    Unavailable(why) -> unavailable.describe(why)
    Refused(reason) -> text.refused(reason)
    InvalidOption(option, words) ->
      "the option " <> option <> " of the election is invalid: " <> words
    NotLeader -> "there is no leader to make the change; try again"
    UnknownNode(node) -> node <> " is not connected, or runs no election"
    AlreadyVoter(node) -> node <> " is already a voter"
    NotVoter(node) -> node <> " is not a voter"
    TooManyVoters -> "the limit of 31 voters is reached; remove one first"
    Busy -> "another change is in progress; try again"
    NotHeld -> "the process does not hold the name, or its lease has expired"
    StaleToken -> "the token belongs to a former leader"
    UnknownToken -> "the fencing token is unknown"
    NobodyToAsk -> "there is no leader to check the token; try again"
    TooManyCampaigns ->
      "the limit of 10,000 campaigns per node or 1,024 per name is reached"
    InvalidName(name) ->
      "\""
      <> name
      <> "\" is not a valid election name; it must have 1 to 255 bytes"
    NotCampaigning -> "the process does not campaign for this name"
  }
}

// ---- what Erlang does -------------------------------------------------------

/// The same timing, for a node that elects itself.
@internal
pub fn alone(options: Options) -> Options {
  let is_timing = fn(setting) {
    case setting {
      Heartbeat(_) | TimeoutMin(_) | TimeoutMax(_) | Lease(_) | NameLease(_) ->
        True
      _ -> False
    }
  }
  let timings = list.filter(options.settings, is_timing)
  Options([ClusterSize(1), HasNoPredecessor(True), ..timings])
}

/// The options, with the earlier cluster size unless they have an arbiter of their own.
@internal
pub fn keep_cluster_size(options: Options, of earlier: Options) -> Options {
  let is_arbiter = fn(setting) {
    case setting {
      ClusterSize(_) | Voters(_) | BootstrapExpect(_) -> True
      KubernetesLease(_) | PostgresLease(_) | PostgresLeaseUrl(_) -> True
      _ -> False
    }
  }
  let has_arbiter = list.any(options.settings, is_arbiter)
  case has_arbiter, list.find(earlier.settings, is_arbiter) {
    False, Ok(ClusterSize(nodes)) -> with_cluster_size(options, nodes)
    _, _ -> options
  }
}

/// Options that name voters or a Kubernetes Lease are replaced as a whole.
@internal
pub fn override_with_cluster_size(options: Options, nodes: Int) -> Options {
  let names_arbiter = fn(setting) {
    case setting {
      Voters(_) | BootstrapExpect(_) | KubernetesLease(_) -> True
      _ -> False
    }
  }
  case list.any(options.settings, names_arbiter) {
    True -> with_cluster_size(default_options(), nodes)
    False -> with_cluster_size(options, nodes)
  }
}

// The latest comes first.
fn with(options: Options, setting: Setting) -> Options {
  Options([setting, ..options.settings])
}

@external(erlang, "remora_election_ffi", "start")
fn do_start(settings: List(Setting)) -> Result(Nil, ElectionError)

@external(erlang, "remora_election_ffi", "subscribe")
fn do_subscribe(
  owner: Pid,
  forward: fn(ElectionEvent) -> Nil,
) -> Result(Pid, ElectionError)

@external(erlang, "remora_election_ffi", "subscribe_name")
fn do_subscribe_name(
  owner: Pid,
  name: String,
  forward: fn(NameEvent) -> Nil,
) -> Result(Pid, ElectionError)
