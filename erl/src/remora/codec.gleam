//// How values of a type travel between nodes: as Erlang terms, checked where
//// they arrive.
////
//// A `Codec(a)` turns an `a` into a term and a term that came from elsewhere
//// back into an `a`, or into an error. On the wire it is Erlang's external
//// term format, so processes written in Erlang, Elixir and C++ read what
//// Gleam sends, and the other way round.
////
//// Codecs of larger types are made of smaller ones:
////
//// ```gleam
//// import gleam/option.{None, Some}
//// import remora/codec
////
//// // People with their ages, if these are known.
//// let people = codec.list(codec.pair(codec.string, codec.option(codec.int)))
//// let assert Ok(bits) = codec.encode(people, [#("Ann", Some(33))])
//// let assert Ok([#("Ann", Some(33))]) = codec.decode(people, bits)
//// let assert Ok(bits) = codec.encode(people, [#("Ben", None)])
//// let assert Ok([#("Ben", None)]) = codec.decode(people, bits)
//// ```
////
//// and those of your own types of one line for each constructor:
////
//// ```gleam
//// import remora/codec
////
//// pub type Job {
////   Sweep(room: Int)
////   Paint(room: Int, colour: String)
//// }
////
//// pub fn job() -> codec.Codec(Job) {
////   codec.variants([
////     codec.variant1(Sweep, codec.int),
////     codec.variant2(Paint, codec.int, codec.string),
////   ])
//// }
////
//// pub fn main() {
////   let assert Ok(bits) = codec.encode(job(), Paint(7, "blue"))
////   let assert Ok(Paint(7, "blue")) = codec.decode(job(), bits)
//// }
//// ```

import gleam/dict.{type Dict}
import gleam/dynamic.{type Dynamic}
import gleam/dynamic/decode.{type Decoder}
import gleam/erlang/process.{type Pid}
import gleam/int
import gleam/list
import gleam/option.{type Option, None, Some}
import gleam/result
import remora/internal/text
import remora/settings

/// How values of type `a` become terms, and terms become values.
pub opaque type Codec(a) {
  Codec(encode: fn(a) -> Dynamic, decoder: Decoder(a))
}

/// Why a value could not be encoded.
pub type EncodeError {
  /// It takes `bytes` bytes, and a message may have `limit`; see
  /// `settings.set_max_message_size`. Send less, or in parts.
  TooLarge(bytes: Int, limit: Int)
}

/// Why what arrived is no value of the expected type.
pub type DecodeError {
  /// The bytes are no term in Erlang's external format; or one with an atom
  /// that this VM does not know and, so that nobody can fill its atom table
  /// from outside, does not make.
  NotATerm
  /// The term would take `bytes` bytes; see `settings.set_max_message_size`.
  TooLargeToDecode(bytes: Int, limit: Int)
  /// It is a term, but of another shape: what was expected, what was found,
  /// and where in it.
  UnexpectedShape(errors: List(decode.DecodeError))
}

/// A codec out of a function that makes a term of a value, and a decoder that
/// reads one. What the first makes, the second should read.
///
/// ```gleam
/// import gleam/dynamic
/// import gleam/dynamic/decode
/// import remora/codec
///
/// let yes_or_no = codec.new(dynamic.bool, decode.bool)
/// let assert Ok(bits) = codec.encode(yes_or_no, True)
/// let assert Ok(True) = codec.decode(yes_or_no, bits)
/// ```
pub fn new(encode: fn(a) -> Dynamic, decoder: Decoder(a)) -> Codec(a) {
  Codec(encode, decoder)
}

/// Text: a binary in UTF-8. Other binaries are refused.
///
/// ```gleam
/// import remora/codec
///
/// let assert Ok(bits) = codec.encode(codec.string, "grüß dich")
/// let assert Ok("grüß dich") = codec.decode(codec.string, bits)
/// ```
pub const string: Codec(String) = Codec(dynamic.string, decode.string)

/// An integer of any size.
///
/// ```gleam
/// import remora/codec
///
/// let assert Ok(bits) = codec.encode(codec.int, 42)
/// let assert Ok(42) = codec.decode(codec.int, bits)
/// let assert Error(codec.UnexpectedShape(_)) =
///   codec.decode(codec.string, bits)
/// ```
pub const int: Codec(Int) = Codec(dynamic.int, decode.int)

/// A float. Decoding an Erlang integer fails.
///
/// ```gleam
/// import remora/codec
///
/// let assert Ok(bits) = codec.encode(codec.float, 1.5)
/// let assert Ok(1.5) = codec.decode(codec.float, bits)
/// ```
pub const float: Codec(Float) = Codec(dynamic.float, decode.float)

/// `True` or `False`: Erlang's atoms `true` and `false`.
///
/// ```gleam
/// import remora/codec
///
/// let assert Ok(bits) = codec.encode(codec.bool, False)
/// let assert Ok(False) = codec.decode(codec.bool, bits)
/// ```
pub const bool: Codec(Bool) = Codec(dynamic.bool, decode.bool)

/// Bytes: a binary, or a bit string.
///
/// ```gleam
/// import remora/codec
///
/// let assert Ok(bits) = codec.encode(codec.bit_array, <<1, 2, 3>>)
/// let assert Ok(<<1, 2, 3>>) = codec.decode(codec.bit_array, bits)
/// ```
pub const bit_array: Codec(BitArray) = Codec(dynamic.bit_array, decode.bit_array)

