//// This VM as a node, and the nodes that its companion is connected to.
////
//// Nodes are named by text, `name@host`. A name that no atom of this VM spells
//// yet is an error until `settings.set_allow_atom_creation` allows it: names
//// may come from outside, and atoms are never cleaned up.
////
//// ```gleam
//// import gleam/list
//// import remora/cluster
//// import remora/settings
////
//// let assert Ok(Nil) = settings.set_max_new_atoms(100)
//// let assert Ok(Nil) = cluster.connect("other@127.0.0.1")
//// let assert Ok(nodes) = cluster.nodes()
//// let assert True = list.contains(nodes, "other@127.0.0.1")
//// ```

import gleam/int
import gleam/result
import remora/internal/text
import remora/unavailable.{type Unavailable}

/// Why this VM did not become a node.
pub type StartError {
  /// It is one already. A VM is one node at most.
  AlreadyStarted
  /// It has to be `name@host`, as `app@127.0.0.1` or `app@db.example.com`,
  /// of letters, digits, `_`, `-` and dots.
  InvalidNodeName(name: String)
  /// A cookie has 1 to 255 characters of Latin-1, and is one line.
  InvalidCookie
  /// There is no epmd on this host, and it could not be started.
  NoEpmd
  /// Another node of this name runs on this host.
  NameTaken(name: String)
  /// Erlang's own word for it.
  StartFailed(reason: String)
}

/// Why this VM is a node still.
pub type StopError {
  /// It is none.
  StopNotDistributed
  /// Its command line made it one, with `-name` or `-sname`: it is one until it
  /// ends.
  StopNotAllowed
}

/// Why the companion did not connect to a node.
pub type ConnectError {
  /// It could not be reached, or it refused: the companion's word for it, for
  /// example `econnrefused` or `cookie_mismatch`.
  NotReached(node: String, reason: String)
  /// It did not answer within the companion's time for it.
  ConnectTimeout(node: String)
  /// This is no name of a node.
  InvalidNode(node: String)
  /// The node is new to this VM, so its name would be a new atom. Allow some
  /// with `remora.with_max_new_atoms`, or list the node in a discovery source.
  NoSuchAtom(text: String)
  /// The budget of new atoms is used up; see `settings.set_max_new_atoms`.
  AtomBudgetSpent(limit: Int)
  /// No companion runs.
  Unavailable(why: Unavailable)
}

/// Why the companion did not disconnect from a node.
pub type DisconnectError {
  /// It is not connected to it.
  NotConnected(node: String)
  /// It is still connected; the reason is a word of what should disconnect it.
  NotDisconnected(node: String, reason: String)
  /// The companion did not answer in time.
  DisconnectTimeout(node: String)
  /// No companion runs.
  DisconnectUnavailable(why: Unavailable)
}

/// What this VM is among those that start together.
pub type Role {
  /// It has to create what the cluster needs once. Give the token to what it
  /// writes.
  First(token: Int)
  Joined
}

/// Why it is not known.
pub type AwaitError {
  /// So many VMs are alive, this one included.
  OnlyAlive(count: Int)
  /// The election service did not say who is the first: its word for why. It
  /// has to run, see `remora/election`.
  NotDecided(reason: String)
  AwaitUnavailable(why: Unavailable)
}

/// What the companion is connected to.
pub type Health {
  Health(
    /// This VM.
    node: String,
    /// Its companion.
    companion: String,
    /// How many nodes are visible to each other; this VM is not counted.
    visible: Int,
    /// How many more are connected without being visible, as tools are.
    hidden: Int,
  )
}

/// Makes this VM a node with the given name and cookie, as the flags `-name`
/// and `-setcookie` do at its start. Where both can be given as flags or in
/// `vm.args`, prefer that.
///
/// With `localhost` or `127.0.0.1` as its host, only this machine can connect.
/// With any other, choose a cookie that nobody can guess: who has it can run
/// code in this VM.
///
/// ```gleam
/// import remora/cluster
///
/// let assert Error(cluster.AlreadyStarted) =
///   cluster.start_node("app@127.0.0.1", "secret")
/// ```
@external(erlang, "remora_cluster_ffi", "start_node")
pub fn start_node(
  name name: String,
  cookie cookie: String,
) -> Result(Nil, StartError)

/// Makes a VM that `start_node` made a node a plain one again. It loses its
/// connections; stop remora before.
///
/// ```gleam
/// import remora/cluster
///
/// let assert Error(cluster.StopNotAllowed) = cluster.stop_node()
/// ```
@external(erlang, "remora_cluster_ffi", "stop_node")
pub fn stop_node() -> Result(Nil, StopError)

