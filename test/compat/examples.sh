#!/bin/sh
# examples.sh: the examples of the baseline, taken from git, compile and run unchanged against this tree. They must print what
# the baseline's own test expected. Ends with `N passed, N failed`.
set -eu
root=$(cd "$(dirname "$0")/../.." && pwd)
. "$root/test/support/baseline.sh"
dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
tree=$dir/tree
export REMORA_BIN="$root/priv/remora"

"$root/test/support/copy_tree.sh" "$tree"
rm -r "$tree/erl/examples"
git -C "$root" archive "$baseline" erl/examples erl/doc/from_libcluster.md test/support/examples.sh \
  test/support/epmd.sh test/support/shown_sources.exs | tar -x -C "$tree"

# One project holds all Gleam examples. Warnings are allowed, because a function may be deprecated.
gleam=$("$root/test/gleam/compiler.sh" --required)
"$root/test/gleam/project.sh" "$tree/erl/examples/hello" "$dir/gleam"
for project in "$tree"/erl/examples/*/gleam.toml; do cp -R "${project%/*}/src" "$dir/gleam"; done
(cd "$dir/gleam" && "$gleam" build)
BEAMS=$(echo "$dir"/gleam/build/dev/erlang/*/ebin) "$tree/test/support/examples.sh"
