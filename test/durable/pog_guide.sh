#!/bin/sh
# pog_guide.sh: checks the types of the guide's block that needs pog. POG_DEPS has pog's sources, and those of its Gleam
# dependencies, in NAME/src.
set -eu
root=$(cd "$(dirname "$0")/../.." && pwd)
[ -e "$POG_DEPS/pog/src/pog.gleam" ] || { echo "pog_guide.sh: the guide is not checked, because POG_DEPS has no sources"; exit 0; }
gleam=$("$root/test/gleam/compiler.sh" --required)
libraries=$("$root/test/gleam/libraries.sh" --real)
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
mkdir "$work/src" "$work/none"
for name in pog exception gleam_time; do cp -R "$POG_DEPS/$name/src/." "$work/src"; done
find "$work/src" -type f ! -name '*.gleam' -delete
cp -R "$libraries"/gleam_*/src/. "$root/erl/src/." "$root/erl/durable/src/." "$root/erl/examples/auction/src/." "$work/src"
# shellcheck disable=SC2016 # The backticks end the block.
sed -n '/^<!-- not compiled: it needs pog/,/^```$/p' "$root/erl/doc/durable.md" | sed '1,2d;$d' >"$work/src/house.gleam"
grep -q database.pog "$work/src/house.gleam"
cd "$work"
echo 'name = "guide"' >gleam.toml
"$gleam" compile-package --target erlang --no-beam --package . --lib none --out out >log 2>&1 || { cat log; exit 1; }
echo "the guide's set-up compiles ok"
