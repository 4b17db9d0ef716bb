#!/bin/sh
# run.sh MODE [ARGUMENT...]: tests remora_durable. Every mode but `memory` needs root. Ends with `N passed, N failed`.
#
#   memory [CASE...]      the suite on the memory store
#   postgres [CASE...]    the suite on PostgreSQL; `pgbouncer` puts that pooler in front
#   scale [CASE...]       backlogs of tens of thousands of receivers, on PostgreSQL
#   chaos ROUNDS [SEED]   the auction example on three hosts, with one fault in each round
#   pooled ROUNDS [SEED]  the same through PgBouncer
#   deploys ROUNDS        the same through rolling deploys of a release that adds a field, and back
#   operations ROUNDS [SEED]  the same with a replica that is promoted, locks, and hosts that lose the database
#   last_release          the same from the last release to this one, back, and forth again
#   moves                 the same through a graceful restart of each host, to see how late sends are
#   planted               the same with faults in the store, which the checker must find
#   recommended           the same on two hosts with a lease, through a restart and a failover to a new address
#   bench                 speed beside the recipe of entity_state.md
#
# chaos, pooled, operations, last_release and moves also run transfers between accounts.
# The hosts log in by URL, with TLS and SCRAM.
# BEAMS is the result of test/gleam/build.sh, if that has run already. POG_DEPS makes pog the driver. It names a directory
# with pog 4.1, pgo 0.20 and their dependencies, each compiled as NAME/ebin.
set -eu
root=$(cd "$(dirname "$0")/../.." && pwd)
[ -n "${BEAMS:-}" ] || "$root/test/gleam/build.sh"
REMORA_BIN=$(realpath "${REMORA_BIN:-$root/priv/remora}")
export REMORA_BIN BEAMS="${BEAMS:-$root/build/gleam/beams}" PYTHONPATH="$root/test/chaos:$root/test/support"
if [ -n "${POG_DEPS:-}" ] || [ "${DURABLE_DRIVER:-}" = durable_pog ]; then
  [ -e "${POG_DEPS:-}/pog/ebin/pog.beam" ] || {
    echo "run.sh: set POG_DEPS to a directory with pog 4.1, pgo 0.20 and their dependencies, each as NAME/ebin" >&2
    exit 1
  }
  BEAMS="$BEAMS $(realpath "$POG_DEPS"/*/ebin | xargs)"
  export DURABLE_DRIVER=durable_pog
fi
OLD_RELEASE=
[ "$1" != last_release ] || OLD_RELEASE=$("$root/test/durable/old_release.sh")
export OLD_RELEASE

# shellcheck disable=SC2086 # lists of directories and of names
[ "$1" != memory ] || exec erl +Bd -noinput -pa $BEAMS -s durable_runner -extra "$@" ${REMORA_CASE:-}

# The run has its own network, mounts and process ids, so its faults reach nothing else, and its servers end with it.
TMPDIR=$(mktemp -d)
export TMPDIR
trap 'rm -rf "$TMPDIR"' EXIT
trap 'exit 130' INT TERM
unshare --net --ipc --mount --pid --fork --mount-proc --kill-child \
  sh -c 'mount -t tmpfs none /run && "$@"; exit $?' sh python3 -B "$root/test/durable/main.py" "$@"