/// `Nil`: Erlang's atom `nil`.
///
/// ```gleam
/// import remora/codec
///
/// let assert Ok(bits) = codec.encode(codec.nil(), Nil)
/// let assert Ok(Nil) = codec.decode(codec.nil(), bits)
/// ```
pub fn nil() -> Codec(Nil) {
  Codec(to_dynamic, decode.new_primitive_decoder("Nil", read_nil))
}

/// A process, of any node.
///
/// ```gleam
/// import gleam/erlang/process
/// import remora/codec
///
/// let me = process.self()
/// let assert Ok(bits) = codec.encode(codec.pid(), me)
/// let assert True = codec.decode(codec.pid(), bits) == Ok(me)
/// ```
pub fn pid() -> Codec(Pid) {
  Codec(to_dynamic, decode.new_primitive_decoder("Pid", read_pid))
}

/// A list, each element of which is checked.
///
/// ```gleam
/// import remora/codec
///
/// let numbers = codec.list(codec.int)
/// let assert Ok(bits) = codec.encode(numbers, [1, 2, 3])
/// let assert Ok([1, 2, 3]) = codec.decode(numbers, bits)
/// ```
pub fn list(of element: Codec(a)) -> Codec(List(a)) {
  Codec(
    fn(elements) { dynamic.list(list.map(elements, element.encode)) },
    // It would take a tuple, and a list without its improper tail.
    decode.then(decode.dynamic, fn(term) {
      case is_list(term) {
        True -> decode.list(of: element.decoder)
        False -> decode.failure([], expected: "List")
      }
    }),
  )
}

/// A value or `None`, as Gleam has them on the BEAM: the tuple `{some, Value}`
/// or the atom `none`.
///
/// ```gleam
/// import gleam/option.{None, Some}
/// import remora/codec
///
/// let age = codec.option(codec.int)
/// let assert Ok(bits) = codec.encode(age, Some(33))
/// let assert Ok(Some(33)) = codec.decode(age, bits)
/// let assert Ok(bits) = codec.encode(age, None)
/// let assert Ok(None) = codec.decode(age, bits)
/// ```
pub fn option(of inner: Codec(a)) -> Codec(Option(a)) {
  Codec(
    fn(value) { to_dynamic(option.map(value, inner.encode)) },
    decode.then(decode.dynamic, fn(term) {
      case read_option(term) {
        Ok(None) -> decode.success(None)
        Ok(Some(_)) ->
          decode.field(1, inner.decoder, fn(value) {
            decode.success(Some(value))
          })
        Error(Nil) -> decode.failure(None, expected: "Option")
      }
    }),
  )
}

/// Two values: a tuple.
///
/// ```gleam
/// import remora/codec
///
/// let entry = codec.pair(codec.string, codec.int)
/// let assert Ok(bits) = codec.encode(entry, #("apples", 3))
/// let assert Ok(#("apples", 3)) = codec.decode(entry, bits)
/// ```
pub fn pair(first: Codec(a), second: Codec(b)) -> Codec(#(a, b)) {
  Codec(
    fn(pair) {
      let #(a, b) = pair
      dynamic.array([first.encode(a), second.encode(b)])
    },
    sized(2, pair_decoder(first, second)),
  )
}

