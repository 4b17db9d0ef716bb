//// These codecs fix the forms of requests and pending sends that the last release
//// writes. Never change them.

import gleam/dict.{type Dict}
import gleam/dynamic.{type Dynamic}
import gleam/list
import gleam/option.{type Option, None, Some}
import remora/codec.{type Codec}
import remora/durable
import remora/durable/internal/outbox
import remora/durable/internal/protocol.{
  type Address, type Outcome, type Send, Attempt, Outcome, Send, Sender,
}
import remora/durable/internal/store
import remora/durable/internal/value
import tests

type Request {
  Request(
    command: Option(Command),
    patience: Int,
    caller: Int,
    task: Option(Task),
  )
}

type Command {
  Command(id: BitArray, retention: Int, bytes: BitArray, is_query: Bool)
}

type Task {
  Deliver(from: Address, sends: List(Send))
  Settle(Outcome)
}

type Outbox {
  Outbox(queues: Dict(Dynamic, Dynamic), weight: Int)
}

fn old_codec() -> Codec(Request) {
  let #(bytes, address) = #(
    codec.bit_array,
    codec.pair(codec.string, codec.string),
  )
  let sends =
    codec.list(codec.variants([codec.variant3(Send, bytes, bytes, bytes)]))
  let failed = codec.option(codec.pair(bytes, codec.string))
  let outcome = codec.variant3(Outcome, address, codec.list(bytes), failed)
  let task =
    codec.variants([
      codec.variant2(Deliver, address, sends),
      codec.variant1(Settle, codec.variants([outcome])),
    ])
  let command =
    codec.record({
      use id <- codec.field("id", bytes)
      use retention <- codec.field("retention", codec.int)
      use bytes <- codec.field("bytes", bytes)
      use is_query <- codec.optional_field("is_query", False, codec.bool)
      codec.success(Command(id:, retention:, bytes:, is_query:))
    })
  codec.record({
    use command <- codec.field("command", codec.option(command))
    use patience <- codec.field("patience", codec.int)
    use caller <- codec.field("caller", codec.int)
    use task <- codec.optional_field("task", None, codec.option(task))
    codec.success(Request(command:, patience:, caller:, task:))
  })
}

pub fn requests_pass_between_the_releases(_store: durable.Store) {
  let address = #("kind", "key")
  assert read_request(tests.term(#("junk")), Ok) == Error(Nil)
  let sends = [Send(<<1>>, <<2>>, <<3>>)]
  let attempt = Attempt(address, sends, None, 0)
  let outcome = Outcome(address, [<<1>>], Some(#(<<2>>, "why")))
  use #(command, old_task, task) <- list.each([
    #(None, None, None),
    #(Some(Command(<<1>>, 2, <<3>>, True)), None, None),
    #(None, Some(Deliver(address, sends)), Some(protocol.Deliver(attempt))),
    #(None, Some(Settle(outcome)), Some(protocol.Settle(outcome))),
  ])
  let old = Request(command, 5, 7, old_task)
  let assert Ok(new) = read_request(codec.to_term(old_codec(), old), Ok)
  let with_digest = fn(digest) {
    use Command(id:, retention:, bytes:, is_query:) <- option.map(command)
    protocol.Command(id:, retention:, bytes:, is_query:, digest:)
  }
  assert #(new.command, new.patience, new.task) == #(with_digest(<<>>), 5, task)
  let senders = [Sender(address, 1, Some(<<4>>), 5)]
  let joined = protocol.Request(..new, command: with_digest(<<6>>), senders:)
  assert codec.from_term(old_codec(), write_request(joined, 7)) == Ok(old)
  assert read_request(write_request(joined, 7), Ok) == Ok(joined)
}

pub fn a_take_over_is_a_wake_with_a_further_field(_store: durable.Store) {
  let wake = Request(None, 5, 7, None)
  let assert Ok(new) = read_request(codec.to_term(old_codec(), wake), Ok)
  let take_over = protocol.Request(..new, task: Some(protocol.TakeOver))
  assert codec.from_term(old_codec(), write_request(take_over, 7)) == Ok(wake)
  assert read_request(write_request(take_over, 7), Ok) == Ok(take_over)
}

pub fn sends_with_a_settled_id_keep_their_form(_store: durable.Store) {
  let to = #("kind", "key")
  let assert Ok(both) = {
    use pending, id <- list.try_fold([<<1>>, <<2>>], outbox.new())
    outbox.add(pending, to, Send(id, <<3>>, <<>>), None, 0)
  }
  let #(second, _) = outbox.settle(both, Outcome(to, [<<1>>], None), 0)
  let assert store.Put(bytes) = outbox.encode(second)
  assert outbox.decode(Some(bytes)) == Ok(second)
  let queues = codec.dict(codec.term(), codec.term())
  let old = codec.variants([codec.variant2(Outbox, queues, codec.int)])
  let assert Ok(read) = value.decode(value.Sends, old, value.message(bytes))
  assert read.weight == 1
}

@external(erlang, "remora_durable_wire", "read_request")
fn read_request(
  term: Dynamic,
  caller: fn(Int) -> Result(Int, Nil),
) -> Result(protocol.Request, Nil)

@external(erlang, "remora_durable_wire", "write_request")
fn write_request(request: protocol.Request, caller: Int) -> Dynamic
