//// The sources of discovery, as remora_discovery_ffi makes them Erlang's.

import gleam/option.{type Option}

pub type Source {
  LocalEpmd
  Nodes(nodes: List(String))
  Epmd(hosts: List(String))
  Dns(basename: String, hostname: String)
  DnsSrv(basename: String, service: String)
  HostsFile(path: String)
  File(path: String)
  Kubernetes(options: List(Setting))
  KubernetesDns(options: List(Setting))
  Multicast(options: List(Setting))
  Custom(
    discover: fn() -> Result(List(String), String),
    connect: Option(fn(String) -> Result(Nil, String)),
    disconnect: Option(fn(String) -> Result(Nil, String)),
    list: Option(fn() -> Result(List(String), String)),
  )
}

// The latest of a kind comes first, and counts.
pub type Setting {
  Basename(String)
  Namespace(String)
  Selector(String)
  Service(String)
  Addressing(Addressing)
  Domain(String)
  Server(String)
  TokenFile(String)
  CaFile(String)
  NotReady(Bool)
  Slices(Bool)
  Pods(Bool)
  Group(String)
  Port(Int)
  Secret(fn() -> String)
  Interface(String)
  Ttl(Int)
}

pub type Addressing {
  Ip
  Pod
  Hostname
}
