//// What is stored while types change. It runs on every store.

import durable_support.{patience} as support
import gleam/erlang/process
import gleam/list
import gleam/option.{None, Some}
import gleam/string
import remora/codec.{type Codec}
import remora/durable.{
  type CallError, type Store, MaybeApplied, NotApplied, Page,
}

/// Each release has its own idea of what the two places hold.
pub type Account {
  Account(first: Int, second: Int)
}

pub type Book {
  Book(accounts: List(Account), extra: List(Account))
}

fn account(first_label: String, second_label: String) -> Codec(Account) {
  codec.record({
    use first <- codec.field(first_label, codec.int)
    use second <- codec.field(second_label, codec.int)
    codec.success(Account(first:, second:))
  })
}

fn original() -> Codec(Account) {
  account("balance", "debt")
}

fn reordered() -> Codec(Account) {
  account("debt", "balance")
}

fn book(account: Codec(Account)) -> Codec(Book) {
  codec.record({
    use accounts <- codec.field("accounts", codec.list(account))
    use extra <- codec.optional_field("extra", [], codec.list(account))
    codec.success(Book(accounts:, extra:))
  })
}

// Runs one release for one command, which replaces the state or else saves it
// unchanged. The reply is the state.
fn saving(
  store: Store,
  state: Codec(a),
  new: option.Option(a),
) -> Result(a, CallError) {
  let kind = durable.new("notes", state, codec.nil(), codec.unchecked())
  let initial = fn(_) {
    let assert Some(first) = new
    first
  }
  let child = {
    use old, _, _ <- durable.supervised(kind, store, initial)
    let state = option.unwrap(new, old)
    durable.reply(state) |> durable.save(state)
  }
  use <- support.with_children([child])
  durable.call(kind, "a", patience, Nil)
}

pub fn reordered_fields_keep_their_values(store: Store) {
  let stored = Book([Account(100, 5)], [Account(7, 1)])
  assert saving(store, book(original()), Some(stored)) == Ok(stored)
  assert saving(store, book(reordered()), None)
    == Ok(Book([Account(5, 100)], [Account(1, 7)]))
  assert saving(store, book(original()), None) == Ok(stored)
}

pub fn other_labels_are_refused_until_a_codec_reads_them(store: Store) {
  let assert Ok(_) = saving(store, original(), Some(Account(100, 5)))
  let renamed = account("owed", "balance")
  let assert Error(NotApplied("bad_state", why)) = saving(store, renamed, None)
  assert string.contains(why, "found the labels (balance, debt)")
  let both = {
    use old <- codec.also_reading(renamed, original())
    Account(old.second, old.first)
  }
  assert saving(store, both, None) == Ok(Account(5, 100))
  assert saving(store, renamed, None) == Ok(Account(5, 100))
}

pub fn a_corrected_label_is_read_by_position(store: Store) {
  let stored = Book([Account(100, 5)], [Account(7, 1)])
  let misspelt = book(account("ballance", "debt"))
  assert saving(store, misspelt, Some(stored)) == Ok(stored)
  assert saving(store, book(original()), None) == Ok(stored)
  assert saving(store, misspelt, None) == Ok(stored)
}

pub fn a_codec_for_the_stored_labels_comes_before_positions(store: Store) {
  let euros = account("euros", "debt")
  let assert Ok(_) = saving(store, book(euros), Some(Book([Account(1, 5)], [])))
  let cents = {
    use old <- codec.also_reading(account("cents", "debt"), euros)
    Account(..old, first: 100 * old.first)
  }
  let renamed =
    codec.record({
      use accounts <- codec.field("entries", codec.list(cents))
      use extra <- codec.optional_field("extra", [], codec.list(cents))
      codec.success(Book(accounts:, extra:))
    })
  assert saving(store, renamed, None) == Ok(Book([Account(100, 5)], []))
}

