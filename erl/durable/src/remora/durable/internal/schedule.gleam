//// Items in the order of their times, each with one time at most.

import gleam/dict.{type Dict}
import gleam/list
import gleam/option.{type Option, None, Some}
import remora/durable/internal/ordered.{type Ordered}

pub opaque type Schedule(item) {
  Schedule(times: Dict(item, Int), order: Ordered(#(Int, item)))
}

pub fn new() -> Schedule(item) {
  Schedule(dict.new(), ordered.empty())
}

pub fn set(
  schedule: Schedule(item),
  item: item,
  time: Option(Int),
) -> Schedule(item) {
  let Schedule(times:, order:) = schedule
  let order = case dict.get(times, item) {
    Ok(old) -> ordered.delete(#(old, item), order)
    Error(Nil) -> order
  }
  case time {
    Some(at) ->
      Schedule(dict.insert(times, item, at), ordered.add(#(at, item), order))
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
  case limit <= 0 || ordered.is_empty(order) {
    True -> found
    False ->
      case ordered.take_smallest(order) {
        #(#(time, _), _) if time > until -> found
        #(entry, rest) -> collect(rest, until, limit - 1, [entry, ..found])
      }
  }
}
