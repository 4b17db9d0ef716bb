@external(erlang, "gleam_standin_ffi", "identity")
pub fn from_string(x: String) -> BitArray

@external(erlang, "gleam_standin_ffi", "bit_array_to_string")
pub fn to_string(bits: BitArray) -> Result(String, Nil)

@external(erlang, "erlang", "byte_size")
pub fn byte_size(x: BitArray) -> Int

@external(erlang, "binary", "encode_hex")
pub fn base16_encode(input: BitArray) -> String

@external(erlang, "gleam_standin_ffi", "base16_decode")
pub fn base16_decode(input: String) -> Result(BitArray, Nil)
