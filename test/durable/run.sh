#!/bin/sh
# run.sh MODE [ARGUMENT...]: tests remora_durable. Every mode but `memory` needs root. Ends with `N passed, N failed`.
#
#   memory [CASE...]      the suite on the memory store
#   postgres [CASE...]    the suite on PostgreSQL; `pgbouncer` puts that pooler in front
#   chaos ROUNDS [SEED]   the auction example on three hosts, with one fault in each round
#   deploys ROUNDS        the same through rolling deploys of a release that adds a field, and back
#   planted               the same with faults in the store, which the checker must find
#   bench                 speed beside the recipe of entity_state.md
#
# BEAMS is the result of test/gleam/build.sh, if that has run already. DURABLE_DRIVER names a module in it that replaces
# durable_driver, for example with pog.
set -eu
root=$(cd "$(dirname "$0")/../.." && pwd)
[ -n "${BEAMS:-}" ] || "$root/test/gleam/build.sh"
REMORA_BIN=$(realpath "${REMORA_BIN:-$root/priv/remora}")
export REMORA_BIN BEAMS="${BEAMS:-$root/build/gleam/beams}" PYTHONPATH="$root/test/chaos"

# shellcheck disable=SC2086 # lists of directories and of names
[ "$1" != memory ] || exec erl +Bd -noinput -pa $BEAMS -s durable_runner -extra "$@" ${REMORA_CASE:-}

# The run has its own network, mounts and process ids, so its faults reach nothing else, and its servers end with it.
TMPDIR=$(mktemp -d)
export TMPDIR
trap 'rm -rf "$TMPDIR"' EXIT
trap 'exit 130' INT TERM
unshare --net --ipc --mount --pid --fork --mount-proc --kill-child \
  sh -c 'mount -t tmpfs none /run && "$@"; exit $?' sh python3 -B "$root/test/durable/main.py" "$@"
