//// The pending sends of one kind's keys on a host, as a pure core. Each entity counts
//// its own at every load and commit, and the figures outlast it.

import gleam/bool
import gleam/dict.{type Dict}
import gleam/int
import gleam/list
import gleam/option.{type Option, None, Some}
import remora/durable/internal/outbox.{type Outbox}
import remora/durable/internal/protocol.{type Address, type Send}
import remora/durable/internal/timers

pub opaque type Census {
  Census(keys: Dict(String, Summary))
}

pub opaque type Summary {
  Summary(count: Int, margins: outbox.Margins, oldest: Int, doubtful_at: Int)
}

// A key that has not counted so long after its next attempt may have lost its row.
const patience = 60_000

pub fn new() -> Census {
  Census(dict.new())
}

pub fn summarise(outbox: Outbox, now: Int) -> Option(Summary) {
  use next <- option.map(outbox.next(outbox, now))
  let empty = Summary(0, outbox.margins(outbox), now, next + patience)
  use summary, _, queue <- dict.fold(outbox.queues, empty)
  Summary(
    ..summary,
    count: summary.count + list.length(queue.sends),
    oldest: int.min(summary.oldest, made_at(queue.sends, now)),
  )
}

// The last send is the oldest, and its id begins with its time.
fn made_at(sends: List(Send), now: Int) -> Int {
  case sends {
    [protocol.Send(id: <<time:48, _:bytes>>, ..)] -> time
    [_, ..rest] -> made_at(rest, now)
    [] -> now
  }
}

pub fn set(census: Census, key: String, summary: Option(Summary)) -> Census {
  Census(case summary {
    Some(summary) -> dict.insert(census.keys, key, summary)
    None -> dict.delete(census.keys, key)
  })
}

pub fn keep_only(census: Census, is_kept: fn(String) -> Bool) -> Census {
  Census(dict.filter(census.keys, fn(key, _) { is_kept(key) }))
}

pub fn margin(census: Census, key: String, to: Address) -> Int {
  case dict.get(census.keys, key) {
    Ok(summary) -> outbox.margin(summary.margins, to)
    Error(Nil) -> 0
  }
}

/// The number of pending sends, and the time of the oldest.
pub fn totals(census: Census) -> #(Int, Option(Int)) {
  use #(count, oldest), _, summary <- dict.fold(census.keys, #(0, None))
  #(count + summary.count, timers.earlier(oldest, Some(summary.oldest)))
}

/// Returns keys that should count again. They keep their figures meanwhile, because
/// an outage of the store has the same symptom.
pub fn doubtful(census: Census, now: Int, limit: Int) -> #(Census, List(String)) {
  let found = {
    use found, key, summary <- dict.fold(census.keys, [])
    use <- bool.guard(now < summary.doubtful_at, found)
    [#(key, summary), ..found]
  }
  use census, #(key, summary) <- list.map_fold(list.take(found, limit), census)
  #(
    set(census, key, Some(Summary(..summary, doubtful_at: now + patience))),
    key,
  )
}
