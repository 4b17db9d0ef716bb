import chat/room
import gleam/dict.{type Dict}
import gleam/erlang/process.{type Pid, type Selector, type Subject}
import gleam/list
import gleam/result
import gleam/string
import remora/codec
import remora/scope.{type MemberEvent, Entry}

pub opaque type Session {
  Session(
    user: String,
    room: String,
    lines: Subject(String),
    changes: Subject(MemberEvent(String)),
    online: Dict(Pid, String),
  )
}

pub type Message {
  Enter
  Typed(text: String)
  Heard(line: String)
  Changed(event: MemberEvent(String))
  Exit(reason: process.ExitReason)
}

pub fn logins() -> scope.Scope(String, Nil) {
  scope.new("logins", codec.string, codec.nil())
}

/// Call this in the connection's process. It leaves all that can wait to `Enter`.
pub fn new(user: String, room: String) -> #(Session, Selector(Message)) {
  let self = process.new_subject()
  let lines = process.new_subject()
  let changes = process.new_subject()
  process.send(self, Enter)
  // The loser of a login conflict gets an exit signal, which must not spread.
  process.trap_exits(True)
  let selector =
    process.new_selector()
    |> process.select(self)
    |> process.select_map(lines, Heard)
    |> process.select_map(changes, Changed)
    |> process.select_trapped_exits(fn(exit) { Exit(exit.reason) })
  #(Session(user, room, lines, changes, dict.new()), selector)
}

/// Returns the next state and the lines to show. After an error, the process
/// must stop, which releases the login and leaves the room.
pub fn handle(
  session: Session,
  message: Message,
) -> Result(#(Session, List(String)), String) {
  let Session(user:, lines:, online:, ..) = session
  let group = room.group(session.room)
  case message {
    Enter ->
      {
        // Nothing is sent to a login, so it needs no subject.
        use _ <- result.try(scope.register(logins(), user, process.self(), Nil))
        use _ <- result.try(scope.join_subject(group, lines, user))
        use #(_, members) <- result.map(scope.watch(group, session.changes))
        let members = list.map(members, fn(one) { #(one.pid, one.metadata) })
        listed(session, dict.from_list(members), "welcome to " <> session.room)
      }
      |> result.map_error(scope.describe_scope_error)
    Typed("/status " <> status) ->
      scope.join_subject(group, lines, user <> " (" <> status <> ")")
      |> result.replace(#(session, []))
      |> result.map_error(scope.describe_scope_error)
    Typed(text) ->
      case room.say(session.room, user <> ": " <> text) {
        True -> Ok(#(session, []))
        False -> Ok(#(session, ["not confirmed: " <> text]))
      }
    Heard(line) -> Ok(#(session, [line]))
    Exit(process.Normal) -> Ok(#(session, []))
    Exit(reason) -> Error(string.inspect(reason))
    Changed(scope.MemberJoined(Entry(pid, who))) ->
      Ok(listed(session, dict.insert(online, pid, who), who <> " has joined"))
    Changed(scope.MemberUpdated(Entry(pid, who), was)) ->
      Ok(listed(session, dict.insert(online, pid, who), was <> " is " <> who))
    Changed(scope.MemberLeft(Entry(pid, who))) ->
      Ok(listed(session, dict.delete(online, pid), who <> " has left"))
  }
}

fn listed(
  session: Session,
  online: Dict(Pid, String),
  news: String,
) -> #(Session, List(String)) {
  let labels = list.sort(dict.values(online), string.compare)
  #(Session(..session, online:), [news, "online: " <> string.join(labels, ", ")])
}
