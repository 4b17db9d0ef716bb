//// The store of `priv/schema`. Each operation is one statement, which takes and
//// returns only text, so it suits any driver and any pooler.

import gleam/bit_array
import gleam/bool
import gleam/erlang/process
import gleam/int
import gleam/list
import gleam/option.{type Option, None, Some}
import gleam/result
import gleam/string
import remora/durable/internal/driver.{
  type Driver, Own, Supplied, insufficient_privilege, lock_not_available,
  undefined_function,
}
import remora/durable/internal/failure.{type Failure, Failure}
import remora/durable/internal/json.{type Json}
import remora/durable/internal/store.{type Store}
import remora/durable/internal/system
import remora/durable/internal/value.{type Encoded, Encoded}

pub type Query =
  driver.Query

const other_schema = "this release needs schema 3; run `remora migrate --durable`"

const sweep_rows = 2000

// The default can change at any time, so each statement tests it.
const is_read_committed = "current_setting('transaction_isolation')"
  <> " = 'read committed'"

// A query function that wraps its statements cannot run this one.
const reschedule_rows = "WITH changed AS (
  UPDATE remora_durable_entities AS entity SET wake_at = item.wake_at
  FROM remora_durable_begin(3, $1::text),
    jsonb_to_recordset($3::text::jsonb)
      AS item (key bytea, claim bigint, revision bigint, wake_at bigint),
    LATERAL (SELECT ctid FROM remora_durable_entities
             WHERE kind = $2::text AND key = item.key AND claim = item.claim
               AND revision = item.revision FOR UPDATE SKIP LOCKED) AS found
  WHERE entity.ctid = found.ctid RETURNING entity.key)
  SELECT encode(key, 'hex') FROM changed"

// Rows beyond the limit are found at their own times.
const select_senders = "unnest(ARRAY(
  SELECT encode(key, 'hex') FROM remora_durable_entities
  WHERE kind = $2::text AND wake_at <= remora_durable_now() + $5::text::bigint
    AND sends IS NOT NULL AND shard = ANY ($3::text::integer[])
    AND (NOT $4::text::boolean OR has_standalone_timers)
  ORDER BY wake_at LIMIT 100000))"

// The two statements above name the table, so they wait for its lock before
// `remora_durable_begin` sets their timeout and takes their lane. This one ends those
// that their driver has given up. Any sooner, the signal could reach the session's
// next user. Only the role that has logged in sees what its sessions run.
const end_abandoned_waits = "SELECT pg_terminate_backend(pid)::text
  FROM pg_stat_activity
  WHERE (SELECT set_config('role', 'none', true)) = 'none'
    AND usename = session_user AND datname = current_database()
    AND wait_event = 'relation'
    AND query_start < now() - $1::text::integer * interval '1 ms'
    AND strpos(query, 'remora_durable_entities') > 0
    AND strpos(query, 'remora_durable_begin(') > 0"

pub fn store(driver: Driver, kind: String) -> Store {
  store.Store(
    now: system.now,
    check: fn() {
      case driver {
        Own(check_url:, ..) -> check_url()
        Supplied(_) -> Ok(Nil)
      }
      |> result.map_error(failure.lasting("store_refused", _))
      |> result.try(fn(_) { check(driver) })
    },
    claim: claim(driver, kind, _),
    commit: commit(driver, kind, _),
    verify: verify(driver, kind, _),
    spend: spend(driver, _),
    abort_claim: fn() { abort(driver, lane(kind, "claim")) },
    abort_commit: fn() { abort(driver, lane(kind, "commit")) },
    take_due: take_due(driver, kind, _),
    reschedule: reschedule(driver, kind, _),
    senders: senders(driver, kind, _),
    sweep: fn() { sweep(driver, kind) },
    read: read(driver, kind, _),
    keys: fn(first, limit) { keys(driver, kind, first, limit) },
  )
}

