//// The entry point of `gleam test`. Arguments after `--` select test modules or
//// test functions by name.
////
//// The tests need a distributed node, a second node and a companion, which
//// gleeunit does not set up, so `gleam_tests.erl` runs them.

type Runner {
  GleamTests
}

pub fn main() -> Nil {
  run(GleamTests)
}

@external(erlang, "gleam_test_vm", "run")
fn run(runner: Runner) -> Nil
