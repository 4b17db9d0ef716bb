//// What a key remembers of the command that has an id. `remora_durable_digest`
//// has the format.

import gleam/dynamic.{type Dynamic}
import remora/codec.{type Codec}

pub type Digest =
  BitArray

/// A generated id needs no digest, and release 0.8 sends and stores none.
pub const unknown = <<>>

/// The codec must have written the term.
@external(erlang, "remora_durable_digest", "new")
pub fn new(codec: Codec(a), term: Dynamic) -> Digest

/// Whether the commands are known to differ.
@external(erlang, "remora_durable_digest", "conflict")
pub fn conflict(one: Digest, other: Digest) -> Bool

/// A digest is stored among the labels of its command's reply.
@external(erlang, "remora_durable_digest", "attach")
pub fn attach(labels: BitArray, digest: Digest) -> BitArray

@external(erlang, "remora_durable_digest", "detach")
pub fn detach(stored_labels: BitArray) -> #(BitArray, Digest)
