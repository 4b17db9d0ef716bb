//// What an epmd answers, and what others do in its place.

import gleam/list
import remora/epmd

pub fn the_nodes_of_the_tests_test() {
  let assert Ok(nodes) = epmd.names("127.0.0.1", within: 5000)
  let named = fn(name) { list.find(nodes, fn(node) { node.name == name }) }
  let assert Ok(app) = named("app")
  let assert True = app.port > 0 && app.port < 65_536
  let assert Ok(_other) = named("other")
}

pub fn an_ipv6_literal_test() {
  let assert Ok([_, ..]) = epmd.names("::1", within: 5000)
}

pub fn a_host_that_is_none_test() {
  let assert Error(epmd.UnknownHost(_)) = epmd.names("no host", within: 1000)
  let assert Error(epmd.UnknownHost(_)) = epmd.names("", within: 1000)
}
