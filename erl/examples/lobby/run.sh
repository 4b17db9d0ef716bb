#!/bin/sh
# run.sh: runs the lobby on three nodes, and kills the VM that has the matchmaker.
set -eu
cd "$(dirname "$0")"
. ../nodes.sh

prints() { await grep -aqx "$2" "$1"; }

host=127.0.0.1
for name in a b c; do start $name 'lobby:main()'; done
for name in a b c; do
  prints $name "online: a@$host b@$host c@$host"
  for other in a b c; do [ $other = $name ] || prints $name "welcome to $other@$host"; done
  prints $name "player: invited by .*"
done
echo "three players are online, have been welcomed by RPC, and are invited by the matchmaker"

victim=$(sed -n 's/^player: invited by \(.\)@.*/\1/p' a | tail -n 1)
first=$(echo abc | tr -d "$victim" | cut -c 1)
second=$(echo abc | tr -d "$victim" | cut -c 2)
: >"$first"
: >"$second"
stop "$victim" KILL
echo "the matchmaker's VM is killed"

for name in "$first" "$second"; do
  prints "$name" "chat: $first@$host misses $victim@$host"
  prints "$name" "chat: $second@$host misses $victim@$host"
  prints "$name" "online: $first@$host $second@$host"
  prints "$name" "player: invited by [$first$second]@$host"
done
echo "the others have told the chat, list two players, and are invited by a new matchmaker"
