//// The types that the rows send, with the codecs that a user would write.

import gleam/dict.{type Dict}
import remora/codec.{type Codec}
import remora/messaging.{type ReplyTo}

pub type Item {
  Item(id: Int, name: String, price: Float, tags: List(String))
}

pub type Payload {
  Bytes(BitArray)
  Text(String)
  One(Item)
  Many(List(Item))
  Table(Dict(String, Int))
  Numbers(List(Int))
}

pub type Tree {
  Leaf
  Branch(left: Tree, value: Int, right: Tree)
}

pub type Message(payload, reply) {
  Tell(payload)
  Ask(payload, reply)
  /// Its answer shows that all earlier messages have arrived.
  Ping(reply)
}

pub fn item() -> Codec(Item) {
  codec.record({
    use id <- codec.field("id", codec.int)
    use name <- codec.field("name", codec.string)
    use price <- codec.field("price", codec.float)
    use tags <- codec.field("tags", codec.list(codec.string))
    codec.success(Item(id, name, price, tags))
  })
}

pub fn payload() -> Codec(Payload) {
  codec.variants([
    codec.variant1(Bytes, codec.bit_array),
    codec.variant1(Text, codec.string),
    codec.variant1(One, item()),
    codec.variant1(Many, codec.list(item())),
    codec.variant1(Table, codec.dict(codec.string, codec.int)),
    codec.variant1(Numbers, codec.list(codec.int)),
  ])
}

pub fn tree() -> Codec(Tree) {
  let branch = {
    use left <- codec.field("left", codec.lazy(tree))
    use value <- codec.field("value", codec.int)
    use right <- codec.field("right", codec.lazy(tree))
    codec.success(Branch(left, value, right))
  }
  codec.variants([codec.variant0(Leaf), codec.variant(branch)])
}

pub fn message(payload: Codec(a)) -> Codec(Message(a, ReplyTo(Int))) {
  let reply = messaging.reply_codec(codec.int)
  codec.variants([
    codec.variant1(Tell, payload),
    codec.variant2(Ask, payload, reply),
    codec.variant1(Ping, reply),
  ])
}

// Gleam inlines its constants, so Erlang reaches them only through functions.

pub fn int() -> Codec(Int) {
  codec.int
}

pub fn float() -> Codec(Float) {
  codec.float
}

pub fn bool() -> Codec(Bool) {
  codec.bool
}

pub fn text() -> Codec(String) {
  codec.string
}

pub fn bytes() -> Codec(BitArray) {
  codec.bit_array
}
