//// The shop's kinds. It imports no handler, so every handler can import it.

import gleam/list
import remora/codec
import remora/durable.{type Kind}

pub type Order {
  New
  Reserving(item: String, buyer: String, price: Int)
  Charging(item: String)
  Paid
  Rejected
}

pub type OrderCommand {
  Place(item: String, buyer: String, price: Int)
  Answer(is_taken: Bool)
  Show
}

/// Stock counts items, and a wallet counts cents.
pub type CounterCommand {
  Add(amount: Int)
  Take(amount: Int, order: String)
  Count
}

pub fn orders() -> Kind(Order, OrderCommand, Order) {
  let order =
    codec.variants([
      codec.variant3(Reserving, codec.string, codec.string, codec.int),
      codec.variant1(Charging, codec.string),
      ..list.map([New, Paid, Rejected], codec.variant0)
    ])
  let command =
    codec.variants([
      codec.variant3(Place, codec.string, codec.string, codec.int),
      codec.variant1(Answer, codec.bool),
      codec.variant0(Show),
    ])
  durable.new("orders", state: order, command:, reply: order)
}

pub fn stock() -> Kind(Int, CounterCommand, Int) {
  counters("stock")
}

pub fn wallets() -> Kind(Int, CounterCommand, Int) {
  counters("wallets")
}

fn counters(name: String) -> Kind(Int, CounterCommand, Int) {
  let command =
    codec.variants([
      codec.variant1(Add, codec.int),
      codec.variant2(Take, codec.int, codec.string),
      codec.variant0(Count),
    ])
  durable.new(name, state: codec.int, command:, reply: codec.int)
}
