#!/bin/sh
# build_libraries.sh DIRECTORY: compiles Gleam's libraries into DIRECTORY/build/dev/erlang, as a project without modules of its own.
set -eu
here=$(cd "$(dirname "$0")" && pwd)
gleam=$("$here/compiler.sh" --required)
"$here/project.sh" "$here/../../erl" "$1"
cd "$1"
rm -r src test
mkdir src
sed -i 's/^name = .*/name = "libraries"/' gleam.toml
"$gleam" build --no-print-progress
