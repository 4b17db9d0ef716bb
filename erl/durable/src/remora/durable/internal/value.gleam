//// States, commands and replies as the bytes that are sent and stored. The
//// application's codecs may panic.

import gleam/bit_array
import gleam/dynamic.{type Dynamic}
import gleam/result
import gleam/string
import remora/codec.{type Codec}
import remora/durable/internal/failure.{type Failure}
import remora/durable/internal/system

pub const bytes_max = 1_048_576

pub type Role {
  State
  Timers
  Command
  Reply
}

/// Refuses what the codec cannot read again, before it is stored.
pub fn encode(
  role: Role,
  codec: Codec(a),
  value: a,
) -> Result(BitArray, Failure) {
  use term <- result.try(to_term(role, codec, value))
  use _ <- result.try(from_term(role, codec, term))
  pack(role, term)
}

pub fn decode(
  role: Role,
  codec: Codec(a),
  bytes: BitArray,
) -> Result(a, Failure) {
  result.try(unpack(role, bytes), from_term(role, codec, _))
}

pub fn to_term(
  role: Role,
  codec: Codec(a),
  value: a,
) -> Result(Dynamic, Failure) {
  use <- guarded(role, "encoded")
  codec.try_to_term(codec, value)
}

pub fn from_term(
  role: Role,
  codec: Codec(a),
  term: Dynamic,
) -> Result(a, Failure) {
  use <- guarded(role, "decoded")
  codec.from_term(codec, term) |> result.map_error(codec.describe_decode_error)
}

pub fn pack(role: Role, term: Dynamic) -> Result(BitArray, Failure) {
  let bytes = term_to_bytes(term)
  { "the size in bytes of the " <> name(role) }
  |> failure.check_limit(bit_array.byte_size(bytes), bytes_max)
  |> result.replace(bytes)
}

pub fn unpack(role: Role, bytes: BitArray) -> Result(Dynamic, Failure) {
  use <- guarded(role, "decoded")
  bytes_to_term(bytes) |> result.replace_error("it is not an Erlang term")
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
    State | Timers -> "bad_state"
    Command -> "bad_command"
    Reply -> "bad_reply"
  }
  failure.lasting(code, detail)
}

fn name(role: Role) -> String {
  case role {
    State -> "state"
    Timers -> "timers"
    Command -> "command"
    Reply -> "reply"
  }
}

/// Unlike `pack`, this has no limit.
@external(erlang, "erlang", "term_to_binary")
pub fn term_to_bytes(term: Dynamic) -> BitArray

@external(erlang, "remora_durable_ffi", "to_term")
fn bytes_to_term(bytes: BitArray) -> Result(Dynamic, Nil)
