//// The actor of one key.
////
//// ```text
////            a request           claimed          requests
//// Unloaded ------------> Loading -------> Ready ------------> Committing
////    ^                      |               ^     committed     |   |
////    |                      |               +-------------------+   |
////    +------- failed -------+------------ stale or uncertain -------+
//// ```
////
//// It never waits for the store, so the requests that arrive during one commit
//// share the next. Every commit has a caller, even that of a timer, and remora
//// waits for a caller's reply before it stops or moves an entity. A batch of
//// queries takes the same path, with a check of the version in place of the write.
////
//// A call whose sends find no room is set aside. It goes first in each batch that
//// has the outcome of an attempt.

import gleam/bool
import gleam/dict.{type Dict}
import gleam/erlang/process.{type Name, type Subject}
import gleam/int
import gleam/list
import gleam/option.{type Option, None, Some}
import gleam/otp/actor
import gleam/result
import remora/durable/internal/batch.{type Batch, type Rules, type Snapshot}
import remora/durable/internal/call.{type Call, Call, fail, reply}
import remora/durable/internal/census
import remora/durable/internal/combiner
import remora/durable/internal/courier
import remora/durable/internal/delivery
import remora/durable/internal/digest
import remora/durable/internal/failure.{type Failure, Failure}
import remora/durable/internal/handover
import remora/durable/internal/outbox
import remora/durable/internal/protocol.{type Request}
import remora/durable/internal/report
import remora/durable/internal/steps
import remora/durable/internal/store
import remora/durable/internal/system
import remora/durable/internal/timers
import remora/durable/internal/value.{type Encoded}
import remora/durable/internal/waker
import remora/entity
import remora/log

/// What the entities of one kind share on a node.
pub type Host {
  Host(
    kind: String,
    now: fn() -> Int,
    loader: Name(combiner.Message(store.Claim, store.Claimed)),
    writer: Name(combiner.Message(store.Write, store.Written)),
    checker: delivery.Checker,
    courier: Name(courier.Message),
    handover: Name(handover.Message),
    waker: Name(waker.Message),
  )
}

type Instance(s, c, r) {
  Instance(
    self: Subject(Message),
    host: Host,
    rules: Rules(s, c, r),
    claim: store.Claim,
    phase: Phase(s),
    // The latest comes first.
    queue: List(Call),
    queue_length: Int,
    // These wait for room in the outbox.
    aside: List(Call),
    is_reviewing: Bool,
    // A whole line of senders has one place in the queue. So it gets as much time as
    // the callers have had since its last turn.
    owed_to_senders: Int,
    // The waker has been told of a timer with this time.
    announced: Option(Int),
    resolve_timer: Option(process.Timer),
    // The next batch takes no further command once it has so many effects.
    runs_max: Int,
    // The first conflict since the last commit happened then.
    conflict_since: Option(Int),
    backlog: Backlog,
    is_failing: Bool,
  )
}

type Phase(s) {
  Unloaded(doubt: Option(Doubt))
  Loading(doubt: Option(Doubt))
  Ready(Snapshot(s))
  Committing(from: Snapshot(s), batch: Batch(s), calls: List(Call))
}

// While calls wait, a timer has their number reported.
type Backlog {
  Unwatched
  Watched
  Reported
}

// An uncertain write did commit if the next load finds its revision.
type Doubt {
  Doubt(revision: Int, effects: List(batch.Effect))
}

type Message {
  Requested(Request)
  // The effects of an uncertain write must not wait for the next request.
  Resolve
  Sample
  Review
  Loaded(Result(store.Claimed, Failure))
  Written(Result(store.Written, Failure), began_at: Int)
  Verified(Result(Bool, Failure))
}

const queue_max = 10_000

// A slow handler or effect must not keep the first caller waiting for all others.
const batch_duration_max = 50

const owed_max = 1000

const reload_delay = 1000

const sample_interval = 1000

const review_interval = 100

// A waker locks rows for a moment, which is not worth a report.
const conflict_patience = 1000

