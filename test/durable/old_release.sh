#!/bin/sh
# old_release.sh: builds the last release once, and prints its directory. That has priv/remora, and in `beams`
# both packages and the auction example, compiled by the OTP in PATH.
set -eu
root=$(cd "$(dirname "$0")/../.." && pwd)
tree=$("$root/test/compat/release.sh")

if [ ! -e "$tree/beams/complete" ]; then
  work=$(mktemp -d)
  trap 'rm -rf "$work"' EXIT
  mkdir -p "$work/src" "$work/none" "$tree/beams"
  libraries=$("$root/test/gleam/libraries.sh")
  cp -R "$tree/erl/src/." "$tree/erl/durable/src/." "$libraries"/gleam_*/src/. "$work/src"
  # Gleam copies a library's constants into the modules that use them, and `codec.int` is one.
  cp "$tree/erl/examples/auction/src/auction.gleam" "$work/src"
  gleam=$("$root/test/gleam/compiler.sh" --required)
  cd "$work"
  echo 'name = "old"' >gleam.toml
  "$gleam" compile-package --target erlang --no-beam --package . --lib none --out out >log 2>&1 || { cat log >&2; exit 1; }
  find out \( -name 'remora*.erl' -o -name auction.erl \) -exec erlc -W0 -o "$tree/beams" {} + >&2
  touch "$tree/beams/complete"
fi
echo "$tree"
