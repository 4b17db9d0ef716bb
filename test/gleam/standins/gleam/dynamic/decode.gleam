import gleam/dict.{type Dict}
import gleam/dynamic
import gleam/list
import gleam/option.{type Option, None, Some}

pub type Dynamic =
  dynamic.Dynamic

pub type DecodeError {
  DecodeError(expected: String, found: String, path: List(String))
}

pub opaque type Decoder(t) {
  Decoder(function: fn(Dynamic) -> #(t, List(DecodeError)))
}

pub const string: Decoder(String) = Decoder(decode_string)

pub const int: Decoder(Int) = Decoder(decode_int)

pub const float: Decoder(Float) = Decoder(decode_float)

pub const bool: Decoder(Bool) = Decoder(decode_bool)

pub const bit_array: Decoder(BitArray) = Decoder(decode_bit_array)

pub const dynamic: Decoder(Dynamic) = Decoder(decode_dynamic)

// Public, because Gleam 1.14 makes no code for a private external function
// that a public constant names.
@external(erlang, "gleam_standin_ffi", "decode_string")
pub fn decode_string(data: Dynamic) -> #(String, List(DecodeError))

@external(erlang, "gleam_standin_ffi", "decode_int")
pub fn decode_int(data: Dynamic) -> #(Int, List(DecodeError))

@external(erlang, "gleam_standin_ffi", "decode_float")
pub fn decode_float(data: Dynamic) -> #(Float, List(DecodeError))

@external(erlang, "gleam_standin_ffi", "decode_bool")
pub fn decode_bool(data: Dynamic) -> #(Bool, List(DecodeError))

@external(erlang, "gleam_standin_ffi", "decode_bit_array")
pub fn decode_bit_array(data: Dynamic) -> #(BitArray, List(DecodeError))

@external(erlang, "gleam_standin_ffi", "decode_dynamic")
pub fn decode_dynamic(data: Dynamic) -> #(Dynamic, List(DecodeError))

pub fn run(data: Dynamic, decoder: Decoder(t)) -> Result(t, List(DecodeError)) {
  case decoder.function(data) {
    #(value, []) -> Ok(value)
    #(_, errors) -> Error(errors)
  }
}

pub fn success(data: t) -> Decoder(t) {
  Decoder(fn(_) { #(data, []) })
}

pub fn failure(placeholder: a, expected name: String) -> Decoder(a) {
  Decoder(fn(data) { #(placeholder, decode_error(name, data)) })
}

pub fn decode_error(
  expected expected: String,
  found found: Dynamic,
) -> List(DecodeError) {
  [DecodeError(expected, dynamic.classify(found), [])]
}

pub fn map(decoder: Decoder(a), transformer: fn(a) -> b) -> Decoder(b) {
  Decoder(fn(data) {
    let #(value, errors) = decoder.function(data)
    #(transformer(value), errors)
  })
}

pub fn map_errors(
  decoder: Decoder(a),
  transformer: fn(List(DecodeError)) -> List(DecodeError),
) -> Decoder(a) {
  Decoder(fn(data) {
    let #(value, errors) = decoder.function(data)
    #(value, transformer(errors))
  })
}

pub fn collapse_errors(decoder: Decoder(a), name: String) -> Decoder(a) {
  Decoder(fn(data) {
    case decoder.function(data) {
      #(value, []) -> #(value, [])
      #(value, _) -> #(value, decode_error(name, data))
    }
  })
}

pub fn then(decoder: Decoder(a), next: fn(a) -> Decoder(b)) -> Decoder(b) {
  Decoder(fn(data) {
    let #(value, errors) = decoder.function(data)
    let #(after, more) = next(value).function(data)
    case errors {
      [] -> #(after, more)
      _ -> #(after, errors)
    }
  })
}

pub fn one_of(
  first: Decoder(a),
  or alternatives: List(Decoder(a)),
) -> Decoder(a) {
  Decoder(fn(data) {
    let found = first.function(data)
    case found {
      #(_, []) -> found
      _ -> alternative(data, found, alternatives)
    }
  })
}

fn alternative(data, failed, decoders: List(Decoder(a))) {
  case decoders {
    [] -> failed
    [decoder, ..rest] ->
      case decoder.function(data) {
        #(value, []) -> #(value, [])
        _ -> alternative(data, failed, rest)
      }
  }
}

pub fn field(
  field_name: name,
  field_decoder: Decoder(t),
  next: fn(t) -> Decoder(final),
) -> Decoder(final) {
  Decoder(fn(data) {
    let #(value, errors) = case index(data, field_name) {
      Ok(inner) -> field_decoder.function(inner)
      Error(Nil) -> {
        let #(placeholder, _) = field_decoder.function(data)
        #(placeholder, [DecodeError("Field", "Nothing", [])])
      }
    }
    let #(after, more) = next(value).function(data)
    #(after, list.append(below(field_name, errors), more))
  })
}

fn below(step: name, errors: List(DecodeError)) -> List(DecodeError) {
  use error <- list.map(errors)
  DecodeError(..error, path: [path_text(step), ..error.path])
}

@external(erlang, "gleam_standin_ffi", "decode_index")
fn index(data: Dynamic, key: name) -> Result(Dynamic, Nil)

@external(erlang, "gleam_standin_ffi", "path_text")
fn path_text(key: name) -> String

pub fn list(of inner: Decoder(a)) -> Decoder(List(a)) {
  Decoder(fn(data) {
    case to_list(data) {
      Ok(items) -> elements(items, inner, 0, [])
      Error(Nil) -> #([], decode_error("List", data))
    }
  })
}

// As the real one, it stops at the first element that fails.
fn elements(
  items: List(Dynamic),
  inner: Decoder(a),
  index: Int,
  done: List(a),
) -> #(List(a), List(DecodeError)) {
  case items {
    [] -> #(list.reverse(done), [])
    [item, ..rest] ->
      case inner.function(item) {
        #(value, []) -> elements(rest, inner, index + 1, [value, ..done])
        #(_, errors) -> #([], below(index, errors))
      }
  }
}

// As lax as the real one: a tuple is a list, and an improper tail is dropped.
@external(erlang, "gleam_standin_ffi", "any_list")
fn to_list(data: Dynamic) -> Result(List(Dynamic), Nil)

pub fn dict(
  key: Decoder(key),
  value: Decoder(value),
) -> Decoder(Dict(key, value)) {
  Decoder(fn(data) {
    case to_pairs(data) {
      Ok(pairs) -> entries(pairs, key, value, dict.new())
      Error(Nil) -> #(dict.new(), decode_error("Dict", data))
    }
  })
}

fn entries(
  pairs: List(#(Dynamic, Dynamic)),
  key: Decoder(key),
  value: Decoder(value),
  done: Dict(key, value),
) -> #(Dict(key, value), List(DecodeError)) {
  case pairs {
    [] -> #(done, [])
    [#(name, term), ..rest] ->
      case key.function(name), value.function(term) {
        #(k, []), #(v, []) -> entries(rest, key, value, dict.insert(done, k, v))
        #(_, []), #(_, errors) -> #(dict.new(), below(name, errors))
        #(_, errors), _ -> #(dict.new(), below("keys", errors))
      }
  }
}

@external(erlang, "gleam_standin_ffi", "map_pairs")
fn to_pairs(data: Dynamic) -> Result(List(#(Dynamic, Dynamic)), Nil)

pub fn optional(inner: Decoder(a)) -> Decoder(Option(a)) {
  Decoder(fn(data) {
    case is_null(data) {
      True -> #(None, [])
      False -> {
        let #(value, errors) = inner.function(data)
        #(Some(value), errors)
      }
    }
  })
}

@external(erlang, "gleam_standin_ffi", "is_null")
fn is_null(data: Dynamic) -> Bool

pub fn new_primitive_decoder(
  name: String,
  decoding_function: fn(Dynamic) -> Result(t, t),
) -> Decoder(t) {
  Decoder(fn(data) {
    case decoding_function(data) {
      Ok(value) -> #(value, [])
      Error(placeholder) -> #(placeholder, decode_error(name, data))
    }
  })
}

pub fn recursive(inner: fn() -> Decoder(a)) -> Decoder(a) {
  Decoder(fn(data) { inner().function(data) })
}
