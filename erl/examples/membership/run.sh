#!/bin/sh
# run.sh: runs three members, pauses the VM and the companion of `two`, and stops `three`. The connections of a paused node
# stay open, so plain OTP would wait for a minute. Indented lines are events, with their time and the node that reports them.
set -eu
cd "$(dirname "$0")"
suffix=$$ patience=30 log_level=emergency
. ../nodes.sh

neighbour() { start "$1" "neighbours:main([$(binaries one two three)], <<\"$2\">>)"; }

expect() { # RESULT VIEW NAME...
  result=$1 view=$2
  shift 2
  for name in "$@"; do await sees "$name" "$view"; done
  show_new_events one two three
  echo "$result"
}

neighbour one Ash
neighbour two Birch
neighbour three Cedar
expect "gossip has converged: each of the three knows the streets of all" "Ash Birch Cedar" one two three

pause two "$(companion two)"
expect "two was stopped, and the others know it" "Ash Cedar; dead is Birch" one three
resume
expect "two goes on, objects, and is alive again" "Ash Birch Cedar" one two three

stop three TERM
expect "three was told to end, and its companion has left in order" "Ash Birch; gone is Cedar" one two
