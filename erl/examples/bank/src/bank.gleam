//// A bank on three nodes. Each account is one actor somewhere in the cluster,
//// and every node pays into Ann's. After `gleam export erlang-shipment`, run
//// this for a, b and c in one directory, and kill the node that has the account:
////
////     ERL_FLAGS="-name a@127.0.0.1" build/erlang-shipment/entrypoint.sh run
////
//// remora moves the actor, but not its state. Here a file in that directory
//// stands in for a database, which works only on one machine. Deposits are
//// appended, so a late write destroys nothing, but a balance can be out of date
//// after a pause. Withdrawals would need the token; see doc/entity_state.md.

import gleam/erlang/atom.{type Atom}
import gleam/erlang/process
import gleam/int
import gleam/io
import gleam/list
import gleam/otp/actor
import gleam/otp/static_supervisor as supervisor
import gleam/otp/supervision
import gleam/string
import remora
import remora/cluster
import remora/codec
import remora/entity
import remora/messaging.{type ReplyTo}

pub type Message {
  Deposit(amount: Int, balance: ReplyTo(Int))
}

fn accounts() -> entity.Entities(Message) {
  codec.variants([
    codec.variant2(Deposit, codec.int, messaging.reply_codec(codec.int)),
  ])
  |> entity.new("accounts", _)
  |> entity.with_queue_mailbox
}

pub fn main() -> Nil {
  let options =
    remora.local_epmd()
    |> remora.with_cluster_size(3)
    |> remora.with_ordered_shutdown
  let assert Ok(_) =
    supervisor.new(supervisor.RestForOne)
    |> supervisor.add(remora.supervised(options))
    |> supervisor.add(entity.supervised(accounts(), start_account))
    |> supervisor.add(supervision.worker(start_payer))
    |> supervisor.start
  process.sleep_forever()
}

// The payer stands in for a web server. It is the last child, so it stops first.
fn start_payer() -> actor.StartResult(Nil) {
  Ok(actor.Started(process.spawn(keep_paying), Nil))
}

fn keep_paying() -> Nil {
  case entity.call(accounts(), "ann", 5000, codec.int, Deposit(10, _)) {
    Ok(balance) -> io.println("paid 10, ann has " <> int.to_string(balance))
    Error(entity.NotDelivered(_, why)) -> io.println("not paid: " <> why)
    Error(entity.MaybeHandled(_, why)) -> io.println("maybe paid: " <> why)
  }
  process.sleep(500)
  keep_paying()
}

fn start_account(name: String, _token: Int) {
  let balance = load(name)
  let place = cluster.self_node() <> " with " <> int.to_string(balance)
  io.println(name <> "'s account starts on " <> place)
  actor.new(balance)
  |> actor.on_message(fn(balance, message) {
    let Deposit(amount, reply) = message
    // The reply comes after the write, so a kill loses no confirmed deposit.
    save(name, amount)
    let _ = messaging.reply(reply, balance + amount)
    actor.continue(balance + amount)
  })
  |> actor.start
}

const ledger: String = "bank.ledger"

fn load(name: String) -> Int {
  // This creates the file if it is missing.
  append("")
  let assert Ok(text) = read_file(ledger)
  let quoted = string.inspect(name)
  use balance, line <- list.fold(string.split(text, "\n"), 0)
  case string.split(line, "\t") {
    [owner, digits] if owner == quoted -> {
      let assert Ok(amount) = int.parse(digits)
      balance + amount
    }
    _ -> balance
  }
}

fn save(name: String, amount: Int) -> Nil {
  append(string.inspect(name) <> "\t" <> int.to_string(amount) <> "\n")
}

fn append(text: String) -> Nil {
  let written = write_file(ledger, text, [atom.create("append")])
  let assert True = written == atom.create("ok")
  Nil
}

@external(erlang, "file", "read_file")
fn read_file(path: String) -> Result(String, Atom)

@external(erlang, "file", "write_file")
fn write_file(path: String, text: String, modes: List(Atom)) -> Atom
