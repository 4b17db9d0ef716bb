import gleam/order.{type Order}

@external(erlang, "erlang", "integer_to_binary")
pub fn to_string(x: Int) -> String

@external(erlang, "gleam_standin_ffi", "int_parse")
pub fn parse(string: String) -> Result(Int, Nil)

@external(erlang, "erlang", "min")
pub fn min(a: Int, b: Int) -> Int

@external(erlang, "erlang", "max")
pub fn max(a: Int, b: Int) -> Int

@external(erlang, "gleam_standin_ffi", "compare")
pub fn compare(a: Int, with b: Int) -> Order

pub fn clamp(x: Int, min low: Int, max high: Int) -> Int {
  max(low, min(x, high))
}

@external(erlang, "gleam_standin_ffi", "int_random")
pub fn random(max: Int) -> Int

@external(erlang, "erlang", "bsl")
pub fn bitwise_shift_left(x: Int, y: Int) -> Int
