#!/bin/sh
# run.sh [NAME...]: runs `gleam test` on the package in erl/, against the libraries that libraries.sh finds. A NAME is a test module
# or a test function, and REMORA_CASE may list them too. Ends with `N passed, N failed`.
#
# Without a Gleam compiler it runs the same tests from the beams that build.sh makes with an old compiler and stand-ins.
set -eu
root=$(cd "$(dirname "$0")/../.." && pwd)
work=$root/build/gleam
REMORA_BIN=$(realpath "${REMORA_BIN:-$root/priv/remora}")
export REMORA_BIN
gleam=$("$root/test/gleam/compiler.sh")
# shellcheck disable=SC2086 # a list of names
set -- "$@" ${REMORA_CASE:-}

if [ -n "$gleam" ]; then
  "$root/test/gleam/project.sh" "$root/erl" "$work/package"
  cd "$work/package"
  exec "$gleam" test -- "$@"
fi
[ -n "${BEAMS:-}" ] || "$root/test/gleam/build.sh"
cd "$work"
exec erl +Bd -noinput -pa "${BEAMS:-$work/beams}" -s remora_test main -extra "$@"