fn check(driver: Driver) -> Result(Nil, Failure) {
  let require = fn(sql, problem) {
    case run(driver, sql, [], Ok) {
      Ok(["true"]) -> Ok(Nil)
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
    "the database lacks the schema; run `remora migrate --durable`",
  ))
  use Nil <- result.try(require(
    "SELECT (has_table_privilege('remora_durable_schema', 'SELECT')
         AND bool_and(has_table_privilege('remora_durable_entities', needed)
                  AND has_table_privilege('remora_durable_replies', needed))
       )::text
     FROM unnest(ARRAY['SELECT', 'INSERT', 'UPDATE', 'DELETE']) AS needed",
    "the database role needs SELECT, INSERT, UPDATE and DELETE on the remora_durable_* tables",
  ))
  use Nil <- result.try(require(
    "SELECT (to_regproc('remora_durable_begin') IS NOT NULL)::text",
    other_schema,
  ))
  use Nil <- result.try(require(
    "SELECT has_function_privilege(to_regproc('remora_durable_begin')::oid, 'EXECUTE')::text",
    "the database role needs EXECUTE on the remora_durable_* routines",
  ))
  require("SELECT 'true'::text FROM remora_durable_begin(3, '')", other_schema)
}

fn claim(
  driver: Driver,
  kind: String,
  claims: List(store.Claim),
) -> Result(List(store.Claimed), Failure) {
  let function = "remora_durable_claim($2::text, $3::text::jsonb)"
  let claims = json.to_string(json.array(claims, claim_to_json(kind, _)))
  call_batch(
    driver,
    lane(kind, "claim"),
    function,
    [kind, claims],
    parse_claimed,
  )
}

fn parse_claimed(words: List(String)) -> Result(store.Claimed, Nil) {
  case words {
    ["claimed", claim, revision, ..columns] -> {
      use claim <- result.try(int.parse(claim))
      use revision <- result.try(int.parse(revision))
      use contents <- result.map(parse_contents(columns))
      // The word for the sends is missing if the role may not use the tickets.
      let has_sends = list.length(columns) > 3
      store.Claimed(store.Version(claim:, revision:, has_sends:), contents)
    }
    ["fenced", token] -> result.map(int.parse(token), store.Fenced)
    ["locked"] -> Ok(store.Locked)
    _ -> Error(Nil)
  }
}

fn commit(
  driver: Driver,
  kind: String,
  writes: List(store.Write),
) -> Result(List(store.Written), Failure) {
  let function = "remora_durable_commit($2::text, $3::text::jsonb)"
  let writes = json.to_string(json.array(writes, write_to_json))
  call_batch(
    driver,
    lane(kind, "commit"),
    function,
    [kind, writes],
    parse_written,
  )
}

fn parse_written(words: List(String)) -> Result(store.Written, Nil) {
  case words {
    ["committed"] -> Ok(store.Committed)
    ["known", ..replies] ->
      list.try_map(replies, parse_reply) |> result.map(store.Known)
    ["spent", ..ids] ->
      list.try_map(ids, bit_array.base16_decode) |> result.map(store.Spent)
    ["stale"] -> Ok(store.Stale)
    _ -> Error(Nil)
  }
}

fn verify(
  driver: Driver,
  kind: String,
  checks: List(store.Check),
) -> Result(List(Bool), Failure) {
  let function = "remora_durable_verify($2::text, $3::text::jsonb)"
  let checks = json.to_string(json.array(checks, check_to_json))
  call_batch(driver, lane(kind, "verify"), function, [kind, checks], parse_bool)
}

fn spend(driver: Driver, id: BitArray) -> Result(Bool, Failure) {
  let function = "remora_durable_spend(decode($2::text, 'hex'))"
  call_batch(driver, "", function, [bit_array.base16_encode(id)], parse_bool)
  |> result.map(list.contains(_, True))
}

fn take_due(
  driver: Driver,
  kind: String,
  limit: Int,
) -> Result(List(store.Due), Failure) {
  let function =
    "remora_durable_take_due($2::text, $3::text::integer[], $4::text::boolean,
       $5::text::bigint, $6::text::bigint, $7::text::bigint)"
  let numbers = [store.lookahead, store.redelivery, limit]
  let parameters = search(kind, system.own_shards(kind), numbers)
  use rows <- result.try({
    use words <- call(driver, lane(kind, "timers"), function, parameters)
    case words {
      [key] -> result.map(parse_key(key), WithoutShard)
      [key, "overdue"] ->
        result.map(parse_key(key), fn(key) { Taken(store.Overdue(key)) })
      [key, delay] -> {
        use key <- result.try(parse_key(key))
        use delay <- result.map(int.parse(delay))
        Taken(store.Due(key, delay))
      }
      _ -> Error(Nil)
    }
  })
  let #(due, without_shard) = {
    use #(due, keys), row <- list.fold(list.reverse(rows), #([], []))
    case row {
      Taken(one) -> #([one, ..due], keys)
      WithoutShard(key) -> #(due, [key, ..keys])
    }
  }
  set_shards(driver, kind, without_shard) |> result.replace(due)
}

