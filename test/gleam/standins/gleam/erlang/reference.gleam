//// Stands in for gleam/erlang/reference.

pub type Reference
