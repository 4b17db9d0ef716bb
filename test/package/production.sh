#!/bin/sh
# production.sh [COPIER]: runs the steps of erl/doc/production.md in one shell, in the tree that the script COPIER makes.
# Needs root, for namespaces that end all that the steps start.
# Ends with `N passed, N failed`.
set -u
root=$(cd "$(dirname "$0")/../.." && pwd)
dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
. "$root/test/support/checks.sh"
compiler=$("$root/test/gleam/compiler.sh" --required) && libraries=$("$root/test/gleam/libraries.sh") || exit 1
"$root/${1:-test/support/copy_tree.sh}" "$dir/remora"
cp "$root/priv/remora" "$dir/remora/priv"
chmod a+x "$dir" # PostgreSQL runs as another user.

# There may be no Hex, so `gleam add` gives the project the libraries that the other tests use.
cat >"$dir/steps" <<'END'
ip link set lo up
python3 remora/test/support/postgres.py "$PWD/database" 5432 create
gleam() {
  [ "$1" = add ] || { "$compiler" "$@"; return; }
  shift
  rm -r test
  sed -i '/^gleam_stdlib/d; /^gleeunit/d' gleam.toml
  for library in gleam_stdlib "$@"; do
    sed -i "/^\[dependencies\]/a $library = { path = \"$libraries/$library\" }" gleam.toml
  done
}
END
# shellcheck disable=SC2016 # The backticks are Markdown.
sed -n '/^<!-- step -->$/,/^```$/{/^<!--/d; /^```/d; p}' "$dir/remora/erl/doc/production.md" >>"$dir/steps"

runs() {
  (cd "$dir" && env -u REMORA_BIN -u REMORA_COOKIE -u POD_IP HOME="$dir" compiler="$compiler" libraries="$libraries" \
    timeout -s KILL 600 unshare --net --ipc --pid --fork --kill-child --mount-proc sh -e steps >printed 2>&1 </dev/null) ||
    { tail -n 60 "$dir/printed" "$dir"/house/*.log; return 1; }
}
prints() { [ "$(grep -c "$2" "$dir/printed")" -eq "$1" ] || { cat "$dir/printed"; return 1; }; }
bids() { sed -n 's/^Ok(Ok(\([0-9]*\)))$/\1/p' "$dir/house/$1.log"; }
# Each node begins with a bid of 1, which only an auction that has lost its state accepts.
keeps_the_price() { [ "$(bids c | head -n 1)" -gt "$(bids b | tail -n 1)" ] || { tail "$dir"/house/*.log; return 1; }; }
stops_cleanly() { ! grep -i 'runtime error\|crash' "$dir"/house/*.log; }

check "every step succeeds" runs
check "each node of the shipment bids, and one does after the drain" prints 4 '^Ok(Ok'
check "the price outlasts a stop of both nodes" keeps_the_price
check "the status shows the auctions" prints 1 'Entities: auctions'
check "no node crashes as it stops" stops_cleanly
check "each node of the release takes a ticket" prints 3 '^{:ok, '
finish
