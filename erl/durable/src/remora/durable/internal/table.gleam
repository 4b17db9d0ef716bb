//// The rows of one kind in the memory store, as a pure value. It does what
//// `priv/schema` does in PostgreSQL.

import gleam/dict.{type Dict}
import gleam/list
import gleam/option.{type Option, None, Some}
import gleam/result
import remora/durable/internal/ordered.{type Ordered}
import remora/durable/internal/schedule.{type Schedule}
import remora/durable/internal/store.{type Contents, Contents, Version}
import remora/durable/internal/value.{type Encoded}

pub opaque type Table {
  Table(
    rows: Dict(String, Row),
    // These have a state or timers.
    keys: Ordered(String),
    senders: Dict(String, Contents),
    replies: Dict(#(String, BitArray), Encoded),
    claims: Int,
    timers: Schedule(String),
    // These include sends, and are later for keys that have been given out.
    deliveries: Schedule(String),
    expiries: Schedule(Expiring),
  )
}

type Row {
  Row(token: Int, version: store.Version, contents: Contents)
}

type Expiring {
  EmptyRow(key: String)
  Reply(key: String, id: BitArray)
}

const empty_row_retention = 3_600_000

pub fn new() -> Table {
  Table(
    rows: dict.new(),
    keys: ordered.empty(),
    senders: dict.new(),
    replies: dict.new(),
    claims: 0,
    timers: schedule.new(),
    deliveries: schedule.new(),
    expiries: schedule.new(),
  )
}

pub fn read(table: Table, key: String) -> Contents {
  row(table, key).contents
}

pub fn keys(table: Table, first: String, limit: Int) -> List(String) {
  ordered.range(table.keys, first, limit)
}

/// The rows with pending sends.
pub fn senders(table: Table) -> List(#(String, Contents)) {
  dict.to_list(table.senders)
}

pub fn is_current(
  table: Table,
  claim: store.Claim,
  version: store.Version,
) -> Bool {
  let row = row(table, claim.key)
  row.token == claim.token && row.version == version
}

pub fn claim(
  table: Table,
  claim: store.Claim,
  now: Int,
) -> #(Table, store.Claimed) {
  case row(table, claim.key) {
    Row(token:, ..) if token > claim.token -> #(table, store.Fenced(token))
    Row(version:, contents:, ..) -> {
      let table = Table(..table, claims: table.claims + 1)
      let version = Version(..version, claim: table.claims)
      let row = Row(token: claim.token, version:, contents:)
      #(put_row(table, claim.key, row, now), store.Claimed(version, contents))
    }
  }
}

pub fn commit(
  table: Table,
  write: store.Write,
  now: Int,
) -> #(Table, store.Written) {
  let known = {
    use receipt <- list.filter_map(write.receipts)
    use reply <- result.map(dict.get(table.replies, #(write.key, receipt.id)))
    #(receipt.id, reply)
  }
  let row = row(table, write.key)
  case
    known,
    is_current(table, store.Claim(write.key, write.token), write.version)
  {
    [], True -> #(apply(table, row, write, now), store.Committed)
    [], False -> #(table, store.Stale)
    _, _ -> #(table, store.Known(known))
  }
}

fn apply(table: Table, row: Row, write: store.Write, now: Int) -> Table {
  let key = write.key
  let contents =
    Contents(
      state: update(row.contents.state, write.state),
      timers: update(row.contents.timers, write.timers),
      sends: update(row.contents.sends, write.sends),
    )
  let table =
    Table(
      ..table,
      timers: schedule.set(table.timers, key, write.first_timer),
      senders: case contents.sends {
        Some(_) -> dict.insert(table.senders, key, contents)
        None -> dict.delete(table.senders, key)
      },
      deliveries: schedule.set(table.deliveries, key, write.wake_at),
    )
    |> put_row(
      key,
      Row(..row, version: store.next(row.version), contents:),
      now,
    )
  use table, store.Receipt(id:, reply:, retention:) <- list.fold(
    write.receipts,
    table,
  )
  case reply {
    None -> table
    Some(reply) ->
      Table(..table, replies: dict.insert(table.replies, #(key, id), reply))
      |> expire(Reply(key, id), Some(now + retention))
  }
}

fn update(old: Option(a), column: store.Column(a)) -> Option(a) {
  case column {
    store.Keep -> old
    store.Put(new) -> Some(new)
    store.Clear -> None
  }
}

pub fn take_due(table: Table, limit: Int, now: Int) -> #(Table, List(store.Due)) {
  let due = schedule.first(table.deliveries, now + store.lookahead, limit)
  use table, #(time, key) <- list.map_fold(due, table)
  let deliveries =
    schedule.set(table.deliveries, key, Some(now + store.redelivery))
  #(Table(..table, deliveries:), store.Due(key, time - now))
}

pub fn reschedule(
  table: Table,
  senders: List(#(String, store.Waiting)),
) -> #(Table, List(String)) {
  let current =
    list.filter(senders, fn(it) { row(table, it.0).version == { it.1 }.version })
  use table, #(key, waiting) <- list.map_fold(current, table)
  let time = Some(store.wake_at(waiting))
  #(Table(..table, deliveries: schedule.set(table.deliveries, key, time)), key)
}

/// The time and key of the earliest timer, if it is due by then.
pub fn first_timer(table: Table, until: Int) -> Result(#(Int, String), Nil) {
  list.first(schedule.first(table.timers, until:, limit: 1))
}

pub fn sweep(table: Table, now: Int) -> Table {
  case schedule.first(table.expiries, until: now, limit: 1) {
    [] -> table
    [#(_, item), ..] -> remove(table, item) |> expire(item, None) |> sweep(now)
  }
}

fn remove(table: Table, item: Expiring) -> Table {
  case item {
    EmptyRow(key) -> Table(..table, rows: dict.delete(table.rows, key))
    Reply(key, id) ->
      Table(..table, replies: dict.delete(table.replies, #(key, id)))
  }
}

fn row(table: Table, key: String) -> Row {
  dict.get(table.rows, key)
  |> result.unwrap(Row(0, Version(0, 0, True), Contents(None, None, None)))
}

fn put_row(table: Table, key: String, row: Row, now: Int) -> Table {
  let keys = case row.contents {
    Contents(None, None, _) -> ordered.delete(key, table.keys)
    _ -> ordered.add(key, table.keys)
  }
  Table(..table, rows: dict.insert(table.rows, key, row), keys:)
  |> expire(EmptyRow(key), case row.contents {
    Contents(None, None, None) -> Some(now + empty_row_retention)
    _ -> None
  })
}

fn expire(table: Table, item: Expiring, at: Option(Int)) -> Table {
  Table(..table, expiries: schedule.set(table.expiries, item, at))
}
