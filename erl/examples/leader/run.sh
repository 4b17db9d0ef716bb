#!/bin/sh
# run.sh: runs three voters, whose leader works, and a fourth node with the ledger that it writes to. It pauses the leader's VM
# in the middle of its work, resumes it when another leads, and then kills that one. Indented lines show the writers and tokens.
set -eu
cd "$(dirname "$0")"
suffix=$$ patience=30 log_level=emergency
. ../nodes.sh

nodes=$(binaries one two three store)
voters=$(binaries one two three | sed 's/@/_remora@/g')

voter() { # NAME
  mkdir "state_$1"
  start "$1" "foreman:main([$nodes], [$voters], <<\"$dir/state_$1\">>)"
}

# Who wrote last, by the ledger, with which token, and when (ms).
writer() { sed -n "s/^taken [0-9]* \([a-z]*\)$$@.*/\1/p" store | tail -n 1; }
token() { sed -n 's/^taken .* \([0-9]*\)$/\1/p' store | tail -n 1; }
last_write() { sed -n 's/^taken \([0-9]*\) .*/\1/p' store | tail -n 1; }

until_so() { # WHAT CONDITION...
  what=$1
  shift
  await "$@"
  echo "$what"
}
# The same one for a while: at the start it may change.
somebody_writes() { [ "$(grep '^taken' store | tail -n 5 | awk '{ print $3, $4 }' | uniq -c | awk '{ print $1 }')" = 5 ]; }
# Its worker works nearly all the time, so at any moment. If a write was just on its way, it is tried again.
stop_in_the_middle_of_work() {
  while :; do
    leader=$(writer)
    now=$(now_ms)
    pause "$leader"
    sleep 0.3
    before=$(token)
    [ "$(writer)" != "$leader" ] || [ "$(last_write)" -gt $((now - 50)) ] || return 0
    resume
    sleep 0.1
  done
}
another_writes() { [ "$(writer)" != "$leader" ] && [ "$(token)" -gt "$before" ]; }
old_is_refused() { grep -q "^refused .* $before$" store && grep -q "the ledger refuses token $before$" "$leader"; }

start store "ledger:main([$nodes])"
voter one
voter two
voter three
until_so "one of the three leads, and its worker writes" somebody_writes

stop_in_the_middle_of_work
until_so "its VM was stopped, so another one leads and writes, with a greater token" another_writes
resume
until_so "it goes on with what it was at, and the ledger refuses the old token" old_is_refused

leader=$(writer)
before=$(token)
stop "$leader" KILL
until_so "the one that led was killed, and another one writes, with a greater token" another_writes

# One line for each who wrote, and the ledger's own proof.
awk -v began="$began" '
  /^taken/ && $3 " " $4 != last { printf " %8.3f s %s writes with token %s\n", ($2 - began) / 1000, $3, $4; last = $3 " " $4 }
  /^refused/ { printf " %8.3f s %s is refused with token %s\n", ($2 - began) / 1000, $3, $4; last = "" }
' store | sed "s/$$@127.0.0.1//"
awk '/^taken/ { if ($4 < highest) exit 1; highest = $4 }' store && echo "no token in the ledger is lower than one before it"
