pub type StringTree

@external(erlang, "gleam_standin_ffi", "identity")
pub fn from_string(string: String) -> StringTree

@external(erlang, "gleam_standin_ffi", "identity")
pub fn from_strings(strings: List(String)) -> StringTree

@external(erlang, "gleam_standin_ffi", "identity")
pub fn concat(trees: List(StringTree)) -> StringTree

@external(erlang, "gleam_standin_ffi", "string_join")
pub fn join(trees: List(StringTree), with separator: String) -> StringTree

@external(erlang, "erlang", "iolist_to_binary")
pub fn to_string(tree: StringTree) -> String
