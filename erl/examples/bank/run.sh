#!/bin/sh
# run.sh: runs the bank on three nodes, and kills the VM that has Ann's account. Indented lines are the nodes' own output.
set -eu
cd "$(dirname "$0")"
output=output
. ../nodes.sh

# The nodes append to one file. Lines of different nodes can overtake each other, so payments are ordered by their balance.
latest_start() { grep -a "account starts" output | tail -n 1; }
owner() { latest_start | sed 's/.* on \(.\)@.*/\1/'; }
loaded() { latest_start | sed 's/.* //'; }
payments() { awk -v loaded="$(loaded)" '/^paid/ && $5 > loaded + 0' output | sort -n -k 5; }
has_payments() { [ -n "$(owner)" ] && [ "$(payments | wc -l)" -ge 3 ]; }
has_moved() { [ "$(owner)" != "$victim" ]; }
show() { { latest_start && payments; } | sed 's/^/  /'; }

for name in a b c; do start $name 'bank:main()'; done
await has_payments
echo "three nodes pay into one account"
show

victim=$(owner)
confirmed=$(awk '/^paid/ { print $5 }' output | sort -n | tail -n 1)
stop "$victim" KILL
echo "the account's VM is killed with SIGKILL"
await has_moved
await has_payments
show

[ "$(loaded)" -ge "$confirmed" ] || fail "a confirmed deposit is lost"
echo "the account has moved to another node, with every confirmed deposit"
