#!/bin/sh
# gleam_demo.sh GLEAM DIRECTORY: builds erl/examples/bank and erl/examples/tour in DIRECTORY with that compiler, and runs them.
set -eu
root=$(cd "$(dirname "$0")/../.." && pwd)
examples=$root/erl/examples
project=$2

show() { # EXAMPLE TITLE
  printf '\n%s (erl/examples/%s)\n' "$2" "$1"
  code=0
  BEAMS=$(echo "$project"/build/dev/erlang/*/ebin) "$examples/$1/run.sh" >"$project/output" || code=$?
  sed 's/^/    /' "$project/output"
  return "$code"
}

# One project holds both examples, so that the package is compiled once.
echo
GLEAM=$1 "$root/test/gleam/project.sh" "$examples/bank" "$project" 2>&1
cp "$examples"/tour/src/* "$project/src"
(cd "$project" && "$1" build >build.log 2>&1) || { cat "$project/build.log" >&2; exit 1; }
show bank "A bank in Gleam on three nodes, with one process for each account"
show tour "A Gleam application on two nodes, each with its companion"
