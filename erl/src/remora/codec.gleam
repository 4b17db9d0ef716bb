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
import gleam/list
import gleam/option.{type Option}
import remora/internal/shape.{type Shape}
import remora/internal/text
import remora/settings

/// How values of type `a` become terms, and terms become values.
pub opaque type Codec(a) {
  Codec(reader: Shape, writer: Shape)
}

/// Why a value could not be encoded.
pub type EncodeError {
  /// It takes `bytes` bytes, and a message may have `limit`; see
  /// `settings.set_max_message_size`. Send less, or in parts.
  TooLarge(bytes: Int, limit: Int)
  /// It contains a constructor that is missing from `variants`. `why` names it.
  MissingVariant(why: String)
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
  Codec(decoded(decoder), shape.Unwrapped(untyped(encode), shape.Anything))
}

fn decoded(decoder: Decoder(a)) -> Shape {
  use term, then <- shape.Decoded
  decode.run(term, decode.map(decoder, fn(value) { then(untyped(value)) }))
}

/// Text: a binary in UTF-8. Other binaries are refused.
///
/// ```gleam
/// import remora/codec
///
/// let assert Ok(bits) = codec.encode(codec.string, "grüß dich")
/// let assert Ok("grüß dich") = codec.decode(codec.string, bits)
/// ```
pub const string: Codec(String) = Codec(shape.IsString, shape.Anything)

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
pub const int: Codec(Int) = Codec(shape.IsInt, shape.Anything)

/// A float. Decoding an Erlang integer fails.
///
/// ```gleam
/// import remora/codec
///
/// let assert Ok(bits) = codec.encode(codec.float, 1.5)
/// let assert Ok(1.5) = codec.decode(codec.float, bits)
/// ```
pub const float: Codec(Float) = Codec(shape.IsFloat, shape.Anything)

/// `True` or `False`: Erlang's atoms `true` and `false`.
///
/// ```gleam
/// import remora/codec
///
/// let assert Ok(bits) = codec.encode(codec.bool, False)
/// let assert Ok(False) = codec.decode(codec.bool, bits)
/// ```
pub const bool: Codec(Bool) = Codec(shape.IsBool, shape.Anything)

/// Bytes: a binary, or a bit string.
///
/// ```gleam
/// import remora/codec
///
/// let assert Ok(bits) = codec.encode(codec.bit_array, <<1, 2, 3>>)
/// let assert Ok(<<1, 2, 3>>) = codec.decode(codec.bit_array, bits)
/// ```
pub const bit_array: Codec(BitArray) = Codec(shape.IsBitArray, shape.Anything)

/// `Nil`: Erlang's atom `nil`.
///
/// ```gleam
/// import remora/codec
///
/// let assert Ok(bits) = codec.encode(codec.nil(), Nil)
/// let assert Ok(Nil) = codec.decode(codec.nil(), bits)
/// ```
pub fn nil() -> Codec(Nil) {
  Codec(shape.IsNil, shape.Anything)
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
  Codec(shape.IsPid, shape.Anything)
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
  let Codec(reader, writer) = element
  Codec(
    shape.ListOf(reader),
    shape.unless_plain([writer], shape.ListOf(writer)),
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
  let Codec(reader, writer) = inner
  shape.unless_plain([writer], shape.OptionOf(writer))
  |> Codec(shape.OptionOf(reader), _)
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
  tuple([first.reader, second.reader], [first.writer, second.writer])
}

fn tuple(readers: List(Shape), writers: List(Shape)) -> Codec(tuple) {
  let size = list.length(readers)
  shape.unless_plain(writers, shape.TupleOf(size, writers))
  |> Codec(shape.TupleOf(size, readers), _)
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
  [first.reader, second.reader, third.reader]
  |> tuple([first.writer, second.writer, third.writer])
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
  Variant(shape.Forms)
}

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
  let #(readers, writers) = split(all)
  Codec(shape.OneOf(readers), shape.Listed(writers))
}

fn split(all: List(Variant(value))) -> #(List(shape.Form), List(shape.Form)) {
  case all {
    [] -> #([], [])
    [Variant(shape.Formless), ..rest] -> split(rest)
    [Variant(shape.Forms(reader, writer)), ..rest] -> {
      let #(readers, writers) = split(rest)
      #([reader, ..readers], [writer, ..writers])
    }
  }
}