pub fn start(
  host: Host,
  rules: Rules(s, c, r),
  claim: store.Claim,
) -> actor.StartResult(Subject(Request)) {
  actor.new_with_initialiser(5000, fn(self) {
    let requests = process.new_subject()
    let selector =
      process.new_selector()
      |> process.select(self)
      |> process.select_map(requests, Requested)
    Instance(
      self:,
      host:,
      rules:,
      claim:,
      phase: Unloaded(None),
      queue: [],
      queue_length: 0,
      aside: [],
      is_reviewing: False,
      owed_to_senders: 0,
      announced: None,
      resolve_timer: None,
      runs_max: 1,
      conflict_since: None,
      backlog: Unwatched,
      is_failing: False,
    )
    |> actor.initialised
    |> actor.selecting(selector)
    |> actor.returning(requests)
    |> Ok
  })
  |> actor.on_message(fn(instance, message) {
    handle(instance, message) |> advance |> actor.continue
  })
  |> actor.start
}

fn handle(instance: Instance(s, c, r), message: Message) -> Instance(s, c, r) {
  case message, instance.phase {
    Requested(request), _ ->
      enqueue(
        watch_backlog(instance),
        Call(request, protocol.tasks(request), system.monotonic()),
      )
    Review, _ -> review(Instance(..instance, is_reviewing: False))
    Sample, _ -> sample_backlog(instance)
    Loaded(Ok(claimed)), Loading(doubt) -> loaded(instance, claimed, doubt)
    Loaded(Error(failure)), Loading(doubt) -> {
      report.store_failed_load(
        instance.host.kind,
        instance.claim.key,
        failure.detail,
      )
      unloaded(instance, failure, doubt)
    }
    Written(outcome, began_at:), Committing(from:, batch:, calls:) -> {
      // An effect can kill this process before the courier has the attempts. The
      // row must then become due, so the handover hears of it last.
      let finish = fn() { written(instance, outcome, from, batch, calls) }
      case outcome, from.outbox.weight + batch.outbox.weight {
        Ok(store.Committed), weight if weight > 0 -> {
          count_pending(instance, batch.outbox)
          outbox.grown(batch.outbox, since: from.outbox)
          |> courier.grow(instance.host.courier, instance.claim.key, _)
          let instance = finish()
          batch.waiting(batch, from, began_at)
          |> handover.committed(instance.host.handover, instance.claim.key, _)
          instance
        }
        _, _ -> finish()
      }
    }
    Verified(outcome), Committing(from:, batch:, calls:) ->
      case outcome {
        Ok(True) -> finish(instance, from.version, batch, calls)
        Ok(False) -> written(instance, Ok(store.Stale), from, batch, calls)
        Error(failure) -> {
          fail(calls, failure)
          Instance(..instance, phase: Unloaded(None))
        }
      }
    Resolve, Unloaded(Some(_) as doubt) -> load(resolve_later(instance), doubt)
    Resolve, Loading(Some(_)) -> resolve_later(instance)
    Resolve, _ | Loaded(_), _ | Written(..), _ | Verified(_), _ -> instance
  }
}

fn advance(instance: Instance(s, c, r)) -> Instance(s, c, r) {
  case instance.phase, instance.queue {
    Unloaded(doubt), [_, ..] -> load(instance, doubt)
    Ready(snapshot), [_, ..] ->
      case
        list.partition(instance.queue, call.is_of_a_line),
        instance.owed_to_senders
      {
        #([_, ..] as lines, others), owed if owed > batch_duration_max ->
          Instance(..with_queue(instance, others), owed_to_senders: 0)
          |> commit(snapshot, list.reverse(lines), owed)
        _, _ ->
          with_queue(instance, [])
          |> commit(snapshot, list.reverse(instance.queue), batch_duration_max)
      }
    _, _ -> instance
  }
}

