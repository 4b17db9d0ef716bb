//// Entities whose state, timers and replies survive a crash and a deploy.
////
//// You write a pure function from a state and a command to a `Step`. Each key
//// runs on one node of the cluster, and nothing of a step is seen before it is
//// committed. remora's manual has guides in `durable.md` and `durable_sends.md`,
//// and the guarantees and limits in `durable_reference.md`.
////
//// <!-- alone, no node -->
//// ```gleam
//// import remora
//// import remora/codec
//// import remora/durable
//// import remora/testing
////
//// // A deposit is taken back after a minute.
//// fn handle(total: Int, amount: Int, context: durable.Context) {
////   let step = durable.reply(total + amount) |> durable.save(total + amount)
////   case amount > 0 {
////     True -> durable.set_timer(step, "undo", context.now + 60_000, -amount)
////     False -> step
////   }
//// }
////
//// pub fn main() {
////   let totals = durable.new("totals", codec.int, codec.int, codec.int)
////   let store = durable.memory()
////   let child = durable.supervised(totals, store, fn(_key) { 0 }, handle)
////   let options = remora.new() |> remora.with_cluster_size(1)
////   use <- testing.with_standalone(options, [child])
////
////   assert durable.call_with_id(totals, "ann", "order 1", 30_000, 7) == Ok(7)
////   assert durable.call_with_id(totals, "ann", "order 1", 30_000, 7) == Ok(7)
////   assert durable.advance(store, by: 60_000) == Ok(Nil)
////   assert durable.call(totals, "ann", 30_000, 0) == Ok(0)
////   assert durable.inspect("totals", "ann") == Ok("state: 0")
//// }
//// ```

import gleam/bit_array
import gleam/bool
import gleam/int
import gleam/list
import gleam/option.{type Option, None, Some}
import gleam/otp/actor
import gleam/otp/supervision.{type ChildSpecification}
import gleam/result
import gleam/string
import remora/codec.{type Codec}
import remora/durable/internal/batch
import remora/durable/internal/clock
import remora/durable/internal/delivery
import remora/durable/internal/digest
import remora/durable/internal/driver
import remora/durable/internal/failure.{type Failure}
import remora/durable/internal/host
import remora/durable/internal/memory
import remora/durable/internal/outbox
import remora/durable/internal/postgres
import remora/durable/internal/protocol
import remora/durable/internal/store
import remora/durable/internal/system
import remora/durable/internal/timers
import remora/durable/internal/value
import remora/entity

/// One kind of entity, such as all auctions. Build it in one function that all
/// nodes use.
pub opaque type Kind(state, command, reply) {
  Kind(
    name: String,
    route: protocol.Route,
    state: Codec(state),
    command: Codec(command),
    reply: Codec(reply),
    idle_timeout: Int,
    id_retention: Int,
  )
}

/// What a command leads to. Begin with `reply`. The changes apply in the order
/// in which you add them, and commit together or not at all.
pub opaque type Step(state, command, reply) {
  Step(reply: reply, changes: List(batch.Change(state, command)))
}

/// The entity's key, and the time in milliseconds since 1970.
pub type Context {
  Context(key: String, now: Int)
}

/// Where entities are kept. Several kinds can share a store.
pub opaque type Store {
  Postgres(driver.Driver)
  Memory(memory.Memory)
}

/// Why a call has no reply. `detail` is a sentence that names the key. `code` is
/// for programs: one of `entity.EntityError`, or one of these. Later releases
/// may add codes.
///
/// - `"store_failed"`: a statement failed, or took too long.
/// - `"store_refused"`: the schema differs, or the memory store is in a cluster.
/// - `"conflict"`: the row is locked, or belongs to a later owner.
/// - `"overloaded"`: the key has more commands than it can answer in time.
/// - `"panicked"`: the handler or the initial state panicked.
/// - `"bad_state"`, `"bad_command"`, `"bad_reply"`: its codec failed.
/// - `"bad_id"`, `"too_large"`: a limit is exceeded.
/// - `"id_reused"`: the id belongs to another command, which was applied.
/// - `"not_read_only"`: the step of a `query` did more than reply.
pub type CallError {
  /// This call has changed nothing, and never will. That says nothing about an
  /// earlier call with the same id.
  NotApplied(code: String, detail: String)
  /// The command may have taken effect, or may still. It is safe to repeat a
  /// `call_with_id`.
  MaybeApplied(code: String, detail: String)
}

