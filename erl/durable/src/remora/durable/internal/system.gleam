//// Clocks, this node's place in the cluster, and ways to run the application's
//// code without sharing its fate.

import gleam/dict.{type Dict}
import gleam/erlang/node.{type Node}
import gleam/erlang/process.{type Pid}

/// Milliseconds since 1970.
@external(erlang, "remora_durable_ffi", "now")
pub fn now() -> Int

/// Milliseconds on a clock that never jumps.
@external(erlang, "remora_durable_ffi", "monotonic")
pub fn monotonic() -> Int

/// Turns a panic into its message and location.
@external(erlang, "remora_durable_ffi", "rescue")
pub fn rescue(run: fn() -> a) -> Result(a, String)

/// As `rescue`, in another process, which is killed at the timeout.
@external(erlang, "remora_durable_ffi", "isolate")
pub fn isolate(timeout: Int, run: fn() -> a) -> Result(a, String)

/// The database idles while the calling process waits behind its entities, or collects
/// garbage. So it gets a high priority, and a heap that holds a usual batch.
@external(erlang, "remora_durable_ffi", "tune_for_batches")
pub fn tune_for_batches() -> Nil

/// No other running VM has the same text.
@external(erlang, "remora_durable_ffi", "vm_id")
pub fn vm_id() -> String

@external(erlang, "remora_state", "is_standalone")
pub fn is_standalone() -> Bool

@external(erlang, "remora_entity_report_ffi", "shard_of")
pub fn shard_of(kind: String, key: String) -> Int

@external(erlang, "remora_entity_report_ffi", "owner_of")
pub fn owner_of(kind: String, key: String) -> Result(Node, Nil)

/// The shards of the kind that run on this node, and whose lease holds.
@external(erlang, "remora_entity_report_ffi", "own_shards")
pub fn own_shards(kind: String) -> List(Int)

/// The shards that may have entities on this node, each with its process. A shard
/// that starts again has another one.
@external(erlang, "remora_entity_report_ffi", "running_shards")
pub fn running_shards(kind: String) -> Dict(Int, Pid)

/// Whether this node is handing off the key's shard.
@external(erlang, "remora_entity_report_ffi", "is_moving")
pub fn is_moving(kind: String, key: String) -> Bool

/// Whether this host drains or stops.
@external(erlang, "remora_entity_report_ffi", "is_leaving")
pub fn is_leaving(kind: String) -> Bool