fn search(kind: String, shards: List(Int), numbers: List(Int)) -> List(String) {
  [
    kind,
    "{" <> string.join(list.map(shards, int.to_string), ",") <> "}",
    json.to_string(json.bool(system.is_standalone())),
    ..list.map(numbers, int.to_string)
  ]
}

type Found {
  Taken(store.Due)
  WithoutShard(key: String)
}

// SQL cannot compute the shard of an older row. Its owner's next poll takes it.
fn set_shards(
  driver: Driver,
  kind: String,
  keys: List(String),
) -> Result(List(List(String)), Failure) {
  use <- bool.guard(keys == [], Ok([]))
  let function = "remora_durable_set_shards($2::text, $3::text::jsonb)"
  let rows = json.array(keys, fn(key) { json.object(place(kind, key)) })
  call(driver, lane(kind, "timers"), function, [kind, json.to_string(rows)], Ok)
}

fn reschedule(
  driver: Driver,
  kind: String,
  senders: List(#(String, store.Waiting)),
) -> Result(List(String), Failure) {
  let rows = {
    use #(key, waiting) <- json.array(senders)
    json.object([
      #("key", json.bytea(<<key:utf8>>)),
      #("claim", json.int(waiting.version.claim)),
      #("revision", json.int(waiting.version.revision)),
      #("wake_at", json.int(store.wake_at(waiting))),
    ])
  }
  let parameters = [lane(kind, "senders"), kind, json.to_string(rows)]
  run(driver, reschedule_rows, parameters, list.try_map(_, parse_key))
}

fn senders(
  driver: Driver,
  kind: String,
  shards: List(Int),
) -> Result(List(String), Failure) {
  let parameters = search(kind, shards, [store.pause_max + store.pause_min])
  use words <- call(driver, lane(kind, "senders"), select_senders, parameters)
  result.try(list.first(words), parse_key)
}

fn sweep(driver: Driver, kind: String) -> Result(Bool, Failure) {
  let function = "remora_durable_sweep($2::text::bigint)"
  let limit = int.to_string(sweep_rows)
  call(driver, lane(kind, "sweep"), function, [limit], Ok)
  |> result.map(list.contains(_, [limit]))
}

fn read(
  driver: Driver,
  kind: String,
  key: String,
) -> Result(store.Contents, Failure) {
  let function = "remora_durable_read_all($2::text, decode($3::text, 'hex'))"
  let key = bit_array.base16_encode(<<key:utf8>>)
  use rows <- result.try(call(driver, "", function, [kind, key], parse_contents))
  list.first(rows) |> result.replace_error(schema_refused())
}

fn keys(
  driver: Driver,
  kind: String,
  first: String,
  limit: Int,
) -> Result(List(String), Failure) {
  // Without the schema there would be no rows, which must not pass for no keys.
  use Nil <- result.try(check(driver))
  let function =
    "remora_durable_keys($2::text, decode($3::text, 'hex'), $4::text::bigint)"
  let first = bit_array.base16_encode(<<first:utf8>>)
  use words <- call(driver, "", function, [kind, first, int.to_string(limit)])
  result.try(list.first(words), parse_key)
}

// Each task of a host has one statement at a time, so the server ends an earlier
// one of the same lane. Statements that may overlap have the empty lane.
fn lane(kind: String, task: String) -> String {
  system.vm_id() <> " " <> task <> " " <> kind
}

// A role that the session has set may not end the sessions of the one that has
// logged in.
fn abort(driver: Driver, lane: String) -> Result(Nil, Failure) {
  let as_login_role =
    "SELECT ''::text FROM remora_durable_begin(
       3, $1::text || left(set_config('role', 'none', true), 0))"
  case driver.run(driver, select("''::text"), [lane]) {
    Error(#(_, sqlstate)) if sqlstate == insufficient_privilege ->
      driver.run(driver, as_login_role, [lane])
    other -> other
  }
  |> result.replace(Nil)
  |> result.map_error(to_failure)
}

// As `call`, for a function that always returns rows. Callers wait for it, so the
// first statement has only a test that the server plans quickly.
fn call_batch(
  driver: Driver,
  lane: String,
  function: String,
  parameters: List(String),
  parse: fn(List(String)) -> Result(a, Nil),
) -> Result(List(a), Failure) {
  let sql = case driver {
    Own(..) -> select(function) <> " WHERE " <> is_read_committed
    Supplied(_) -> select(function)
  }
  case run(driver, sql, [lane, ..parameters], parse_rows(_, parse)) {
    Ok([]) ->
      call(driver, lane, function, parameters, parse)
      |> result.try(require_rows)
    answer -> answer
  }
}

// Calls a function of the schema, whose parameters begin with the second. Under a
// stricter level than read committed, the statement does nothing, and is sent again
// through a procedure. With a supplied driver, it runs at the default level.
fn call(
  driver: Driver,
  lane: String,
  function: String,
  parameters: List(String),
  parse: fn(List(String)) -> Result(a, Nil),
) -> Result(List(a), Failure) {
  let #(sql, parameters) = #(select(function), [lane, ..parameters])
  let is_direct = case driver {
    Own(..) -> "(" <> is_read_committed <> ")"
    Supplied(_) -> "true"
  }
  let otherwise = " UNION ALL SELECT 'too strict' WHERE NOT " <> is_direct
  let guarded = sql <> " WHERE " <> is_direct <> otherwise
  use answer <- result.try({
    use rows <- run(driver, guarded, parameters)
    use <- bool.guard(rows == ["too strict"], Ok(None))
    result.map(parse_rows(rows, parse), Some)
  })
  case answer {
    Some(answer) -> Ok(answer)
    None -> {
      use rows <- run(driver, procedure_call(parameters), [sql, ..parameters])
      case list.map(rows, string.split(_, ",")) {
        [["", ..rows]] -> parse_rows(rows, parse)
        _ -> Error(Nil)
      }
    }
  }
}

fn select(function: String) -> String {
  "SELECT " <> function <> " FROM remora_durable_begin(3, $1::text)"
}

fn procedure_call(parameters: List(String)) -> String {
  let place = fn(_, index) { "$" <> int.to_string(index + 2) <> "::text" }
  let places = string.join(list.index_map(parameters, place), ", ")
  "CALL remora_durable_read_committed($1::text, ARRAY[" <> places <> "], NULL)"
}

// The database may have been down during the check at the start.
fn require_rows(rows: List(a)) -> Result(List(a), Failure) {
  case rows {
    [] -> Error(schema_refused())
    _ -> Ok(rows)
  }
}

fn schema_refused() -> Failure {
  failure.lasting("store_refused", other_schema)
}

fn run(
  driver: Driver,
  sql: String,
  parameters: List(String),
  parse: fn(List(String)) -> Result(a, Nil),
) -> Result(a, Failure) {
  case driver.run(driver, sql, parameters) {
    Ok(rows) ->
      parse(rows)
      |> result.replace_error(#(
        "the query function returned an unexpected row",
        "",
      ))
    // The poll for timers keeps coming here for as long as the table is locked.
    Error(#(_, sqlstate) as problem) if sqlstate == lock_not_available -> {
      let age = int.to_string(driver.timeout_max)
      process.spawn_unlinked(fn() {
        driver.run(driver, end_abandoned_waits, [age])
      })
      Error(problem)
    }
    Error(problem) -> Error(problem)
  }
  |> result.map_error(to_failure)
}

