//// Nodes of release 0.6 read and write requests with these codecs. Never change them.

import gleam/dynamic.{type Dynamic}
import gleam/list
import gleam/option.{type Option, None, Some}
import remora/codec.{type Codec}
import remora/durable
import remora/durable/internal/protocol.{
  type Command, type Task, Command, Deliver, Outcome, Send, Settle,
}
import tests

type Request {
  Request(
    command: Option(Command),
    patience: Int,
    caller: Int,
    task: Option(Task),
  )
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
  use #(command, task) <- list.each([
    #(None, None),
    #(Some(Command(<<1>>, 2, <<3>>, True)), None),
    #(None, Some(Deliver(address, [Send(<<1>>, <<2>>, <<3>>)]))),
    #(None, Some(Settle(Outcome(address, [<<1>>], Some(#(<<2>>, "why")))))),
  ])
  let old = Request(command, 5, 7, task)
  let assert Ok(new) = read_request(codec.to_term(old_codec(), old), Ok)
  assert #(new.command, new.patience, new.task) == #(command, 5, task)
  let joined = protocol.Request(..new, senders: [#(address, 1)])
  assert codec.from_term(old_codec(), write_request(joined, 7)) == Ok(old)
}

@external(erlang, "remora_durable_wire", "read_request")
fn read_request(
  term: Dynamic,
  caller: fn(Int) -> Result(Int, Nil),
) -> Result(protocol.Request, Nil)

@external(erlang, "remora_durable_wire", "write_request")
fn write_request(request: protocol.Request, caller: Int) -> Dynamic
