#!/bin/sh
# compiler.sh: prints the path of Gleam's compiler. Debian has none, so it is the one in PATH, or conda-forge's, which micromamba
# installs below build/. Prints nothing on a machine that has neither of the two programs.
set -eu
folder=$(cd "$(dirname "$0")/../.." && pwd)/build/gleam-compiler
if command -v gleam || ! command -v micromamba >/dev/null; then exit 0; fi
[ -x "$folder/bin/gleam" ] || micromamba create -q -y -p "$folder" -c conda-forge gleam >&2
echo "$folder/bin/gleam"
