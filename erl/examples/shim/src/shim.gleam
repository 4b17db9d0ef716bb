//// Uses a C-node through `remora_shim` alone. It imports nothing of remora and
//// starts no process of it. `run.sh` starts the C-node and a plain OTP node.

import gleam/dict.{type Dict}
import gleam/dynamic.{type Dynamic}
import gleam/erlang/atom.{type Atom}
import gleam/erlang/process.{type Pid}
import gleam/erlang/reference.{type Reference}
import gleam/io

type Policy {
  RandomExit
}

@external(erlang, "remora_shim", "connect")
fn connect(cnode: Atom, node: Atom) -> Dynamic

@external(erlang, "remora_shim", "register_name")
fn register_name(cnode: Atom, name: String, pid: Pid, by: Policy) -> Dynamic

@external(erlang, "remora_shim", "join")
fn join(cnode: Atom, scope: Atom, group: String, pid: Pid) -> Dynamic

@external(erlang, "remora_shim", "monitor")
fn monitor(cnode: Atom, scope: Atom, group: String) -> #(Reference, List(Pid))

@external(erlang, "remora_shim", "rpc")
fn rpc(
  cnode: Atom,
  node: Atom,
  module: Atom,
  function: Atom,
  arguments: List(String),
  timeout: Int,
  options: Dict(Atom, Dynamic),
) -> Result(a, Dynamic)

pub fn run(cnode: Atom, plain: Atom) -> Nil {
  let me = process.self()
  let scope = atom.create("pg")
  connect(cnode, plain)

  let assert Ok("HELLO") = call(cnode, plain, "string", "uppercase", "hello")
  io.println("rpc: the plain node says HELLO")

  register_name(cnode, "printer", me, RandomExit)
  await(fn() {
    call(cnode, plain, "global", "whereis_name", "printer") == Ok(me)
  })
  io.println("names: the plain node's global finds the printer")

  let assert #(watch, []) = monitor(cnode, scope, "staff")
  join(cnode, scope, "staff", me)
  process.new_selector()
  |> process.select_record(watch, 3, fn(_event) { Nil })
  |> process.selector_receive_forever
  io.println("monitors: the staff has changed")

  await(fn() { call(cnode, plain, "pg", "get_members", "staff") == Ok([me]) })
  io.println("groups: the plain node's pg lists the printer")
}

fn call(
  cnode: Atom,
  node: Atom,
  module: String,
  function: String,
  argument: String,
) -> Result(a, Dynamic) {
  let #(module, function) = #(atom.create(module), atom.create(function))
  rpc(cnode, node, module, function, [argument], 60_000, dict.new())
}

// The plain node may still be exchanging names and groups with the C-node.
fn await(condition: fn() -> Bool) -> Nil {
  case condition() {
    True -> Nil
    False -> {
      process.sleep(10)
      await(condition)
    }
  }
}
