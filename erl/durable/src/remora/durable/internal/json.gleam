//// The JSON in which PostgreSQL gets a batch. It has only fixed names, numbers
//// and hexadecimal digits, so nothing needs escaping.

import gleam/option.{type Option, None, Some}

/// This is iodata. A `StringTree` would be checked for UTF-8 when it is joined.
pub type Json

@external(erlang, "erlang", "iolist_to_binary")
pub fn to_string(json: Json) -> String

/// It leaves out the fields that are null, which SQL reads in the same way.
@external(erlang, "remora_durable_json", "object")
pub fn object(fields: List(#(String, Json))) -> Json

@external(erlang, "remora_durable_json", "array")
pub fn array(items: List(a), to_json: fn(a) -> Json) -> Json

pub fn nullable(value: Option(a), to_json: fn(a) -> Json) -> Json {
  case value {
    Some(value) -> to_json(value)
    None -> null()
  }
}

@external(erlang, "remora_durable_json", "null")
pub fn null() -> Json

@external(erlang, "remora_durable_json", "bool")
pub fn bool(value: Bool) -> Json

@external(erlang, "remora_durable_json", "int")
pub fn int(value: Int) -> Json

@external(erlang, "remora_durable_json", "bytea")
pub fn bytea(bytes: BitArray) -> Json
