//// Places two orders in memory, and checks what becomes of them.

import remora
import remora/durable
import remora/testing
import shop/kinds.{Add, Count, Place, Show, orders, stock, wallets}
import shop/rules

pub fn main() -> Nil {
  let store = durable.memory()
  use <- testing.with_standalone(remora.with_cluster_size(remora.new(), 1), [
    durable.supervised(stock(), store, fn(_) { 0 }, rules.counter),
    durable.supervised(wallets(), store, fn(_) { 0 }, rules.counter),
    durable.supervised(orders(), store, fn(_) { kinds.New }, rules.order),
  ])
  let assert Ok(_) = durable.call(stock(), "lamp", 30_000, Add(2))
  let assert Ok(_) = durable.call(wallets(), "ann", 30_000, Add(50))
  let assert Ok(_) =
    durable.call(orders(), "1", 30_000, Place("lamp", "ann", 30))
  let assert Ok(_) =
    durable.call(orders(), "2", 30_000, Place("lamp", "ben", 30))
  assert durable.advance(store, by: 0) == Ok(Nil)

  assert durable.query(orders(), "1", 30_000, Show) == Ok(kinds.Paid)
  assert durable.query(orders(), "2", 30_000, Show) == Ok(kinds.Rejected)
  assert durable.query(stock(), "lamp", 30_000, Count) == Ok(1)
  assert durable.query(wallets(), "ann", 30_000, Count) == Ok(20)
}