fn pair_decoder(first: Codec(a), second: Codec(b)) -> Decoder(#(a, b)) {
  use a <- decode.field(0, first.decoder)
  use b <- decode.field(1, second.decoder)
  decode.success(#(a, b))
}

/// Three values: a tuple.
///
/// ```gleam
/// import remora/codec
///
/// let point = codec.triple(codec.int, codec.int, codec.string)
/// let assert Ok(bits) = codec.encode(point, #(1, 2, "home"))
/// let assert Ok(#(1, 2, "home")) = codec.decode(point, bits)
/// ```
pub fn triple(
  first: Codec(a),
  second: Codec(b),
  third: Codec(c),
) -> Codec(#(a, b, c)) {
  Codec(
    fn(triple) {
      let #(a, b, c) = triple
      dynamic.array([first.encode(a), second.encode(b), third.encode(c)])
    },
    sized(3, triple_decoder(first, second, third)),
  )
}

fn triple_decoder(
  first: Codec(a),
  second: Codec(b),
  third: Codec(c),
) -> Decoder(#(a, b, c)) {
  use a <- decode.field(0, first.decoder)
  use b <- decode.field(1, second.decoder)
  use c <- decode.field(2, third.decoder)
  decode.success(#(a, b, c))
}

/// `Ok` or `Error`, as Gleam has them on the BEAM: the tuple `{ok, Value}` or
/// `{error, Reason}`.
///
/// ```gleam
/// import remora/codec
///
/// let answer = codec.result(codec.int, codec.string)
/// let assert Ok(bits) = codec.encode(answer, Error("too late"))
/// let assert Ok(Error("too late")) = codec.decode(answer, bits)
/// ```
pub fn result(ok: Codec(a), error: Codec(e)) -> Codec(Result(a, e)) {
  variants([variant1(Ok, ok), variant1(Error, error)])
}

/// One constructor of a type of your own, for `variants`.
pub opaque type Variant(value) {
  Variant(constructor: Dynamic, fields: List(Slot), decoder: Decoder(value))
}

// A required field travels by its position, and an optional one by its label.
type Slot {
  Required(label: String, encode: fn(Dynamic) -> Dynamic)
  Optional(label: String, encode: fn(Dynamic) -> Dynamic, default: Dynamic)
}

type Labelled =
  #(Slot, Decoder(Dynamic))

/// A type of your own with several constructors: one `variant` for each of
/// them. A value travels as the term that Gleam makes of it: the constructor's
/// name as an atom, with its fields in a tuple.
///
/// The compiler cannot check that the list is complete. Sending a value whose
/// constructor is missing returns an error that names it, and sends nothing.
///
/// ```gleam
/// import remora/codec
///
/// pub type Order {
///   Cancel
///   Refund(cents: Int)
///   Ship(address: String, weight: Float)
/// }
///
/// pub fn order() -> codec.Codec(Order) {
///   codec.variants([
///     codec.variant0(Cancel),
///     codec.variant1(Refund, codec.int),
///     codec.variant2(Ship, codec.string, codec.float),
///   ])
/// }
///
/// pub fn main() {
///   let assert Ok(bits) = codec.encode(order(), Ship("Main St 1", 0.5))
///   let assert Ok(Ship("Main St 1", 0.5)) = codec.decode(order(), bits)
/// }
/// ```
pub fn variants(all: List(Variant(value))) -> Codec(value) {
  Codec(
    fn(value) {
      let term = to_dynamic(value)
      case list.find(all, is_variant(term, _)) {
        Ok(variant) -> encode_fields(term, variant.fields)
        Error(Nil) -> note_unlisted(term)
      }
    },
    decode.then(decode.dynamic, fn(term) {
      let term = without_optional(term)
      case list.find(all, is_sent_by(term, _)) {
        Ok(variant) -> decode.map_errors(variant.decoder, first_errors)
        Error(Nil) -> no_variant(all, term)
      }
    }),
  )
}

fn is_variant(term: Dynamic, variant: Variant(value)) -> Bool {
  is_made_by(term, variant.constructor, list.length(variant.fields))
}

fn is_sent_by(term: Dynamic, variant: Variant(value)) -> Bool {
  let arity = list.length(required_labels(variant.fields))
  is_made_by(term, variant.constructor, arity)
}

fn required_labels(slots: List(Slot)) -> List(String) {
  use slot <- list.filter_map(slots)
  case slot {
    Required(label:, ..) -> Ok(label)
    Optional(..) -> Error(Nil)
  }
}

// Each level of a term extends the path of every error below it, so keeping
// them all would take quadratic time.
fn first_errors(errors: List(decode.DecodeError)) -> List(decode.DecodeError) {
  list.take(errors, text.errors_max)
}

// A decoder that fails must still return a value of its type. It comes from
// the first variant that can make one without recursion.
fn no_variant(all: List(Variant(value)), term: Dynamic) -> Decoder(value) {
  let known =
    list.map(all, fn(one) { #(one.constructor, required_labels(one.fields)) })
  let found = case describe_constructor(term, known) {
    Ok(description) -> description
    Error(Nil) -> dynamic.classify(term)
  }
  list.map(all, fn(variant) { attempt(variant.decoder) })
  |> placeholder
  |> fail([decode.DecodeError("Variant", found, [])])
}

// Fails in the place of a decoder, which does not get to read the term.
fn refuse(decoder: Decoder(a), errors: List(decode.DecodeError)) -> Decoder(a) {
  use term <- decode.then(decode.dynamic)
  fail(placeholder_for(term, attempt(decoder)), errors)
}

fn fail(placeholder: a, errors: List(decode.DecodeError)) -> Decoder(a) {
  decode.failure(placeholder, expected: "")
  |> decode.map_errors(fn(_) { errors })
}

type Attempt(value) =
  fn(Dynamic, fn(value) -> Nil) -> Result(Nil, List(decode.DecodeError))

fn attempt(decoder: Decoder(value)) -> Attempt(value) {
  fn(probe, found) { decode.run(probe, decode.map(decoder, found)) }
}

/// The fields of one constructor, as `field` and `success` list them.
pub opaque type Fields(value) {
  Field(field: Labelled, next: fn(Dynamic) -> Fields(value))
  Complete(value: value)
}

/// A record with any number of fields. List each with `field`, and end with
/// `success`. The value travels as the tuple that Gleam makes of it.
///
/// ```gleam
/// import remora/codec
/// import remora/messaging
///
/// pub type Order {
///   Order(item: String, count: Int, to: String, reply: messaging.ReplyTo(Int))
/// }
///
/// pub fn order() -> codec.Codec(Order) {
///   codec.record({
///     use item <- codec.field("item", codec.string)
///     use count <- codec.field("count", codec.int)
///     use to <- codec.field("to", codec.string)
///     use reply <- codec.field("reply", messaging.reply_codec(codec.int))
///     codec.success(Order(item, count, to, reply))
///   })
/// }
/// ```
pub fn record(fields: Fields(value)) -> Codec(value) {
  variants([variant(fields)])
}

/// A constructor with any number of fields, for `variants`; see `record`.
///
/// ```gleam
/// import remora/codec
///
/// pub type Shape {
///   Point
///   Box(width: Int, height: Int)
/// }
///
/// pub fn main() {
///   let box = {
///     use width <- codec.field("width", codec.int)
///     use height <- codec.field("height", codec.int)
///     codec.success(Box(width, height))
///   }
///   let shape = codec.variants([codec.variant0(Point), codec.variant(box)])
///   let assert Ok(bits) = codec.encode(shape, Box(2, 3))
///   let assert Ok(Box(2, 3)) = codec.decode(shape, bits)
/// }
/// ```
pub fn variant(fields: Fields(value)) -> Variant(value) {
  let #(constructor, layout) = layout(fn() { with_markers(fields, []) })
  let slots = list.map(layout, fn(field) { field.0 })
  let labels = required_labels(slots)
  Variant(constructor, slots, {
    use _ <- decode.then(decode.dynamic)
    case stored_moves(constructor, labels) {
      Ok(moves) -> read_fields(layout, moves, 1, [constructor])
      Error(stored) ->
        refuse(read_fields(layout, [], 1, [constructor]), [
          decode.DecodeError(text.labels(labels), text.labels(stored), []),
        ])
    }
  })
}

/// One field of a `record` or `variant`. The label appears in decoding errors
/// and is not sent. Durable entities store it, and read a renamed one by position
/// if no label has moved.
///
/// Pass the field to the constructor unchanged, and do not branch on it: `next`
/// runs once, with a marker, to find the field's position. Convert a field with
/// `map` on its codec instead. Otherwise the constructor counts as missing.
pub fn field(
  label: String,
  codec: Codec(a),
  next: fn(a) -> Fields(value),
) -> Fields(value) {
  let Codec(encode, decoder) = untyped(codec)
  #(Required(label, encode), decoder)
  |> Field(fn(marker) { next(believe(marker)) })
}

/// A field that a later release adds, at any position of its constructor. A
/// value from a release without the field gets the default, and such a release
/// ignores the field. The rules of `field` apply.
///
/// The label is sent, so it must be unique in its constructor and never change.
/// The field stays optional in all later releases.
///
/// ```gleam
/// import remora/codec
///
/// pub type Lot {
///   Lot(title: String, reserve: Int)
/// }
///
/// pub fn lot() -> codec.Codec(Lot) {
///   codec.record({
///     use title <- codec.field("title", codec.string)
///     use reserve <- codec.optional_field("reserve", 0, codec.int)
///     codec.success(Lot(title:, reserve:))
///   })
/// }
/// ```
pub fn optional_field(
  label: String,
  default: a,
  codec: Codec(a),
  next: fn(a) -> Fields(value),
) -> Fields(value) {
  let Codec(encode, decoder) = untyped(codec)
  #(Optional(label, encode, to_dynamic(default)), decoder)
  |> Field(fn(marker) { next(believe(marker)) })
}

/// Ends the fields of a `record` or `variant` with the value that they make.
pub fn success(value: value) -> Fields(value) {
  Complete(value)
}

fn with_markers(
  fields: Fields(value),
  seen: List(#(Dynamic, Labelled)),
) -> #(value, List(#(Dynamic, Labelled))) {
  case fields {
    Complete(value) -> #(value, seen)
    Field(field, next) -> {
      let marker = new_marker()
      with_markers(next(marker), [#(marker, field), ..seen])
    }
  }
}

fn read_fields(
  layout: List(Labelled),
  moves: List(#(Int, Int)),
  position: Int,
  read: List(Dynamic),
) -> Decoder(value) {
  case layout {
    [] -> decode.success(construct(list.reverse(read)))
    [#(Optional(label:, default:, ..), decoder), ..rest] -> {
      use value <- decode.then(read_optional(label, decoder, default))
      read_fields(rest, moves, position, [value, ..read])
    }
    [#(Required(label:, ..), decoder), ..rest] ->
      list.key_find(moves, position)
      |> result.unwrap(position)
      |> decode.field(decoder, decode.success)
      |> decode.map_errors(list.map(_, fn(error) { relabel(error, label) }))
      |> decode.then(fn(value) {
        read_fields(rest, moves, position + 1, [value, ..read])
      })
  }
}

fn read_optional(label: String, decoder: Decoder(a), default: a) -> Decoder(a) {
  use term <- decode.then(decode.dynamic)
  case option.map(find_optional(term, label), decode.run(_, decoder)) {
    None -> decode.success(default)
    Some(Ok(value)) -> decode.success(value)
    Some(Error(errors)) ->
      list.map(errors, fn(error) {
        decode.DecodeError(..error, path: [label, ..error.path])
      })
      |> fail(default, _)
  }
}

fn relabel(error: decode.DecodeError, label: String) -> decode.DecodeError {
  decode.DecodeError(..error, path: [label, ..list.drop(error.path, 1)])
}

/// A codec that is built only when it is used, for a type that contains itself.
/// Without `lazy`, the function that builds the codec would never return.
///
/// ```gleam
/// import remora/codec
///
/// pub type Tree {
///   Leaf
///   Branch(left: Tree, right: Tree)
/// }
///
/// pub fn tree() -> codec.Codec(Tree) {
///   codec.variants([
///     codec.variant0(Leaf),
///     codec.variant2(Branch, codec.lazy(tree), codec.lazy(tree)),
///   ])
/// }
///
/// pub fn main() {
///   let assert Ok(bits) = codec.encode(tree(), Branch(Leaf, Leaf))
///   let assert Ok(Branch(Leaf, Leaf)) = codec.decode(tree(), bits)
/// }
/// ```
pub fn lazy(build: fn() -> Codec(a)) -> Codec(a) {
  Codec(
    fn(value) { to_term(build(), value) },
    decode.then(decode.dynamic, fn(term) {
      stop_probe(term)
      decode.map_errors(decoder(build()), first_errors)
    }),
  )
}

/// A constructor without fields; see `variants`.
///
/// ```gleam
/// import remora/codec
///
/// pub type Light {
///   Red
///   Green
/// }
///
/// pub fn main() {
///   let light = codec.variants([codec.variant0(Red), codec.variant0(Green)])
///   let assert Ok(bits) = codec.encode(light, Green)
///   let assert Ok(Green) = codec.decode(light, bits)
/// }
/// ```
pub fn variant0(constructor: value) -> Variant(value) {
  Variant(to_dynamic(constructor), [], decode.success(constructor))
}

/// A constructor with one field; see `variants`. Give the constructor itself.
///
/// ```gleam
/// import gleam/option.{None, Some}
/// import remora/codec
///
/// let age =
///   codec.variants([codec.variant0(None), codec.variant1(Some, codec.int)])
/// let assert Ok(bits) = codec.encode(age, Some(33))
/// let assert Ok(Some(33)) = codec.decode(age, bits)
/// ```
pub fn variant1(constructor: fn(a) -> value, a: Codec(a)) -> Variant(value) {
  Variant(constructor_name(constructor, 1), [slot(a)], read1(constructor, a))
}

fn read1(constructor: fn(a) -> value, a: Codec(a)) -> Decoder(value) {
  use a <- decode.field(1, a.decoder)
  decode.success(constructor(a))
}

/// A constructor with two fields; see `variants`.
///
/// ```gleam
/// import remora/codec
///
/// pub type Job {
///   Job(id: Int, text: String)
/// }
///
/// pub fn main() {
///   let job =
///     codec.variants([codec.variant2(Job, codec.int, codec.string)])
///   let assert Ok(bits) = codec.encode(job, Job(7, "sweep"))
///   let assert Ok(Job(7, "sweep")) = codec.decode(job, bits)
/// }
/// ```
pub fn variant2(
  constructor: fn(a, b) -> value,
  a: Codec(a),
  b: Codec(b),
) -> Variant(value) {
  Variant(
    constructor_name(constructor, 2),
    [slot(a), slot(b)],
    read2(constructor, a, b),
  )
}

fn read2(
  constructor: fn(a, b) -> value,
  a: Codec(a),
  b: Codec(b),
) -> Decoder(value) {
  use a <- decode.field(1, a.decoder)
  use b <- decode.field(2, b.decoder)
  decode.success(constructor(a, b))
}

/// A constructor with three fields; see `variants`. For more fields, use
/// `variant`.
///
/// ```gleam
/// import remora/codec
///
/// pub type Colour {
///   Rgb(red: Int, green: Int, blue: Int)
/// }
///
/// pub fn main() {
///   let colour =
///     codec.variants([codec.variant3(Rgb, codec.int, codec.int, codec.int)])
///   let assert Ok(bits) = codec.encode(colour, Rgb(255, 128, 0))
///   let assert Ok(Rgb(255, 128, 0)) = codec.decode(colour, bits)
/// }
/// ```
pub fn variant3(
  constructor: fn(a, b, c) -> value,
  a: Codec(a),
  b: Codec(b),
  c: Codec(c),
) -> Variant(value) {
  Variant(
    constructor_name(constructor, 3),
    [slot(a), slot(b), slot(c)],
    read3(constructor, a, b, c),
  )
}

fn read3(
  constructor: fn(a, b, c) -> value,
  a: Codec(a),
  b: Codec(b),
  c: Codec(c),
) -> Decoder(value) {
  use a <- decode.field(1, a.decoder)
  use b <- decode.field(2, b.decoder)
  use c <- decode.field(3, c.decoder)
  decode.success(constructor(a, b, c))
}

fn slot(codec: Codec(a)) -> Slot {
  Required("_", untyped(codec).encode)
}

/// A codec out of a decoder alone: a value travels as the term that it is. What
/// Gleam's types are on the BEAM, the decoder has to read: `Job(7, "sweep")` is
/// the tuple `{job, 7, <<"sweep">>}`, whose fields are 1 and 2. For your own
/// types, `record` is shorter and labels the fields.
///
/// ```gleam
/// import gleam/dynamic/decode
/// import remora/codec
///
/// pub type Job {
///   Job(id: Int, text: String)
/// }
///
/// fn job_decoder() -> decode.Decoder(Job) {
///   use id <- decode.field(1, decode.int)
///   use text <- decode.field(2, decode.string)
///   decode.success(Job(id, text))
/// }
///
/// pub fn main() {
///   let job = codec.from_decoder(job_decoder())
///   let assert Ok(bits) = codec.encode(job, Job(7, "sweep"))
///   let assert Ok(Job(7, "sweep")) = codec.decode(job, bits)
/// }
/// ```
pub fn from_decoder(decoder: Decoder(a)) -> Codec(a) {
  Codec(to_dynamic, decoder)
}

/// The same with a name and a version in front: `{<<"order">>, 2, Value}`. What
/// has another name or version is refused, with both in the error, before its
/// shape is looked at. To accept another version too, add `also_reading`.
///
/// ```gleam
/// import remora/codec
///
/// let old = codec.tagged("order", version: 1, of: codec.int)
/// let new = codec.tagged("order", version: 2, of: codec.string)
/// let assert Ok(bits) = codec.encode(old, 7)
/// let assert Ok(7) = codec.decode(old, bits)
/// let assert Error(error) = codec.decode(new, bits)
/// let assert "expected order version 2, found order version 1" =
///   codec.describe_decode_error(error)
/// ```
pub fn tagged(
  name: String,
  version version: Int,
  of codec: Codec(a),
) -> Codec(a) {
  let own = #(name, version)
  Codec(
    fn(value) {
      dynamic.array([
        dynamic.string(name),
        dynamic.int(version),
        codec.encode(value),
      ])
    },
    decode.then(decode.dynamic, fn(term) {
      case read_tag(term) {
        Ok(tag) if tag == own -> decode.field(2, codec.decoder, decode.success)
        Ok(#(other, number)) -> wrong_tag(codec, own, tag(other, number))
        Error(Nil) -> wrong_tag(codec, own, "a term without a name")
      }
    }),
  )
}

fn tag(name: String, version: Int) -> String {
  name <> " version " <> int.to_string(version)
}

fn wrong_tag(
  codec: Codec(a),
  own: #(String, Int),
  found: String,
) -> Decoder(a) {
  let #(name, version) = own
  refuse(codec.decoder, [decode.DecodeError(tag(name, version), found, [])])
}

/// Writes as `codec` does. A term that `codec` refuses is read with `other`, and
/// converted. Use it once for each other version of a type, and give each new
/// version a `tagged` codec, so that none can be mistaken for another.
///
/// ```gleam
/// import remora/codec
///
/// let euros = codec.int
/// let cents =
///   codec.tagged("price", version: 2, of: codec.int)
///   |> codec.also_reading(euros, fn(euros) { euros * 100 })
/// let assert Ok(bits) = codec.encode(euros, 7)
/// let assert Ok(700) = codec.decode(cents, bits)
/// ```
pub fn also_reading(
  codec: Codec(a),
  other: Codec(b),
  convert: fn(b) -> a,
) -> Codec(a) {
  // Unlike `decode.map`, this never passes a placeholder to `convert`.
  let read_other = fn(term, errors) {
    case decode.run(term, other.decoder) {
      Ok(value) -> decode.success(convert(value))
      Error(more) -> refuse(codec.decoder, list.append(errors, more))
    }
  }
  Codec(codec.encode, {
    use term <- decode.then(decode.dynamic)
    case is_probe(term) {
      True -> codec.decoder
      False ->
        case decode.run(term, codec.decoder) {
          Ok(value) -> decode.success(value)
          Error(errors) -> read_other(term, errors)
        }
    }
  })
}

/// A dictionary: an Erlang map, each key and value of which is checked.
///
/// ```gleam
/// import gleam/dict
/// import remora/codec
///
/// let stock = codec.dict(codec.string, codec.int)
/// let assert Ok(bits) = codec.encode(stock, dict.from_list([#("pears", 2)]))
/// let assert Ok(read) = codec.decode(stock, bits)
/// let assert Ok(2) = dict.get(read, "pears")
/// ```
pub fn dict(key: Codec(k), value: Codec(v)) -> Codec(Dict(k, v)) {
  Codec(
    fn(entries) {
      dict.to_list(entries)
      |> list.map(fn(entry) {
        let #(k, v) = entry
        #(key.encode(k), value.encode(v))
      })
      |> dynamic.properties
    },
    decode.dict(key.decoder, value.decoder),
  )
}

/// A codec for `b` out of one for `a`: `wrap` makes a `b` of what was read,
/// `unwrap` what is written. For types that are an `a` with a name.
///
/// ```gleam
/// import remora/codec
///
/// pub type Celsius {
///   Celsius(Float)
/// }
///
/// pub fn main() {
///   let celsius = codec.map(codec.float, Celsius, degrees)
///   let assert Ok(bits) = codec.encode(celsius, Celsius(21.5))
///   let assert Ok(Celsius(21.5)) = codec.decode(celsius, bits)
/// }
///
/// fn degrees(temperature: Celsius) -> Float {
///   let Celsius(number) = temperature
///   number
/// }
/// ```
pub fn map(codec: Codec(a), wrap: fn(a) -> b, unwrap: fn(b) -> a) -> Codec(b) {
  Codec(
    fn(value) { codec.encode(unwrap(value)) },
    decode.map(codec.decoder, wrap),
  )
}

/// Any term, as it is: what comes is `Dynamic`, to be decoded later.
///
/// ```gleam
/// import gleam/dynamic
/// import gleam/dynamic/decode
/// import remora/codec
///
/// let assert Ok(bits) = codec.encode(codec.term(), dynamic.int(1))
/// let assert Ok(term) = codec.decode(codec.term(), bits)
/// let assert Ok(1) = decode.run(term, decode.int)
/// ```
pub fn term() -> Codec(Dynamic) {
  Codec(to_dynamic, decode.dynamic)
}

/// Sends any value as it is, with no codec to write. It is for clusters in which
/// all nodes run the same build. Messages may contain a `messaging.ReplyTo` or a
/// `Subject`.
///
/// It gives up these things:
///
/// - Nothing is checked on arrival. A value of another type reaches the actor,
///   which may crash or misbehave far from the cause.
/// - Rolling upgrades. A type that differs between two builds is misread, and
///   functions, including the codec inside a `ReplyTo`, run only on a node with
///   the same version of their module.
/// - Protection from other senders. Any process of the cluster that finds the
///   name or group can send the actor any term.
///
/// A subject from `process.named_subject` is no reply address, because the
/// receiver looks its name up on its own node. Use `process.new_subject`.
///
/// ```gleam
/// import gleam/option.{Some}
/// import remora/codec
///
/// let assert Ok(bits) = codec.encode(codec.unchecked(), Some(#(1, "a")))
/// let assert Ok(Some(#(1, "a"))) = codec.decode(codec.unchecked(), bits)
/// ```
pub fn unchecked() -> Codec(a) {
  Codec(to_dynamic, decode.map(decode.dynamic, believe))
}

/// A value as the term that is sent. A constructor that is missing from
/// `variants` is left as it is; `try_to_term` reports it.
///
/// ```gleam
/// import gleam/dynamic/decode
/// import remora/codec
///
/// let term = codec.to_term(codec.list(codec.int), [1, 2])
/// let assert Ok([1, 2]) = decode.run(term, decode.list(of: decode.int))
/// ```
pub fn to_term(codec: Codec(a), value: a) -> Dynamic {
  codec.encode(value)
}

/// As `to_term`, and fails if the value contains a constructor that is missing
/// from `variants`. Every function that sends or stores a value uses this.
///
/// ```gleam
/// import gleam/option.{None, Some}
/// import remora/codec
///
/// let incomplete = codec.variants([codec.variant0(None)])
/// let assert Ok(_term) = codec.try_to_term(incomplete, None)
/// let assert Error("the codec has no variant for Some/1" <> _advice) =
///   codec.try_to_term(incomplete, Some(1))
/// ```
pub fn try_to_term(codec: Codec(a), value: a) -> Result(Dynamic, String) {
  case watch_unlisted(codec.encode, value) {
    Ok(term) -> Ok(term)
    Error(constructor) -> Error(text.missing_variant(constructor))
  }
}

/// A term that came from elsewhere as a value. The only error is
/// `UnexpectedShape`.
///
/// ```gleam
/// import gleam/dynamic
/// import remora/codec
///
/// let assert Ok(3) = codec.from_term(codec.int, dynamic.int(3))
/// let assert Error(codec.UnexpectedShape([_])) =
///   codec.from_term(codec.int, dynamic.string("three"))
/// ```
pub fn from_term(codec: Codec(a), term: Dynamic) -> Result(a, DecodeError) {
  case decode.run(term, codec.decoder) {
    Ok(value) -> Ok(value)
    Error(errors) -> Error(UnexpectedShape(errors))
  }
}

/// A value as bytes in Erlang's external term format, at most
/// `settings.max_message_size()` of them. `EncodeError` has no case for a
/// constructor that is missing from `variants`: check with `try_to_term`.
///
/// ```gleam
/// import remora/codec
///
/// let assert Ok(<<131, 97, 5>>) = codec.encode(codec.int, 5)
/// ```
pub fn encode(codec: Codec(a), value: a) -> Result(BitArray, EncodeError) {
  encode_term(codec.encode(value), settings.max_message_size())
}

/// Bytes in Erlang's external term format as a value. They may come from
/// anywhere: no atom is made, nothing larger than
/// `settings.max_message_size()` is unpacked, and nothing may follow the
/// term.
///
/// ```gleam
/// import remora/codec
///
/// let assert Ok(5) = codec.decode(codec.int, <<131, 97, 5>>)
/// let assert Error(codec.NotATerm) = codec.decode(codec.int, <<0, 1>>)
/// ```
pub fn decode(codec: Codec(a), bits: BitArray) -> Result(a, DecodeError) {
  case decode_term(bits, settings.max_message_size()) {
    Ok(term) -> from_term(codec, term)
    Error(error) -> Error(error)
  }
}

/// The decoder inside, to be part of another one.
///
/// ```gleam
/// import gleam/dynamic
/// import gleam/dynamic/decode
/// import remora/codec
///
/// let decoder = decode.field(0, codec.decoder(codec.int), decode.success)
/// let assert Ok(9) = decode.run(dynamic.array([dynamic.int(9)]), decoder)
/// ```
pub fn decoder(codec: Codec(a)) -> Decoder(a) {
  codec.decoder
}

/// The error as text, for a log or a user.
///
/// ```gleam
/// import remora/codec
///
/// let assert "a message of 11 bytes is larger than the limit of 10" <> _ =
///   codec.describe_encode_error(codec.TooLarge(11, 10))
/// ```
pub fn describe_encode_error(error: EncodeError) -> String {
  let TooLarge(bytes, limit) = error
  text.too_large(bytes, limit)
}

/// The error as text of less than 4 kB, for a log or a user. It has the first
/// five faults, and both ends of a long path.
///
/// ```gleam
/// import gleam/dynamic
/// import remora/codec
///
/// let assert Error(error) =
///   codec.from_term(codec.int, dynamic.string("three"))
/// let assert "expected Int, found String" = codec.describe_decode_error(error)
/// ```
pub fn describe_decode_error(error: DecodeError) -> String {
  case error {
    NotATerm ->
      "the bytes are not a term in Erlang's external format, or contain an atom that this VM does not have"
    TooLargeToDecode(bytes, limit) -> text.too_large(bytes, limit)
    UnexpectedShape(errors) -> text.unexpected_shape(errors)
  }
}

// A field of a tuple is read whatever else the tuple holds; here it is all.
fn sized(size: Int, decoder: Decoder(a)) -> Decoder(a) {
  decode.then(decode.dynamic, fn(term) {
    case is_tuple_of(term, size) {
      True -> decoder
      False ->
        decode.decode_error("Tuple of " <> int.to_string(size), term)
        |> refuse(decoder, _)
    }
  })
}

@external(erlang, "remora_codec_ffi", "identity")
fn to_dynamic(value: a) -> Dynamic

@external(erlang, "remora_codec_ffi", "identity")
fn believe(term: Dynamic) -> a

@external(erlang, "remora_codec_ffi", "read_nil")
fn read_nil(term: Dynamic) -> Result(Nil, Nil)

@external(erlang, "remora_codec_ffi", "read_pid")
fn read_pid(term: Dynamic) -> Result(Pid, Pid)

@external(erlang, "remora_codec_ffi", "read_option")
fn read_option(term: Dynamic) -> Result(Option(Dynamic), Nil)

@external(erlang, "remora_codec_ffi", "is_tuple_of")
fn is_tuple_of(term: Dynamic, size: Int) -> Bool

@external(erlang, "remora_codec_ffi", "is_proper_list")
fn is_list(term: Dynamic) -> Bool

@external(erlang, "remora_codec_ffi", "constructor_name")
fn constructor_name(constructor: constructor, arity: Int) -> Dynamic

@external(erlang, "remora_codec_ffi", "is_made_by")
fn is_made_by(term: Dynamic, constructor: Dynamic, arity: Int) -> Bool

@external(erlang, "remora_codec_ffi", "encode_fields")
fn encode_fields(term: Dynamic, fields: List(Slot)) -> Dynamic

@external(erlang, "remora_codec_ffi", "without_optional")
fn without_optional(term: Dynamic) -> Dynamic

@external(erlang, "remora_codec_ffi", "find_optional")
fn find_optional(term: Dynamic, label: String) -> Option(Dynamic)

@external(erlang, "remora_codec_ffi", "describe_constructor")
fn describe_constructor(
  term: Dynamic,
  known: List(#(Dynamic, List(String))),
) -> Result(String, Nil)

@external(erlang, "remora_codec_ffi", "identity")
fn untyped(codec: Codec(a)) -> Codec(Dynamic)

@external(erlang, "remora_codec_ffi", "watch_unlisted")
fn watch_unlisted(encode: fn(a) -> Dynamic, value: a) -> Result(Dynamic, String)

@external(erlang, "remora_codec_ffi", "note_unlisted")
fn note_unlisted(term: Dynamic) -> Dynamic

@external(erlang, "remora_codec_ffi", "placeholder")
fn placeholder(attempts: List(Attempt(value))) -> value

@external(erlang, "remora_codec_ffi", "placeholder_for")
fn placeholder_for(term: Dynamic, attempt: Attempt(value)) -> value

@external(erlang, "remora_codec_ffi", "is_probe")
fn is_probe(term: Dynamic) -> Bool

@external(erlang, "remora_codec_ffi", "stop_probe")
fn stop_probe(term: Dynamic) -> Nil

@external(erlang, "erlang", "make_ref")
fn new_marker() -> Dynamic

@external(erlang, "remora_codec_ffi", "layout")
fn layout(
  build: fn() -> #(value, List(#(Dynamic, Labelled))),
) -> #(Dynamic, List(Labelled))

@external(erlang, "remora_codec_labels", "moves")
fn stored_moves(
  constructor: Dynamic,
  labels: List(String),
) -> Result(List(#(Int, Int)), List(String))

@external(erlang, "remora_codec_ffi", "construct")
fn construct(constructor_and_fields: List(Dynamic)) -> value

@external(erlang, "remora_codec_ffi", "read_tag")
fn read_tag(term: Dynamic) -> Result(#(String, Int), Nil)

@external(erlang, "remora_codec_ffi", "encode_term")
fn encode_term(term: Dynamic, limit: Int) -> Result(BitArray, EncodeError)

@external(erlang, "remora_codec_ffi", "decode_term")
fn decode_term(bits: BitArray, limit: Int) -> Result(Dynamic, DecodeError)
