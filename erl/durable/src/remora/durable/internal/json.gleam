//// The JSON in which PostgreSQL gets a batch. It has only fixed names, numbers
//// and hexadecimal digits, so nothing needs escaping.

import gleam/bit_array
import gleam/int
import gleam/list
import gleam/option.{type Option}
import gleam/string_tree.{type StringTree, concat, from_string, from_strings}

pub type Json =
  StringTree

pub fn to_string(json: Json) -> String {
  string_tree.to_string(json)
}

pub fn object(fields: List(#(String, Json))) -> Json {
  list.map(fields, fn(field) {
    concat([from_strings(["\"", field.0, "\":"]), field.1])
  })
  |> enclose("{", "}")
}

pub fn array(items: List(a), to_json: fn(a) -> Json) -> Json {
  list.map(items, to_json) |> enclose("[", "]")
}

fn enclose(items: List(Json), open: String, close: String) -> Json {
  concat([from_string(open), string_tree.join(items, ","), from_string(close)])
}

pub fn nullable(value: Option(a), to_json: fn(a) -> Json) -> Json {
  option.map(value, to_json) |> option.unwrap(null())
}

pub fn null() -> Json {
  from_string("null")
}

pub fn bool(value: Bool) -> Json {
  case value {
    True -> from_string("true")
    False -> from_string("false")
  }
}

pub fn int(value: Int) -> Json {
  from_string(int.to_string(value))
}

pub fn bytea(bytes: BitArray) -> Json {
  from_strings(["\"\\\\x", bit_array.base16_encode(bytes), "\""])
}
