//// Finds out how a constructor of a user's type is laid out, by applying it to
//// markers, and describes it as shapes.

import gleam/dynamic.{type Dynamic}
import gleam/list
import gleam/result
import remora/internal/shape.{type Form, type Shape, type Style, Form}

pub type Field {
  Required(label: String, reader: Shape, writer: Shape)
  Optional(label: String, reader: Shape, writer: Shape, default: Dynamic)
}

pub type Forms {
  Forms(reader: Form, writer: Form)
}

/// Returns a value that has a marker in place of each field, and the markers.
pub type Build(value) =
  fn() -> #(value, List(#(Dynamic, Field)))

pub fn constant(value: Dynamic) -> Forms {
  forms(value, [], shape.Positional)
}

/// Fails unless the function puts its arguments into a constructor as they are.
pub fn positional(
  constructor: function,
  fields: List(Field),
) -> Result(Forms, Nil) {
  let markers = list.map(fields, fn(_) { new_marker() })
  let build = fn() { #(apply(constructor, markers), list.zip(markers, fields)) }
  case layout(build) {
    Ok(#(name, ordered)) if ordered == fields ->
      Ok(forms(name, fields, shape.Positional))
    _ -> Error(Nil)
  }
}

/// Fails unless the value has each field once, and optional labels differ.
pub fn labelled(build: Build(value)) -> Result(Forms, Nil) {
  use #(name, fields) <- result.try(layout(build))
  let optional = labels(fields, are_required: False)
  case optional == [], optional == list.unique(optional) {
    True, _ -> Ok(forms(name, fields, shape.Labelled))
    False, True -> Ok(forms(name, fields, shape.WithOptional))
    False, False -> Error(Nil)
  }
}

fn forms(constructor: Dynamic, fields: List(Field), style: Style) -> Forms {
  let required = labels(fields, are_required: True)
  let readers = list.map(fields, fn(field) { placed(field, field.reader) })
  let writers = list.map(fields, fn(field) { placed(field, field.writer) })
  let to_visit = case shape.are_plain(writers) {
    True -> []
    False -> writers
  }
  Forms(
    Form(constructor, list.length(required), required, readers, style),
    Form(constructor, list.length(fields), required, to_visit, style),
  )
}

fn labels(fields: List(Field), are_required wanted: Bool) -> List(String) {
  use field <- list.filter_map(fields)
  case field, wanted {
    Required(label:, ..), True | Optional(label:, ..), False -> Ok(label)
    _, _ -> Error(Nil)
  }
}

fn placed(field: Field, inner: Shape) -> Shape {
  case field {
    Required(..) -> inner
    Optional(label:, default:, ..) -> shape.Optional(label, default, inner)
  }
}

@external(erlang, "remora_codec_ffi", "layout")
fn layout(build: Build(value)) -> Result(#(Dynamic, List(Field)), Nil)

@external(erlang, "erlang", "apply")
fn apply(function: function, arguments: List(Dynamic)) -> Dynamic

@external(erlang, "erlang", "make_ref")
fn new_marker() -> Dynamic