/// Some of a kind's stored keys. Pass `next` to `keys` for the following ones. It
/// is `None` on the last page.
pub type Page {
  Page(keys: List(String), next: Option(String))
}

const minute = 60_000

// Nobody can repeat a generated id, so it must outlive only a delayed attempt.
const own_id_retention = 600_000

const day = 86_400_000

const year = 31_536_000_000

const id_bytes_max = 255

const page_keys_max = 10_000

// KINDS -----------------------------------------------------------------------

/// Describes a kind, and starts nothing. The name identifies its rows in the
/// store. It has at most 64 bytes, and no other kind of entity may have it.
///
/// ```gleam
/// import remora/codec
/// import remora/durable
///
/// durable.new("totals", state: codec.int, command: codec.int, reply: codec.int)
/// |> durable.with_idle_timeout(10_000)
/// |> durable.with_id_retention(3_600_000)
/// |> durable.supervised_caller
/// ```
pub fn new(
  name: String,
  state state: Codec(state),
  command command: Codec(command),
  reply reply: Codec(reply),
) -> Kind(state, command, reply) {
  Kind(
    name:,
    route: protocol.route(name),
    state:,
    command:,
    reply:,
    idle_timeout: 2 * minute,
    id_retention: day,
  )
}

/// How long an unused entity stays in memory. Defaults to two minutes. Its next
/// command or timer loads it again.
pub fn with_idle_timeout(
  kind: Kind(state, command, reply),
  milliseconds: Int,
) -> Kind(state, command, reply) {
  Kind(..kind, idle_timeout: milliseconds)
}

/// How long the id and reply of a `call_with_id` are kept, in addition to that
/// call's timeout. Defaults to 24 hours. It must be from a second to 365 days.
pub fn with_id_retention(
  kind: Kind(state, command, reply),
  milliseconds: Int,
) -> Kind(state, command, reply) {
  Kind(..kind, id_retention: milliseconds)
}

/// The child for each node that hosts the kind. Put it after remora. It fails to
/// start if the URL is malformed or unsupported, the database lacks the schema,
/// or the role may not use its tables.
///
/// `initial` gives the state of a key that has saved none. `handle` must be
/// pure, because it may run more than once for a command, and only one of its
/// steps is committed. Use `after_commit` for effects.
pub fn supervised(
  kind: Kind(state, command, reply),
  store store: Store,
  initial initial: fn(String) -> state,
  handle handle: fn(state, command, Context) -> Step(state, command, reply),
) -> ChildSpecification(Nil) {
  let Kind(name:, state:, command:, reply:, ..) = kind
  let rules = fn(key) {
    batch.Rules(
      state:,
      command:,
      reply:,
      new_id:,
      initial: fn() { initial(key) },
      handle: fn(state, command, now) {
        let step = handle(state, command, Context(key:, now:))
        #(step.reply, list.reverse(step.changes))
      },
    )
  }
  entity.with_idle_timeout(kind.route.entities, kind.idle_timeout)
  |> host.supervised(name, _, open(store, name), rules)
  |> if_valid(kind)
}

/// The child for a node that only calls the kind. It needs no store.
pub fn supervised_caller(
  kind: Kind(state, command, reply),
) -> ChildSpecification(Nil) {
  entity.supervised_caller(kind.route.entities) |> if_valid(kind)
}

fn if_valid(
  child: ChildSpecification(Nil),
  kind: Kind(state, command, reply),
) -> ChildSpecification(Nil) {
  let refuse = fn(why) {
    use <- supervision.supervisor
    Error(actor.InitFailed(kind.name <> ": " <> why))
  }
  case check_retention(kind.id_retention), string.contains(kind.name, "\u{0}") {
    Ok(Nil), False -> child
    Ok(Nil), True -> refuse("the name must not contain a zero byte")
    Error(failure), _ -> refuse(failure.detail)
  }
}

fn check_retention(milliseconds: Int) -> Result(Nil, Failure) {
  case milliseconds >= 1000 && milliseconds <= year {
    True -> Ok(Nil)
    False ->
      Error(failure.lasting(
        "bad_id",
        "the id retention must be from 1000 ms to 365 days",
      ))
  }
}

// STEPS -----------------------------------------------------------------------

