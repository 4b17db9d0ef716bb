//// Finds the keys that are blocked: they wait inside a handler or an effect, and so
//// use neither the CPU nor the store.

import gleam/dict.{type Dict}
import gleam/erlang/node.{type Node}
import gleam/list
import gleam/result
import remora/durable/internal/protocol.{type Address}
import remora/durable/internal/system

/// The steps of the kind are tracked for as long as the calling process lives.
@external(erlang, "remora_durable_steps", "create")
pub fn start_tracking(kind: String) -> Nil

/// Runs the application's code for a key.
@external(erlang, "remora_durable_steps", "track")
pub fn track(kind: String, key: String, run: fn() -> a) -> a

@external(erlang, "remora_durable_steps", "forget_killed")
pub fn forget_killed(kind: String) -> Nil

/// Leaves out the keys that have no owner at the moment.
pub fn by_owner(addresses: List(Address)) -> Dict(Node, List(Address)) {
  use owners, #(kind, key) as address <- list.fold(addresses, dict.new())
  case system.owner_of(kind, key) {
    Ok(node) -> {
      let others = result.unwrap(dict.get(owners, node), [])
      dict.insert(owners, node, [address, ..others])
    }
    Error(Nil) -> owners
  }
}

/// Asks the owner of these keys which of them are blocked.
@external(erlang, "remora_durable_steps", "ask_blocked")
pub fn blocked(owner: Node, keys: List(Address), timeout: Int) -> List(Address)