fn enqueue(instance: Instance(s, c, r), call: Call) -> Instance(s, c, r) {
  let length = instance.queue_length + list.length(instance.aside)
  case length < queue_max || call.is_settling(call) {
    True ->
      Instance(
        ..instance,
        queue: [call, ..instance.queue],
        queue_length: instance.queue_length + 1,
      )
    False -> {
      shed(instance, [call])
      instance
    }
  }
}

fn watch_backlog(instance: Instance(s, c, r)) -> Instance(s, c, r) {
  use <- bool.guard(instance.backlog != Unwatched, instance)
  process.send_after(instance.self, sample_interval, Sample)
  Instance(..instance, backlog: Watched)
}

fn sample_backlog(instance: Instance(s, c, r)) -> Instance(s, c, r) {
  let calls = case instance.phase {
    Committing(calls:, ..) -> list.append(calls, instance.queue)
    _ -> instance.queue
  }
  let calls = list.append(instance.aside, calls)
  let now = system.monotonic()
  let age =
    list.fold(calls, 0, fn(age, call) { int.max(age, now - call.arrived_at) })
  case calls, instance.backlog {
    [], Watched -> Nil
    _, _ ->
      report.backlogs(instance.host.kind, [
        report.Backlog(instance.claim.key, list.length(calls), age),
      ])
  }
  use <- bool.guard(
    list.is_empty(calls),
    Instance(..instance, backlog: Unwatched),
  )
  process.send_after(instance.self, sample_interval, Sample)
  Instance(..instance, backlog: Reported)
}

fn with_queue(
  instance: Instance(s, c, r),
  queue: List(Call),
) -> Instance(s, c, r) {
  Instance(..instance, queue:, queue_length: list.length(queue))
}

fn load(instance: Instance(s, c, r), doubt: Option(Doubt)) -> Instance(s, c, r) {
  combiner.submit(instance.host.loader, instance.claim, instance.self, Loaded)
  Instance(..instance, phase: Loading(doubt))
}

fn resolve_later(instance: Instance(s, c, r)) -> Instance(s, c, r) {
  option.map(instance.resolve_timer, process.cancel_timer)
  let timer = process.send_after(instance.self, reload_delay, Resolve)
  Instance(..instance, resolve_timer: Some(timer))
}

fn loaded(
  instance: Instance(s, c, r),
  claimed: store.Claimed,
  doubt: Option(Doubt),
) -> Instance(s, c, r) {
  let snapshot = case claimed {
    store.Claimed(version, contents) ->
      batch.load(version, contents, instance.rules.state)
    store.Fenced(by_token:) -> Error(fenced(instance.claim.token, by_token))
    store.Locked -> Error(conflict())
  }
  // The sends of a key that cannot run are pending too.
  let _ = case snapshot, claimed {
    Ok(snapshot), _ -> Ok(count_pending(instance, snapshot.outbox))
    Error(_), store.Claimed(contents:, ..) ->
      result.map(outbox.decode(contents.sends), count_pending(instance, _))
    Error(failure), _ -> Error(failure)
  }
  case snapshot {
    Error(failure) if claimed == store.Locked ->
      unloaded(note_conflict(instance), failure, doubt)
    Error(failure) -> {
      report.load_failed(instance.host.kind, instance.claim.key, failure.detail)
      unloaded(instance, failure, doubt)
    }
    Ok(snapshot) -> {
      case doubt {
        Some(Doubt(revision:, effects:))
          if revision == snapshot.version.revision
        -> perform(instance, effects)
        _ -> Nil
      }
      Instance(..instance, phase: Ready(snapshot))
      |> report_failing(snapshot)
    }
  }
}

fn count_pending(instance: Instance(s, c, r), pending: outbox.Outbox) -> Nil {
  census.summarise(pending, instance.host.now())
  |> courier.count(instance.host.courier, instance.claim.key, _)
}

