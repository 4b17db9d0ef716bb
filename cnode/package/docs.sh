#!/bin/sh
# docs.sh DIRECTORY: builds the API reference in its subdirectories `erlang`, `gleam` and `durable`.
set -eu
root=$(cd "$(dirname "$0")/../.." && pwd)
mkdir -p "$1"
out=$(cd "$1" && pwd)
dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
rm -rf "$out/erlang" "$out/gleam" "$out/durable"
cd "$root/erl"

# shellcheck disable=SC2046 # The names have no spaces.
erl -noinput -eval '[Out | Files] = init:get_plain_arguments(), ok = edoc:files(Files, [{dir, Out}, {preprocess, true}]), halt().' \
  -extra "$out/erlang" $(grep -L '^%%% @private' src/*/*.erl erlang/*.erl)
ls "$out/erlang/index.html"

gleam=$("$root/test/gleam/compiler.sh" --required)
"$root/test/gleam/project.sh" "$root/erl" "$dir/remora"
"$root/cnode/package/pages.sh" "$dir/remora"
(cd "$dir/remora" && "$gleam" docs build >../log 2>&1) || { cat "$dir/log"; exit 1; }
mv "$dir/remora/build/dev/docs/remora" "$out/gleam"
ls "$out/gleam/index.html"

"$root/test/gleam/project.sh" "$root/erl/durable" "$dir/durable"
cp durable/README.md "$dir/durable"
(cd "$dir/durable" && "$gleam" docs build >../log 2>&1) || { cat "$dir/log"; exit 1; }
mv "$dir/durable/build/dev/docs/remora_durable" "$out/durable"
ls "$out/durable/index.html"
