//// The store of `priv/schema`. Each operation is one statement, which takes and
//// returns only text, so it suits any driver and any pooler.

import gleam/bit_array
import gleam/int
import gleam/list
import gleam/option.{type Option, None, Some}
import gleam/result
import gleam/string
import remora/durable/internal/failure.{type Failure}
import remora/durable/internal/json.{type Json}
import remora/durable/internal/store.{type Store}
import remora/durable/internal/system

pub type Query =
  fn(String, List(String)) -> Result(List(String), String)

const timeout = 10_000

const other_schema = "this release needs schema 1; see remora_durable_schema"

const sweep_rows = 2000

pub fn store(query: Query, kind: String) -> Store {
  store.Store(
    now: system.now,
    check: fn() { check(query) },
    claim: claim(query, kind, _),
    commit: commit(query, kind, _),
    take_due: take_due(query, kind, _),
    sweep: fn() { sweep(query) },
    read: read(query, kind, _),
  )
}

fn check(query: Query) -> Result(Nil, Failure) {
  let require = fn(sql, problem) {
    case run(query, sql, [], Ok) {
      Ok([["true"]]) -> Ok(Nil)
      Ok(_) -> Error(failure.lasting("store_refused", problem))
      Error(failure) -> Error(failure)
    }
  }
  use Nil <- result.try(require(
    "SELECT (to_regclass('remora_durable_schema') IS NOT NULL
         AND to_regclass('remora_durable_entities') IS NOT NULL
         AND to_regclass('remora_durable_replies') IS NOT NULL
         AND to_regproc('remora_durable_claim') IS NOT NULL
         AND to_regproc('remora_durable_commit') IS NOT NULL)::text",
    "the database lacks the schema; apply priv/schema/1.sql of remora_durable",
  ))
  use Nil <- result.try(require(
    "SELECT (has_table_privilege('remora_durable_schema', 'SELECT')
         AND bool_and(has_table_privilege('remora_durable_entities', needed)
                  AND has_table_privilege('remora_durable_replies', needed))
       )::text
     FROM unnest(ARRAY['SELECT', 'INSERT', 'UPDATE', 'DELETE']) AS needed",
    "the database role needs SELECT, INSERT, UPDATE and DELETE on the remora_durable_* tables",
  ))
  require(
    "SELECT 'true'::text FROM remora_durable_schema WHERE version = 1",
    other_schema,
  )
}

fn claim(
  query: Query,
  kind: String,
  claims: List(store.Claim),
) -> Result(List(store.Claimed), Failure) {
  // The database may have been down during the check at the start.
  let sql =
    "SELECT remora_durable_claim($1::text, $2::text::jsonb)
     FROM remora_durable_schema WHERE version = 1"
  let claims = json.to_string(json.array(claims, claim_to_json))
  case run(query, sql, [kind, claims], parse_claimed) {
    Ok([]) -> Error(failure.lasting("store_refused", other_schema))
    answers -> answers
  }
}

fn parse_claimed(words: List(String)) -> Result(store.Claimed, Nil) {
  case words {
    ["claimed", claim, revision, ..columns] -> {
      use claim <- result.try(int.parse(claim))
      use revision <- result.try(int.parse(revision))
      use contents <- result.map(parse_contents(columns))
      store.Claimed(store.Version(claim:, revision:), contents)
    }
    ["fenced", token] -> result.map(int.parse(token), store.Fenced)
    ["locked"] -> Ok(store.Locked)
    _ -> Error(Nil)
  }
}

fn commit(
  query: Query,
  kind: String,
  writes: List(store.Write),
) -> Result(List(store.Written), Failure) {
  let sql = "SELECT remora_durable_commit($1::text, $2::text::jsonb)"
  let writes = json.to_string(json.array(writes, write_to_json))
  use words <- run(query, sql, [kind, writes])
  case words {
    ["committed"] -> Ok(store.Committed)
    ["known", ..replies] ->
      list.try_map(replies, parse_reply) |> result.map(store.Known)
    ["stale"] -> Ok(store.Stale)
    _ -> Error(Nil)
  }
}

fn take_due(
  query: Query,
  kind: String,
  limit: Int,
) -> Result(List(store.Due), Failure) {
  let sql =
    "WITH due AS MATERIALIZED (
       SELECT ctid, wake_at FROM remora_durable_entities
       WHERE kind = $1::text
         AND wake_at <= remora_durable_now() + $2::text::bigint
       ORDER BY wake_at LIMIT $4::text::bigint FOR UPDATE SKIP LOCKED)
     UPDATE remora_durable_entities AS entity
     SET wake_at = remora_durable_now() + $3::text::bigint
     FROM due WHERE entity.ctid = due.ctid
     RETURNING encode(key, 'hex') || ' ' || due.wake_at - remora_durable_now()"
  let numbers = [store.lookahead, store.redelivery, limit]
  use words <- run(query, sql, [kind, ..list.map(numbers, int.to_string)])
  case words {
    [key, delay] -> {
      use key <- result.try(bit_array.base16_decode(key))
      use key <- result.try(bit_array.to_string(key))
      result.map(int.parse(delay), store.Due(key, _))
    }
    _ -> Error(Nil)
  }
}

