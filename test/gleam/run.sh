#!/bin/sh
# run.sh [NAME...]: runs `gleam test` on the package in erl/, against the libraries that libraries.sh finds. A NAME is a test module
# or a test function, and REMORA_CASE may list them too. Ends with `N passed, N failed`.
set -eu
root=$(cd "$(dirname "$0")/../.." && pwd)
work=$root/build/gleam-test
REMORA_BIN=$(realpath "${REMORA_BIN:-$root/priv/remora}")
export REMORA_BIN
gleam=$("$root/test/gleam/compiler.sh" --required)
# shellcheck disable=SC2086 # a list of names
set -- "$@" ${REMORA_CASE:-}

"$root/test/gleam/project.sh" "$root/erl" "$work"
cd "$work"
exec "$gleam" test -- "$@"
