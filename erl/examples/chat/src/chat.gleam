//// A chat with rooms, a list of who is online, and one login for each user.

import chat/room
import chat/session
import chat/terminal
import gleam/erlang/process
import gleam/otp/static_supervisor as supervisor
import gleam/otp/supervision
import remora
import remora/entity
import remora/membership

pub fn main() -> Nil {
  let options =
    remora.local_epmd()
    |> remora.with_cluster_size(3)
    |> remora.with_membership(membership.default_options())
    |> remora.with_ordered_shutdown
    |> remora.with_scope(room.members())
    |> remora.with_scope(session.logins())
  let assert Ok(_) =
    supervisor.new(supervisor.RestForOne)
    |> supervisor.add(remora.supervised(options))
    |> supervisor.add(entity.supervised(room.kind(), room.start))
    |> supervisor.add(supervision.worker(terminal.start))
    |> supervisor.start
  process.sleep_forever()
}
