#!/bin/sh
# sidecar.sh: a VM with the package of the last release works with today's program as its sidecar, as it does in the middle of an
# upgrade. That sidecar's status has the JSON keys of that release. Ends with `N passed, N failed`.
set -u
root=$(cd "$(dirname "$0")/../.." && pwd)
remora=${REMORA_BIN:-$root/priv/remora}
. "$root/test/support/baseline.sh"
dir=$(mktemp -d)
nodes=
. "$root/test/support/checks.sh"
. "$root/test/support/epmd.sh"
trap 'kill $nodes 2>/dev/null; stop_epmd; rm -rf "$dir"' EXIT
trap 'exit 130' INT TERM
export REMORA_COOKIE="sidecar$$"
cd "$dir" || exit 1

# The listed node does not exist, which gives the status a problem to show.
pair_works() {
  git -C "$root" archive "$last_release" erl/src erl/erlang | tar -x && rm -r erl/src/ffi &&
    erlc +no_ssa_opt erl/src/*/*.erl erl/erlang/*.erl "$root/test/compat/old_vm.erl" || return 1
  "$remora" run --name side@127.0.0.1 --app-node vm@127.0.0.1 --membership --election --cluster-size 1 \
    --discover nodes:absent@127.0.0.1 >sidecar.log 2>&1 &
  nodes="$nodes $!"
  wait_for "$remora" leader side@127.0.0.1 || { cat sidecar.log; return 1; }
  erl -noinput -name vm@127.0.0.1 -setcookie "$REMORA_COOKIE" -run old_vm main side@127.0.0.1 >vm.log 2>&1 &
  nodes="$nodes $!"
  wait_for grep -q "all works" vm.log || { cat vm.log sidecar.log; return 1; }
}

keeps_json_keys() {
  REMORA_COOKIE=wrong "$remora" ping side@127.0.0.1 # It causes a warning.
  git -C "$root" show "$last_release:cnode/doc/observability.md" >page
  "$remora" status --json side@127.0.0.1 >one.json
  "$remora" status --json --all side@127.0.0.1 >all.json
  python3 "$root/test/compat/json_keys.py" page one.json all.json
}

start_epmd || exit 1
check "a VM of the last release works with the sidecar" pair_works
check "the status keeps its JSON keys" keeps_json_keys
finish
