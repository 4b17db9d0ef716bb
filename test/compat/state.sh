#!/bin/sh
# state.sh: a state directory that release 0.1 wrote (format version 1, one voter) opens, and its term and token go on rising.
# Ends with `N passed, N failed`.
set -u
# What the node that wrote state-0.1 last reported.
term=3
token=3145729
root=$(cd "$(dirname "$0")/../.." && pwd)
remora=${REMORA_BIN:-$root/priv/remora}
dir=$(mktemp -d)
node=
. "$root/test/support/checks.sh"
. "$root/test/support/epmd.sh"
trap '[ -z "$node" ] || kill "$node"; stop_epmd; rm -rf "$dir"' EXIT
trap 'exit 130' INT TERM
export REMORA_COOKIE=state HOME="$dir"

leads_with_a_greater_token() {
  "$remora" run --name a@127.0.0.1 --election --state-dir "$dir/state" --voters a@127.0.0.1 >"$dir/log" 2>&1 &
  node=$!
  wait_for "$remora" leader a@127.0.0.1
  leader=$("$remora" leader a@127.0.0.1)
  kill "$node" && wait "$node"
  node=
  cat "$dir/log"
  echo "before: term $term, token $token; now: $leader"
  # shellcheck disable=SC2046 # two numbers
  set -- $(echo "$leader" | sed -n 's/.* term \([0-9]*\) with token \([0-9]*\).*/\1 \2/p')
  [ $# -eq 2 ] && [ "$1" -gt "$term" ] && [ "$2" -gt "$token" ] && term=$1 token=$2
}

cp -R "$root/test/compat/state-0.1" "$dir/state"
chmod -R go-rwx "$dir/state"
start_epmd || exit 1
check "the state of 0.1 opens" leads_with_a_greater_token
check "the state written over it opens" leads_with_a_greater_token
finish
