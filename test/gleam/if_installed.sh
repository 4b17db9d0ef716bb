#!/bin/sh
# if_installed.sh COMMAND...: runs a Gleam test of the quick tier. Debian has no Gleam, so outside CI a machine without one skips it.
set -eu
gleam=$("$(dirname "$0")/compiler.sh")
[ -z "$gleam${CI:-}" ] || exec "$@"
echo "1 skipped: $1 needs gleam or micromamba in PATH"
echo "0 passed, 0 failed"