/// The fields of one constructor, as `field` and `success` list them.
pub opaque type Fields(value) {
  // remora_codec_forms reads these.
  Field(label: String, codec: Codec(Dynamic), next: Next(value))
  OptionalField(
    label: String,
    default: Dynamic,
    codec: Codec(Dynamic),
    next: Next(value),
  )
  Complete(value: value)
}

type Next(value) =
  fn(Dynamic) -> Fields(value)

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
  Variant(labelled(fields))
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
  Field(label, untyped(codec), untyped(next))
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
  OptionalField(label, untyped(default), untyped(codec), untyped(next))
}

/// Ends the fields of a `record` or `variant` with the value that they make.
pub fn success(value: value) -> Fields(value) {
  Complete(value)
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
    shape.Lazy(fn() { build().reader }),
    shape.Lazy(fn() { build().writer }),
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
  Variant(constant(constructor))
}

/// A constructor with one field; see `variants`. Give the constructor itself:
/// it only shows the layout, and is not called on what is read. To convert a
/// field, use `map` on its codec.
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
  Variant(positional(constructor, [untyped(a)]))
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
  Variant(positional(constructor, [untyped(a), untyped(b)]))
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
  Variant(positional(constructor, [untyped(a), untyped(b), untyped(c)]))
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
  Codec(decoded(decoder), shape.Anything)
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
  Codec(
    shape.Tagged(name, version, codec.reader),
    shape.Tagging(name, version, codec.writer),
  )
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
  let converted = shape.Wrapped(other.reader, untyped(convert))
  Codec(shape.Either(codec.reader, converted), codec.writer)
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
  [key.writer, value.writer]
  |> shape.unless_plain(shape.DictOf(key.writer, value.writer))
  |> Codec(shape.DictOf(key.reader, value.reader), _)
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
    shape.Wrapped(codec.reader, untyped(wrap)),
    shape.Unwrapped(untyped(unwrap), codec.writer),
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
  unchecked()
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
  Codec(shape.Anything, shape.Anything)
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
  shape.write(codec.writer, value)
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
  case shape.try_write(codec.writer, value) {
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
  case shape.read(codec.reader, term) {
    Ok(value) -> Ok(value)
    Error(#(errors, _)) -> Error(UnexpectedShape(errors))
  }
}

/// A value as bytes in Erlang's external term format, at most
/// `settings.max_message_size()` of them.
///
/// ```gleam
/// import remora/codec
///
/// let assert Ok(<<131, 97, 5>>) = codec.encode(codec.int, 5)
/// ```
pub fn encode(codec: Codec(a), value: a) -> Result(BitArray, EncodeError) {
  case try_to_term(codec, value) {
    Ok(term) -> encode_term(term, settings.max_message_size())
    Error(why) -> Error(MissingVariant(why))
  }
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

/// The codec as a decoder, to be part of another one.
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
  let reader = codec.reader
  use term <- decode.then(decode.dynamic)
  let read = case shape.is_probe(term) {
    True -> Error(#(decode.decode_error("a value", term), shape.Nothing))
    False -> shape.read(reader, term)
  }
  case read {
    Ok(value) -> decode.success(value)
    Error(#(errors, partial)) ->
      untyped(shape.placeholder(reader, partial, term))
      |> decode.failure(expected: "")
      |> decode.map_errors(fn(_) { errors })
  }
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
  case error {
    TooLarge(bytes, limit) -> text.too_large(bytes, limit)
    MissingVariant(why) -> why
  }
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

// Shapes have no types. The signatures of this module keep them apart.
@external(erlang, "remora_codec_ffi", "identity")
fn untyped(value: a) -> b

@external(erlang, "remora_codec_forms", "constant")
fn constant(value: value) -> shape.Forms

@external(erlang, "remora_codec_forms", "positional")
fn positional(constructor: function, of: List(Codec(Dynamic))) -> shape.Forms

@external(erlang, "remora_codec_forms", "labelled")
fn labelled(fields: Fields(value)) -> shape.Forms

@external(erlang, "remora_codec_ffi", "encode_term")
fn encode_term(term: Dynamic, limit: Int) -> Result(BitArray, EncodeError)

@external(erlang, "remora_codec_ffi", "decode_term")
fn decode_term(bits: BitArray, limit: Int) -> Result(Dynamic, DecodeError)
