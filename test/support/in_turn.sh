#!/bin/sh
# in_turn.sh LIST... -- COMMAND...: runs the command with one word of each list A,B as further arguments. Each commit takes the
# next words, so CI covers in turn what takes too long at once. REMORA_TURN repeats the turn of another commit.
set -eu
turn=${REMORA_TURN:-$(git rev-list --count HEAD)}
chosen=
while [ "$1" != -- ]; do
  chosen="$chosen $(echo "$1" | awk -F , -v turn="$turn" '{ print $(turn % NF + 1) }')"
  shift
done
shift
echo "REMORA_TURN=$turn:$chosen"
# shellcheck disable=SC2086 # a list of words
exec "$@" $chosen
