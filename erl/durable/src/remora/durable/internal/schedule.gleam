//// Items in the order of their times, each with one time at most.

import gleam/dict.{type Dict}
import gleam/list
import gleam/option.{type Option, None, Some}

pub opaque type Schedule(item) {
  Schedule(times: Dict(item, Int), order: Ordered(#(Int, item)))
}

pub fn new() -> Schedule(item) {
  Schedule(dict.new(), empty())
}

pub fn set(
  schedule: Schedule(item),
  item: item,
  time: Option(Int),
) -> Schedule(item) {
  let Schedule(times:, order:) = schedule
  let order = case dict.get(times, item) {
    Ok(old) -> delete(#(old, item), order)
    Error(Nil) -> order
  }
  case time {
    Some(at) -> Schedule(dict.insert(times, item, at), add(#(at, item), order))
    None -> Schedule(dict.delete(times, item), order)
  }
}

/// The earliest items up to a time.
pub fn first(
  schedule: Schedule(item),
  until until: Int,
  limit limit: Int,
) -> List(#(Int, item)) {
  list.reverse(collect(schedule.order, until, limit, []))
}

fn collect(
  order: Ordered(#(Int, item)),
  until: Int,
  limit: Int,
  found: List(#(Int, item)),
) -> List(#(Int, item)) {
  case limit <= 0 || is_empty(order) {
    True -> found
    False ->
      case take_smallest(order) {
        #(#(time, _), _) if time > until -> found
        #(entry, rest) -> collect(rest, until, limit - 1, [entry, ..found])
      }
  }
}

type Ordered(a)

@external(erlang, "gb_sets", "empty")
fn empty() -> Ordered(a)

@external(erlang, "gb_sets", "is_empty")
fn is_empty(set: Ordered(a)) -> Bool

@external(erlang, "gb_sets", "add")
fn add(element: a, set: Ordered(a)) -> Ordered(a)

@external(erlang, "gb_sets", "delete")
fn delete(element: a, set: Ordered(a)) -> Ordered(a)

@external(erlang, "gb_sets", "take_smallest")
fn take_smallest(set: Ordered(a)) -> #(a, Ordered(a))
