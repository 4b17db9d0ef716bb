//// Sentences that several modules' errors have in common.

import gleam/bit_array
import gleam/dynamic/decode
import gleam/int
import gleam/list
import gleam/string

pub fn not_started(service: String) -> String {
  service <> " is not started; call start_service, or configure it in the builder"
}

pub const no_owner: String =
  "no process is registered under the subject's name; start its actor first"

pub fn too_large(bytes: Int, limit: Int) -> String {
  "a message of "
  <> int.to_string(bytes)
  <> " bytes is larger than the limit of "
  <> int.to_string(limit)
  <> "; send less, or raise it with settings.set_max_message_size"
}

pub fn no_such_atom(text: String) -> String {
  "the atom \"" <> text <> "\" does not exist; " <> how_to_make_atom(text)
}

pub fn how_to_make_atom(text: String) -> String {
  case string.length(text) > 255 {
    True -> "an atom has at most 255 characters"
    False ->
      "allow new atoms with remora.with_max_new_atoms(100) at the start, or "
      <> "with settings.set_max_new_atoms"
  }
}

pub fn atom_budget_spent(limit: Int) -> String {
  "no new atom can be made: the limit of "
  <> int.to_string(limit)
  <> " is reached; raise it with settings.set_max_new_atoms"
}

pub fn refused(reason: String) -> String {
  "the request was refused: " <> reason
}

pub fn missing_variant(constructor: String) -> String {
  "the codec has no variant for "
  <> constructor
  <> "; list it in codec.variants, with its fields passed to it unchanged"
}

const errors_max: Int = 5

pub fn unexpected_shape(errors: List(decode.DecodeError)) -> String {
  list.take(errors, errors_max) |> list.map(one_shape) |> string.join(", and ")
}

fn one_shape(error: decode.DecodeError) -> String {
  let found = shorten(error.found, 300)
  let sentence = "expected " <> shorten(error.expected, 80) <> ", found " <> found
  case list.map(both_ends(error.path), shorten(_, 40)) {
    [] -> sentence
    path -> sentence <> " at " <> string.join(path, ".")
  }
}

fn both_ends(path: List(String)) -> List(String) {
  case list.length(path) - 8 {
    omitted if omitted > 0 -> {
      let gap = "(" <> int.to_string(omitted) <> " more)"
      list.append(list.take(path, 4), [gap, ..list.drop(path, 4 + omitted)])
    }
    _ -> path
  }
}

fn shorten(text: String, bytes: Int) -> String {
  case bit_array.byte_size(bit_array.from_string(text)) > bytes {
    True -> cut(text, bytes) <> "..."
    False -> text
  }
}

@external(erlang, "remora_text", "cut")
fn cut(text: String, bytes: Int) -> String
