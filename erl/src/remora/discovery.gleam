//// Where nodes are listed: the sources for `remora.discover`.
////
//// ```gleam
//// import remora
//// import remora/discovery
////
//// let assert Ok(["other@127.0.0.1"]) =
////   remora.new()
////   |> remora.discover(discovery.nodes(["other@127.0.0.1"]))
////   |> remora.run_once
//// ```
////
//// A builder may have several sources: nodes are those that any of them lists.
//// Some sources have options, which the compiler takes for no other source:
////
//// ```gleam
//// import remora
//// import remora/discovery
////
//// remora.new()
//// |> remora.discover(discovery.dns("app", "app.example.com"))
//// |> remora.discover(
////   discovery.kubernetes(basename: "app", namespace: "prod")
////   |> discovery.with_service("shop")
////   |> discovery.with_addressing(discovery.Hostname),
//// )
//// |> remora.supervised
//// ```
////
//// An empty basename is that of this VM: what stands before the `@` of its
//// name.

import gleam/list
import gleam/option
import gleam/result
import remora/cluster.{type ConnectError, type DisconnectError}
import remora/internal/source as raw
import remora/strategy.{type DiscoveryError, type Strategy}

/// A place where nodes are listed. Its `kind` says which options it has.
pub opaque type Source(kind) {
  Source(inner: raw.Source)
}

/// A source without options.
pub type Plain

/// The kind of `kubernetes` and `kubernetes_dns`.
pub type Kubernetes(way)

/// Kubernetes' API is asked.
pub type Api

/// A headless service is looked up.
pub type Headless

/// The kind of `multicast`.
pub type Multicast

/// How the nodes of Kubernetes' pods are called: what stands behind the `@`.
pub type Addressing {
  /// The pod's address.
  Ip
  /// The pod's name in the cluster's DNS: `10-0-0-7.prod.pod.cluster.local`.
  Pod
  /// The pod's host name in the service:
  /// `shop-0.shop.prod.svc.cluster.local`.
  Hostname
}

/// The nodes that are registered at the epmd of this host.
///
/// ```gleam
/// import gleam/list
/// import remora
/// import remora/discovery
///
/// let assert Ok(nodes) =
///   remora.new()
///   |> remora.discover(discovery.local_epmd())
///   |> remora.run_once
/// let assert True = list.contains(nodes, "other@127.0.0.1")
/// ```
pub fn local_epmd() -> Source(Plain) {
  Source(raw.LocalEpmd)
}

/// These nodes, `name@host` each.
///
/// ```gleam
/// import remora
/// import remora/discovery
///
/// let assert Error(remora.ConnectFailed([#("absent@127.0.0.1", _error)])) =
///   remora.new()
///   |> remora.discover(discovery.nodes(["absent@127.0.0.1"]))
///   |> remora.run_once
/// ```
pub fn nodes(nodes: List(String)) -> Source(Plain) {
  Source(raw.Nodes(nodes))
}

/// All nodes that are registered at the epmds of these hosts.
///
/// ```gleam
/// import gleam/list
/// import remora
/// import remora/discovery
///
/// let assert Ok(nodes) =
///   remora.new()
///   |> remora.discover(discovery.epmd(["127.0.0.1"]))
///   |> remora.run_once
/// let assert True = list.contains(nodes, "other@127.0.0.1")
/// ```
pub fn epmd(hosts: List(String)) -> Source(Plain) {
  Source(raw.Epmd(hosts))
}

/// The node `basename@address` for each address of a host.
///
/// ```gleam
/// import remora
/// import remora/discovery
///
/// remora.new()
/// |> remora.discover(discovery.dns("app", "app.example.com"))
/// |> remora.supervised
/// ```
pub fn dns(
  basename basename: String,
  hostname hostname: String,
) -> Source(Plain) {
  Source(raw.Dns(basename, hostname))
}

/// The node `basename@target` for each SRV record of a service.
///
/// ```gleam
/// import remora
/// import remora/discovery
///
/// remora.new()
/// |> remora.discover(discovery.dns_srv("app", "_dist._tcp.app.example.com"))
/// |> remora.supervised
/// ```
pub fn dns_srv(
  basename basename: String,
  service service: String,
) -> Source(Plain) {
  Source(raw.DnsSrv(basename, service))
}

