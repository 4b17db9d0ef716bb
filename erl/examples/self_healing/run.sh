#!/bin/sh
# run.sh: runs three nodes that find each other, kills and restarts `two`, and cuts `three` off for a while.
# Indented lines are events, with their time and the node that reports them.
#
# A packet filter would need root, so the partition is a pause of the VM and its companion. The others get no answer, and only
# their ticks detect that, which is why net_ticktime is 4 s here.
set -eu
cd "$(dirname "$0")"
suffix=$$ patience=60
. ../nodes.sh

run() { start "$1" "self_healing:main([$(binaries one two three)])" -kernel net_ticktime 4; }
has_exited() { ! kill -0 "$1" 2>/dev/null; }

expect_cluster() { # RESULT NAME...
  result=$1
  shift
  for name in "$@"; do
    await sees "$name" "$(for other in "$@"; do [ "$other" = "$name" ] || full "$other"; done | xargs)"
  done
  show_new_events one two three
  echo "$result"
}

for name in one two three; do run $name; done
expect_cluster "one, two and three have found each other" one two three

stop two KILL
expect_cluster "two was killed, and the others know it" one three
await has_exited "$(companion two)"
rm two
run two
expect_cluster "two was started again, and is found" one two three

pause three "$(companion three)"
expect_cluster "three was cut off, and the others know it" one two
resume
expect_cluster "the cut was healed, and all are connected again" one two three
