#!/bin/sh
# reconcile.sh: bounds the instructions of discovery's rounds for 1,000 nodes, which reconcile.cpp describes. A tenth more than
# the figure below fails. `make bench` judges their time. Ends with `N passed, N failed`.
set -u
root=$(cd "$(dirname "$0")/../.." && pwd)
dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
. "$root/test/support/checks.sh"

count() { # ROUND
  valgrind --tool=callgrind --callgrind-out-file=/dev/null --collect-atstart=no --toggle-collect='*::measured(*' \
    "$root/build/release/test/bench/reconcile" --once "$1" 2>&1 | sed -n 's/.*Collected : *\([0-9]*\).*/\1/p'
}
is_within() { # FOUND EXPECTED
  echo "$1 instructions, and $2 expected"
  [ "$1" -gt 0 ] && [ "$1" -le $(($2 * 11 / 10)) ]
}

# The later rounds follow a first one.
first=$(count first)
check "it connects all nodes, and follows a change" "$root/build/release/test/bench/reconcile" --all
check "the first round" is_within "$first" 25800000
check "a steady round" is_within $(($(count steady) - first)) 10800000
check "a round with churn" is_within $(($(count churned) - first)) 13400000
finish
