#!/bin/sh
# old_release.sh: compiles remora_durable and the codecs of release 0.4.0, once, and prints the directory of their beams.
# Put before today's beams, they make a node that speaks schema 1.
set -eu
root=$(cd "$(dirname "$0")/../.." && pwd)
commit=e087d880
work=$root/build/durable/$commit

if [ ! -e "$work/complete" ]; then
  rm -rf "$work"
  mkdir -p "$work/src" "$work/beams" "$work/none"
  git -C "$root" archive "$commit:erl/src" | tar -x -C "$work/src"
  git -C "$root" archive "$commit:erl/durable/src" | tar -x -C "$work/src"
  libraries=$("$root/test/gleam/libraries.sh")
  for name in gleam_stdlib gleam_erlang gleam_otp; do cp -R "$libraries/$name/src/." "$work/src"; done
  gleam=$("$root/test/gleam/compiler.sh" --required)
  cd "$work"
  echo 'name = "old"' >gleam.toml
  "$gleam" compile-package --target erlang --no-beam --package . --lib none --out out >log 2>&1 || { cat log >&2; exit 1; }
  find out -name 'remora[@_]durable*.erl' -o -name 'remora[@_]codec*.erl' | xargs erlc -W0 -o beams >&2
  touch complete
fi
echo "$work/beams"