/// Has the companion connect to a node. It tries again by itself when the
/// connection is lost only where discovery says that the node is there.
///
/// A node that this VM has never met gives `NoSuchAtom`, unless you have
/// allowed new atoms with `remora.with_max_new_atoms`.
///
/// ```gleam
/// import remora/cluster
///
/// let assert Error(cluster.NoSuchAtom("unheard_of@127.0.0.1")) =
///   cluster.connect("unheard_of@127.0.0.1")
/// ```
@external(erlang, "remora_cluster_ffi", "connect")
pub fn connect(node: String) -> Result(Nil, ConnectError)

/// Waits until so many VMs are alive, this one included. One of those that ask
/// is the first, and is told so once. No other VM is, as long as one that has
/// asked is alive.
///
/// ```gleam
/// import remora/cluster
///
/// let assert Error(cluster.OnlyAlive(_count)) =
///   cluster.await(nodes: 99, within: 10)
/// ```
@external(erlang, "remora_cluster_ffi", "await_cluster")
pub fn await(
  nodes count: Int,
  within milliseconds: Int,
) -> Result(Role, AwaitError)

/// Disconnects this VM and its companion gracefully from a node and from that
/// node's companion. Monitors over those connections fire.
///
/// ```gleam
/// import remora/cluster
///
/// let assert Error(cluster.NotConnected("unheard_of@127.0.0.1")) =
///   cluster.disconnect("unheard_of@127.0.0.1")
/// ```
@external(erlang, "remora_cluster_ffi", "disconnect")
pub fn disconnect(node: String) -> Result(Nil, DisconnectError)

/// The visible nodes that the companion is connected to, without companions and
/// without this VM. Read here, without a call.
///
/// ```gleam
/// import remora/cluster
///
/// let assert Ok(_nodes) = cluster.nodes()
/// ```
@external(erlang, "remora_cluster_ffi", "nodes")
pub fn nodes() -> Result(List(String), Unavailable)

/// The hidden nodes that the companion is connected to. Read here, without a
/// call.
///
/// ```gleam
/// import remora/cluster
///
/// let assert Ok(_nodes) = cluster.hidden_nodes()
/// ```
@external(erlang, "remora_cluster_ffi", "hidden_nodes")
pub fn hidden_nodes() -> Result(List(String), Unavailable)

/// The companions of other VMs that this VM's companion is connected to. Read
/// here, without a call.
///
/// ```gleam
/// import remora/cluster
///
/// let assert Ok(_companions) = cluster.companions()
/// ```
@external(erlang, "remora_cluster_ffi", "companions")
pub fn companions() -> Result(List(String), Unavailable)

/// How many of `nodes` there are.
///
/// ```gleam
/// import remora/cluster
///
/// let assert Ok(_count) = cluster.connected_count()
/// ```
@external(erlang, "remora_cluster_ffi", "connected_count")
pub fn connected_count() -> Result(Int, Unavailable)

/// This VM's name; `nonode@nohost` when it is no node.
///
/// ```gleam
/// import remora/cluster
///
/// let assert "app@127.0.0.1" = cluster.self_node()
/// ```
@external(erlang, "remora_cluster_ffi", "self_node")
pub fn self_node() -> String

/// The companion's name.
///
/// ```gleam
/// import remora/cluster
///
/// let assert Ok("app_remora@127.0.0.1") = cluster.companion()
/// ```
@external(erlang, "remora_cluster_ffi", "companion")
pub fn companion() -> Result(String, Unavailable)

/// Whether a node answers the companion, which connects to it for this. No
/// answer, no companion and a name that is no node's are all `False`; `connect`
/// tells them apart.
///
/// ```gleam
/// import remora/cluster
///
/// let assert False = cluster.ping("unheard_of@127.0.0.1")
/// ```
@external(erlang, "remora_cluster_ffi", "ping")
pub fn ping(node: String) -> Bool

/// Whether this VM is a node.
///
/// ```gleam
/// import remora/cluster
///
/// let assert True = cluster.is_distributed()
/// ```
@external(erlang, "erlang", "is_alive")
pub fn is_distributed() -> Bool

