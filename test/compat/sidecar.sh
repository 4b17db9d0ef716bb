#!/bin/sh
# sidecar.sh: a VM with the package of an earlier release works with today's program as its sidecar, as it does in the middle of an
# upgrade. That sidecar's status has the JSON keys of earlier releases. Ends with `N passed, N failed`.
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
pair_works() { # COMMIT
  mkdir "$1" && git -C "$root" archive "$1" erl/src erl/erlang | tar -x -C "$1" && rm -r "$1/erl/src/ffi" &&
    erlc +no_ssa_opt -o "$1" "$1"/erl/src/*/*.erl "$1"/erl/erlang/*.erl "$root/test/compat/old_vm.erl" || return 1
  "$remora" run --name "side_$1@127.0.0.1" --app-node "vm_$1@127.0.0.1" --membership --election --cluster-size 1 \
    --discover nodes:absent@127.0.0.1 >"$1.sidecar" 2>&1 &
  nodes="$nodes $!"
  wait_for "$remora" leader "side_$1@127.0.0.1" || { cat "$1.sidecar"; return 1; }
  erl -noinput -name "vm_$1@127.0.0.1" -setcookie "$REMORA_COOKIE" -pa "$1" -run old_vm main "side_$1@127.0.0.1" >"$1.vm" 2>&1 &
  nodes="$nodes $!"
  wait_for grep -q "all works" "$1.vm" || { cat "$1.vm" "$1.sidecar"; return 1; }
}

keeps_json_keys() { # COMMIT
  REMORA_COOKIE=wrong "$remora" ping "side_$1@127.0.0.1" # It causes a warning.
  git -C "$root" show "$1:cnode/doc/observability.md" >page
  "$remora" status --json "side_$1@127.0.0.1" >one.json
  "$remora" status --json --all "side_$1@127.0.0.1" >all.json
  python3 "$root/test/compat/json_keys.py" page one.json all.json
}

start_epmd || exit 1
for commit in $baseline $later_releases; do check "a VM of $commit works with the sidecar" pair_works "$commit"; done
for commit in $later_releases; do check "the status keeps the JSON keys of $commit" keeps_json_keys "$commit"; done
finish