// The attempts of a timer or send are soon too rare to show as recent failures.
fn report_failing(
  instance: Instance(s, c, r),
  snapshot: Snapshot(s),
) -> Instance(s, c, r) {
  let Instance(host:, claim:, ..) = instance
  let next =
    timers.next_failing(snapshot.timers)
    |> timers.earlier(outbox.next_failing(snapshot.outbox))
  case next, instance.is_failing {
    Some(due), _ -> report.timer_failing(host.kind, claim.key, due - host.now())
    None, True -> report.timers_recovered(host.kind, claim.key)
    None, False -> Nil
  }
  Instance(..instance, is_failing: option.is_some(next))
}

fn note_conflict(instance: Instance(s, c, r)) -> Instance(s, c, r) {
  let now = system.monotonic()
  let since = option.unwrap(instance.conflict_since, now)
  case now - since >= conflict_patience {
    True ->
      report.load_failed(
        instance.host.kind,
        instance.claim.key,
        conflict().detail,
      )
    False -> Nil
  }
  Instance(..instance, conflict_since: Some(since))
}

fn report_failure(instance: Instance(s, c, r), text: String) -> Nil {
  report.failed(instance.host.kind, instance.claim.key, text)
}

fn unloaded(
  instance: Instance(s, c, r),
  failure: Failure,
  doubt: Option(Doubt),
) -> Instance(s, c, r) {
  fail(instance.queue, failure)
  Instance(..with_queue(instance, []), phase: Unloaded(doubt))
}

fn commit(
  instance: Instance(s, c, r),
  from: Snapshot(s),
  calls: List(Call),
  duration: Int,
) -> Instance(s, c, r) {
  let began = system.monotonic()
  let #(instance, calls) = resume(instance, calls)
  let #(calls, expired) =
    list.partition(calls, fn(call) { call.time_left(call, began) >= 0 })
  report.expired(instance.host.kind, instance.claim.key, list.length(expired))
  use <- bool.guard(
    list.is_empty(calls),
    Instance(..instance, phase: Ready(from)),
  )
  let Instance(host:, claim:, self:, ..) = instance
  let #(tasks, now) = #(
    list.flat_map(calls, fn(call) { call.tasks }),
    host.now(),
  )
  let has_time = fn(runs) {
    runs < instance.runs_max * duration / batch_duration_max
    && system.monotonic() - began < duration
  }
  let batch = {
    use <- steps.track(host.kind, claim.key)
    batch.run(instance.rules, from, tasks, now, has_time)
  }
  let #(calls, others) = list.partition(calls, call.is_handled(_, batch))
  let #(waiting, others) = list.partition(others, call.must_wait(_, batch))
  let instance =
    put_back(instance, others) |> set_aside(waiting) |> count_time(calls, began)
  case batch.only_reads(batch, from, tasks, now) {
    True ->
      store.IsCurrent(claim, from.version)
      |> combiner.submit(host.checker, _, self, Verified)
    False ->
      batch.to_write(batch, from, claim, now)
      |> combiner.submit(host.writer, _, self, Written(_, now))
  }
  Instance(..instance, phase: Committing(from:, batch:, calls:))
}

fn count_time(
  instance: Instance(s, c, r),
  calls: List(Call),
  began: Int,
) -> Instance(s, c, r) {
  use <- bool.guard(list.any(calls, call.is_of_a_line), instance)
  let owed = instance.owed_to_senders + system.monotonic() - began
  Instance(..instance, owed_to_senders: int.min(owed, owed_max))
}

fn resume(
  instance: Instance(s, c, r),
  calls: List(Call),
) -> #(Instance(s, c, r), List(Call)) {
  use <- bool.guard(!list.any(calls, call.is_settling), #(instance, calls))
  let oldest_first =
    list.sort(instance.aside, fn(a, b) {
      int.compare(a.arrived_at, b.arrived_at)
    })
  #(Instance(..instance, aside: []), list.append(oldest_first, calls))
}

