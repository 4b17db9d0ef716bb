//// The types of other tests as a later release has them.

import gleam/string
import remora/codec.{type Codec}
import remora/remote_call

pub type Message {
  Bid(currency: String, amount: Int, is_proxy: Bool)
  Close(reason: String)
  Open(title: String, reserve: Int)
  Withdraw(amount: Int)
}

pub fn message(currency: Codec(String)) -> Codec(Message) {
  codec.variants([
    codec.variant({
      use currency <- codec.optional_field("currency", "EUR", currency)
      use amount <- codec.field("amount", codec.int)
      use is_proxy <- codec.optional_field("is_proxy", False, codec.bool)
      codec.success(Bid(currency:, amount:, is_proxy:))
    }),
    codec.variant({
      use reason <- codec.optional_field("reason", "sold", codec.string)
      codec.success(Close(reason:))
    }),
    codec.variant({
      use title <- codec.field("title", codec.string)
      use reserve <- codec.field("reserve", codec.int)
      codec.success(Open(title:, reserve:))
    }),
    codec.variant1(Withdraw, codec.int),
  ])
}

pub fn length() -> remote_call.Function(String, Int) {
  remote_call.function(string.length, codec.string, codec.int)
}
