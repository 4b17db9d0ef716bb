#!/bin/sh
# build.sh [DIRECTORY]: compiles the Gleam package of erl/, its examples, the examples in its documentation and its tests with Gleam's own
# compiler, and all Erlang with erlc; leaves the beams in DIRECTORY/beams, by default build/gleam/beams. Says what is
# wrong, and ends with 1, otherwise.
#
# compiler.sh finds the compiler and libraries.sh its libraries.
set -eu
root=$(cd "$(dirname "$0")/../.." && pwd)
here=$root/test/gleam
work=${1:-$root/build/gleam}
out=$work/out
beams=$work/beams

stop() {
  echo "build.sh: $1" >&2
  exit 1
}

gleam=$("$here/compiler.sh" --required)
rm -rf "$out" "$beams"
mkdir -p "$out" "$beams"
"$here/build_libraries.sh" "$work/libraries" || stop "Gleam's libraries do not compile"
libraries=$work/libraries/build/dev/erlang
cp "$libraries"/gleam_*/ebin/*.beam "$beams"
node "$here/compile.mjs" "$gleam" "$out" "$libraries" || stop "the Gleam sources are not right"
# What the compiler made is not warned about; what hands wrote is not allowed a warning.
erlc -W0 +debug_info -o "$beams" "$out"/erl/*.erl || stop "the Erlang that Gleam made does not compile"
erlc -Werror +debug_info -pa "$beams" -o "$beams" "$root"/erl/src/*/*.erl "$here"/*.erl "$root"/erl/test/*.erl \
  "$root"/erl/durable/src/*.erl "$root"/test/durable/*.erl ||
  stop "hand-written Erlang does not compile"
