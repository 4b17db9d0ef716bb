//// The named timers of one entity.

import gleam/bit_array
import gleam/dict.{type Dict}
import gleam/int
import gleam/list
import gleam/option.{type Option, None, Some}
import gleam/result
import remora/codec.{type Codec}
import remora/durable/internal/failure.{type Failure}
import remora/durable/internal/store
import remora/durable/internal/value

pub type Timers =
  Dict(String, Timer)

/// This is a stored format. The command stays encoded until it is due, so a
/// release that cannot read it still keeps it.
pub type Timer {
  Timer(due: Int, failures: Int, command: BitArray, labels: BitArray)
}

const count_max = 1000

// This is the end of the year 9999. A later time is probably in another unit.
const due_max = 253_402_300_799_999

const backoff_max = 300_000

/// So many crashes of any entity are a problem for `doctor`.
pub const failing_min = 3

pub fn set(
  timers: Timers,
  name: String,
  due: Int,
  command: value.Encoded,
) -> Result(Timers, Failure) {
  failure.check_limit("a timer's time in milliseconds", due, due_max)
  |> result.replace(dict.insert(
    timers,
    name,
    Timer(int.max(0, due), 0, command.bytes, command.labels),
  ))
}

/// Schedules the next attempt of a timer whose command has failed.
pub fn postpone(timers: Timers, name: String, timer: Timer, now: Int) -> Timers {
  let due = now + backoff(timer.failures)
  dict.insert(timers, name, Timer(..timer, due:, failures: timer.failures + 1))
}

/// The pause after a failure that follows so many others.
pub fn backoff(failures: Int) -> Int {
  int.min(int.bitwise_shift_left(1000, int.min(failures, 10)), backoff_max)
}

/// The timers that are due, the earliest first.
pub fn due(timers: Timers, now: Int) -> List(#(String, Timer)) {
  dict.filter(timers, fn(_, timer) { timer.due <= now }) |> earliest_first
}

pub fn earliest_first(timers: Timers) -> List(#(String, Timer)) {
  dict.to_list(timers)
  |> list.sort(fn(a, b) { int.compare({ a.1 }.due, { b.1 }.due) })
}

pub fn next(timers: Timers) -> Option(Int) {
  use first, _, timer <- dict.fold(timers, None)
  earlier(first, Some(timer.due))
}

pub fn earlier(one: Option(Int), other: Option(Int)) -> Option(Int) {
  case one, other {
    Some(one), Some(other) -> Some(int.min(one, other))
    None, only | only, None -> only
  }
}

/// The next attempt of a timer that keeps failing.
pub fn next_failing(timers: Timers) -> Option(Int) {
  next(dict.filter(timers, fn(_, timer) { timer.failures >= failing_min }))
}

pub fn check_limits(timers: Timers) -> Result(Nil, Failure) {
  let count = dict.size(timers)
  use Nil <- result.try(failure.check_limit(
    "the number of timers",
    count,
    count_max,
  ))
  let bytes = {
    use total, name, timer <- dict.fold(timers, 0)
    total
    + bit_array.byte_size(bit_array.from_string(name))
    + bit_array.byte_size(timer.command)
  }
  failure.check_limit("the size in bytes of the timers", bytes, value.bytes_max)
}

pub fn encode(timers: Timers) -> store.Column(BitArray) {
  case dict.size(timers) {
    0 -> store.Clear
    _ -> store.Put(value.term_to_bytes(codec.to_term(stored(), timers)))
  }
}

pub fn decode(column: Option(BitArray)) -> Result(Timers, Failure) {
  case column {
    None -> Ok(dict.new())
    Some(bytes) ->
      value.decode(value.Timers, stored(), value.Encoded(bytes, <<>>))
  }
}

fn stored() -> Codec(Timers) {
  codec.record({
    use due <- codec.field("due", codec.int)
    use failures <- codec.field("failures", codec.int)
    use command <- codec.field("command", codec.bit_array)
    use labels <- codec.optional_field("labels", <<>>, codec.bit_array)
    codec.success(Timer(due:, failures:, command:, labels:))
  })
  |> codec.dict(codec.string, _)
}
