//// An entity's state, with the fields in it that only another release knows.

import gleam/bool
import gleam/dynamic.{type Dynamic}
import gleam/list
import gleam/option.{type Option, None, Some}
import gleam/result
import remora/codec.{type Codec}
import remora/durable/internal/failure.{type Failure}
import remora/durable/internal/store
import remora/durable/internal/value.{type Encoded, type Layout, type Term, Term}

pub type State(a) {
  Initial
  /// An outdated state is stored in another form than this release writes. So it
  /// differs from the same value once that is saved, and is then written again.
  Saved(value: a, foreign: Option(Foreign(a)), is_outdated: Bool)
}

/// A value, its term with the foreign fields, and the part of that term that this
/// release knows. The labels are those of the foreign fields in the store.
pub opaque type Foreign(a) {
  Foreign(value: a, full: Term, known: Dynamic, labels: List(String))
}

pub fn set(state: State(a), value: a, codec: Codec(a)) -> State(a) {
  let foreign = case state {
    Initial -> None
    Saved(previous, foreign, ..) ->
      option.map(foreign, follow(_, previous, codec))
  }
  Saved(value:, foreign:, is_outdated: False)
}

// Only a batch's last state is stored, but an earlier one may have removed a record.
// Its successor must not inherit from it.
fn follow(foreign: Foreign(a), state: a, codec: Codec(a)) -> Foreign(a) {
  use <- bool.guard(state == foreign.value, foreign)
  case value.to_term(value.State, codec, state) {
    Ok(known) ->
      Foreign(state, merge(foreign, known), known.value, foreign.labels)
    Error(_) -> foreign
  }
}

pub fn decode(
  column: Option(Encoded),
  codec: Codec(a),
) -> Result(State(a), Failure) {
  case column {
    None -> Ok(Initial)
    Some(encoded) -> {
      use stored <- result.try(value.unpack(value.State, encoded))
      use state <- result.try(value.from_term(value.State, codec, stored))
      use known <- result.map(value.to_term(value.State, codec, state))
      let foreign = {
        use found <- option.map(compare(state, stored, known))
        let #(term, layouts) =
          rearrange(stored.value, stored.layouts, known.layouts)
        Foreign(..found, full: Term(adopt(term, known.value), layouts))
      }
      Saved(state, foreign, is_outdated: stored != known)
    }
  }
}

/// Also returns the state as a later load will see it. One that its own codec
/// cannot read is refused, because it would make the key unusable.
pub fn encode(
  state: State(a),
  codec: Codec(a),
) -> Result(#(State(a), store.Column(Encoded)), Failure) {
  case state {
    Initial -> Ok(#(Initial, store.Clear))
    Saved(state, foreign, ..) -> {
      use known <- result.try(value.to_term(value.State, codec, state))
      use state <- result.try(value.from_term(value.State, codec, known))
      let stored = {
        use term <- with_foreign(known, foreign)
        value.from_term(value.State, codec, term) == Ok(state)
      }
      use encoded <- result.map(value.pack(value.State, stored))
      let foreign = compare(state, stored, known)
      #(Saved(state, foreign, is_outdated: False), store.Put(encoded))
    }
  }
}

/// The labels of the foreign fields that have lost a value.
pub fn dropped_fields(before: State(a), after: State(a)) -> List(String) {
  case before, after {
    Saved(foreign: Some(old), ..), Saved(foreign: Some(new), ..) ->
      list.unique(subtract(old.labels, new.labels))
    Saved(foreign: Some(old), ..), Saved(foreign: None, ..) ->
      list.unique(old.labels)
    _, _ -> []
  }
}

// Parts of an older version of the type may not fit into the new one.
fn with_foreign(
  known: Term,
  foreign: Option(Foreign(a)),
  reads_the_same: fn(Term) -> Bool,
) -> Term {
  case foreign {
    None -> known
    Some(old) -> {
      let merged = merge(old, known)
      case reads_the_same(merged) {
        True -> merged
        False -> known
      }
    }
  }
}

fn merge(old: Foreign(a), known: Term) -> Term {
  let #(full, layouts) =
    rearrange(old.full.value, old.full.layouts, known.layouts)
  Term(carry(full, old.known, known.value), layouts)
}

fn compare(value: a, stored: Term, known: Term) -> Option(Foreign(a)) {
  case unknown(stored.value, known.value) {
    [] -> None
    labels -> Some(Foreign(value:, full: stored, known: known.value, labels:))
  }
}

@external(erlang, "remora_durable_fields", "unknown")
fn unknown(stored: Dynamic, known: Dynamic) -> List(String)

@external(erlang, "remora_durable_fields", "rearrange")
fn rearrange(
  term: Dynamic,
  stored: List(Layout),
  present: List(Layout),
) -> #(Dynamic, List(Layout))

@external(erlang, "remora_durable_fields", "adopt")
fn adopt(stored: Dynamic, known: Dynamic) -> Dynamic

@external(erlang, "remora_durable_fields", "carry")
fn carry(full: Dynamic, known: Dynamic, new: Dynamic) -> Dynamic

@external(erlang, "lists", "subtract")
fn subtract(from: List(a), each: List(a)) -> List(a)
