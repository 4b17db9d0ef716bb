//// The supervisor of one kind on a node that hosts it.

import gleam/erlang/process
import gleam/otp/actor
import gleam/otp/static_supervisor as supervisor
import gleam/otp/supervision.{type ChildSpecification}
import gleam/result
import remora/durable/internal/batch.{type Rules}
import remora/durable/internal/combiner.{Operation}
import remora/durable/internal/courier
import remora/durable/internal/failure.{Failure}
import remora/durable/internal/handover
import remora/durable/internal/instance
import remora/durable/internal/protocol.{type Request}
import remora/durable/internal/store.{type Store}
import remora/durable/internal/sweeper
import remora/durable/internal/waker
import remora/entity.{type Entities}
import remora/log

const load_keys_max = 64

const checks_max = 1000

const write_bytes_max = 1_048_576

pub fn supervised(
  kind: String,
  entities: Entities(Request),
  store: Store,
  rules: fn(String) -> Rules(state, command, reply),
) -> ChildSpecification(Nil) {
  let host =
    instance.Host(
      kind:,
      now: store.now,
      loader: process.new_name("remora_durable_loader"),
      writer: process.new_name("remora_durable_writer"),
      checker: process.new_name("remora_durable_checker"),
      courier: process.new_name("remora_durable_courier"),
      handover: process.new_name("remora_durable_handover"),
      waker: process.new_name("remora_durable_waker"),
    )
  let load =
    Operation(
      kind <> ": loading",
      store.claim,
      store.abort_claim,
      fn(_) { 1 },
      load_keys_max,
    )
  let write =
    Operation(
      kind <> ": committing",
      store.commit,
      store.abort_commit,
      store.size,
      write_bytes_max,
    )
  // A check locks no row, so there is nothing to abort.
  let verify =
    Operation(
      kind <> ": checking queries and sends",
      store.verify,
      fn() { Ok(Nil) },
      fn(_) { 1 },
      checks_max,
    )
  let start_instance = fn(key, token) {
    instance.start(host, rules(key), store.Claim(key:, token:))
  }

  // The entities restart with a combiner or the courier, whose answer
  // they may be waiting for.
  let tree =
    supervisor.new(supervisor.RestForOne)
    |> add_worker(fn() { combiner.start(host.loader, load) })
    |> add_worker(fn() { combiner.start(host.writer, write) })
    |> add_worker(fn() { combiner.start(host.checker, verify) })
    |> add_worker(fn() {
      courier.start(host.courier, kind, store.now, host.checker)
    })
    |> supervisor.add(
      supervision.worker(fn() { handover.start(host.handover, kind, store) }),
    )
    |> supervisor.add(entity.supervised(entities, start_instance))
    |> add_worker(fn() { waker.start(host.waker, kind, store, host.handover) })
    |> add_worker(fn() { sweeper.start(kind, store) })

  use <- supervision.supervisor
  use Nil <- result.try(check(kind, store))
  use started <- result.map(supervisor.start(tree))
  register_store(kind, store)
  actor.Started(started.pid, Nil)
}

fn add_worker(
  tree: supervisor.Builder,
  start: fn() -> actor.StartResult(a),
) -> supervisor.Builder {
  supervisor.add(tree, supervision.worker(start))
}

// An outage says nothing about the schema, and must not keep a node down.
fn check(kind: String, store: Store) -> Result(Nil, actor.StartError) {
  case store.check() {
    Ok(Nil) -> Ok(Nil)
    Error(Failure(is_retryable: True, detail:, ..)) ->
      Ok(log.warn(kind <> ": the schema could not be checked: " <> detail, []))
    Error(Failure(detail:, ..)) ->
      Error(actor.InitFailed(kind <> ": " <> detail))
  }
}

/// The store with which this node last started the kind.
@external(erlang, "remora_durable_ffi", "find_store")
pub fn find_store(kind: String) -> Result(Store, Nil)

@external(erlang, "remora_durable_ffi", "register_store")
fn register_store(kind: String, store: Store) -> Nil