// A call fails a little before its deadline, so that its caller learns that it has
// changed nothing.
fn set_aside(
  instance: Instance(s, c, r),
  calls: List(Call),
) -> Instance(s, c, r) {
  use <- bool.guard(list.is_empty(calls), instance)
  let now = system.monotonic()
  let #(late, calls) = {
    use call <- list.partition(calls)
    call.time_left(call, now) < 2 * review_interval + call.request.patience / 20
  }
  report.expired(instance.host.kind, instance.claim.key, list.length(late))
  list.each(late, fn(call) { result.map(call.limit(call), fail([call], _)) })
  let instance = Instance(..instance, aside: list.append(calls, instance.aside))
  use <- bool.guard(instance.is_reviewing, instance)
  process.send_after(instance.self, review_interval, Review)
  Instance(..instance, is_reviewing: True)
}

// A move waits for all replies, so these callers are told to ask again.
fn review(instance: Instance(s, c, r)) -> Instance(s, c, r) {
  let emptied = Instance(..instance, aside: [])
  case system.is_moving(instance.host.kind, instance.claim.key) {
    False -> set_aside(emptied, instance.aside)
    True -> {
      fail(instance.aside, failure.overloaded())
      emptied
    }
  }
}

// Under overload, the oldest calls would all be answered just too late. So those
// that have used up half of their time make way, unless they have waited for room.
fn put_back(instance: Instance(s, c, r), calls: List(Call)) -> Instance(s, c, r) {
  let now = system.monotonic()
  let #(fresh, old) =
    list.partition(calls, fn(call) {
      call.time_left(call, now) > call.request.patience / 2
      || result.is_ok(call.limit(call))
    })
  shed(instance, old)
  with_queue(instance, list.append(instance.queue, list.reverse(fresh)))
}

fn written(
  instance: Instance(s, c, r),
  outcome: Result(store.Written, Failure),
  from: Snapshot(s),
  batch: Batch(s),
  calls: List(Call),
) -> Instance(s, c, r) {
  let version = store.next(from.version)
  let count = report.store_failed_commit(
    instance.host.kind,
    instance.claim.key,
    _,
  )
  case outcome {
    Ok(store.Committed) ->
      leave_to_cluster(instance, from, batch)
      |> finish(version, batch, calls)
    // Newer calls stay in the queue, or a stream of repeats could starve these.
    Ok(store.Known(replies)) ->
      answer_repeats(instance, calls, dict.from_list(replies))
      |> commit(instance, from, _, batch_duration_max)
    Ok(store.Spent(ids)) ->
      list.map(calls, fn(call) {
        Call(..call, tasks: list.map(call.tasks, batch.without_spent(_, ids)))
      })
      |> commit(instance, from, _, batch_duration_max)
    Ok(store.Stale) -> {
      fail(calls, conflict())
      Instance(..note_conflict(instance), phase: Unloaded(None))
    }
    Error(Failure(is_retryable: False, ..) as refusal) -> {
      count("a commit failed: " <> refusal.detail)
      fail(calls, refusal)
      Instance(..instance, phase: Unloaded(None))
    }
    Error(failure) -> {
      count("a commit may have failed: " <> failure.detail)
      fail(calls, failure.uncertain(failure))
      let doubt = Doubt(version.revision, batch.effects)
      Instance(..resolve_later(instance), phase: Unloaded(Some(doubt)))
    }
  }
}

// Returns the other calls.
fn answer_repeats(
  instance: Instance(s, c, r),
  calls: List(Call),
  replies: Dict(BitArray, Encoded),
) -> List(Call) {
  use others, call <- list.fold(list.reverse(calls), [])
  let answer = {
    use command <- result.try(option.to_result(call.request.command, Nil))
    use stored <- result.map(dict.get(replies, command.id))
    answer_repeat(instance, command, stored)
  }
  case answer {
    Ok(answer) -> {
      reply(call, answer)
      others
    }
    Error(Nil) -> [call, ..others]
  }
}

fn answer_repeat(
  instance: Instance(s, c, r),
  command: protocol.Command,
  stored: Encoded,
) -> protocol.Answer {
  let #(labels, first) = digest.detach(stored.labels)
  use <- bool.guard(digest.conflict(first, command.digest), Error(id_reused()))
  value.Encoded(..stored, labels:)
  |> value.to_message(value.Reply, instance.rules.reply, _)
  |> result.map_error(fn(failure) {
    report_failure(instance, "a repeated call failed: " <> failure.detail)
    failure.uncertain(failure)
  })
}

