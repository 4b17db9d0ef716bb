//// Clocks, and ways to run the application's code without sharing its fate.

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
