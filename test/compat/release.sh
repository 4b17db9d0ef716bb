#!/bin/sh
# release.sh: builds the last release once, and prints its directory, which has priv/remora and ebin.
set -eu
root=$(cd "$(dirname "$0")/../.." && pwd)
. "$root/test/support/baseline.sh"
tree=$root/build/releases/$last_release

if [ ! -e "$tree/complete" ]; then
  mkdir -p "$tree/ebin"
  git -C "$root" archive "$last_release" | tar -x -C "$tree"
  # The tests need its protocol and not its speed, and this is the quickest way to compile it.
  CC=clang CXX=clang++ cmake -S "$tree" -B "$tree/build" -G Ninja -DCMAKE_BUILD_TYPE=Unoptimised -DREMORA_TESTS=OFF \
    -DREMORA_HARDEN=OFF >&2
  cmake --build "$tree/build" --target remora_program >&2
  cp "$tree/build/cnode/remora" "$tree/priv"
  erlc +no_ssa_opt -o "$tree/ebin" "$tree"/erl/src/*/*.erl "$tree"/erl/erlang/*.erl >&2
  touch "$tree/complete"
fi
echo "$tree"
