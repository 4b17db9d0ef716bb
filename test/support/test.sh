#!/bin/sh
# test.sh CTEST_OPTION...: runs ctest on the tests of test/tiers.cmake, and ends with `N passed, N failed` over their cases.
set -u
root=$(cd "$(dirname "$0")/../.." && pwd)
build=$root/build/${REMORA_PRESET:-release}
report=$build/ctest.xml
export TMPDIR="$root/build/tmp" UBSAN_OPTIONS=print_stacktrace=1
. "$root/test/support/no_busy_wait.sh"
unset MAKEFLAGS MAKELEVEL # Tests that run make must not inherit the variables of `make test`.
failures=$build/Testing/Temporary/LastTestsFailed.log
# Without this file, ctest's --rerun-failed runs every test of all tiers.
if [ "${1:-}" = --rerun-failed ] && [ ! -s "$failures" ]; then
  echo "No failed test is left to run again."
  exit 0
fi
rm -rf "$TMPDIR" "$report"
mkdir -p "$TMPDIR"

ctest --test-dir "$build" --parallel "${CTEST_PARALLEL_LEVEL:-$((4 * $(nproc) + 1))}" --output-on-failure \
  --no-tests=error --output-junit "$report" --test-output-truncation head "$@"
code=$?
[ "$code" -ne 0 ] || rm -f "$failures"
touch "$report"
awk -f "$root/test/support/count.awk" "$report" && [ "$code" -eq 0 ]
