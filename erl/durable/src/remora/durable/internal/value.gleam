//// States, commands and replies as the bytes that are sent and stored. The
//// application's codecs may panic.

import gleam/bit_array
import gleam/bool
import gleam/dynamic.{type Dynamic}
import gleam/result
import gleam/string
import remora/codec.{type Codec}
import remora/durable/internal/digest.{type Digest}
import remora/durable/internal/failure.{type Failure}
import remora/durable/internal/system

pub const bytes_max = 1_048_576

pub type Role {
  State
  Timers
  Sends
  Command
  Reply
}

/// The labels say in which order the records in the bytes have their fields. They
/// are empty if there are none, or if the writer has not kept them.
pub type Encoded {
  Encoded(bytes: BitArray, labels: BitArray)
}

pub type Term {
  Term(value: Dynamic, layouts: List(Layout))
}

/// A constructor, and the labels of its required fields. This is a stored format.
pub type Layout =
  #(Dynamic, List(String))

/// A message has no labels, so its fields are read by position.
pub fn message(bytes: BitArray) -> Encoded {
  Encoded(bytes, <<>>)
}

/// Refuses what the codec cannot read again, before it is stored.
pub fn encode(role: Role, codec: Codec(a), value: a) -> Result(Encoded, Failure) {
  result.try(to_readable_term(role, codec, value), pack(role, _))
}

/// As `encode`, for a command whose caller has chosen its id.
pub fn encode_with_digest(
  codec: Codec(a),
  command: a,
) -> Result(#(Encoded, Digest), Failure) {
  use term <- result.try(to_readable_term(Command, codec, command))
  use encoded <- result.try(pack(Command, term))
  use <- guarded(Command, "encoded")
  Ok(#(encoded, digest.new(codec, term.value)))
}

fn to_readable_term(
  role: Role,
  codec: Codec(a),
  value: a,
) -> Result(Term, Failure) {
  use term <- result.try(to_term(role, codec, value))
  from_term(role, codec, term) |> result.replace(term)
}

pub fn decode(
  role: Role,
  codec: Codec(a),
  encoded: Encoded,
) -> Result(a, Failure) {
  result.try(unpack(role, encoded), from_term(role, codec, _))
}

/// Turns a stored value into a message, with its fields in the present order.
pub fn to_message(
  role: Role,
  codec: Codec(a),
  stored: Encoded,
) -> Result(BitArray, Failure) {
  use <- bool.guard(stored.labels == <<>>, Ok(stored.bytes))
  use value <- result.try(decode(role, codec, stored))
  use present <- result.map(encode(role, codec, value))
  // The stored bytes may have optional fields that only the receiver knows.
  case present.labels == stored.labels {
    True -> stored.bytes
    False -> present.bytes
  }
}

pub fn to_term(role: Role, codec: Codec(a), value: a) -> Result(Term, Failure) {
  use <- guarded(role, "encoded")
  let #(term, layouts) = collect(fn() { codec.try_to_term(codec, value) })
  result.map(term, Term(_, layouts))
}

pub fn from_term(role: Role, codec: Codec(a), term: Term) -> Result(a, Failure) {
  use <- guarded(role, "decoded")
  use value <- result.try(
    read_with(term.layouts, fn() { codec.from_term(codec, term.value) })
    |> result.map_error(codec.describe_decode_error),
  )
  // Records that their labels cannot tell apart must all have kept their order.
  let unsure = ambiguous(term.layouts)
  let present = fn() { collect(fn() { codec.to_term(codec, value) }).1 }
  case unsure == [] || unsure == ambiguous(present()) {
    True -> Ok(value)
    False ->
      Error(
        "two of its records have the same constructor and labels, and the order of their fields has changed",
      )
  }
}

pub fn pack(role: Role, term: Term) -> Result(Encoded, Failure) {
  let bytes = term_to_bytes(term.value)
  let labels = case term.layouts {
    [] -> <<>>
    layouts -> term_to_bytes(layouts)
  }
  { "the size in bytes of the " <> name(role) }
  |> failure.check_limit(bit_array.byte_size(bytes), bytes_max)
  |> result.replace(Encoded(bytes:, labels:))
}

pub fn unpack(role: Role, encoded: Encoded) -> Result(Term, Failure) {
  use <- guarded(role, "decoded")
  case bytes_to_term(encoded.bytes), read_labels(encoded.labels) {
    Ok(value), Ok(layouts) -> Ok(Term(value:, layouts:))
    Error(Nil), _ -> Error("it is not an Erlang term")
    _, Error(Nil) -> Error("its labels are damaged")
  }
}

fn read_labels(bytes: BitArray) -> Result(List(Layout), Nil) {
  use <- bool.guard(bytes == <<>>, Ok([]))
  use term <- result.try(bytes_to_term(bytes))
  codec.list(codec.pair(codec.term(), codec.list(codec.string)))
  |> codec.from_term(term)
  |> result.replace_error(Nil)
}

pub fn show(bytes: BitArray) -> String {
  case bytes_to_term(bytes) {
    Ok(term) -> string.inspect(term)
    Error(Nil) -> "not an Erlang term: " <> bit_array.base16_encode(bytes)
  }
}

fn guarded(
  role: Role,
  verb: String,
  run: fn() -> Result(a, String),
) -> Result(a, Failure) {
  use why <- result.map_error(result.flatten(system.rescue(run)))
  let detail = "the " <> name(role) <> " cannot be " <> verb <> ": " <> why
  let code = case role {
    State | Timers | Sends -> "bad_state"
    Command -> "bad_command"
    Reply -> "bad_reply"
  }
  failure.lasting(code, detail)
}

fn name(role: Role) -> String {
  case role {
    State -> "state"
    Timers -> "timers"
    Sends -> "pending sends"
    Command -> "command"
    Reply -> "reply"
  }
}

/// Unlike `pack`, this has no limit.
@external(erlang, "erlang", "term_to_binary")
pub fn term_to_bytes(term: a) -> BitArray

@external(erlang, "remora_durable_ffi", "to_term")
fn bytes_to_term(bytes: BitArray) -> Result(Dynamic, Nil)

@external(erlang, "remora_codec_labels", "collect")
fn collect(encode: fn() -> a) -> #(a, List(Layout))

@external(erlang, "remora_codec_labels", "read_with")
fn read_with(stored: List(Layout), decode: fn() -> Result(a, e)) -> Result(a, e)

@external(erlang, "remora_codec_labels", "ambiguous")
fn ambiguous(layouts: List(Layout)) -> List(Layout)
