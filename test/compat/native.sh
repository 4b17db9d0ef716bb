#!/bin/sh
# native.sh: the C++ example of the baseline, taken from git, compiles unchanged against the installed library and passes
# example_SUITE. Ends with `N passed, N failed`.
set -eu
root=$(cd "$(dirname "$0")/../.." && pwd)
. "$root/test/support/baseline.sh"
dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT

git -C "$root" show "$baseline:test/examples/calc.cpp" >"$dir/calc.cpp"
cp "$root/test/support/outside/CMakeLists.txt" "$dir"
cmake --install "$root/build/release" --prefix "$dir/prefix" >/dev/null
cmake -S "$dir" -B "$dir/build" -G Ninja -DCMAKE_PREFIX_PATH="$dir/prefix"
cmake --build "$dir/build"
REMORA_CALC=$dir/build/calc REMORA_TIER=quick REMORA_LANE=-baseline "$root/test/beam/run.sh" example
