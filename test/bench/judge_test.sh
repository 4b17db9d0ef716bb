#!/bin/sh
# judge_test.sh: planted results must fail `make bench` exactly when they should. Ends with `N passed, N failed`.
set -u
here=$(cd "$(dirname "$0")" && pwd)
dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
printf '%s\n' '[first]' 'rate ours peer >= 2 1' 'time ours - <= 10 # A comment.' \
  '[second]' 'both ours rate:peer >= 1 1' 'joins ours syn >= 2 2' >"$dir/limits"
export BENCH_COMPLETE=
passed=0
failed=0

expect() { # STATUS STRICT RESULT...
  status=$1 strict=$2
  shift 2
  printf '%s\n' "$@" >"$dir/results"
  BENCH_STRICT=$strict python3 -B "$here/judge.py" "$dir/results" "${limits:-$dir/limits}" >"$dir/out" 2>&1
  if [ $? -eq "$status" ] && grep -q ' failed$' "$dir/out"; then
    passed=$((passed + 1))
  else
    echo "FAILED  expected the status $status for: $*"
    cat "$dir/out"
    failed=$((failed + 1))
  fi
}

expect 0 1 'rate ours 20' 'rate peer 10' 'time ours 10'
expect 0 '' 'rate ours 15' 'rate peer 10' 'time ours 15'
expect 1 1 'rate ours 15' 'rate peer 10'
expect 1 '' 'rate ours 9' 'rate peer 10'
expect 0 '' 'time ours 1000'
expect 1 1 'time ours 11'
expect 1 '' 'both ours 9' 'rate ours 20' 'rate peer 10'
expect 0 '' 'joins ours 1'
expect 1 '' 'rate ours 1'
expect 1 '' 'unlisted ours 1'
expect 1 '' ''
BENCH_COMPLETE=first
expect 0 '' 'rate ours 20' 'rate peer 10' 'time ours 10'
expect 1 '' 'rate ours 20' 'rate peer 10'
expect 1 '' 'joins ours 1'
BENCH_COMPLETE=
# These are the rates of a native service that sends a message for each reply.
limits=$here/limits.txt
expect 1 '' 'native_64_callers call 138' 'native_64_callers port 369'

echo "$passed passed, $failed failed"
[ "$failed" -eq 0 ]
