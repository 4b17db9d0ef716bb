#!/bin/sh
# run.sh: holds one auction in memory. With BEAMS, the directories of the compiled modules, it compiles nothing.
set -eu
cd "$(dirname "$0")"
[ -n "${BEAMS:-}" ] || exec gleam run
# shellcheck disable=SC2086 # directories, one word each
exec erl -noinput -kernel logger_level error -pa $BEAMS -s auction main -s init stop
