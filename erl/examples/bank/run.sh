#!/bin/sh
# run.sh: runs the bank on three nodes of this machine, and kills the VM that has Ann's account. Needs what
# ../two_nodes/run.sh needs. Indented lines are the nodes' own output.
set -eu
cd "$(dirname "$0")"
dir=$(mktemp -d)

clean_up() {
  trap - EXIT INT TERM
  cat "$dir"/*.pid 2>/dev/null | xargs kill 2>/dev/null || true
  wait
  rm -rf "$dir"
}
. ../nodes.sh
cd "$dir"

fail() {
  echo "run.sh: $1" >&2
  tail -n 50 output >&2
  exit 1
}

await() { # COMMAND...
  tries=0
  until "$@"; do
    tries=$((tries + 1))
    [ "$tries" -lt 1200 ] || fail "still waiting for $*"
    sleep 0.1
  done
}

# The nodes append to one file. Lines of different nodes can overtake each other, so payments are ordered by their balance.
latest_start() { grep -a "account starts" output | tail -n 1; }
owner() { latest_start | sed 's/.* on \(.\)@.*/\1/'; }
loaded() { latest_start | sed 's/.* //'; }
payments() { awk -v loaded="$(loaded)" '/^paid/ && $5 > loaded + 0' output | sort -n -k 5; }
has_payments() { [ -n "$(owner)" ] && [ "$(payments | wc -l)" -ge 3 ]; }
has_moved() { [ "$(owner)" != "$victim" ]; }
show() { { latest_start && payments; } | sed 's/^/  /'; }

: >output
for name in a b c; do
  # shellcheck disable=SC2086 # folders, one word each
  HOME=$dir erl -noinput -name "$name@127.0.0.1" -kernel logger_level error \
    -kernel inet_dist_use_interface '{127,0,0,1}' -pa $BEAMS -s bank main >>output 2>&1 &
  echo $! >"$name.pid"
done

await has_payments
echo "three nodes pay into one account"
show

victim=$(owner)
confirmed=$(awk '/^paid/ { print $5 }' output | sort -n | tail -n 1)
kill -KILL "$(cat "$victim.pid")"
rm "$victim.pid"
echo "the account's VM is killed with SIGKILL"
await has_moved
await has_payments
show

[ "$(loaded)" -ge "$confirmed" ] || fail "a confirmed deposit is lost"
echo "the account has moved to another node, with every confirmed deposit"
