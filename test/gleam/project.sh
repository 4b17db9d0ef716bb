#!/bin/sh
# project.sh SOURCE COPY: copies a Gleam project so that it builds with or without Hex. Gleam cannot override a dependency from
# the command line, so the copy's gleam.toml gets paths: to the libraries that libraries.sh finds, and to this checkout's remora.
set -eu
root=$(cd "$(dirname "$0")/../.." && pwd)
libraries=$("$root/test/gleam/libraries.sh")
rm -rf "$2"
mkdir -p "$2"
for part in src test priv; do [ ! -e "$1/$part" ] || cp -RL "$1/$part" "$2"; done
sed -E -e "s#^(gleam_stdlib|gleam_erlang|gleam_otp) = .*#\1 = { path = \"$libraries/\1\" }#" \
  -e "s#^remora_durable = .*#remora_durable = { path = \"$root/erl/durable\" }#" \
  -e "s#^remora = .*#remora = { path = \"$root/erl\" }#" "$1/gleam.toml" >"$2/gleam.toml"
