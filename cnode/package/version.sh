#!/bin/sh
# version.sh: prints the version of this checkout. version.sh NEW: writes another one wherever it has to stand.
#
# erl/gleam.toml is where it is read from, by CMake, Gleam and mix. What can read no file has a copy: install.sh compares.
set -eu
cd "$(dirname "$0")/../.."
version=$(sed -n 's/^version = "\(.*\)"$/\1/p' erl/gleam.toml)
[ $# -gt 0 ] || { echo "$version"; exit; }
echo "$1" | grep -qxE '[0-9]+\.[0-9]+\.[0-9]+(-dev)?' || { echo "version.sh: $1 is not a valid version, as 1.2.3 and 1.2.3-dev are" >&2; exit 2; }
old=$(echo "$version" | sed 's/\./\\./g')
sed -i "s/^version = \"$old\"/version = \"$1\"/" erl/gleam.toml erl/durable/gleam.toml
sed -i "s/{vsn, \"$old\"}/{vsn, \"$1\"}/" erl/remora.app.src
sed -i "s/^-define(WANTED, <<\"$old\">>)/-define(WANTED, <<\"$1\">>)/" erl/src/companion/remora_binary.erl
sed -i "s/\"version\":\"$old\"/\"version\":\"$1\"/" cnode/doc/operations.md
# Hex selects a prerelease only for a requirement that names one.
case $1 in *-dev) required=$1 ;; *) required=${1%.*} ;; esac
sed -i -E "/remora_beam/s/~> [0-9.]+(-dev)?/~> $required/" erl/mix.exs erl/doc/elixir.md erl/doc/erlang.md
