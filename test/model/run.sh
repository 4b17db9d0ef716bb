#!/bin/sh
# run.sh: spin goes through each model in full, then once for each rule taken out, which it has to notice.
# Ends with `N passed, N failed`.
#
#   MODEL=election   only this one        VERSIONS=2   a larger model of elections (minutes, gigabytes)
set -u
root=$(cd "$(dirname "$0")/../.." && pwd)
passed=0
failed=0
command -v spin >/dev/null || {
  echo "run.sh: there is no spin: apt-get install spin" >&2
  echo "0 passed, 1 failed"
  exit 1
}

# check MODEL NAME EXPECTED FLAG...: `errors: 0' or `errors: 1' in the verifier's report; a search that was cut short is none.
check() {
  model=$1
  name=$2
  expected=$3
  shift 3
  [ "${MODEL:-$model}" = "$model" ] || return
  dir=$root/build/model/$model-$name
  rm -rf "$dir"
  mkdir -p "$dir"
  if (cd "$dir" && spin -a "$@" "$root/test/model/$model.pml" >spin.log 2>&1 &&
    cc -O2 -w -DSAFETY -DNOFAIR -DVECTORSZ=512 -DCOLLAPSE -DMEMLIM=8000 -o pan pan.c && ./pan -m1000000 -w26 -n >pan.log 2>&1) &&
    grep -q "errors: $expected\$" "$dir/pan.log" && ! grep -q "max search depth too small\|out of memory" "$dir/pan.log"; then
    echo "$model, $name ok: $(sed -n 's/^ *\([0-9.e+]*\) states, stored.*/\1 states/p' "$dir/pan.log")"
    passed=$((passed + 1))
  else
    echo "FAILED  $model, $name (build/model/$model-$name)"
    tail -n 20 "$dir"/*.log
    failed=$((failed + 1))
  fi
}

check election whole 0 -DTOLD=0 "-DVERSIONS=${VERSIONS:-1}"
check election told 0 -DVERSIONS=0
check election diskless 0 -DDISKLESS=1 -DTOLD=0 -DVERSIONS=2 -DLAST_TERM=2
check election INSTANCE 1 -DBREAK_INSTANCE -DDISKLESS=1 -DTOLD=0 -DVERSIONS=2 -DLAST_TERM=2
for rule in PROMISE OLD_CONFIG ORDER WAIT DISK HANDOVER COMMITTED OWN_VOTE; do
  check election "$rule" 1 "-DBREAK_$rule" -DVERSIONS=2
done
check scope asked 0 -DASKS=3 -DCUTS=0 -DPASSES=0
check scope cut 0 -DASKS=2 -DCUTS=1 -DPASSES=0
check scope passed 0 -DASKS=2 -DCUTS=0 -DPASSES=1
for rule in OBJECT WAIT CONFLICT; do
  check scope "$rule" 1 "-DBREAK_$rule" -DASKS=2 -DCUTS=1 -DPASSES=0
done
check shard whole 0
for rule in PROMISE SEEN STOPPING COUNT_FROM_REPORT KILL; do
  check shard "$rule" 1 "-DBREAK_$rule"
done
check alone whole 0
for rule in GATE BELIEF KEEP TELL WAIT READ; do
  check alone "$rule" 1 "-DBREAK_$rule"
done
check extension whole 0
for rule in MAJORITY VOTE DISK CHANGE; do
  check extension "$rule" 1 "-DBREAK_$rule"
done
check reading whole 0
for rule in TERM COUNT_FROM_READ REVIVE CONFIRM WAIT RETURN; do
  check reading "$rule" 1 "-DBREAK_$rule"
done
check names whole 0
for rule in COVERAGE COMPANION_RECALL VM_RECALL; do
  check names "$rule" 1 "-DBREAK_$rule"
done
echo "$passed passed, $failed failed"
[ "$failed" -eq 0 ]
