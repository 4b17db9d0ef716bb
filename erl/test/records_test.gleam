//// Codecs of records and recursive types.

import gleam/dict
import gleam/dynamic/decode
import gleam/erlang/process
import gleam/list
import gleam/option.{Some}
import remora/codec.{type Codec}
import tests

pub type Parcel {
  Parcel(id: Int, to: String, weight: Float, tags: List(String), fragile: Bool)
  LostInTransit
}

// The fields are not in the constructor's order.
fn parcel() -> Codec(Parcel) {
  codec.record({
    use to <- codec.field("to", codec.tagged("address", 1, codec.string))
    use id <- codec.field("id", codec.int)
    use weight <- codec.field("weight", codec.float)
    use tags <- codec.field("tags", codec.list(codec.string))
    use fragile <- codec.field("fragile", codec.bool)
    codec.success(Parcel(id, to, weight, tags, fragile))
  })
}

fn refusal(of: Codec(a), value: b) -> String {
  let assert Error(error) = codec.from_term(of, tests.term(value))
  codec.describe_decode_error(error)
}

pub fn a_record_travels_as_its_tuple_test() {
  let value = Parcel(7, "home", 0.5, ["tea"], True)
  let term = codec.to_term(parcel(), value)
  let to = #("address", 1, "home")
  let assert True =
    term == tests.term(#(tests.tag_of(value), 7, to, 0.5, ["tea"], True))
  let assert True = codec.from_term(parcel(), term) == Ok(value)
}

pub fn an_error_names_the_field_test() {
  let tag = tests.tag_of(Parcel(7, "", 0.5, [], True))
  let to = #("address", 1, "home")
  let assert "expected Float, found Int at weight" =
    refusal(parcel(), #(tag, 7, to, 1, [], True))
  let assert "expected Variant, found" <> _ = refusal(parcel(), #(tag, 7, to))
}

pub fn a_variant_may_have_no_fields_test() {
  let lost = codec.record(codec.success(LostInTransit))
  let assert Ok(term) = codec.try_to_term(lost, LostInTransit)
  let assert Ok(LostInTransit) = codec.from_term(lost, term)
}

pub fn a_field_that_is_changed_is_an_error_test() {
  let computed =
    codec.record({
      use number <- codec.field("number", codec.int)
      codec.success(Number(number + 1))
    })
  let constant =
    codec.record({
      use _number <- codec.field("number", codec.int)
      codec.success(Number(1))
    })
  use of <- list.each([computed, constant])
  let assert Error("the codec has no variant for Number/1" <> _) =
    codec.try_to_term(of, Number(1))
}

pub fn a_missing_constructor_is_found_at_any_depth_test() {
  let own = codec.new(codec.to_term(parcel(), _), codec.decoder(parcel()))
  let nested = codec.dict(codec.int, codec.list(codec.option(own)))
  let assert Error("the codec has no variant for LostInTransit;" <> _) =
    codec.try_to_term(nested, dict.from_list([#(1, [Some(LostInTransit)])]))
  // The failure does not stick to the process.
  let assert Ok(_) = codec.try_to_term(nested, dict.new())
}

pub fn a_missing_constructor_is_not_encoded_test() {
  let assert Error(codec.MissingVariant(_) as error) =
    codec.encode(codec.list(parcel()), [LostInTransit])
  let assert "the codec has no variant for LostInTransit;" <> _ =
    codec.describe_encode_error(error)
}

pub fn a_lazy_codec_is_built_once_for_a_term_test() {
  let builds = process.new_subject()
  let numbers =
    codec.list(
      codec.lazy(fn() {
        process.send(builds, Nil)
        codec.int
      }),
    )
  let assert Ok([1, 2, 3]) = codec.from_term(numbers, tests.term([1, 2, 3]))
  let assert Ok(Nil) = process.receive(builds, 0)
  let assert Error(Nil) = process.receive(builds, 0)
}

pub fn a_function_gets_only_what_was_read_test() {
  let positive = fn(number) {
    assert number > 0
    Number(number)
  }
  let assert "expected Int, found String" =
    refusal(codec.map(codec.int, positive, evaluate), "one")
}

pub fn a_decoder_that_fails_keeps_the_fields_that_it_has_read_test() {
  let positive = fn(number) {
    assert number > 0
    Number(number)
  }
  let number = codec.map(codec.int, positive, evaluate)
  let nested = codec.pair(codec.pair(codec.bool, number), number)
  let checked = {
    use value <- decode.map(codec.decoder(nested))
    assert value == #(#(False, Number(1)), Number(2))
  }
  let assert Error([decode.DecodeError("Bool", "Int", ["0", "0"])]) =
    decode.run(tests.term(#(#(0, 1), 2)), checked)
}

pub type Sum {
  Add(left: Sum, right: Sum)
  Number(Int)
}

// The recursive variant comes first, and there is none without fields.
fn sum() -> Codec(Sum) {
  codec.variants([
    codec.variant2(Add, codec.lazy(sum), codec.lazy(sum)),
    codec.variant1(Number, codec.int),
  ])
}

fn evaluate(sum: Sum) -> Int {
  case sum {
    Add(left, right) -> evaluate(left) + evaluate(right)
    Number(number) -> number
  }
}

pub fn a_recursive_type_test() {
  let deep =
    list.repeat(Number(1), 10_000)
    |> list.fold(Number(0), Add)
  let assert Ok(bits) = codec.encode(sum(), deep)
  let assert True = codec.decode(sum(), bits) == Ok(deep)
}

pub fn a_recursive_codec_refuses_other_terms_test() {
  let add = tests.tag_of(Add(Number(1), Number(2)))
  let assert "expected Variant, found Int" = refusal(sum(), 5)
  let assert "expected Variant, found Int at 2" =
    refusal(sum(), #(add, Number(1), 2))
  // Gleam's decoders run the mapping function even after a failure.
  let evaluated = codec.from_decoder(decode.map(codec.decoder(sum()), evaluate))
  let assert "expected Variant, found Int" = refusal(evaluated, 5)
}
