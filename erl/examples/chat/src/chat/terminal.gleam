//// The terminal stands in for a web server. Each login starts a connection.

import chat/session
import gleam/dynamic/decode.{type Dynamic}
import gleam/erlang/process.{type Subject}
import gleam/io
import gleam/list
import gleam/otp/actor
import gleam/result
import gleam/string

type Connection =
  actor.Started(Subject(session.Message))

pub fn start() -> actor.StartResult(Nil) {
  Ok(actor.Started(process.spawn(fn() { read([]) }), Nil))
}

fn read(connections: List(Connection)) -> Nil {
  let input = decode.run(get_line(""), decode.string) |> result.map(string.trim)
  let open = list.filter(connections, fn(one) { process.is_alive(one.pid) })
  case result.map(input, string.split(_, " ")), open {
    Ok(["/login", user, room]), _ -> {
      list.each(open, fn(one) { process.kill(one.pid) })
      let assert Ok(connection) = connect(user, room)
      // The terminal outlives the connection, which the next login kills.
      process.unlink(connection.pid)
      read([connection])
    }
    Ok(words), [connection, ..] -> {
      process.send(connection.data, session.Typed(string.join(words, " ")))
      read(open)
    }
    Ok(_), [] -> {
      io.println("type /login USER ROOM")
      read([])
    }
    // After the end of the input, the node still hosts rooms.
    Error(_), _ -> process.sleep_forever()
  }
}

fn connect(user: String, room: String) -> Result(Connection, actor.StartError) {
  actor.new_with_initialiser(5000, fn(typed) {
    let #(state, selector) = session.new(user, room)
    actor.initialised(state)
    |> actor.selecting(process.select(selector, typed))
    |> actor.returning(typed)
    |> Ok
  })
  |> actor.on_message(fn(state, message) {
    case session.handle(state, message) {
      Ok(#(state, lines)) -> {
        list.each(lines, io.println)
        actor.continue(state)
      }
      Error(error) -> {
        io.println("closed: " <> error)
        actor.stop()
      }
    }
  })
  |> actor.start
}

@external(erlang, "io", "get_line")
fn get_line(prompt: String) -> Dynamic
