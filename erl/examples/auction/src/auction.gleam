//// An auction house: bids that are safe to retry, a close at the end time, and
//// watchers. `gleam run` holds one auction in memory.

import gleam/erlang/process
import gleam/int
import gleam/io
import gleam/list
import gleam/otp/static_supervisor as supervisor
import gleam/string
import remora
import remora/codec
import remora/durable.{type Context, type Kind, type Step}
import remora/groups.{type Group}

/// The bids are bidders with their amounts, the highest first.
pub type Auction {
  Auction(phase: Phase, bids: List(#(String, Int)))
}

pub type Phase {
  Planned
  Running
  Closed
}

pub type Command {
  Open(duration: Int)
  Bid(bidder: String, amount: Int)
  Close
}

/// The price, or why the command was refused.
pub type Reply =
  Result(Int, String)

pub fn initial(_key: String) -> Auction {
  Auction(Planned, [])
}

pub fn handle(
  auction: Auction,
  command: Command,
  context: Context,
) -> Step(Auction, Command, Reply) {
  let #(leader, price) = case auction.bids {
    [highest, ..] -> highest
    [] -> #("nobody", 0)
  }
  let announce = fn(step, news) {
    use <- durable.after_commit(step)
    groups.broadcast(watchers(context.key), news)
  }
  case command, auction.phase {
    Open(duration), Planned ->
      durable.reply(Ok(price))
      |> durable.save(Auction(..auction, phase: Running))
      |> durable.set_timer("close", at: context.now + duration, sending: Close)
    Bid(bidder, amount), Running if amount > price ->
      durable.reply(Ok(amount))
      |> durable.save(
        Auction(..auction, bids: [#(bidder, amount), ..auction.bids]),
      )
      |> announce(bidder <> " bids " <> int.to_string(amount))
    Bid(..), Running -> durable.reply(Error("too low"))
    Close, Running ->
      durable.reply(Ok(price))
      |> durable.save(Auction(..auction, phase: Closed))
      |> durable.cancel_timer("close")
      |> announce("sold to " <> leader)
      |> durable.stop
    Open(_), _ -> durable.reply(Error("already opened"))
    _, _ -> durable.reply(Error("not running"))
  }
}

pub fn auctions() -> Kind(Auction, Command, Reply) {
  let phase =
    codec.variants(list.map([Planned, Running, Closed], codec.variant0))
  let bid = codec.pair(codec.string, codec.int)
  durable.new(
    "auctions",
    state: codec.record({
      use phase <- codec.field("phase", phase)
      use bids <- codec.field("bids", codec.list(bid))
      codec.success(Auction(phase:, bids:))
    }),
    command: codec.variants([
      codec.variant1(Open, codec.int),
      codec.variant2(Bid, codec.string, codec.int),
      codec.variant0(Close),
    ]),
    reply: codec.result(codec.int, codec.string),
  )
}

/// Watchers can be on any node. They can miss news when a node is lost.
pub fn watchers(key: String) -> Group(String) {
  groups.group("auction/" <> key, codec.string)
}

pub fn main() -> Nil {
  // The module `house` has the set-up for a cluster with PostgreSQL.
  let cluster =
    remora.new() |> remora.allow_standalone |> remora.with_cluster_size(1)
  let store = durable.memory()
  let assert Ok(_) =
    supervisor.new(supervisor.RestForOne)
    |> supervisor.add(remora.supervised(cluster))
    |> supervisor.add(durable.supervised(auctions(), store, initial, handle))
    |> supervisor.start

  let news = process.new_subject()
  let assert Ok(Nil) = groups.join_subject(watchers("vase"), news)
  let request = fn(id, command) {
    let assert Ok(reply) =
      durable.call_with_id(auctions(), "vase", id, 30_000, command)
    io.println(id <> ": " <> string.inspect(reply))
  }
  request("opening", Open(duration: 3_600_000))
  request("ann's bid", Bid("ann", 10))
  request("ben's bid", Bid("ben", 20))
  // A retry gets the first reply, although 10 is too low by now.
  request("ann's bid", Bid("ann", 10))
  let assert Ok(Nil) = durable.advance(store, by: 3_600_000)
  request("a late bid", Bid("ann", 30))

  use _ <- list.each([1, 2, 3])
  io.println("a watcher sees: " <> process.receive_forever(news))
}
