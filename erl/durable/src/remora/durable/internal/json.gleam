//// The JSON in which PostgreSQL gets a batch. It has only fixed names, numbers
//// and hexadecimal digits, so nothing needs escaping.

import gleam/bit_array
import gleam/int
import gleam/list
import gleam/option.{type Option}

/// This is iodata. A `StringTree` would be checked for UTF-8 when it is joined.
pub type Json

@external(erlang, "erlang", "iolist_to_binary")
pub fn to_string(json: Json) -> String

@external(erlang, "remora_durable_ffi", "iodata")
fn text(text: String) -> Json

@external(erlang, "remora_durable_ffi", "iodata")
fn concat(parts: List(Json)) -> Json

@external(erlang, "lists", "join")
fn separate(separator: Json, items: List(Json)) -> List(Json)

/// It leaves out the fields that are null, which SQL reads in the same way.
pub fn object(fields: List(#(String, Json))) -> Json {
  let items = {
    use items, #(name, value) <- list.fold(fields, [])
    case value == null() {
      True -> items
      False -> [concat([text("\""), text(name), text("\":"), value]), ..items]
    }
  }
  enclose(items, "{", "}")
}

pub fn array(items: List(a), to_json: fn(a) -> Json) -> Json {
  list.map(items, to_json) |> enclose("[", "]")
}

fn enclose(items: List(Json), open: String, close: String) -> Json {
  concat([text(open), concat(separate(text(","), items)), text(close)])
}

pub fn nullable(value: Option(a), to_json: fn(a) -> Json) -> Json {
  option.map(value, to_json) |> option.unwrap(null())
}

pub fn null() -> Json {
  text("null")
}

pub fn bool(value: Bool) -> Json {
  case value {
    True -> text("true")
    False -> text("false")
  }
}

pub fn int(value: Int) -> Json {
  text(int.to_string(value))
}

pub fn bytea(bytes: BitArray) -> Json {
  concat([text("\"\\\\x"), text(bit_array.base16_encode(bytes)), text("\"")])
}
