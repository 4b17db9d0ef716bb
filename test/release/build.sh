#!/bin/sh
# build.sh PRESET TARGET...: builds these targets of CMake in build/PRESET.
set -eu
cd "$(dirname "$0")/../.."
build=build/$1
shift
make -s "$build/build.ninja"
cmake --build "$build" --target "$@"
