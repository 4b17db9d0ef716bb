//// One node of the auction house on PostgreSQL. It bids once a second.

import auction.{auctions, handle, initial}
import gleam/erlang/process
import gleam/int
import gleam/io
import gleam/otp/actor
import gleam/otp/static_supervisor as supervisor
import gleam/otp/supervision
import gleam/string
import remora
import remora/cluster
import remora/durable
import remora/election
import remora/membership

pub fn main() {
  let url = "postgres://postgres@127.0.0.1:5432/postgres"
  let lease =
    election.default_options()
    |> election.with_postgres_lease_url("house", url)
  let options =
    remora.local_epmd()
    |> remora.with_election(lease)
    |> remora.with_membership(membership.default_options())
    |> remora.with_ordered_shutdown
  let store = durable.postgres_url(url)
  let assert Ok(_) =
    supervisor.new(supervisor.RestForOne)
    |> supervisor.add(remora.supervised(options))
    |> supervisor.add(durable.supervised(auctions(), store, initial, handle))
    |> supervisor.add(supervision.worker(start_bidder))
    |> supervisor.start
  process.sleep_forever()
}

fn start_bidder() {
  let bidder =
    process.spawn(fn() {
      let assert Ok(_) =
        durable.call(auctions(), "vase", 60_000, auction.Open(3_600_000))
      keep_bidding(1)
    })
  Ok(actor.Started(bidder, Nil))
}

fn keep_bidding(amount: Int) {
  let bid = auction.Bid(cluster.self_node(), amount)
  case durable.call(auctions(), "vase", 30_000, bid) {
    Ok(Error("too low")) -> Nil
    result -> {
      io.println(string.inspect(result))
      process.sleep(1000)
    }
  }
  keep_bidding(amount + 1 + int.random(10))
}
