//// The deprecated functions of version 0.1 do what their replacements do.

import gleam/list
import remora
import remora/cluster
import remora/discovery
import remora/health
import remora/monitor
import remora/unavailable

fn assert_sources(old: remora.Builder, new: discovery.Source(kind)) -> Nil {
  let assert True = old == remora.discover(remora.new(), new)
  Nil
}

pub fn sources_test() {
  let assert True = remora.none() == remora.new()
  assert_sources(remora.dns_srv("a", "b"), discovery.dns_srv("a", "b"))
  assert_sources(remora.epmd_hosts(["a"]), discovery.epmd(["a"]))
  assert_sources(remora.file("a"), discovery.file("a"))
  assert_sources(remora.hosts_file("a"), discovery.hosts_file("a"))
}

pub fn an_option_reaches_only_the_sources_that_have_it_test() {
  let old =
    remora.kubernetes(basename: "app", namespace: "prod", selector: "a=b")
    |> remora.also(remora.kubernetes_dns("app", "prod", "headless"))
    |> remora.also(remora.multicast("239.1.1.1", 4000, "secret"))
    |> remora.also(remora.none() |> remora.with_grace(3))
    |> remora.with_kubernetes_addressing(remora.Hostname)
    |> remora.with_kubernetes_service("shop")
    |> remora.with_kubernetes_domain("test")
    |> remora.with_kubernetes_api("server", "token", "ca")
    |> remora.with_multicast_interface("lo")
  let new =
    remora.new()
    |> remora.discover(
      discovery.kubernetes("app", "prod")
      |> discovery.with_selector("a=b")
      |> discovery.with_addressing(discovery.Hostname)
      |> discovery.with_service("shop")
      |> discovery.with_domain("test")
      |> discovery.with_api("server", "token", "ca"),
    )
    |> remora.discover(
      discovery.kubernetes_dns("app", "prod", "headless")
      |> discovery.with_domain("test"),
    )
    |> remora.discover(
      discovery.multicast("239.1.1.1", 4000, "secret")
      |> discovery.with_interface("lo"),
    )
    |> remora.with_grace(3)
  let assert True = old == new
}

pub fn errors_test() {
  let describers: List(fn(remora.StatusError) -> String) = [
    remora.describe_status_error,
    cluster.describe_read_error,
    health.describe_health_error,
    monitor.describe_monitor_error,
  ]
  use describe <- list.each(describers)
  let assert True =
    describe(unavailable.Timeout) == unavailable.describe(unavailable.Timeout)
}