/// A step that replies and changes nothing. The reply to a timer or a send is
/// discarded.
///
/// ```gleam
/// import gleam/io
/// import remora/durable
///
/// let _paid =
///   durable.reply("thank you")
///   |> durable.save("paid")
///   |> durable.cancel_timer("reminder")
///   |> durable.after_commit(fn() { io.println("an order is paid") })
///   |> durable.stop
/// let _cancelled = durable.reply("goodbye") |> durable.delete
/// ```
pub fn reply(reply: reply) -> Step(state, command, reply) {
  Step(reply:, changes: [])
}

/// Replaces the state. It is stored as the codec now writes it, even if it is equal
/// to the old one.
pub fn save(
  step: Step(state, command, reply),
  state: state,
) -> Step(state, command, reply) {
  add(step, batch.Save(state))
}

/// Has the handler get a command at a time in milliseconds since 1970, such as
/// `context.now + 5000`. It replaces the key's timer of the same name. A timer
/// that is due fires before the key's next batch of commands.
pub fn set_timer(
  step: Step(state, command, reply),
  name name: String,
  at time: Int,
  sending command: command,
) -> Step(state, command, reply) {
  add(step, batch.SetTimer(name, time, command))
}

/// Cancels the timer of this name, if there is one.
pub fn cancel_timer(
  step: Step(state, command, reply),
  name name: String,
) -> Step(state, command, reply) {
  add(step, batch.CancelTimer(name))
}

