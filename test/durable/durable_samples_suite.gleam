//// Rows that the first commits of schemas 2 and 3 stored open whole.
//// `durable_operations_suite` has those of schema 1.

import durable_support.{await, execute, patience} as support
import gleam/string
import remora/codec
import remora/durable
import remora/durable/internal/postgres.{type Query}

// The samples have these fields in the other order, so they need their labels.
type Account {
  Account(debt: Int, balance: Int)
}

type Command {
  Deposit(amount: Int)
  Borrow(amount: Int)
}

fn kind(name: String) -> durable.Kind(Account, Command, Account) {
  let account =
    codec.record({
      use debt <- codec.field("debt", codec.int)
      use balance <- codec.field("balance", codec.int)
      codec.success(Account(debt:, balance:))
    })
  let command =
    codec.variants([
      codec.variant1(Deposit, codec.int),
      codec.variant1(Borrow, codec.int),
    ])
  durable.new(name, account, command, account)
}

fn handle(
  before: Account,
  command: Command,
  _context: durable.Context,
) -> durable.Step(Account, Command, Account) {
  let account = case command {
    Deposit(amount) -> Account(..before, balance: before.balance + amount)
    Borrow(amount) -> Account(..before, debt: before.debt + amount)
  }
  durable.reply(account) |> durable.save(account)
}

fn with_sample(query: Query, file: String, run: fn() -> Nil) -> Nil {
  // The sample's tokens and expiries depend on when it was made.
  execute(query, "DO $$ BEGIN " <> read_sample(file) <> "
       UPDATE remora_durable_entities SET token = 1;
       UPDATE remora_durable_replies SET expires_at = 253402300799999;
     END $$")
  let child = fn(name) {
    let store = durable.postgres(query)
    durable.supervised(kind(name), store, fn(_) { Account(0, 0) }, handle)
  }
  support.with_children([child("sample_payees"), child("samples")], run)
}

fn assert_is_whole(key: String) -> Nil {
  let assert Ok(shown) = durable.inspect("samples", key)
  assert string.contains(shown, "timer interest at 4798685404596: Borrow(1)")
  let deposit = fn(id) {
    durable.call_with_id(kind("samples"), key, id, patience, Deposit(10))
  }
  assert deposit("deposit") == Ok(Account(debt: 0, balance: 10))
  // These rows have no digest, so any command counts as a retry.
  assert deposit("loan") == Ok(Account(debt: 7, balance: 10))
  assert deposit("new") == Ok(Account(debt: 7, balance: 20))
}

pub fn rows_of_schema_2_open_whole(query: Query) {
  use <- with_sample(query, "schema_2_rows.sql")
  assert_is_whole("Zoë 2")
}

pub fn rows_of_schema_3_open_whole_and_their_sends_arrive(query: Query) {
  use <- with_sample(query, "schema_3_rows.sql")
  assert_is_whole("Zoë 3")
  await(fn() { query("SELECT 'one' FROM remora_durable_tickets", []) == Ok([]) })
  assert durable.call(kind("sample_payees"), "ben", patience, Deposit(0))
    == Ok(Account(debt: 0, balance: 7))
}

@external(erlang, "durable_runner", "read_sample")
fn read_sample(file: String) -> String
