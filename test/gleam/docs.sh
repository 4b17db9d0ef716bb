#!/bin/sh
# docs.sh: runs the Gleam examples of the documentation, and checks that every function that the package calls exists. BEAMS is
# the result of build.sh, if that has run already. Ends with `N passed, N failed`.
set -eu
root=$(cd "$(dirname "$0")/../.." && pwd)
work=$root/build/gleam
REMORA_BIN=$(realpath "${REMORA_BIN:-$root/priv/remora}")
export REMORA_BIN REMORA_GLEAM_OUT="$work/out"
[ -n "${BEAMS:-}" ] || "$root/test/gleam/build.sh"
cd "$work"
# shellcheck disable=SC2086 # a list of names
exec erl +Bd -noinput -pa "${BEAMS:-$work/beams}" -eval 'gleam_test_vm:run(gleam_docs)' -extra ${REMORA_CASE:-}
