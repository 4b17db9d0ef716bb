#!/bin/sh
# doctest.sh PROGRAM ARGUMENT...: runs a doctest program and ends with `N passed, N failed`. REMORA_CASE selects cases by
# name, with `*` as a wildcard. A program that exits before its summary has failed, even with exit code 0.
set -u
out=$(mktemp)
trap 'rm -f "$out"' EXIT
"$@" --no-colors=true ${REMORA_CASE:+"--test-case=$(echo "$REMORA_CASE" | sed 's/,/\\,/g')"} >"$out" 2>&1
code=$?
cat "$out"
sed -n 's/.*test cases: *[0-9]* | *\([0-9]*\) passed | *\([0-9]*\) failed.*/\1 passed, \2 failed/p' "$out" | grep . || code=1
exit "$code"
