#!/bin/sh
# build.sh: compiles the Gleam examples of the last release, and the Gleam code of its pages, with today's packages. It leaves
# user_tree.sh's tree in build/compat/tree, and all modules in build/compat/beams. test/gleam/build.sh must have run.
set -eu
root=$(cd "$(dirname "$0")/../.." && pwd)
work=$root/build/compat
rm -rf "$work"
"$root/test/compat/user_tree.sh" "$work/tree"
cp -R "$root/build/gleam/beams" "$work/beams"
cd "$work/tree"
node "$root/test/compat/compile.mjs" "$("$root/test/gleam/compiler.sh" --required)" "$work/out" \
  "$root/build/gleam/libraries/build/dev/erlang"
erlc -W0 -o "$work/beams" "$work"/out/erl/*.erl