fn finish(
  instance: Instance(s, c, r),
  version: store.Version,
  batch: Batch(s),
  calls: List(Call),
) -> Instance(s, c, r) {
  let began = system.monotonic()
  perform(instance, batch.effects)
  let runs_max = case batch.runs {
    0 -> instance.runs_max
    runs ->
      batch.next_runs_max(runs, system.monotonic() - began, batch_duration_max)
  }
  let snapshot = batch.to_snapshot(batch, version)
  // A caller that has cancelled a failing timer must not find it still reported.
  let instance = report_failing(instance, snapshot)
  let waiting = call.conclude(calls, batch)
  Instance(..instance, phase: Ready(snapshot), runs_max:, conflict_since: None)
  |> set_aside(waiting)
  |> count_time(calls, began)
  |> announce(batch.next_timer(batch))
}

// A timer that a standalone VM has only found may be a cluster's, so it is left
// to the polls.
fn leave_to_cluster(
  instance: Instance(s, c, r),
  from: Snapshot(s),
  batch: Batch(s),
) -> Instance(s, c, r) {
  let next = timers.next(batch.timers)
  case
    next != None && next == timers.next(from.timers) && system.is_standalone()
  {
    True -> Instance(..instance, announced: next)
    False -> instance
  }
}

// Tells the waker of a timer that the next poll would find too late.
fn announce(instance: Instance(s, c, r), next: Option(Int)) -> Instance(s, c, r) {
  let is_new = next != instance.announced
  case option.map(next, fn(due) { due - instance.host.now() }) {
    Some(delay) if delay <= 0 || is_new && delay <= 2 * store.lookahead -> {
      waker.wake_after(instance.host.waker, instance.claim.key, delay)
      Instance(..instance, announced: next)
    }
    _ -> instance
  }
}

fn perform(instance: Instance(s, c, r), effects: List(batch.Effect)) -> Nil {
  use effect <- list.each(list.reverse(effects))
  case effect {
    batch.Log(text) -> log.error(about(instance, text), [])
    batch.Report(text) -> report_failure(instance, text)
    batch.Run(run) -> {
      use <- steps.track(instance.host.kind, instance.claim.key)
      case system.rescue(run) {
        Ok(_) -> Nil
        Error(why) -> report_failure(instance, "an effect panicked: " <> why)
      }
    }
    batch.ReportStore(text) ->
      report.store_failed_commit(instance.host.kind, instance.claim.key, text)
    batch.Deliver(to:, sends:, after:) -> {
      let from = #(instance.host.kind, instance.claim.key)
      protocol.Attempt(from:, sends:, after:, margin: 0)
      |> courier.post(instance.host.courier, to, _)
    }
    batch.Stop -> {
      // This fails only if the entity is being stopped already.
      let route = protocol.route(instance.host.kind)
      let _ = entity.stop(route.entities, instance.claim.key, waiting: 0)
      Nil
    }
  }
}

fn about(instance: Instance(s, c, r), text: String) -> String {
  failure.about(instance.host.kind, instance.claim.key, text)
}

fn shed(instance: Instance(s, c, r), calls: List(Call)) -> Nil {
  report.expired(instance.host.kind, instance.claim.key, list.length(calls))
  fail(calls, failure.overloaded())
}

fn id_reused() -> Failure {
  "the id belongs to another command, which was applied"
  |> failure.lasting("id_reused", _)
}

fn conflict() -> Failure {
  failure.passing("conflict", "another writer has changed or locked its row")
}

fn fenced(own: Int, stored: Int) -> Failure {
  failure.passing(
    "conflict",
    "its row has the fencing token "
      <> int.to_string(stored)
      <> ", and its owner only "
      <> int.to_string(own),
  )
}
