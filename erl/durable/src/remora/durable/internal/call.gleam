//// A request inside an entity, and what becomes of it in a batch.

import gleam/dict
import gleam/list
import gleam/option
import gleam/result
import remora/durable/internal/batch.{type Batch}
import remora/durable/internal/failure.{type Failure}
import remora/durable/internal/protocol.{type Answer, type Request, type Task}
import remora/messaging

/// Only the request of a courier has several tasks.
pub type Call {
  Call(request: Request, tasks: List(Task), arrived_at: Int)
}

/// The batch has had time for it.
pub fn is_handled(call: Call, batch: Batch(state)) -> Bool {
  list.first(call.tasks)
  |> result.try(batch.answer_to(batch, _))
  |> result.is_ok
}

/// Its step would still find no room for its sends.
pub fn must_wait(call: Call, batch: Batch(state)) -> Bool {
  list.any(call.tasks, batch.must_wait(batch, _))
}

pub fn is_of_a_line(call: Call) -> Bool {
  call.request.senders != []
}

/// It brings the outcome of an attempt, which may make room for other calls.
pub fn is_settling(call: Call) -> Bool {
  case call.tasks {
    [protocol.Settle(_), ..] -> True
    _ -> False
  }
}

/// The limit that has made it wait.
pub fn limit(call: Call) -> Result(Failure, Nil) {
  case call.tasks {
    [protocol.Resume(wait:, ..)] -> Ok(wait.limit)
    _ -> Error(Nil)
  }
}

pub fn time_left(call: Call, now: Int) -> Int {
  call.arrived_at + call.request.patience - now
}

/// Answers the calls of a committed batch, and returns those that wait for room.
pub fn conclude(calls: List(Call), batch: Batch(state)) -> List(Call) {
  use waiting, call <- list.fold(calls, [])
  let resumption = {
    use command <- result.try(option.to_result(call.request.command, Nil))
    result.map(dict.get(batch.waits, command.id), protocol.Resume(command, _))
  }
  case resumption {
    Ok(task) -> [Call(..call, tasks: [task]), ..waiting]
    Error(Nil) -> {
      reply(call, protocol.answer(call.request, answers(call.tasks, batch)))
      waiting
    }
  }
}

fn answers(tasks: List(Task), batch: Batch(state)) -> List(Answer) {
  case result.try(list.first(tasks), batch.answer_to(batch, _)) {
    Ok(answer) -> [answer, ..answers(list.drop(tasks, 1), batch)]
    Error(Nil) -> []
  }
}

/// If the reply cannot be sent, remora fails the call with the reason.
pub fn reply(call: Call, answer: Answer) -> Nil {
  let _ = messaging.reply(call.request.caller, answer)
  Nil
}

pub fn fail(calls: List(Call), failure: Failure) -> Nil {
  list.each(calls, reply(_, Error(failure)))
}