/// Sends a command to a key of any kind in the same store. It commits with the
/// step, and changes the receiver exactly once, after this key's earlier sends to
/// it. Each node that hosts the sender needs a child for the receiver's kind.
///
/// A call waits while 1,000 sends are pending for the same receiver, or 10,000 for
/// all. It fails with `"too_large"` if those are failing, or when its time is up.
///
/// ```gleam
/// import remora/codec
/// import remora/durable
///
/// let totals = durable.new("totals", codec.int, codec.int, codec.int)
/// durable.reply("paid") |> durable.send(to: totals, key: "ann", sending: 7)
/// ```
pub fn send(
  step: Step(state, command, reply),
  to kind: Kind(other_state, other_command, other_reply),
  key key: String,
  sending command: other_command,
) -> Step(state, command, reply) {
  let encoded = {
    use Nil <- result.try(protocol.check_key(key))
    value.encode(value.Command, kind.command, command)
  }
  add(step, batch.Send(#(kind.name, key), encoded))
}

/// Runs a function after the commit and before the reply, at most once: a crash
/// in between skips it. Its result is discarded, and a panic is logged.
///
/// It runs in the entity's process. Use `process.spawn_unlinked` for work that
/// is slow or that calls entities.
pub fn after_commit(
  step: Step(state, command, reply),
  run effect: fn() -> anything,
) -> Step(state, command, reply) {
  let run = fn() {
    effect()
    Nil
  }
  add(step, batch.AfterCommit(batch.Run(run)))
}

/// Frees the entity's memory after the commit. Its state, timers and pending sends
/// stay stored.
pub fn stop(step: Step(state, command, reply)) -> Step(state, command, reply) {
  add(step, batch.AfterCommit(batch.Stop))
}

/// Removes the state and all timers, and stops the entity. Its next command gets
/// the initial state. Ids and their replies stay until they expire, and pending
/// sends still arrive.
pub fn delete(step: Step(state, command, reply)) -> Step(state, command, reply) {
  add(step, batch.Delete) |> stop
}

fn add(
  step: Step(state, command, reply),
  change: batch.Change(state, command),
) -> Step(state, command, reply) {
  Step(..step, changes: [change, ..step.changes])
}

// CALLS -----------------------------------------------------------------------

/// Sends a command and returns its committed reply. It retries through crashes,
/// moves and outages until the time is over, and takes effect at most once.
pub fn call(
  kind: Kind(state, command, reply),
  key key: String,
  waiting milliseconds: Int,
  sending command: command,
) -> Result(reply, CallError) {
  request_with_own_id(kind, key, milliseconds, command, is_query: False)
}

/// As `call`, for a command whose step only replies. It stores no reply, and
/// writes nothing if the key is in memory. It sees every call that was answered
/// before it began, and never an uncommitted state.
pub fn query(
  kind: Kind(state, command, reply),
  key key: String,
  waiting milliseconds: Int,
  sending command: command,
) -> Result(reply, CallError) {
  request_with_own_id(kind, key, milliseconds, command, is_query: True)
}

/// As `call`, with an id of 1 to 255 bytes that makes it safe to repeat. While
/// the key keeps the id, a call with it changes nothing. It gets the first reply
/// if its command is the same, and otherwise fails with `"id_reused"`.
pub fn call_with_id(
  kind: Kind(state, command, reply),
  key key: String,
  id id: String,
  waiting milliseconds: Int,
  sending command: command,
) -> Result(reply, CallError) {
  let id = bit_array.from_string(id)
  {
    use <- bool.guard(
      id == <<>> || bit_array.byte_size(id) > id_bytes_max,
      Error(failure.lasting("bad_id", "an id must have 1 to 255 bytes")),
    )
    use Nil <- result.try(check_retention(kind.id_retention))
    use #(value.Encoded(bytes:, ..), digest) <- result.try(
      value.encode_with_digest(kind.command, command),
    )
    protocol.Command(id, kind.id_retention, bytes, is_query: False, digest:)
    |> request(kind, key, milliseconds, _)
  }
  |> result.map_error(to_error(kind.name, key, _))
}

fn request_with_own_id(
  kind: Kind(state, command, reply),
  key: String,
  timeout: Int,
  command: command,
  is_query is_query: Bool,
) -> Result(reply, CallError) {
  value.encode(value.Command, kind.command, command)
  |> result.try(fn(encoded) {
    let #(id, bytes) = #(new_id(), encoded.bytes)
    protocol.Command(id, own_id_retention, bytes, is_query, digest.unknown)
    |> request(kind, key, timeout, _)
  })
  |> result.map_error(to_error(kind.name, key, _))
}

fn request(
  kind: Kind(state, command, reply),
  key: String,
  timeout: Int,
  command: protocol.Command,
) -> Result(reply, Failure) {
  let timeout = int.clamp(timeout, 0, year)
  let retention = command.retention + timeout
  let task = protocol.Handle(protocol.Command(..command, retention:))
  use reply <- result.try(protocol.call(kind.route, key, task, timeout))
  value.decode(value.Reply, kind.reply, value.message(reply))
  |> result.map_error(failure.uncertain)
}

fn to_error(kind: String, key: String, failure: Failure) -> CallError {
  let detail = failure.about(kind, key, failure.detail)
  case failure.is_uncertain {
    True -> MaybeApplied(failure.code, detail)
    False -> NotApplied(failure.code, detail)
  }
}

@external(erlang, "remora_durable_ffi", "new_id")
fn new_id() -> BitArray

// STORES ----------------------------------------------------------------------

/// PostgreSQL, at a URL as psql takes it. remora makes the connections when they
/// are needed. Run `remora migrate --durable` first.
///
/// ```gleam
/// import remora/durable
///
/// let store = durable.postgres_url("postgres://app:secret@db.example.com/shop")
/// let _tomorrow = durable.now(store) + 86_400_000
/// ```
pub fn postgres_url(url: String) -> Store {
  // Crash reports and `string.inspect` do not show what a function holds.
  let url = fn() { url }
  let query = fn(sql, parameters) { query_url(url, sql, parameters) }
  Postgres(driver.Own(query, fn() { check_url(url) }))
}

@external(erlang, "remora_postgres", "run")
fn query_url(
  url: fn() -> String,
  sql: String,
  parameters: List(String),
) -> Result(List(String), driver.Problem)

@external(erlang, "remora_durable_ffi", "check_url")
fn check_url(url: fn() -> String) -> Result(Nil, String)

/// As `postgres_url`, through a pool that you start before the kind. `query` runs
/// one `SELECT` with text parameters, outside any transaction, and returns the
/// one text column of each row, in order. Each query runs in a new process, which
/// ends with it.
///
/// An error is the server's message, followed by `(SQLSTATE 40001)` or the
/// like. Discard a connection that is lost or fails with SQLSTATE 25006, or the
/// pool stays on a standby. One `SELECT` has an `UPDATE` in its `WITH` clause.
/// If `query` cannot run that statement, waiting senders cost extra commits.
///
/// ```gleam
/// import gleam/erlang/process
/// import remora/database
/// import remora/durable
///
/// let pool = process.new_name("pool")
/// let _store = durable.postgres(database.pog(pool))
/// ```
pub fn postgres(
  query: fn(String, List(String)) -> Result(List(String), String),
) -> Store {
  Postgres(driver.Supplied(query))
}

/// A new, empty store that lasts as long as the VM, for tests and a single node.
/// While another visible node is connected, starts and calls fail, so attach a
/// remote shell with `-hidden`.
pub fn memory() -> Store {
  Memory(memory.start())
}

fn open(store: Store, kind: String) -> store.Store {
  case store {
    Postgres(driver) -> postgres.store(driver, kind)
    Memory(memory) -> memory.store(memory, kind)
  }
}

/// Lists the keys that have a state or timers, in the order of their bytes. Begin
/// with `after: None`, and ask for 1 to 10,000 keys. It starts no entity, and works
/// on any node. The pages have each key once that is stored all the while.
pub fn keys(
  kind: Kind(state, command, reply),
  store store: Store,
  after after: Option(String),
  limit limit: Int,
) -> Result(Page, String) {
  use <- bool.guard(
    limit < 1 || limit > page_keys_max,
    Error(kind.name <> ": the limit must be from 1 to 10,000 keys"),
  )
  // No key lies between a key and itself with a zero byte.
  let first = option.map(after, fn(key) { key <> "\u{0}" }) |> option.unwrap("")
  case open(store, kind.name).keys(first, limit + 1) {
    Error(failure) -> Error(kind.name <> ": " <> failure.detail)
    Ok(found) ->
      case list.drop(found, limit - 1) {
        [last, _] -> Ok(Page(list.take(found, limit), Some(last)))
        _ -> Ok(Page(found, None))
      }
  }
}

/// The time that a handler on this node would get, in milliseconds since 1970.
pub fn now(store: Store) -> Int {
  case store {
    Postgres(..) -> system.now()
    Memory(memory) -> memory.now(memory)
  }
}

/// Moves a memory store's clock ahead, and returns when the timers on the way
/// have fired, each at its own time. Those of a kind that is not running fire
/// when it starts. The clock also keeps running by itself.
///
/// It also waits for the sends of the running kinds, and for those that they
/// cause, so `by: 0` is useful. If one fails, or its receiver is not running, the
/// clock still moves, and the error names that send. A failed send that is due is
/// tried again at each timer on the way, and at the end.
pub fn advance(store: Store, by milliseconds: Int) -> Result(Nil, String) {
  case store {
    Postgres(..) -> Error("only the memory store has a clock to advance")
    Memory(_) if milliseconds < 0 -> Error("the clock cannot go back")
    Memory(memory) -> clock.advance(memory, memory.now(memory) + milliseconds)
  }
}

/// Shows a key's committed state, timers and pending sends, as text for an
/// operator. It works on any node that hosts the kind. It starts no entity and uses
/// no codec, so it also shows a state that cannot be decoded.
pub fn inspect(kind name: String, key key: String) -> Result(String, String) {
  use store <- with_store(name, key)
  use contents <- result.map(store.read(key))
  let state = case contents.state {
    Some(state) -> "state: " <> value.show(state.bytes)
    None -> "no state is saved"
  }
  let timers = case timers.decode(contents.timers) {
    Error(failure) -> [failure.detail]
    Ok(timers) -> {
      use #(name, timer) <- list.map(timers.earliest_first(timers))
      let time = int.to_string(timer.due)
      "timer " <> name <> " at " <> time <> ": " <> value.show(timer.command)
    }
  }
  let sends = case outbox.decode(contents.sends) {
    Error(failure) -> [failure.detail]
    Ok(pending) -> outbox.describe(pending)
  }
  string.join(list.append([state, ..timers], sends), "; ")
}

/// Discards the pending send with an id that `inspect` shows for its sender. It
/// works on any node that hosts the sender's kind. `Ok` means that the send has not
/// arrived and never will. The later sends to its receiver continue.
pub fn discard_send(
  kind name: String,
  key key: String,
  id id: String,
) -> Result(Nil, String) {
  with_store(name, key, delivery.discard(_, #(name, key), id))
}

fn with_store(
  kind: String,
  key: String,
  run: fn(store.Store) -> Result(a, Failure),
) -> Result(a, String) {
  case result.map(host.find_store(kind), run) {
    Ok(Ok(value)) -> Ok(value)
    Ok(Error(failure)) -> Error(failure.about(kind, key, failure.detail))
    Error(Nil) -> Error("this node does not host " <> string.inspect(kind))
  }
}
