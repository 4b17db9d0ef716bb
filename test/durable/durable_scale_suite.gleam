//// Backlogs of tens of thousands of receivers. A request times out after 30 s, so these
//// cases need the machine to themselves.

import durable_support.{
  Append, Send, Stop, Wait, await, await_state, call, in_parallel, measure,
  running,
} as support
import gleam/erlang/process
import gleam/list
import remora/durable
import remora/durable/internal/outbox
import remora/durable/internal/postgres.{type Query}
import remora/durable/internal/protocol
import remora/durable/internal/system
import remora/durable/internal/window

pub fn slow_receivers_run_together_and_hold_up_no_other_key(query: Query) {
  use <- running(durable.postgres(query))
  let gate = process.spawn_unlinked(process.sleep_forever)
  let lists = support.numbers(1, 22)
  support.post(lists, 500, [Wait(gate), Stop])
  await(fn() { support.running_entities() == 22 + 22 * 500 })
  assert call("a", [Send("b", [Append("x")])]) == Ok("")
  await_state("b", "x")
  process.kill(gate)
  support.await_posted(lists)
  // No request had to time out before the last one could begin.
  assert support.failures("list 1") == 0
}

pub fn silent_receivers_have_a_limit_and_hold_up_no_other_key(query: Query) {
  use <- running(durable.postgres(query))
  let gate = process.spawn_unlinked(process.sleep_forever)
  let began = system.monotonic()
  let lists = support.numbers(1, 70)
  support.post(lists, 500, [Wait(gate), Stop])
  let receivers = fn() { support.running_entities() - 72 }
  let limit = window.blocked_max + window.quick_max
  await(fn() { receivers() >= limit })
  assert call("a", [Send("b", [Append("x")])]) == Ok("")
  await_state("b", "x")
  process.sleep(outbox.active_time)
  let count = receivers()
  let elapsed = system.monotonic() - began
  let rounds = 1 + elapsed / protocol.send_patience
  let reviews = elapsed / window.review_interval
  assert count <= rounds * limit + reviews * window.slow_step
  process.kill(gate)
  support.await_posted(lists)
}

pub fn a_list_commits_the_outcomes_of_its_sends_together(query: Query) {
  use <- running(durable.postgres(query))
  let began = system.monotonic()
  in_parallel(100, fn(number) { support.post([number], 200, [Stop]) })
  await(fn() { measure(query, "count(sends)", "list ") == 0 })
  let seconds = { system.monotonic() - began } / 1000
  assert measure(query, "sum(revision)", "list ") < 100 * { 15 + seconds }
}

pub fn a_growing_queue_does_not_wait_for_its_turn(query: Query) {
  use <- running(durable.postgres(query))
  let mail = [Append("x"), Stop]
  in_parallel(60, fn(number) { support.post([number], 400, mail) })
  // The first send to the busy key has its turn after all the others.
  support.post([61], 400, mail)
  list.each(support.numbers(1, 3), fn(_) {
    assert call("list 61", [Send("busy", [Append("x")])]) == Ok("")
  })
  await_state("busy", "xxx")
  assert measure(query, "count(state)", "") < 20_000
}
