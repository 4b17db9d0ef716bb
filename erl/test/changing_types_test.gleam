//// Codecs of two releases, and the cost of their errors.

import gleam/bit_array
import gleam/dict
import gleam/erlang/atom
import gleam/erlang/process
import gleam/list
import gleam/result
import gleam/string
import next_release as next
import remora/codec.{type Codec}
import tests

pub type Message {
  Bid(amount: Int)
  Close
  Open(title: String)
}

fn old() -> Codec(Message) {
  codec.variants([
    codec.variant1(Bid, codec.int),
    codec.variant0(Close),
    codec.variant1(Open, codec.string),
  ])
}

fn new() -> Codec(next.Message) {
  next.message(codec.string)
}

fn pass(value: a, from: Codec(a), to: Codec(b)) -> Result(b, String) {
  codec.from_term(to, codec.to_term(from, value))
  |> result.map_error(codec.describe_decode_error)
}

pub fn an_added_field_passes_in_both_directions_test() {
  let bid = next.Bid("CHF", 7, True)
  assert pass(bid, new(), new()) == Ok(bid)
  assert pass(bid, new(), old()) == Ok(Bid(7))
  assert pass(Bid(7), old(), new()) == Ok(next.Bid("EUR", 7, False))
  assert pass(next.Close("late"), new(), old()) == Ok(Close)
  assert pass(Close, old(), new()) == Ok(next.Close("sold"))
}

pub fn optional_fields_keep_their_wire_form_test() {
  let fields = #(atom.create("$optional"), dict.from_list([#("reason", "")]))
  assert codec.to_term(new(), next.Close("")) == tests.term(#(Close, fields))
}

pub fn a_wrong_optional_field_does_not_get_the_default_test() {
  let numeric = codec.map(codec.int, string.repeat("x", _), string.length)
  assert pass(next.Bid("CHF", 7, True), next.message(numeric), new())
    == Error("expected String, found Int at currency")
}

pub fn two_optional_fields_cannot_share_a_label_test() {
  let twice =
    codec.record({
      use title <- codec.optional_field("title", "", codec.string)
      use reserve <- codec.optional_field("title", 0, codec.int)
      codec.success(next.Open(title:, reserve:))
    })
  assert result.is_error(codec.try_to_term(twice, next.Open("vase", 1)))
}

pub fn an_error_names_the_constructor_and_its_fields_test() {
  let assert Error("expected Variant, found " <> found) =
    pass(next.Withdraw(1), new(), old())
  assert found == "Withdraw/1 (the codec has Bid, Close, Open)"
  let assert Error("expected Variant, found " <> found) =
    pass(Open("vase"), old(), new())
  assert found == "Open/1 (the codec has Open(title, reserve))"
  let assert Error("expected Variant, found " <> found) =
    pass(next.Open("vase", 1), new(), old())
  assert found == "Open/2 (the codec has Open(_))"
}

pub fn other_versions_are_converted_test() {
  let version = codec.tagged("price", _, codec.int)
  let price =
    version(3)
    |> codec.also_reading(version(2), fn(dimes) { dimes * 10 })
    |> codec.also_reading(codec.int, fn(euros) {
      assert euros == 7
      700
    })
  assert pass(7, price, version(3)) == Ok(7)
  assert pass(7, version(2), price) == Ok(70)
  assert pass(7, codec.int, price) == Ok(700)
  let assert Error(why) = pass(7, version(4), price)
  assert string.contains(why, "found price version 4")
}

pub type Tree {
  Leaf
  Link(Int, Tree)
  Fork(#(List(Tree), List(Tree)))
}

fn chain() -> Codec(Tree) {
  codec.variants([
    codec.variant0(Leaf),
    codec.variant2(Link, codec.int, codec.lazy(chain)),
  ])
}

fn forks() -> Codec(Tree) {
  let side = codec.list(codec.lazy(forks))
  codec.map(codec.pair(side, side), Fork, fn(_) { #([], []) })
}

pub fn errors_take_linear_work_and_have_a_short_text_test() {
  use #(tree, wrap) <- list.each([
    #(chain(), fn(inner) { tests.term(#(atom.create("link"), 1.0, inner)) }),
    #(forks(), fn(inner) { tests.term(#(1, [inner])) }),
    #(forks(), fn(inner) { tests.term([inner]) }),
  ])
  let work = fn(depth) {
    let term =
      list.fold(list.repeat(Nil, depth), tests.term(Leaf), fn(inner, _) {
        wrap(inner)
      })
    let before = process_info(process.self(), Reductions).1
    let assert Error(why) = pass(term, codec.term(), tree)
    assert bit_array.byte_size(<<why:utf8>>) < 4000
    process_info(process.self(), Reductions).1 - before
  }
  assert work(3000) < 25 * work(300) + 100_000
}

pub fn long_names_are_cut_test() {
  let long = string.repeat("é", 50_000)
  let named = codec.tagged(_, 1, codec.int)
  let assert Error(why) = pass(1, named(long), named("price"))
  assert bit_array.byte_size(<<why:utf8>>) < 400
}

type Item {
  Reductions
}

@external(erlang, "erlang", "process_info")
fn process_info(pid: process.Pid, item: Item) -> #(Item, Int)
