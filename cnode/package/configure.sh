#!/bin/sh
# configure.sh PRESET: runs CMake with that preset, and prints nothing unless it fails.
set -eu
missing=
for tool in cmake ninja "${CXX:-c++}"; do command -v "${tool%% *}" >/dev/null || missing="$missing $tool"; done
if [ -n "$missing" ]; then
  echo "remora: the build needs these programs:$missing. cnode/doc/operations.md lists its libraries." >&2
  exit 1
fi
log=$(cmake --preset "$1" 2>&1) || { echo "$log" >&2; exit 1; }
