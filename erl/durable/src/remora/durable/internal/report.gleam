//// Tells remora of trouble, whatever the application's log settings are. remora
//// logs and counts it, and shows it in `doctor` and `remora entities`.

import gleam/option.{type Option}

/// This counts as a failed start.
@external(erlang, "remora_entity_report_ffi", "load_failed")
pub fn load_failed(kind: String, key: String, text: String) -> Nil

/// This counts as a restart.
@external(erlang, "remora_entity_report_ffi", "failed")
pub fn failed(kind: String, key: String, text: String) -> Nil

/// The key counts as crashing until the next attempt of its timer or send.
@external(erlang, "remora_entity_report_ffi", "timer_failing")
pub fn timer_failing(kind: String, key: String, delay: Int) -> Nil

@external(erlang, "remora_entity_report_ffi", "timers_recovered")
pub fn timers_recovered(kind: String, key: String) -> Nil

/// This counts as a failed start.
@external(erlang, "remora_entity_report_ffi", "timer_overdue")
pub fn timer_overdue(kind: String, key: String) -> Nil

/// These calls have waited too long, and were not handled.
@external(erlang, "remora_entity_report_ffi", "expired")
pub fn expired(kind: String, key: String, calls: Int) -> Nil

/// `age` is how long the oldest has waited.
pub type Backlog {
  Backlog(key: String, length: Int, age: Int)
}

/// They count until the calling process reports on that kind again, or exits.
@external(erlang, "remora_entity_report_ffi", "backlogs")
pub fn backlogs(kind: String, backlogs: List(Backlog)) -> Nil

/// The totals of this host. `oldest` is a time of the monotonic clock.
@external(erlang, "remora_entity_report_ffi", "pending_sends")
pub fn pending_sends(kind: String, count: Int, oldest: Option(Int)) -> Nil

@external(erlang, "remora_entity_report_ffi", "store_answered")
pub fn store_answered(kind: String) -> Nil

/// A host whose store keeps failing while another's answers gives up its shards.
@external(erlang, "remora_entity_report_ffi", "store_failed")
pub fn store_failed(kind: String, text: String) -> Nil

/// As `load_failed`, without a line in the log.
@external(erlang, "remora_entity_report_ffi", "store_failed_load")
pub fn store_failed_load(kind: String, key: String, text: String) -> Nil

/// This is no fault of the handler, and has no line in the log.
@external(erlang, "remora_entity_report_ffi", "store_failed_commit")
pub fn store_failed_commit(kind: String, key: String, text: String) -> Nil

@external(erlang, "remora_entity_report_ffi", "outage_began")
pub fn outage_began(text: String) -> Nil

@external(erlang, "remora_entity_report_ffi", "outage_ended")
pub fn outage_ended(text: String) -> Nil
