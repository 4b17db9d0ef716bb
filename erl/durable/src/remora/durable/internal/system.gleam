//// Clocks, this node's place in the cluster, and ways to run the application's
//// code without sharing its fate.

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

/// No other running VM has the same text.
@external(erlang, "remora_durable_ffi", "vm_id")
pub fn vm_id() -> String

@external(erlang, "remora_state", "is_standalone")
pub fn is_standalone() -> Bool

@external(erlang, "remora_entity_report_ffi", "shard_of")
pub fn shard_of(kind: String, key: String) -> Int

/// The shards of the kind that run on this node, and whose lease holds.
@external(erlang, "remora_entity_report_ffi", "own_shards")
pub fn own_shards(kind: String) -> List(Int)

/// Whether this host drains or stops.
@external(erlang, "remora_entity_report_ffi", "is_leaving")
pub fn is_leaving(kind: String) -> Bool
