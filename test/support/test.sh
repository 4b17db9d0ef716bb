#!/bin/sh
# test.sh CTEST_OPTION...: runs ctest on the tests of test/tiers.cmake, and ends with `N passed, N failed` over their cases.
set -u
root=$(cd "$(dirname "$0")/../.." && pwd)
report=$root/build/release/ctest.xml
export TMPDIR="$root/build/tmp" UBSAN_OPTIONS=print_stacktrace=1
unset MAKEFLAGS MAKELEVEL # Tests that run make must not inherit the variables of `make test`.
rm -rf "$TMPDIR" "$report"
mkdir -p "$TMPDIR"

ctest --test-dir "$root/build/release" --parallel "${CTEST_PARALLEL_LEVEL:-$((4 * $(nproc)))}" --output-on-failure \
  --no-tests=error --output-junit "$report" --test-output-truncation head "$@"
code=$?
touch "$report"
awk -f "$root/test/support/count.awk" "$report" && [ "$code" -eq 0 ]
