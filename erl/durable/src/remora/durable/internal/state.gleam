//// An entity's state, with the fields in it that only another release knows.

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
  Saved(value: a, foreign: Option(Foreign), is_outdated: Bool)
}

/// The stored term, the part of it that this release knows, and the labels of
/// the rest.
pub opaque type Foreign {
  Foreign(stored: Term, known: Dynamic, labels: List(String))
}

pub fn set(state: State(a), value: a) -> State(a) {
  case state {
    Initial -> Saved(value:, foreign: None, is_outdated: False)
    Saved(foreign:, ..) -> Saved(value:, foreign:, is_outdated: False)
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
      Saved(state, compare(stored, known), is_outdated: stored != known)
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
      let saved = Saved(state, compare(stored, known), is_outdated: False)
      #(saved, store.Put(encoded))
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
  foreign: Option(Foreign),
  reads_the_same: fn(Term) -> Bool,
) -> Term {
  case foreign {
    None -> known
    Some(old) -> {
      let #(stored, layouts) =
        rearrange(old.stored.value, old.stored.layouts, known.layouts)
      let merged = Term(carry(stored, old.known, known.value), layouts)
      case reads_the_same(merged) {
        True -> merged
        False -> known
      }
    }
  }
}

fn compare(stored: Term, known: Term) -> Option(Foreign) {
  case unknown(stored.value, known.value) {
    [] -> None
    labels -> Some(Foreign(stored:, known: known.value, labels:))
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

@external(erlang, "remora_durable_fields", "carry")
fn carry(stored: Dynamic, known: Dynamic, new: Dynamic) -> Dynamic

@external(erlang, "lists", "subtract")
fn subtract(from: List(a), each: List(a)) -> List(a)
