//// How a cluster does, as this VM's companion sees it.
////
//// When `remora/membership` runs, by its verdicts: a node that hangs is suspect
//// and then dead, whatever its connections say. When it does not run, a node is
//// alive when it is connected to the companion, and nobody is suspect or dead.
////
//// What counts are your nodes, this VM included. Companions are not counted.
////
//// ```gleam
//// import remora/health
////
//// let assert Ok(alive) = health.alive_count()
//// let assert True = alive >= 1
//// let assert True = health.has_quorum(1)
//// ```

import remora/unavailable.{type Unavailable}

/// How the whole cluster does.
pub type ClusterHealth {
  /// There are other nodes, and no doubts about any of them.
  Healthy
  /// So many nodes are suspected, so many are dead and not yet forgotten.
  Degraded(suspect_count: Int, dead_count: Int)
  /// No other node is alive.
  Isolated
}

/// How a node does.
pub type NodeHealth {
  /// It is alive.
  NodeHealthy
  /// It is this one, alive, and slow for these reasons. Others are not known so
  /// well.
  NodeStrained(reasons: List(Reason))
  /// It does not answer everybody.
  NodeSuspect
  /// It is dead, has left, or is not known.
  NodeDown
}

/// Why this node is slow.
pub type Reason {
  /// Its companion was late to answer others, or to hear them: it waits so many
  /// times as long before it suspects anybody, 9 at most.
  SlowToAnswer(multiplier: Int)
  /// The companion does what it has to so late: the machine has too much to do.
  Lagging(milliseconds: Int)
  /// These do not read what is sent to them.
  FullQueues(nodes: List(String))
}

/// Whether there are other nodes and no doubts about any of them. `False`
/// without a companion.
///
/// ```gleam
/// import remora/cluster
/// import remora/health
/// import remora/settings
///
/// let assert Ok(Nil) = settings.set_max_new_atoms(100)
/// let assert Ok(Nil) = cluster.connect("other@127.0.0.1")
/// let _healthy = health.is_healthy()
/// ```
pub fn is_healthy() -> Bool {
  cluster_health() == Ok(Healthy)
}

/// How one node does. Read here, but for this VM and its companion, which is
/// asked.
///
/// ```gleam
/// import remora/health
///
/// let assert Ok(health.NodeDown) = health.node_health("nobody@127.0.0.1")
/// case health.node_health("app@127.0.0.1") {
///   Ok(health.NodeStrained([health.Lagging(ms), ..])) -> ms > 100
///   _ -> True
/// }
/// ```
@external(erlang, "remora_membership_ffi", "node_health")
pub fn node_health(node: String) -> Result(NodeHealth, Unavailable)

/// How the whole cluster does.
///
/// ```gleam
/// import remora/health
///
/// let assert Ok(_health) = health.cluster_health()
/// ```
@external(erlang, "remora_membership_ffi", "cluster_health")
pub fn cluster_health() -> Result(ClusterHealth, Unavailable)

/// How many of your nodes are alive, this VM included.
///
/// ```gleam
/// import remora/health
///
/// let assert Ok(_alive) = health.alive_count()
/// ```
@external(erlang, "remora_membership_ffi", "alive_count")
pub fn alive_count() -> Result(Int, Unavailable)

/// How many nodes are suspected.
///
/// ```gleam
/// import remora/health
///
/// let assert Ok(_count) = health.suspect_count()
/// ```
@external(erlang, "remora_membership_ffi", "suspect_count")
pub fn suspect_count() -> Result(Int, Unavailable)

/// How many nodes are dead, and not yet forgotten.
///
/// ```gleam
/// import remora/health
///
/// let assert Ok(_count) = health.dead_count()
/// ```
@external(erlang, "remora_membership_ffi", "dead_count")
pub fn dead_count() -> Result(Int, Unavailable)

/// Whether more than half of so many of your nodes are alive, this VM included:
/// with 5, whether 3 VMs are. One that is suspected is not counted. `False`
/// without a companion.
///
/// ```gleam
/// import remora/health
///
/// let assert True = health.has_quorum(1)
/// let assert False = health.has_quorum(1000)
/// ```
@external(erlang, "remora_health", "has_quorum")
pub fn has_quorum(expected: Int) -> Bool

/// As `membership.greatest_node`, and also works without membership. Each side
/// of a partition has its own; for a leader, use `remora/election`.
///
/// ```gleam
/// import remora/health
///
/// let assert Ok(_node) = health.greatest_node()
/// ```
@external(erlang, "remora_membership_ffi", "greatest")
pub fn greatest_node() -> Result(String, Unavailable)
