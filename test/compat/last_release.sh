#!/bin/sh
# last_release.sh: builds the last release from git, once, and prints its directory, which has priv/remora and ebin.
set -eu
root=$(cd "$(dirname "$0")/../.." && pwd)
. "$root/test/support/baseline.sh"
tree=$root/build/releases/$last_release

if [ ! -e "$tree/complete" ]; then
  mkdir -p "$tree/ebin"
  git -C "$root" archive "$last_release" | tar -x -C "$tree"
  make -s -C "$tree" build >&2
  erlc -o "$tree/ebin" "$tree"/erl/src/*/*.erl "$tree"/erl/erlang/*.erl >&2
  touch "$tree/complete"
fi
echo "$tree"
