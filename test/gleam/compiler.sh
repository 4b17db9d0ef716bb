#!/bin/sh
# compiler.sh: prints the path of Gleam's compiler. Debian has none, so it is the one in PATH, or conda-forge's, which micromamba
# installs below build/. Prints nothing on a machine that has neither of the two programs. GLEAM overrides the answer; an empty
# GLEAM means that there is no compiler.
set -eu
folder=$(cd "$(dirname "$0")/../.." && pwd)/build/gleam-compiler
[ -z "${GLEAM+set}" ] || { echo "$GLEAM"; exit 0; }
if command -v gleam || ! command -v micromamba >/dev/null; then exit 0; fi
mkdir -p "${folder%/*}"
exec 9>"$folder.lock" # Tests that start together must not install it twice.
flock 9
[ -x "$folder/bin/gleam" ] || micromamba create -q -y -p "$folder" -c conda-forge gleam >&2
echo "$folder/bin/gleam"
