//// An order reserves an item, and then charges the buyer's wallet.

import remora/durable.{type Context, type Step}
import shop/kinds.{
  type CounterCommand, type Order, type OrderCommand, Add, Answer, Charging,
  Count, New, Paid, Place, Rejected, Reserving, Take, orders, stock, wallets,
}

pub fn order(
  order: Order,
  command: OrderCommand,
  context: Context,
) -> Step(Order, OrderCommand, Order) {
  case order, command {
    New, Place(item, buyer, price) ->
      become(Reserving(item, buyer, price))
      |> durable.send(stock(), item, Take(1, context.key))
    Reserving(item, buyer, price), Answer(True) ->
      become(Charging(item))
      |> durable.send(wallets(), buyer, Take(price, context.key))
    Reserving(..), Answer(False) -> become(Rejected)
    Charging(_), Answer(True) -> become(Paid)
    Charging(item), Answer(False) ->
      become(Rejected) |> durable.send(stock(), item, Add(1))
    _, _ -> durable.reply(order)
  }
}

pub fn counter(
  count: Int,
  command: CounterCommand,
  _context: Context,
) -> Step(Int, CounterCommand, Int) {
  case command {
    Add(amount) -> become(count + amount)
    Take(amount, order) if amount <= count ->
      become(count - amount) |> durable.send(orders(), order, Answer(True))
    Take(_, order) ->
      durable.reply(count) |> durable.send(orders(), order, Answer(False))
    Count -> durable.reply(count)
  }
}

fn become(state: state) -> Step(state, command, state) {
  durable.reply(state) |> durable.save(state)
}