// The database may have been down during the check at the start. Another attempt
// may succeed, because a restore also removes the functions for a moment.
fn to_failure(problem: driver.Problem) -> Failure {
  let #(why, sqlstate) = problem
  let failure = failure.of_query(why)
  case sqlstate == undefined_function {
    True -> Failure(..failure, detail: other_schema <> "; " <> failure.detail)
    False -> failure
  }
}

fn parse_rows(
  rows: List(String),
  parse: fn(List(String)) -> Result(a, Nil),
) -> Result(List(a), Nil) {
  list.try_map(rows, fn(row) { parse(split(row, " ", [Global])) })
}

type SplitOption {
  Global
}

// Rows are ASCII, and `string.split` looks for graphemes.
@external(erlang, "binary", "split")
fn split(text: String, on: String, options: List(SplitOption)) -> List(String)

fn parse_bool(words: List(String)) -> Result(Bool, Nil) {
  list.key_find([#(["true"], True), #(["false"], False)], words)
}

fn parse_contents(words: List(String)) -> Result(store.Contents, Nil) {
  case list.map(words, parse_column) {
    [Ok(state), Ok(timers), Ok(labels), ..rest] -> {
      use sends <- result.try(result.unwrap(list.first(rest), Ok(None)))
      let state = option.map(state, Encoded(_, option.unwrap(labels, <<>>)))
      Ok(store.Contents(state:, timers:, sends:))
    }
    _ -> Error(Nil)
  }
}

fn parse_column(word: String) -> Result(Option(BitArray), Nil) {
  case word {
    "-" -> Ok(None)
    _ -> result.map(bit_array.base16_decode(word), Some)
  }
}

fn parse_key(word: String) -> Result(String, Nil) {
  result.try(bit_array.base16_decode(word), bit_array.to_string)
}

fn parse_reply(word: String) -> Result(#(BitArray, Encoded), Nil) {
  case list.map(string.split(word, ":"), bit_array.base16_decode) {
    [Ok(id), Ok(bytes), Ok(labels)] -> Ok(#(id, Encoded(bytes:, labels:)))
    _ -> Error(Nil)
  }
}

fn claim_to_json(kind: String, claim: store.Claim) -> Json {
  json.object([
    #("token", json.int(claim.token)),
    #("is_standalone", json.bool(system.is_standalone())),
    #("reads_sends", json.bool(True)),
    ..place(kind, claim.key)
  ])
}

fn place(kind: String, key: String) -> List(#(String, Json)) {
  [
    #("key", json.bytea(<<key:utf8>>)),
    #("shard", json.int(system.shard_of(kind, key))),
  ]
}

fn write_to_json(write: store.Write) -> Json {
  let each = json.array(write.receipts, _)
  let bytes = fn(encoded: Encoded) { json.bytea(encoded.bytes) }
  let labels = fn(encoded: Encoded) { json.bytea(encoded.labels) }
  json.object([
    #("state", column(write.state, bytes)),
    #("labels", column(write.state, labels)),
    #("timers", column(write.timers, json.bytea)),
    #("wake_at", json.nullable(write.wake_at, json.int)),
    #("is_empty", json.bool(write.is_empty)),
    #("ids", each(fn(receipt) { json.bytea(receipt.id) })),
    #("replies", each(fn(receipt) { json.nullable(receipt.reply, bytes) })),
    #(
      "reply_labels",
      each(fn(receipt) { json.nullable(receipt.reply, labels) }),
    ),
    #("retentions", each(fn(receipt) { json.int(receipt.retention) })),
    ..list.append(
      sends_to_fields(write),
      condition(store.Claim(write.key, write.token), write.version),
    )
  ])
}

// Most writes have none of these.
fn sends_to_fields(write: store.Write) -> List(#(String, Json)) {
  case write.sends, write.tickets {
    store.Keep, store.Tickets([], [], []) -> []
    sends, store.Tickets(issued:, received:, settled:) -> [
      #("sends", column(sends, json.bytea)),
      #("issued", json.array(issued, json.bytea)),
      #("received", json.array(received, json.bytea)),
      #("settled", json.array(settled, json.bytea)),
    ]
  }
}

fn check_to_json(check: store.Check) -> Json {
  json.object(case check {
    store.IsCurrent(claim, version) -> condition(claim, version)
    store.IsSpent(id) -> [#("id", json.bytea(id))]
  })
}

fn condition(
  claim: store.Claim,
  version: store.Version,
) -> List(#(String, Json)) {
  [
    #("key", json.bytea(<<claim.key:utf8>>)),
    #("token", json.int(claim.token)),
    #("claim", json.int(version.claim)),
    #("revision", json.int(version.revision)),
    #("has_sends", json.bool(version.has_sends)),
  ]
}

fn column(column: store.Column(a), to_json: fn(a) -> Json) -> Json {
  case column {
    store.Keep -> json.null()
    store.Put(contents) -> to_json(contents)
    store.Clear -> json.bytea(<<>>)
  }
}
