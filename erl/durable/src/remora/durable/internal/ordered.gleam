//// A set in Erlang's order of terms, which for strings is that of their bytes.

pub type Ordered(a)

@external(erlang, "gb_sets", "empty")
pub fn empty() -> Ordered(a)

@external(erlang, "gb_sets", "is_empty")
pub fn is_empty(set: Ordered(a)) -> Bool

@external(erlang, "gb_sets", "is_member")
pub fn contains(element: a, set: Ordered(a)) -> Bool

@external(erlang, "gb_sets", "add")
pub fn add(element: a, set: Ordered(a)) -> Ordered(a)

@external(erlang, "gb_sets", "delete_any")
pub fn delete(element: a, set: Ordered(a)) -> Ordered(a)

@external(erlang, "gb_sets", "take_smallest")
pub fn take_smallest(set: Ordered(a)) -> #(a, Ordered(a))

/// At most so many elements, from this one on.
@external(erlang, "remora_durable_ffi", "range")
pub fn range(set: Ordered(a), first: a, limit: Int) -> List(a)
