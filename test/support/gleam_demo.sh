#!/bin/sh
# gleam_demo.sh GLEAM DIRECTORY: builds erl/examples/tour in DIRECTORY with that compiler, and runs it.
set -eu
root=$(cd "$(dirname "$0")/../.." && pwd)
example=$root/erl/examples/tour
GLEAM=$1 "$root/test/gleam/project.sh" "$example" "$2" 2>&1
(cd "$2" && "$1" build >build.log 2>&1) || { cat "$2/build.log" >&2; exit 1; }
BEAMS=$(echo "$2"/build/dev/erlang/*/ebin) "$example/run.sh"