/// The nodes at the hosts that a file lists in the form of OTP's
/// `.hosts.erlang`: their epmds are asked.
///
/// ```gleam
/// import remora
/// import remora/discovery
///
/// let assert Error(remora.DiscoveryFailed(_why)) =
///   remora.new()
///   |> remora.discover(discovery.hosts_file("/nowhere/.hosts.erlang"))
///   |> remora.run_once
/// ```
pub fn hosts_file(path: String) -> Source(Plain) {
  Source(raw.HostsFile(path))
}

/// The nodes that a file lists, one in each line. It is watched: a change is
/// acted on at once.
///
/// ```gleam
/// import remora
/// import remora/discovery
///
/// let assert Error(remora.DiscoveryFailed(_why)) =
///   remora.new()
///   |> remora.discover(discovery.file("/nowhere/nodes"))
///   |> remora.run_once
/// ```
pub fn file(path: String) -> Source(Plain) {
  Source(raw.File(path))
}

/// The node `basename@address` for each ready pod of a namespace, asked of
/// Kubernetes' API. Address, token and certificate of the API are those that
/// Kubernetes puts into each pod.
///
/// ```gleam
/// import remora
/// import remora/discovery
///
/// remora.new()
/// |> remora.discover(
///   discovery.kubernetes(basename: "app", namespace: "prod")
///   |> discovery.with_selector("app=shop"),
/// )
/// |> remora.supervised
/// ```
pub fn kubernetes(
  basename basename: String,
  namespace namespace: String,
) -> Source(Kubernetes(Api)) {
  [raw.Basename(basename), raw.Namespace(namespace)]
  |> raw.Kubernetes
  |> Source
}

/// The node `basename@address` for each address of a headless service of
/// Kubernetes.
///
/// ```gleam
/// import remora
/// import remora/discovery
///
/// remora.new()
/// |> remora.discover(discovery.kubernetes_dns(
///   basename: "app",
///   namespace: "prod",
///   service: "shop",
/// ))
/// |> remora.supervised
/// ```
pub fn kubernetes_dns(
  basename basename: String,
  namespace namespace: String,
  service service: String,
) -> Source(Kubernetes(Headless)) {
  [
    raw.Basename(basename),
    raw.Namespace(namespace),
    raw.Service(service),
  ]
  |> raw.KubernetesDns
  |> Source
}

/// The nodes whose companions say so to a multicast group, signed with a secret
/// that all of them have. The secret is in no message, and in no log.
///
/// ```gleam
/// import remora
/// import remora/discovery
///
/// remora.new()
/// |> remora.discover(discovery.multicast(
///   group: "233.252.1.32",
///   port: 45_892,
///   secret: "s3cret",
/// ))
/// |> remora.supervised
/// ```
pub fn multicast(
  group group: String,
  port port: Int,
  secret secret: String,
) -> Source(Multicast) {
  [
    raw.Group(group),
    raw.Port(port),
    // Not a value that a crash report would show.
    raw.Secret(fn() { secret }),
  ]
  |> raw.Multicast
  |> Source
}

/// The nodes that your own strategy finds. What it has of functions to connect,
/// disconnect and list is called instead of what the companion would do.
///
/// ```gleam
/// import remora
/// import remora/discovery
/// import remora/strategy
///
/// let find = fn() { Ok(["other@127.0.0.1"]) }
/// let assert Ok(["other@127.0.0.1"]) =
///   remora.new()
///   |> remora.discover(discovery.custom(strategy.new(find)))
///   |> remora.run_once
/// ```
pub fn custom(own: Strategy) -> Source(Plain) {
  let connect = strategy.connect_function(own)
  let disconnect = strategy.disconnect_function(own)
  let list = strategy.list_function(own)
  Source(raw.Custom(
    discover: in_words(fn() { strategy.discover_nodes(own) }),
    connect: option.map(connect, fn(run) { one(run, connect_word) }),
    disconnect: option.map(disconnect, fn(run) { one(run, disconnect_word) }),
    list: option.map(list, in_words),
  ))
}

// ---- options of Kubernetes --------------------------------------------------

/// Only the pods of services with these labels. If no service has them, the
/// pods that have them. Defaults to the pods of all services.
///
/// ```gleam
/// import remora
/// import remora/discovery
///
/// remora.new()
/// |> remora.discover(
///   discovery.kubernetes(basename: "app", namespace: "prod")
///   |> discovery.with_selector("app=shop,tier=web"),
/// )
/// |> remora.supervised
/// ```
pub fn with_selector(
  source: Source(Kubernetes(Api)),
  selector: String,
) -> Source(Kubernetes(Api)) {
  set(source, raw.Selector(selector))
}

