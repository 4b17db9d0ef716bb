//// Advances the clock of a memory store, through its timers and sends.

import gleam/bool
import gleam/dict
import gleam/erlang/process
import gleam/list
import gleam/result
import remora/durable/internal/failure
import remora/durable/internal/host
import remora/durable/internal/memory.{type Memory}
import remora/durable/internal/outbox.{type Queue}
import remora/durable/internal/protocol.{type Address}
import remora/entity

const patience = 60_000

pub fn advance(memory: Memory, to time: Int) -> Result(Nil, String) {
  use Nil <- result.try(await_sends(memory))
  let timers = memory.first_timers(memory, until: time)
  case list.find(timers, fn(timer) { is_running(memory, timer.kind) }) {
    Ok(memory.Timer(due:, kind:, key:)) -> {
      memory.move_clock(memory, to: due)
      use _ <- result.try(wake(#(kind, key)))
      advance(memory, time)
    }
    Error(Nil) -> {
      memory.move_clock(memory, to: time)
      use Nil <- result.try(await_sends(memory))
      require_arrival(memory)
    }
  }
}

// A send that fails is not due until its next attempt, so this ends.
fn await_sends(memory: Memory) -> Result(Nil, String) {
  let now = memory.now(memory)
  let busy = {
    use #(_, to, queue) <- list.find(queues(memory))
    queue.due <= now && is_running(memory, to.0)
  }
  case busy {
    Error(Nil) -> Ok(Nil)
    Ok(#(from, _, _)) -> {
      use _ <- result.try(wake(from))
      process.sleep(1)
      await_sends(memory)
    }
  }
}

fn require_arrival(memory: Memory) -> Result(Nil, String) {
  use Nil, #(from, to, queue) <- list.try_fold(queues(memory), Nil)
  let fail = fn(why) { Error(failure.about(from.0, from.1, why)) }
  case is_running(memory, to.0), queue.failures {
    False, _ -> fail("a send waits for " <> to.0 <> " to run on this store")
    // Another process has caused this send meanwhile.
    True, 0 -> Ok(Nil)
    True, _ -> fail(outbox.describe_problem(to, queue))
  }
}

fn queues(memory: Memory) -> List(#(Address, Address, Queue)) {
  use #(kind, rows) <- list.flat_map(memory.senders(memory))
  use <- bool.guard(rows == [] || !is_running(memory, kind), [])
  use #(key, contents) <- list.flat_map(rows)
  let pending = outbox.decode(contents.sends) |> result.unwrap(outbox.new())
  use #(to, queue) <- list.map(dict.to_list(pending.queues))
  #(#(kind, key), to, queue)
}

fn is_running(memory: Memory, kind: String) -> Bool {
  host.find_store(kind) == Ok(memory.store(memory, kind))
  && result.is_ok(entity.status(protocol.route(kind).entities))
}

fn wake(address: Address) -> Result(BitArray, String) {
  let #(kind, key) = address
  protocol.wake(address, patience)
  |> result.map_error(fn(failure) { failure.about(kind, key, failure.detail) })
}
