#!/bin/sh
# run.sh BUILD: builds the Gleam project of the part `wide` and runs it. ../run.sh calls this, and
# has compiled its own modules into BUILD.
set -eu
here=$(cd "$(dirname "$0")" && pwd)
project=$1/wide
gleam=$("$here/../../gleam/compiler.sh" --required)
"$here/../../gleam/project.sh" "$here" "$project"
(cd "$project" && "$gleam" build >build.log 2>&1) || { cat "$project/build.log" >&2; exit 1; }
release=$here/../../../build/release
cmake --build "$release" --target wide_programs >&2
export BENCH_WIDE_PROGRAMS="$release/test/bench"
export BENCH_WIDE_EBINS="$project/build/dev/erlang/*/ebin" REMORA_SEED="${REMORA_SEED:-random}"
# The Erlang package in BUILD also has a module `remora`, so BUILD comes last.
# shellcheck disable=SC2086 # a pattern of directories
exec erl -noshell -noinput -pa $BENCH_WIDE_EBINS -pz "$1" -s wide main </dev/null