/// The pods with these labels, whether or not a service selects them. The role
/// of the pod's service account needs `list` and `watch` of `pods`.
///
/// ```gleam
/// import remora
/// import remora/discovery
///
/// remora.new()
/// |> remora.discover(
///   discovery.kubernetes(basename: "app", namespace: "prod")
///   |> discovery.with_pod_selector("app=shop"),
/// )
/// |> remora.supervised
/// ```
pub fn with_pod_selector(
  source: Source(Kubernetes(Api)),
  selector: String,
) -> Source(Kubernetes(Api)) {
  source
  |> set(raw.Selector(selector))
  |> set(raw.Pods(True))
}

/// Only the pods of this service.
///
/// ```gleam
/// import remora
/// import remora/discovery
///
/// remora.new()
/// |> remora.discover(
///   discovery.kubernetes(basename: "app", namespace: "prod")
///   |> discovery.with_service("shop"),
/// )
/// |> remora.supervised
/// ```
pub fn with_service(
  source: Source(Kubernetes(Api)),
  service: String,
) -> Source(Kubernetes(Api)) {
  set(source, raw.Service(service))
}

/// How the nodes are called. Defaults to `Ip`.
///
/// ```gleam
/// import remora
/// import remora/discovery
///
/// remora.new()
/// |> remora.discover(
///   discovery.kubernetes(basename: "app", namespace: "prod")
///   |> discovery.with_addressing(discovery.Pod),
/// )
/// |> remora.supervised
/// ```
pub fn with_addressing(
  source: Source(Kubernetes(Api)),
  addressing: Addressing,
) -> Source(Kubernetes(Api)) {
  let inner = case addressing {
    Ip -> raw.Ip
    Pod -> raw.Pod
    Hostname -> raw.Hostname
  }
  set(source, raw.Addressing(inner))
}

/// Where Kubernetes' API is, and files with the token and with the certificate
/// of the authority that signed the API's. Defaults to those of the pod.
///
/// ```gleam
/// import remora
/// import remora/discovery
///
/// remora.new()
/// |> remora.discover(
///   discovery.kubernetes(basename: "app", namespace: "prod")
///   |> discovery.with_api(
///     server: "https://10.0.0.1:6443",
///     token_file: "/etc/app/token",
///     ca_file: "/etc/app/ca.crt",
///   ),
/// )
/// |> remora.supervised
/// ```
pub fn with_api(
  source: Source(Kubernetes(Api)),
  server server: String,
  token_file token_file: String,
  ca_file ca_file: String,
) -> Source(Kubernetes(Api)) {
  source
  |> set(raw.Server(server))
  |> set(raw.TokenFile(token_file))
  |> set(raw.CaFile(ca_file))
}

/// The cluster's domain. Defaults to `cluster.local`.
///
/// ```gleam
/// import remora
/// import remora/discovery
///
/// remora.new()
/// |> remora.discover(
///   discovery.kubernetes_dns(
///     basename: "app",
///     namespace: "prod",
///     service: "shop",
///   )
///   |> discovery.with_domain("k8s.example.com"),
/// )
/// |> remora.supervised
/// ```
pub fn with_domain(
  source: Source(Kubernetes(way)),
  domain: String,
) -> Source(Kubernetes(way)) {
  set(source, raw.Domain(domain))
}

/// Connects pods that are not ready, too. By default they are not dialled, and
/// stay if they are connected. Needed where a pod is ready only once it has found
/// the others.
///
/// ```gleam
/// import remora
/// import remora/discovery
///
/// remora.new()
/// |> remora.discover(
///   discovery.kubernetes(basename: "app", namespace: "prod")
///   |> discovery.with_not_ready,
/// )
/// |> remora.supervised
/// ```
pub fn with_not_ready(
  source: Source(Kubernetes(Api)),
) -> Source(Kubernetes(Api)) {
  set(source, raw.NotReady(True))
}

