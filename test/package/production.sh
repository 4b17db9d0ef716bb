#!/bin/sh
# production.sh: runs the steps of erl/doc/production.md in one shell. Needs root, for namespaces that end all that the steps start.
# Ends with `N passed, N failed`.
set -u
root=$(cd "$(dirname "$0")/../.." && pwd)
dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
. "$root/test/support/checks.sh"
compiler=$("$root/test/gleam/compiler.sh" --required) && libraries=$("$root/test/gleam/libraries.sh") || exit 1
"$root/test/support/copy_tree.sh" "$dir/remora"
cp "$root/priv/remora" "$dir/remora/priv"

# There may be no Hex, so `gleam add` gives the project the libraries that the other tests use.
cat >"$dir/steps" <<'END'
ip link set lo up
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
sed -n '/^<!-- step -->$/,/^```$/{/^<!--/d; /^```/d; p}' "$root/erl/doc/production.md" >>"$dir/steps"

runs() {
  (cd "$dir" && env -u REMORA_BIN -u REMORA_COOKIE -u POD_IP HOME="$dir" compiler="$compiler" libraries="$libraries" \
    timeout -s KILL 600 unshare --net --pid --fork --kill-child --mount-proc sh -e steps >printed 2>&1 </dev/null) ||
    { tail -n 60 "$dir/printed" "$dir"/bank/*.log; return 1; }
}
prints() { [ "$(grep -c "$2" "$dir/printed")" -eq "$1" ] || { cat "$dir/printed"; return 1; }; }

check "every step succeeds" runs
check "each node of the shipment pays, and one does after the drain" prints 4 '^paid 10'
check "the status shows the accounts" prints 1 'Entities: accounts'
check "each node of the release takes a ticket" prints 3 '^{:ok, '
finish