pub fn fields_without_labels_gain_them_when_saved(store: Store) {
  let plain = codec.variants([codec.variant2(Account, codec.int, codec.int)])
  let other = account("x", "y")
  let pair = #(Account(100, 5), Account(1, 2))
  assert saving(store, codec.pair(plain, other), Some(pair)) == Ok(pair)
  assert saving(store, codec.pair(original(), other), None) == Ok(pair)
  assert saving(store, codec.pair(reordered(), other), None)
    == Ok(#(Account(5, 100), Account(1, 2)))
}

pub fn records_that_differ_only_in_order_are_never_mixed_up(store: Store) {
  let pair = #(Account(100, 5), Account(1, 2))
  let both = codec.pair(original(), reordered())
  assert saving(store, both, Some(pair)) == Ok(pair)
  list.each([original(), reordered()], fn(second) {
    let assert Error(NotApplied("bad_state", _)) =
      saving(store, codec.pair(reordered(), second), None)
  })
  assert saving(store, both, None) == Ok(pair)
}

// This is `book` in a release that knows its optional field by another label.
fn book_without_extra(account: Codec(Account)) -> Codec(Book) {
  codec.record({
    use accounts <- codec.field("accounts", codec.list(account))
    use extra <- codec.optional_field("other", [], codec.list(account))
    codec.success(Book(accounts:, extra:))
  })
}

pub fn unknown_fields_survive_a_release_with_another_order(store: Store) {
  let stored = Book([Account(100, 5)], [Account(7, 1)])
  assert saving(store, book(original()), Some(stored)) == Ok(stored)
  let older = book_without_extra(reordered())
  assert saving(store, older, None) == Ok(Book([Account(5, 100)], []))
  assert saving(store, book(original()), None) == Ok(stored)
  let assert Ok(_) = saving(store, older, Some(Book([], [])))
  assert saving(store, book(reordered()), None) == Ok(Book([], [Account(1, 7)]))
}

pub fn timers_and_replies_are_read_by_their_labels(store: Store) {
  let fired = process.new_subject()
  let release = fn(account, is_ready) {
    let kind = durable.new("notes", codec.int, codec.option(account), account)
    let child = {
      use _, command, _ <- durable.supervised(kind, store, fn(_) { 0 })
      let step = durable.reply(Account(100, 5))
      case command {
        None -> durable.set_timer(step, "t", 0, Some(Account(7, 1)))
        Some(sent) -> {
          assert is_ready
          durable.after_commit(step, fn() { process.send(fired, sent) })
        }
      }
    }
    use <- support.with_children([child])
    let reply = durable.call_with_id(kind, "a", "1", patience, None)
    assert !is_ready || process.receive(fired, patience) == Ok(Account(1, 7))
    reply
  }
  assert release(original(), False) == Ok(Account(100, 5))
  let assert Error(MaybeApplied("bad_reply", _)) =
    release(account("debt", "y"), False)
  assert release(account("x", "y"), False) == Ok(Account(100, 5))
  assert release(reordered(), True) == Ok(Account(5, 100))
}

pub fn saving_an_equal_state_stores_the_present_form(store: Store) {
  let new = codec.tagged("price", 2, codec.pair(codec.string, codec.int))
  let both = codec.also_reading(new, codec.int, fn(n) { #("EUR", n * 100) })
  assert saving(store, codec.int, Some(7)) == Ok(7)
  assert saving(store, both, None) == Ok(#("EUR", 700))
  assert saving(store, new, None) == Ok(#("EUR", 700))
}

pub fn an_old_form_is_replaced_although_it_has_unknown_fields(store: Store) {
  let stored = Book([Account(100, 5)], [Account(7, 1)])
  assert saving(store, book(original()), Some(stored)) == Ok(stored)
  let new = codec.tagged("account", 2, original())
  let both = codec.also_reading(new, original(), fn(same) { same })
  let known = Book([Account(100, 5)], [])
  assert saving(store, book_without_extra(both), None) == Ok(known)
  assert saving(store, book_without_extra(new), None) == Ok(known)
  assert saving(store, book(both), None) == Ok(stored)
}

pub fn stored_keys_are_listed_in_pages(store: Store) {
  let page = fn(after, limit) {
    durable.keys(support.kind(), store, after, limit)
  }
  assert page(None, 1) == Ok(Page([], None))
  let assert Ok(_) =
    support.running(store, fn() {
      list.each(["é", "a\u{0}", "a", "", "B", "deleted"], fn(key) {
        let assert Ok(_) = support.call(key, [support.Append("x")])
      })
      let assert Ok(_) = support.call("deleted", [support.Delete])
      let assert Ok(_) = support.call("only read", [])
      support.call("timer", [support.After("t", patience, [])])
    })
  assert page(None, 3) == Ok(Page(["", "B", "a"], Some("a")))
  assert page(Some("a"), 3) == Ok(Page(["a\u{0}", "timer", "é"], None))
  assert page(Some(""), 1) == Ok(Page(["B"], Some("B")))
  let other = durable.new("other", codec.int, codec.int, codec.int)
  assert durable.keys(other, store, None, 10_000) == Ok(Page([], None))
  let assert Error("notes: the limit must be" <> _) = page(None, 0)
  let assert Error("notes: the limit must be" <> _) = page(None, 10_001)
}
