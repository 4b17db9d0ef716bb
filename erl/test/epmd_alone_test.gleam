//// What listens in the place of an epmd. In VMs of their own, whose idea of the
//// port can be changed.

import gleam/option.{type Option, None, Some}
import remora/epmd
import tests

fn ask(answer: Option(BitArray)) {
  ask_within(answer, 20_000)
}

fn ask_within(answer: Option(BitArray), milliseconds: Int) {
  use <- tests.in_plain_vm(tests.listen_once(answer))
  epmd.names("127.0.0.1", within: milliseconds)
}

// As erl_dist_protocol has it: four bytes that nobody looks at, then lines.
pub fn names_test() {
  let lines = "name a at port 1\nname b c at port 65535\n"
  let assert Ok([epmd.Registration("a", 1), epmd.Registration("b c", 65_535)]) =
    ask(Some(<<0, 0, 17, 17, lines:utf8>>))
  let assert Ok([]) = ask(Some(<<0, 0, 17, 17>>))
}

pub fn no_epmd_test() {
  let assert Error(epmd.NotEpmd(_, _)) = ask(Some(<<"HTTP/1.1 400\r\n":utf8>>))
  let assert Error(epmd.NotEpmd(_, _)) = ask(Some(<<1, 2>>))
  let assert Error(epmd.NotEpmd(_, _)) =
    ask(Some(<<0, 0, 17, 17, "name a at port b\n":utf8>>))
}

pub fn silence_test() {
  let assert #(took, Error(epmd.EpmdTimeout("127.0.0.1", 500))) =
    tests.elapsed(fn() { ask_within(None, 500) })
  let assert True = took < 20_000
}

pub fn nobody_listens_test() {
  let answer =
    tests.in_plain_vm(1, fn() { epmd.names("127.0.0.1", within: 5000) })
  let assert Error(epmd.NoEpmd("127.0.0.1", 1)) = answer
}
