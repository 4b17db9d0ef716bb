//// What a store does. It knows only bytes, and has one row for each key.

import gleam/bit_array
import gleam/int
import gleam/list
import gleam/option.{type Option}
import remora/durable/internal/failure.{type Failure}
import remora/durable/internal/value.{type Encoded}

/// The store of one kind of entity. `claim` and `commit` give one answer for
/// each request, in order. After a retryable failure, they may still take effect.
pub type Store {
  Store(
    now: fn() -> Int,
    /// Fails for good if the store must not be used.
    check: fn() -> Result(Nil, Failure),
    claim: fn(List(Claim)) -> Result(List(Claimed), Failure),
    commit: fn(List(Write)) -> Result(List(Written), Failure),
    /// Says of each whether it holds, and writes nothing.
    verify: fn(List(Check)) -> Result(List(Bool), Failure),
    /// Removes the ticket of a send, and says whether it was there.
    spend: fn(BitArray) -> Result(Bool, Failure),
    /// These end the last `claim` or `commit`, if it has failed but still runs.
    abort_claim: fn() -> Result(Nil, Failure),
    abort_commit: fn() -> Result(Nil, Failure),
    /// Takes at most so many keys of this host's shards with a timer within
    /// `lookahead`, the earliest first. A key is given out again after its next
    /// commit or `redelivery`.
    take_due: fn(Int) -> Result(List(Due), Failure),
    /// Sets when these keys are next given out, and returns those whose rows still
    /// had their version. It changes nothing else, not even the version.
    reschedule: fn(List(#(String, Waiting))) -> Result(List(String), Failure),
    /// The keys of these shards that have pending sends.
    senders: fn(List(Int)) -> Result(List(String), Failure),
    /// Removes some of what has expired, and says whether there may be more.
    sweep: fn() -> Result(Bool, Failure),
    read: fn(String) -> Result(Contents, Failure),
    /// At most so many keys with a state or timers, from this one on, in the
    /// order of their bytes.
    keys: fn(String, Int) -> Result(List(String), Failure),
  )
}

pub const lookahead = 500

pub const redelivery = 3000

pub const overdue = 5000

pub const pause_min = 5000

pub const pause_max = 300_000

/// A row with attempts in flight is due after a pause, or else at `latest`, when its
/// entity has other work.
pub type Waiting {
  Waiting(version: Version, since: Int, pause: Int, latest: Int)
}

pub fn wake_at(waiting: Waiting) -> Int {
  int.min(waiting.since + waiting.pause, waiting.latest)
}

pub type Contents {
  Contents(
    state: Option(Encoded),
    timers: Option(BitArray),
    sends: Option(BitArray),
  )
}

/// A write needs the row's current version. Each load takes a claim that never
/// recurs, and each commit adds one to the revision. `has_sends` says that the role
/// may use the tickets, so an entity loads again after it is granted them.
pub type Version {
  Version(claim: Int, revision: Int, has_sends: Bool)
}

pub type Claim {
  Claim(key: String, token: Int)
}

pub type Claimed {
  Claimed(version: Version, contents: Contents)
  Fenced(by_token: Int)
  Locked
}

pub type Write {
  Write(
    key: String,
    token: Int,
    version: Version,
    state: Column(Encoded),
    timers: Column(BitArray),
    sends: Column(BitArray),
    tickets: Tickets,
    first_timer: Option(Int),
    wake_at: Option(Int),
    is_empty: Bool,
    receipts: List(Receipt),
  )
}

/// The ids of the sends that a write makes, receives, and takes to be settled. It is
/// stale if a settled one still has a ticket, as after a failover or a restore.
pub type Tickets {
  Tickets(
    issued: List(BitArray),
    received: List(BitArray),
    settled: List(BitArray),
  )
}

pub type Check {
  IsCurrent(Claim, Version)
  IsSpent(id: BitArray)
}

pub type Column(a) {
  Keep
  Put(a)
  Clear
}

/// A command that failed has no reply. Its id is looked up, but not stored.
pub type Receipt {
  Receipt(id: BitArray, reply: Option(Encoded), retention: Int)
}

pub type Written {
  Committed
  /// Nothing was written, because these ids already have these replies.
  Known(replies: List(#(BitArray, Encoded)))
  /// Nothing was written, because these received sends have no ticket.
  Spent(ids: List(BitArray))
  /// Nothing was written, because the row has changed or is locked.
  Stale
}

pub type Due {
  Due(key: String, delay: Int)
  /// The key was not taken, although its timer is `overdue`.
  Overdue(key: String)
}

pub fn next(version: Version) -> Version {
  Version(..version, revision: version.revision + 1)
}

/// About how many bytes a write takes.
pub fn size(write: Write) -> Int {
  let row =
    1024
    + column_size(write.state, encoded_size)
    + column_size(write.timers, bit_array.byte_size)
    + column_size(write.sends, bit_array.byte_size)
    + 64
    * list.length(write.tickets.received)
  use total, receipt <- list.fold(write.receipts, row)
  total + 256 + option.unwrap(option.map(receipt.reply, encoded_size), 0)
}

fn column_size(column: Column(a), size: fn(a) -> Int) -> Int {
  case column {
    Put(contents) -> size(contents)
    Keep | Clear -> 0
  }
}

fn encoded_size(encoded: Encoded) -> Int {
  bit_array.byte_size(encoded.bytes) + bit_array.byte_size(encoded.labels)
}
