//// Why an attempt failed, and what its caller may conclude from that.

import gleam/int
import gleam/string
import remora/durable/internal/report
import remora/durable/internal/system

pub type Failure {
  Failure(code: String, detail: String, is_retryable: Bool, is_uncertain: Bool)
}

/// Nothing took effect, and another attempt would fail too.
pub fn lasting(code: String, detail: String) -> Failure {
  Failure(code:, detail:, is_retryable: False, is_uncertain: False)
}

/// Nothing took effect, and another attempt may succeed.
pub fn passing(code: String, detail: String) -> Failure {
  Failure(code:, detail:, is_retryable: True, is_uncertain: False)
}

pub fn overloaded() -> Failure {
  passing("overloaded", "too many commands are waiting for this key")
}

const query_failed = "the database query failed: "

pub fn of_query(why: String) -> Failure {
  passing("store_failed", query_failed <> string.slice(why, 0, 500))
}

/// Only the detail of a send's failure is stored, and not its code.
pub fn blames_store(detail: String) -> Bool {
  string.starts_with(detail, query_failed)
}

pub fn uncertain(failure: Failure) -> Failure {
  Failure(..failure, is_uncertain: True)
}

pub fn check_limit(what: String, size: Int, limit: Int) -> Result(Nil, Failure) {
  case size <= limit {
    True -> Ok(Nil)
    False -> {
      let found = what <> " is " <> int.to_string(size)
      Error(lasting(
        "too_large",
        found <> ", and the limit is " <> int.to_string(limit),
      ))
    }
  }
}

/// Puts the entity's name before a text.
pub fn about(kind: String, key: String, text: String) -> String {
  kind <> " " <> string.inspect(string.slice(key, 0, 1024)) <> ": " <> text
}

/// How a repeated task has gone lately.
pub type Health {
  Working
  Failing(code: String, last_at: Int)
}

// A pool with some dead connections fails every few queries. That is one outage.
const recovery_time = 10_000

/// Logs only the beginning and the end of a series of failures.
pub fn track(before: Health, task: String, result: Result(a, Failure)) -> Health {
  let #(health, has_changed) = observe(before, result, system.monotonic())
  case result {
    _ if !has_changed -> Nil
    Ok(_) -> report.outage_ended(task <> " works again")
    Error(failure) -> report.outage_began(task <> " fails: " <> failure.detail)
  }
  health
}

/// Also says whether a series of failures has begun or ended.
pub fn observe(
  before: Health,
  result: Result(a, Failure),
  now: Int,
) -> #(Health, Bool) {
  case before, result {
    Working, Error(failure) -> #(Failing(failure.code, now), True)
    Failing(code:, ..), Error(failure) -> #(
      Failing(failure.code, now),
      code != failure.code,
    )
    Failing(last_at:, ..), Ok(_) if now - last_at >= recovery_time -> #(
      Working,
      True,
    )
    _, Ok(_) -> #(before, False)
  }
}
