//// A codec as data. It has one shape for reading terms and one for writing
//// them, and `remora_codec_shape` runs both.

import gleam/dynamic.{type Dynamic}
import gleam/dynamic/decode.{type DecodeError}
import gleam/list
import gleam/option.{None}

pub type Shape {
  Anything
  IsString
  IsInt
  IsFloat
  IsBool
  IsBitArray
  IsNil
  IsPid
  ListOf(Shape)
  OptionOf(Shape)
  TupleOf(size: Int, elements: List(Shape))
  DictOf(key: Shape, value: Shape)
  /// Only the fields of a `Form` have this shape.
  Optional(label: String, default: Dynamic, shape: Shape)
  Lazy(build: fn() -> Shape)
  // These shapes only read.
  OneOf(List(Form))
  Tagged(name: String, version: Int, shape: Shape)
  Either(first: Shape, second: Shape)
  Wrapped(shape: Shape, wrap: fn(Dynamic) -> Dynamic)
  Decoded(Attempt)
  // These shapes only write.
  Listed(List(Form))
  Tagging(name: String, version: Int, shape: Shape)
  Unwrapped(unwrap: fn(Dynamic) -> Dynamic, shape: Shape)
}

/// One constructor. `remora_codec_form.hrl` explains the fields.
pub type Form {
  Form(
    constructor: Dynamic,
    arity: Int,
    labels: List(String),
    fields: List(Shape),
    style: Style,
  )
}

pub type Forms {
  Forms(reader: Form, writer: Form)
  Formless
}

pub type Style {
  Positional
  Labelled
  WithOptional
}

pub type Failure =
  #(List(DecodeError), Partial)

/// What could be read of a term that was refused.
pub type Partial {
  Nothing
  /// The outermost tuple, and the positions in it that failed.
  Parts(read: Dynamic, failed: List(#(Int, Shape, Partial)))
}

/// Runs a user's decoder on a term, and passes its value through the function.
pub type Attempt =
  fn(Dynamic, fn(Dynamic) -> Dynamic) -> Result(Dynamic, List(DecodeError))

/// Values whose parts are all written as they are need not be visited.
pub fn unless_plain(parts: List(Shape), writer: Shape) -> Shape {
  case list.all(parts, fn(part) { part == Anything }) {
    True -> Anything
    False -> writer
  }
}

pub fn read(reader: Shape, term: Dynamic) -> Result(a, Failure) {
  interpret(reader, term, dynamic.classify)
}

@external(erlang, "remora_codec_shape", "write")
pub fn write(writer: Shape, value: a) -> Dynamic

/// As `write`. The error names the first constructor that the writer lacks.
@external(erlang, "remora_codec_shape", "try_write")
pub fn try_write(writer: Shape, value: a) -> Result(Dynamic, String)

/// A Gleam decoder that fails must still return a value of its type, and this
/// makes one. Users' functions get it, so it invents only what was not read.
/// `term` is the one that was refused.
pub fn placeholder(reader: Shape, partial: Partial, term: Dynamic) -> Dynamic {
  case reader, partial {
    TupleOf(..), Parts(read, failed) | OneOf(_), Parts(read, failed) -> {
      use tuple, #(position, shape, part) <- list.fold(failed, read)
      set_element(position + 1, tuple, placeholder(shape, part, term))
    }
    TupleOf(_, parts), Nothing ->
      dynamic.array(list.map(parts, placeholder(_, Nothing, term)))
    OneOf(forms), Nothing -> first_without_recursion(forms, form_placeholder)
    IsString, _ | IsBitArray, _ -> dynamic.string("")
    IsInt, _ -> dynamic.int(0)
    IsFloat, _ -> dynamic.float(0.0)
    IsBool, _ -> dynamic.bool(False)
    IsPid, _ -> own_pid()
    ListOf(_), _ -> dynamic.list([])
    OptionOf(_), _ -> to_dynamic(None)
    DictOf(..), _ -> dynamic.properties([])
    Optional(default:, ..), _ -> default
    Lazy(build), _ -> {
      stop_probe(term)
      placeholder(build(), partial, term)
    }
    Tagged(shape:, ..), _ | Either(first: shape, ..), _ ->
      placeholder(shape, partial, term)
    Wrapped(shape, wrap), _ -> wrap(placeholder(shape, partial, term))
    Decoded(attempt), _ -> placeholder_for(term, attempt)
    Anything, _ | IsNil, _ | Listed(_), _ | Tagging(..), _ | Unwrapped(..), _ ->
      to_dynamic(Nil)
  }
}

fn form_placeholder(form: Form, probe: Dynamic) -> Dynamic {
  case list.map(form.fields, placeholder(_, Nothing, probe)) {
    [] -> form.constructor
    fields -> dynamic.array([form.constructor, ..fields])
  }
}

/// Whether a user's decoder is being asked for its placeholder with this term.
@external(erlang, "remora_codec_ffi", "is_probe")
pub fn is_probe(term: Dynamic) -> Bool

@external(erlang, "remora_codec_shape", "read")
fn interpret(
  shape: Shape,
  term: Dynamic,
  classify: fn(Dynamic) -> String,
) -> Result(a, Failure)

@external(erlang, "remora_codec_ffi", "first_without_recursion")
fn first_without_recursion(
  forms: List(Form),
  make: fn(Form, Dynamic) -> Dynamic,
) -> Dynamic

@external(erlang, "remora_codec_ffi", "placeholder_for")
fn placeholder_for(term: Dynamic, attempt: Attempt) -> Dynamic

@external(erlang, "remora_codec_ffi", "stop_probe")
fn stop_probe(term: Dynamic) -> Nil

@external(erlang, "remora_codec_ffi", "identity")
fn to_dynamic(value: a) -> Dynamic

@external(erlang, "erlang", "setelement")
fn set_element(index: Int, tuple: Dynamic, value: Dynamic) -> Dynamic

@external(erlang, "erlang", "self")
fn own_pid() -> Dynamic
