//// A message either reaches its actor, or somebody is told why not.

import gleam/dynamic/decode
import gleam/erlang/process
import gleam/otp/actor
import gleam/string
import remora/codec.{type Codec}
import remora/groups
import remora/messaging.{type Remote, type ReplyTo}
import remora/registry
import remora/settings
import tests

pub type Order {
  Place(item: String, count: Int, address: String, reply: ReplyTo(Int))
  Cancel(id: Int)
}

// `Cancel` is missing on purpose.
fn order(count: Codec(Int)) -> Codec(Order) {
  codec.record({
    use item <- codec.field("item", codec.string)
    use count <- codec.field("count", count)
    use address <- codec.field("address", codec.string)
    use reply <- codec.field("reply", messaging.reply_codec(codec.int))
    codec.success(Place(item, count, address, reply))
  })
}

// The shop answers an order with its count, shifted left by so many bits.
fn shop(name: String, orders: Codec(Order), shift: Int) -> Remote(Order) {
  let name = registry.name(name, orders)
  let assert Ok(_) =
    actor.new(Nil)
    |> actor.on_message(fn(state, order) {
      let assert Place(_, count, _, reply) = order
      let _ = messaging.reply(reply, shift_left(count, shift))
      actor.continue(state)
    })
    |> registry.start_actor(name, _)
  let assert Ok(remote) = registry.lookup(name)
  remote
}

@external(erlang, "erlang", "bsl")
fn shift_left(number: Int, bits: Int) -> Int

// The timeout is longer than a test may run.
fn place(shop: Remote(Order)) -> Result(Int, messaging.CallError) {
  messaging.call(shop, 3_600_000, codec.int, Place("tea", 7, "home", _))
}

fn order_from_the_other_node(orders: Codec(Order)) {
  tests.together()
  let remote = shop(tests.unique("shop"), orders, 0)
  let assert Ok(7) = tests.on_other(fn() { place(remote) })
}

pub fn a_record_with_a_reply_address_test() {
  order_from_the_other_node(order(codec.int))
}

pub fn a_decoder_with_a_reply_address_test() {
  let reply = codec.decoder(messaging.reply_codec(codec.int))
  codec.from_decoder({
    use item <- decode.field(1, decode.string)
    use count <- decode.field(2, decode.int)
    use address <- decode.field(3, decode.string)
    use reply <- decode.field(4, reply)
    decode.success(Place(item, count, address, reply))
  })
  |> order_from_the_other_node
}

pub fn an_unchecked_message_with_a_reply_address_test() {
  order_from_the_other_node(codec.unchecked())
}

pub fn the_sender_hears_of_a_missing_constructor_test() {
  let name = tests.unique("orders")
  let orders = order(codec.int)
  let pid = tests.collector()
  let remote = messaging.remote(pid, orders)
  let group = groups.group(name, orders)
  let assert Ok(Nil) = registry.register(name, pid)
  let assert Ok(Nil) = groups.join(name, pid)
  let cancel = fn(_) { Cancel(1) }

  let assert Error(error) = messaging.send(remote, Cancel(1))
  let why = messaging.describe_send_error(error)
  let assert "the codec has no variant for Cancel/1" <> _ = why
  let assert True = error == messaging.MissingVariant(why)
  let assert True =
    messaging.send_global(name, Cancel(1), orders) == Error(error)
  let assert True =
    messaging.send_batch([#(remote, Cancel(1))]) == [Error(error)]

  let failed = Error(messaging.CallMissingVariant(why))
  let assert True = messaging.call(remote, 5000, codec.int, cancel) == failed
  let assert True =
    messaging.call_server(remote, 5000, codec.int, Cancel(1)) == failed
  let assert [answer] = messaging.call_all([remote], 5000, codec.int, cancel)
  let assert True = answer.result == failed

  let refused = Error(groups.Refused(why))
  let assert True = groups.broadcast(group, Cancel(1)) == refused
  let assert True = groups.broadcast_local(group, Cancel(1)) == refused
  let assert [] = tests.collected(pid)
}

pub fn a_call_that_cannot_be_decoded_fails_at_once_test() {
  tests.together()
  let name = tests.unique("shop")
  let as_text = codec.map(codec.string, string.length, string.repeat("x", _))
  let newer = shop(name, order(as_text), 0)
  let older = messaging.remote(messaging.pid(newer), order(codec.int))
  let cause = "expected String, found Int at count"
  let why = "the receiver could not decode the request: " <> cause
  let failed = Error(messaging.CallDown(why))

  let assert [#("warning", line, _)] =
    tests.with_log(fn() {
      let assert True = tests.on_other(fn() { place(older) }) == failed
    })
  let assert True =
    line == "a message for the name \"" <> name <> "\" was dropped: " <> cause

  let assert [answer] =
    messaging.call_all([older], 3_600_000, codec.int, Place("", 1, "", _))
  let assert True = answer.result == failed
  let assert Ok(7) = place(newer)
}

pub fn a_reply_that_cannot_be_sent_fails_the_call_at_once_test() {
  let remote = shop(tests.unique("shop"), order(codec.int), 100_000)
  let assert Ok(Nil) = settings.set_max_message_size(1000)
  let assert Error(messaging.CallDown("the reply could not be sent: " <> _)) =
    place(remote)
  let assert [messaging.Answer(_, Error(messaging.CallDown("the reply" <> _)))] =
    messaging.call_all([remote], 5000, codec.int, Place("", 1, "", _))
  let assert True = process.is_alive(messaging.pid(remote))
}