/// How connected this VM's companion is.
///
/// ```gleam
/// import remora/cluster
///
/// let assert Ok(health) = cluster.health()
/// let assert "app@127.0.0.1" = health.node
/// ```
pub fn health() -> Result(Health, Unavailable) {
  use companion <- result.try(companion())
  use visible <- result.try(connected_count())
  use hidden <- result.map(hidden_count())
  Health(self_node(), companion, visible, hidden)
}

/// The error as text, for a log or a user.
///
/// ```gleam
/// import remora/cluster
///
/// let assert "this VM is already a node" =
///   cluster.describe_start_error(cluster.AlreadyStarted)
/// ```
pub fn describe_start_error(error: StartError) -> String {
  case error {
    AlreadyStarted -> "this VM is already a node"
    InvalidNodeName(name) ->
      "\"" <> name <> "\" is not a valid node name; it has to be name@host"
    InvalidCookie ->
      "the cookie has to be one line of 1 to 255 characters of Latin-1"
    NoEpmd ->
      "there is no epmd on this host, and it could not be started; run epmd -daemon"
    NameTaken(name) -> "another node on this host is called " <> name
    StartFailed(reason) -> "distribution could not start: " <> reason
  }
}

/// The error as text, for a log or a user.
///
/// ```gleam
/// import remora/cluster
///
/// let assert "this VM is not a node" =
///   cluster.describe_stop_error(cluster.StopNotDistributed)
/// ```
pub fn describe_stop_error(error: StopError) -> String {
  case error {
    StopNotDistributed -> "this VM is not a node"
    StopNotAllowed ->
      "this VM got its name from the command line, so it cannot stop being a node"
  }
}

/// The error as text, for a log or a user.
///
/// ```gleam
/// import remora/cluster
///
/// let assert "b@h is not connected: its cookie differs" =
///   cluster.describe_connect_error(cluster.NotReached("b@h", "cookie_mismatch"))
/// ```
pub fn describe_connect_error(error: ConnectError) -> String {
  case error {
    NotReached(node, reason) ->
      node <> " is not connected: " <> reason_in_words(reason)
    ConnectTimeout(node) -> node <> " did not answer in time"
    InvalidNode(node) ->
      "\"" <> node <> "\" is not a valid node name; it has to be name@host"
    NoSuchAtom(node) ->
      node
      <> " is new to this VM, and its name must become an atom; "
      <> text.how_to_make_atom(node)
    AtomBudgetSpent(limit) -> text.atom_budget_spent(limit)
    Unavailable(why) -> unavailable.describe(why)
  }
}

// The companion's words that people meet most.
fn reason_in_words(reason: String) -> String {
  case reason {
    "not_registered" -> "it is not registered with the epmd of its host"
    "other_cluster" ->
      "its cluster_id or its requirements differ from this node's"
    "no_epmd" -> "its host has no epmd"
    "host_unknown" -> "its host name does not resolve"
    "cookie_mismatch" -> "its cookie differs"
    "handshake_closed" ->
      "it closed the handshake; check the cookie and, with TLS, the certificates"
    "closed_unanswered" ->
      "its port closes connections unanswered; a proxy may not pass that port"
    "name_in_use" -> "another node with this one's name is connected to it"
    _ -> reason
  }
}

/// The error as text, for a log or a user.
///
/// ```gleam
/// import remora/cluster
///
/// let assert "b@h is not connected" =
///   cluster.describe_disconnect_error(cluster.NotConnected("b@h"))
/// ```
pub fn describe_disconnect_error(error: DisconnectError) -> String {
  case error {
    NotConnected(node) -> node <> " is not connected"
    NotDisconnected(node, reason) -> node <> " is still connected: " <> reason
    DisconnectTimeout(node) ->
      "disconnecting " <> node <> " timed out; it may still be connected"
    DisconnectUnavailable(why) -> unavailable.describe(why)
  }
}

/// The error as text, for a log or a user.
///
/// ```gleam
/// import remora/cluster
///
/// let assert "only 2 nodes are alive" =
///   cluster.describe_await_error(cluster.OnlyAlive(2))
/// ```
pub fn describe_await_error(error: AwaitError) -> String {
  case error {
    OnlyAlive(1) -> "no other node is alive"
    OnlyAlive(count) -> "only " <> int.to_string(count) <> " nodes are alive"
    NotDecided(reason) ->
      "the first node could not be chosen ("
      <> reason
      <> ")"
      <> "; the election service has to run on a majority of its voters"
    AwaitUnavailable(why) -> unavailable.describe(why)
  }
}

@external(erlang, "remora_cluster_ffi", "hidden_count")
fn hidden_count() -> Result(Int, Unavailable)
