import gleam/erlang/process.{type Subject}
import gleam/io
import remora
import remora/cluster
import remora/codec
import remora/groups.{type Group}

pub fn main() -> Nil {
  let assert Ok(_started) = remora.local_epmd() |> remora.start

  let people = groups.group("people", codec.string) |> groups.without_waiting
  let inbox = process.new_subject()
  let assert Ok(Nil) = groups.join_subject(people, inbox)
  process.spawn(fn() { greet(people) })
  listen(inbox)
}

fn greet(people: Group(String)) -> Nil {
  let _reached = groups.broadcast(people, "hello from " <> cluster.self_node())
  process.sleep(1000)
  greet(people)
}

fn listen(inbox: Subject(String)) -> Nil {
  io.println(process.receive_forever(inbox))
  listen(inbox)
}
