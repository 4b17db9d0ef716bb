//// What stands in front of a subject that others in the cluster can reach.

import gleam/dynamic.{type Dynamic}
import gleam/erlang/process.{type Pid, type Subject}
import gleam/result
import remora/codec.{type Codec}
import remora/unavailable.{type Unavailable}

/// The two steps of a relay. They are separate so that a broadcast is decoded
/// once for all members that have the same codec.
pub type Forward(message) {
  Forward(
    decode: fn(Dynamic) -> Result(message, String),
    send: fn(message) -> Nil,
  )
}

/// The steps of the relay for a subject.
pub fn forward(
  codec: Codec(message),
  subject: Subject(message),
) -> Forward(message) {
  Forward(decode(codec, _), process.send(subject, _))
}

/// Decodes what came from the cluster, or says why that is not a message.
pub fn decode(codec: Codec(message), term: Dynamic) -> Result(message, String) {
  codec.from_term(codec, term) |> result.map_error(codec.describe_decode_error)
}

/// Replaces each relay by its actor, and leaves out those that are gone.
@external(erlang, "remora_shared_ffi", "actors")
pub fn actors(entries: List(#(Pid, a))) -> Result(List(#(Pid, a)), Unavailable)
