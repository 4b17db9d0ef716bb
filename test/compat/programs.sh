#!/bin/sh
# programs.sh PART: runs a part of the last release's programs on today's product. build.sh must have run.
# Only the upgrade steps in user_tree.sh change them.
# Ends with `N passed, N failed`.
#
#   examples   erl/examples, which must print what that release's own test expected
#   gleam      the Gleam code of the pages
#   erlang     the Erlang code of the pages
#   readme     the README's example on two nodes, and the commands that the pages run
#   native     the C++ example, compiled against the installed library
set -eu
root=$(cd "$(dirname "$0")/../.." && pwd)
work=$root/build/compat
export REMORA_BIN="$root/priv/remora" BEAMS="$work/beams" REMORA_PAGES="$work/tree"

run_native() {
  rm -rf "$work/native"
  mkdir "$work/native"
  cd "$work/native"
  cp "$work/tree/test/examples/calc.cpp" "$root/test/support/outside/CMakeLists.txt" .
  cmake --install "$root/build/release" --prefix "$PWD/prefix" >/dev/null
  cmake -B build -G Ninja -DCMAKE_PREFIX_PATH="$PWD/prefix"
  cmake --build build
  REMORA_CALC=$PWD/build/calc REMORA_TIER=quick REMORA_LANE=-compat.native "$root/test/beam/run.sh" example
}

case $1 in
examples) "$work/tree/test/support/examples.sh" ;;
gleam)
  cd "$work"
  # shellcheck disable=SC2046 # With these names, gleam_docs runs the examples and nothing else.
  REMORA_GLEAM_OUT=$work/out erl +Bd -noinput -pa "$BEAMS" -eval 'gleam_test_vm:run(gleam_docs)' \
    -extra $(cut -d "'" -f 2 out/blocks.term)
  ;;
erlang) REMORA_TIER=quick REMORA_LANE=-compat.erlang "$root/test/beam/run.sh" manual ;;
readme) "$root/test/support/readme.sh" --code "$work/tree" ;;
native) run_native ;;
*) echo "programs.sh: there is no part $1" >&2 && exit 2 ;;
esac
