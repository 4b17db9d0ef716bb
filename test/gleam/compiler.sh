#!/bin/sh
# compiler.sh: prints the path of Gleam's compiler. Debian has none, so it is the one in PATH, or conda-forge's, which micromamba
# installs below build/. Prints nothing on a machine that has neither of the two programs. GLEAM overrides the answer; an empty
# GLEAM means that there is no compiler. With --required, having none is an error.
set -eu
if [ "${1:-}" = --required ]; then
  "$0" | grep . && exit 0
  echo "compiler.sh: this needs Gleam's compiler: put gleam or micromamba into PATH" >&2
  exit 1
fi
[ -z "${GLEAM+set}" ] || { echo "$GLEAM"; exit 0; }
if command -v gleam || ! command -v micromamba >/dev/null; then exit 0; fi
prefix=$("$(dirname "$0")/../support/conda.sh" gleam)
echo "$prefix/bin/gleam"
