//// A later release of `erl/examples/auction`, which adds a field to the state and
//// to a command. It notes each auction in which it accepts a bid.

import auction.{type Phase, type Reply, Closed, Planned, Running}
import gleam/list
import remora/codec
import remora/durable.{type Context, type Kind, type Step}

pub type Auction {
  Auction(phase: Phase, note: String, bids: List(#(String, Int)))
}

pub type Command {
  Open(duration: Int)
  Bid(bidder: String, currency: String, amount: Int)
  Close
}

pub fn initial(_key: String) -> Auction {
  Auction(Planned, "none", [])
}

pub fn handle(
  lot: Auction,
  command: Command,
  context: Context,
) -> Step(Auction, Command, Reply) {
  let accept = durable.save(durable.reply(Ok(0)), _)
  case command, lot.phase, lot.bids {
    Open(duration), Planned, _ ->
      accept(Auction(..lot, phase: Running))
      |> durable.set_timer("close", context.now + duration, Close)
    Bid(amount:, ..), _, [#(_, price), ..] if amount <= price ->
      durable.reply(Error("too low"))
    Bid(bidder, "EUR", amount), Running, bids ->
      accept(Auction(Running, "noted", [#(bidder, amount), ..bids]))
      |> durable.after_commit(fn() { record(["noted", context.key]) })
    Close, Running, _ -> accept(Auction(..lot, phase: Closed)) |> durable.stop
    _, _, _ -> durable.reply(Error("not now"))
  }
}

pub fn auctions() -> Kind(Auction, Command, Reply) {
  let phases = list.map([Planned, Running, Closed], codec.variant0)
  let state = {
    use phase <- codec.field("phase", codec.variants(phases))
    use note <- codec.optional_field("note", "none", codec.string)
    use bids <- codec.field(
      "bids",
      codec.list(codec.pair(codec.string, codec.int)),
    )
    codec.success(Auction(phase:, note:, bids:))
  }
  let bid = {
    use bidder <- codec.field("bidder", codec.string)
    use currency <- codec.optional_field("currency", "EUR", codec.string)
    use amount <- codec.field("amount", codec.int)
    codec.success(Bid(bidder:, currency:, amount:))
  }
  let commands = [
    codec.variant1(Open, codec.int),
    codec.variant(bid),
    codec.variant0(Close),
  ]
  durable.new(
    "auctions",
    codec.record(state),
    codec.variants(commands),
    codec.result(codec.int, codec.string),
  )
}

@external(erlang, "auction_node", "record")
fn record(words: List(String)) -> Nil