/// Lists and watches EndpointSlices, which is the default. The role of the pod's
/// service account needs `list` and `watch` of `endpointslices` in the group
/// `discovery.k8s.io`. If it forbids them, Endpoints are polled.
///
/// ```gleam
/// import remora
/// import remora/discovery
///
/// remora.new()
/// |> remora.discover(
///   discovery.kubernetes(basename: "app", namespace: "prod")
///   |> discovery.with_slices,
/// )
/// |> remora.supervised
/// ```
pub fn with_slices(source: Source(Kubernetes(Api))) -> Source(Kubernetes(Api)) {
  set(source, raw.Slices(True))
}

/// Polls Endpoints and never asks for EndpointSlices. A terminating pod is then
/// disconnected before its grace period ends, unless it runs remora.
///
/// ```gleam
/// import remora
/// import remora/discovery
///
/// remora.new()
/// |> remora.discover(
///   discovery.kubernetes(basename: "app", namespace: "prod")
///   |> discovery.with_endpoints,
/// )
/// |> remora.supervised
/// ```
pub fn with_endpoints(
  source: Source(Kubernetes(Api)),
) -> Source(Kubernetes(Api)) {
  set(source, raw.Slices(False))
}

// ---- options of multicast ---------------------------------------------------

/// The interface to use, by its name or address. By default the system chooses
/// one.
///
/// ```gleam
/// import remora
/// import remora/discovery
///
/// remora.new()
/// |> remora.discover(
///   discovery.multicast(group: "233.252.1.32", port: 45_892, secret: "s3cret")
///   |> discovery.with_interface("eth1"),
/// )
/// |> remora.supervised
/// ```
pub fn with_interface(
  source: Source(Multicast),
  interface: String,
) -> Source(Multicast) {
  set(source, raw.Interface(interface))
}

/// The multicast TTL, 1 to 255. Defaults to 1, with which the messages cross no
/// router.
///
/// ```gleam
/// import remora
/// import remora/discovery
///
/// remora.new()
/// |> remora.discover(
///   discovery.multicast(group: "233.252.1.32", port: 45_892, secret: "s3cret")
///   |> discovery.with_ttl(2),
/// )
/// |> remora.supervised
/// ```
pub fn with_ttl(source: Source(Multicast), routers: Int) -> Source(Multicast) {
  set(source, raw.Ttl(routers))
}

fn set(source: Source(kind), setting: raw.Setting) -> Source(kind) {
  case source.inner {
    raw.Kubernetes(options) -> Source(raw.Kubernetes([setting, ..options]))
    raw.KubernetesDns(options) ->
      Source(raw.KubernetesDns([setting, ..options]))
    raw.Multicast(options) -> Source(raw.Multicast([setting, ..options]))
    _ -> source
  }
}

/// What a builder keeps of it.
@internal
pub fn inner(source: Source(kind)) -> raw.Source {
  source.inner
}

// ---- a strategy of one's own ------------------------------------------------

// The companion hears sentences, and gives them back in its own errors.
fn in_words(
  find: fn() -> Result(List(String), DiscoveryError),
) -> fn() -> Result(List(String), String) {
  fn() { result.map_error(find(), strategy.describe_discovery_error) }
}

// One node at a time: one that hangs keeps nobody else waiting.
fn one(
  function: fn(List(String)) -> Result(List(String), List(#(String, error))),
  word: fn(error) -> String,
) -> fn(String) -> Result(Nil, String) {
  fn(node) {
    case function([node]) {
      Ok(nodes) ->
        case list.contains(nodes, node) {
          True -> Ok(Nil)
          False -> Error("failed")
        }
      Error(errors) ->
        list.key_find(errors, node)
        |> result.map(word)
        |> result.unwrap("failed")
        |> Error
    }
  }
}

fn connect_word(error: ConnectError) -> String {
  case error {
    cluster.NotReached(_, reason) -> reason
    cluster.ConnectTimeout(_) -> "timeout"
    cluster.InvalidNode(_) -> "bad_name"
    cluster.NoSuchAtom(_) -> "no_such_atom"
    cluster.AtomBudgetSpent(_) -> "atom_budget"
    cluster.Unavailable(_) -> "not_running"
  }
}

fn disconnect_word(error: DisconnectError) -> String {
  case error {
    cluster.NotConnected(_) -> "not_connected"
    cluster.NotDisconnected(_, reason) -> reason
    cluster.DisconnectTimeout(_) -> "timeout"
    cluster.DisconnectUnavailable(_) -> "not_running"
  }
}