// An empty row can go although it has a token, because no claim ever recurs.
fn sweep(query: Query) -> Result(Bool, Failure) {
  let sql =
    "WITH replies AS (
       DELETE FROM remora_durable_replies WHERE ctid = ANY (ARRAY(
         SELECT ctid FROM remora_durable_replies
         WHERE expires_at < remora_durable_now()
         ORDER BY expires_at LIMIT $1::text::bigint FOR UPDATE SKIP LOCKED))
       RETURNING 1),
     entities AS (
       DELETE FROM remora_durable_entities WHERE ctid = ANY (ARRAY(
         SELECT ctid FROM remora_durable_entities
         WHERE expires_at < remora_durable_now()
           AND state IS NULL AND timers IS NULL
         ORDER BY expires_at LIMIT $1::text::bigint FOR UPDATE SKIP LOCKED))
       RETURNING 1)
     SELECT count(*)::text FROM replies
     UNION ALL SELECT count(*)::text FROM entities"
  let limit = int.to_string(sweep_rows)
  run(query, sql, [limit], Ok) |> result.map(list.contains(_, [limit]))
}

fn read(
  query: Query,
  kind: String,
  key: String,
) -> Result(store.Contents, Failure) {
  let sql =
    "SELECT coalesce(encode(state, 'hex'), '-') || ' '
         || coalesce(encode(timers, 'hex'), '-')
     FROM remora_durable_entities
     WHERE kind = $1::text AND key = decode($2::text, 'hex')"
  let key = bit_array.base16_encode(<<key:utf8>>)
  use rows <- result.map(run(query, sql, [kind, key], parse_contents))
  list.first(rows) |> result.unwrap(store.Contents(None, None))
}

// The query has a process of its own, because a driver may hang, crash, or join
// a transaction that its caller has open. The manual's adapter also relies on the
// end of that process to discard a dead connection.
fn run(
  query: Query,
  sql: String,
  parameters: List(String),
  parse: fn(List(String)) -> Result(a, Nil),
) -> Result(List(a), Failure) {
  system.isolate(timeout, fn() {
    use rows <- result.try(query(sql, parameters))
    list.try_map(rows, fn(row) { parse(string.split(row, " ")) })
    |> result.replace_error("the query function returned an unexpected row")
  })
  |> result.flatten
  |> result.map_error(fn(why) {
    let detail = "the database query failed: " <> string.slice(why, 0, 500)
    failure.passing("store_failed", detail)
  })
}

fn parse_contents(words: List(String)) -> Result(store.Contents, Nil) {
  case list.map(words, parse_column) {
    [Ok(state), Ok(timers)] -> Ok(store.Contents(state:, timers:))
    _ -> Error(Nil)
  }
}

fn parse_column(word: String) -> Result(Option(BitArray), Nil) {
  case word {
    "-" -> Ok(None)
    _ -> result.map(bit_array.base16_decode(word), Some)
  }
}

fn parse_reply(word: String) -> Result(#(BitArray, BitArray), Nil) {
  case list.map(string.split(word, ":"), bit_array.base16_decode) {
    [Ok(id), Ok(reply)] -> Ok(#(id, reply))
    _ -> Error(Nil)
  }
}

fn claim_to_json(claim: store.Claim) -> Json {
  json.object([
    #("key", json.bytea(<<claim.key:utf8>>)),
    #("token", json.int(claim.token)),
  ])
}

fn write_to_json(write: store.Write) -> Json {
  let each = json.array(write.receipts, _)
  json.object([
    #("key", json.bytea(<<write.key:utf8>>)),
    #("token", json.int(write.token)),
    #("claim", json.int(write.version.claim)),
    #("revision", json.int(write.version.revision)),
    #("state", column(write.state)),
    #("timers", column(write.timers)),
    #("wake_at", json.nullable(write.wake_at, json.int)),
    #("is_empty", json.bool(write.is_empty)),
    #("ids", each(fn(receipt) { json.bytea(receipt.id) })),
    #("replies", each(fn(receipt) { json.nullable(receipt.reply, json.bytea) })),
    #("retentions", each(fn(receipt) { json.int(receipt.retention) })),
  ])
}

fn column(column: store.Column) -> Json {
  case column {
    store.Keep -> json.null()
    store.Put(bytes) -> json.bytea(bytes)
    store.Clear -> json.bytea(<<>>)
  }
}
