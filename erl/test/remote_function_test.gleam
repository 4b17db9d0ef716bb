//// RPC that the compiler checks.

import gleam/dynamic.{type Dynamic}
import gleam/erlang/atom
import gleam/erlang/process.{type Pid}
import gleam/list
import gleam/option.{type Option, None, Some}
import gleam/string
import next_release
import remora/cluster
import remora/codec
import remora/remote_call.{
  type Function, BadArgument, BadResult, CallFailed, NotPublic, RpcUndefined,
}
import remora/settings
import tests

fn run(description: fn() -> Function(a, b), argument: a) {
  tests.together()
  remote_call.run(description, tests.other, argument, within: 5000)
}

// Neither term equals its value, so the function needs both codecs on its node.
pub fn where() -> Function(Int, #(String, Int)) {
  let as_text = codec.map(codec.string, string.length, string.repeat("x", _))
  remote_call.function(
    fn(number) { #(cluster.self_node(), number + 1) },
    codec.tagged("count", 1, as_text),
    codec.pair(codec.string, as_text),
  )
}

pub fn a_function_runs_on_one_node_or_on_many_test() {
  let here = cluster.self_node()
  let assert True = run(where, 2) == Ok(#(tests.other, 3))
  let assert True = remote_call.run(where, here, 2, 5000) == Ok(#(here, 3))
  let assert Ok(3) = run(next_release.length, "cup")
  let absent = "absent@127.0.0.1"
  settings.set_allow_atom_creation(True)
  let assert Ok(Nil) = settings.set_max_new_atoms(10_000)
  let assert True =
    remote_call.run_all(where, [tests.other, absent, here], 0, within: 5000)
    == [
      #(tests.other, Ok(#(tests.other, 1))),
      #(absent, Error(CallFailed(remote_call.RpcNodeDown(absent)))),
      #(here, Ok(#(here, 1))),
    ]
}

fn private() -> Function(Int, #(String, Int)) {
  where()
}

pub fn a_description_that_no_node_can_find_is_refused_test() {
  let refused = Error(NotPublic("remote_function_test", "private"))
  let assert True = run(private, 1) == refused
  let assert True =
    remote_call.run_all(private, [tests.other], 1, 5000)
    == [#(tests.other, refused)]
  let captured = where()
  list.each([fn() { where() }, fn() { captured }], fn(anonymous) {
    let assert Error(NotPublic("remote_function_test", _)) = run(anonymous, 1)
  })
}

// The other node plays a release in which this function is something else.
fn by_release(this: a, other: b) -> a {
  case cluster.self_node() == tests.other {
    True -> tests.believe(other)
    False -> this
  }
}

fn same(codec: codec.Codec(a)) -> Function(a, a) {
  remote_call.function(fn(value) { value }, codec, codec)
}

pub fn other_argument() -> Function(Int, Int) {
  by_release(same(codec.int), same(codec.string))
}

pub fn other_result() -> Function(String, String) {
  by_release(same(codec.string), next_release.length())
}

pub fn no_description() -> Function(Int, Int) {
  by_release(same(codec.int), 7)
}

pub fn a_release_with_other_types_says_so_test() {
  let assert Error(BadArgument("expected String, found Int")) =
    run(other_argument, 1)
  let assert Error(BadResult("expected String, found Int")) =
    run(other_result, "cup")
  let assert Error(CallFailed(RpcUndefined(_, "no_description", 0))) =
    run(no_description, 1)
}

@external(erlang, "remora_function", "serve")
fn serve(module: atom.Atom, name: atom.Atom, argument: Int) -> Dynamic

@external(erlang, "erlang", "node")
fn node_of(pid: Pid) -> atom.Atom

pub fn a_node_without_the_description_says_so_test() {
  let undefined = tests.term(atom.create("undefined"))
  let assert True =
    serve(atom.create("next_release"), atom.create("gone"), 1) == undefined
  let assert True =
    serve(atom.create("gone"), atom.create("gone"), 1) == undefined

  // Like a VM of 0.8, a companion lacks the module that serves descriptions.
  let companion = atom.to_string(node_of(tests.native_pid()))
  let assert Error(CallFailed(RpcUndefined("remote_function_test", "where", 0))) =
    remote_call.run(where, companion, 1, within: 5000)
}

pub fn incomplete() -> Function(Option(Int), Option(Int)) {
  let only_none = codec.variants([codec.variant0(None)])
  remote_call.function(fn(_) { Some(1) }, only_none, only_none)
}

pub fn a_missing_constructor_is_named_on_either_node_test() {
  let assert Error(BadArgument("the codec has no variant for Some/1" <> _)) =
    run(incomplete, Some(1))
  let assert Error(BadResult("the codec has no variant for Some/1" <> _)) =
    run(incomplete, None)
}

pub fn failing() -> Function(Int, Int) {
  remote_call.function(fn(_) { panic as "no luck" }, codec.int, codec.int)
}

pub fn a_panic_is_an_error_of_the_call_test() {
  let assert Error(CallFailed(remote_call.RpcRaised(_, reason))) =
    run(failing, 1)
  let assert True = string.contains(reason, "no luck")
}
