//// An entity's state, with the fields in it that only another release knows.

import gleam/dynamic.{type Dynamic}
import gleam/list
import gleam/option.{type Option, None, Some}
import gleam/result
import remora/codec.{type Codec}
import remora/durable/internal/failure.{type Failure}
import remora/durable/internal/store
import remora/durable/internal/value

pub type State(a) {
  Initial
  Saved(value: a, foreign: Option(Foreign))
}

/// The stored term, the part of it that this release knows, and the labels of
/// the rest.
pub opaque type Foreign {
  Foreign(stored: Dynamic, known: Dynamic, labels: List(String))
}

pub fn set(state: State(a), value: a) -> State(a) {
  case state {
    Initial -> Saved(value:, foreign: None)
    Saved(foreign:, ..) -> Saved(value:, foreign:)
  }
}

pub fn decode(
  column: Option(BitArray),
  codec: Codec(a),
) -> Result(State(a), Failure) {
  case column {
    None -> Ok(Initial)
    Some(bytes) -> {
      use stored <- result.try(value.unpack(value.State, bytes))
      use state <- result.try(value.from_term(value.State, codec, stored))
      use known <- result.map(value.to_term(value.State, codec, state))
      Saved(state, compare(stored, known))
    }
  }
}

/// Also returns the state as a later load will see it. One that its own codec
/// cannot read is refused, because it would make the key unusable.
pub fn encode(
  state: State(a),
  codec: Codec(a),
) -> Result(#(State(a), store.Column), Failure) {
  case state {
    Initial -> Ok(#(Initial, store.Clear))
    Saved(state, foreign) -> {
      use known <- result.try(value.to_term(value.State, codec, state))
      use state <- result.try(value.from_term(value.State, codec, known))
      let stored = {
        use term <- with_foreign(known, foreign)
        value.from_term(value.State, codec, term) == Ok(state)
      }
      use bytes <- result.map(value.pack(value.State, stored))
      #(Saved(state, compare(stored, known)), store.Put(bytes))
    }
  }
}

/// The labels of the foreign fields that have lost a value.
pub fn dropped_fields(before: State(a), after: State(a)) -> List(String) {
  case before, after {
    Saved(_, Some(old)), Saved(_, Some(new)) ->
      list.unique(subtract(old.labels, new.labels))
    Saved(_, Some(old)), Saved(_, None) -> list.unique(old.labels)
    _, _ -> []
  }
}

// Parts of an older version of the type may not fit into the new one.
fn with_foreign(
  known: Dynamic,
  foreign: Option(Foreign),
  reads_the_same: fn(Dynamic) -> Bool,
) -> Dynamic {
  case foreign {
    None -> known
    Some(old) -> {
      let merged = carry(old.stored, old.known, known)
      case reads_the_same(merged) {
        True -> merged
        False -> known
      }
    }
  }
}

fn compare(stored: Dynamic, known: Dynamic) -> Option(Foreign) {
  case unknown(stored, known) {
    [] -> None
    labels -> Some(Foreign(stored:, known:, labels:))
  }
}

@external(erlang, "remora_durable_fields", "unknown")
fn unknown(stored: Dynamic, known: Dynamic) -> List(String)

@external(erlang, "remora_durable_fields", "carry")
fn carry(stored: Dynamic, known: Dynamic, new: Dynamic) -> Dynamic

@external(erlang, "lists", "subtract")
fn subtract(from: List(a), each: List(a)) -> List(a)
