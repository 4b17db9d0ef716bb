#!/bin/sh
# run.sh: runs the lobby on three nodes of this machine, and kills the VM that has the matchmaker. Needs what
# ../two_nodes/run.sh needs.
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

await() { # NODE LINE
  tries=0
  until grep -aqx "$2" "$dir/$1"; do
    tries=$((tries + 1))
    [ "$tries" -lt 1200 ] || {
      echo "run.sh: $1 has not printed \"$2\"" >&2
      tail -n 30 "$dir/$1" >&2
      exit 1
    }
    sleep 0.1
  done
}

host=127.0.0.1
for name in a b c; do
  : >"$dir/$name"
  # shellcheck disable=SC2086 # folders, one word each
  HOME=$dir erl -noinput -name "$name@$host" -kernel logger_level error \
    -kernel inet_dist_use_interface '{127,0,0,1}' -pa $BEAMS -s lobby main >>"$dir/$name" 2>&1 &
  echo $! >"$dir/$name.pid"
done

for name in a b c; do
  await $name "online: a@$host b@$host c@$host"
  for other in a b c; do [ $other = $name ] || await $name "welcome to $other@$host"; done
  await $name "player: invited by .*"
done
echo "three players are online, have been welcomed by RPC, and are invited by the matchmaker"

victim=$(sed -n 's/^player: invited by \(.\)@.*/\1/p' "$dir/a" | tail -n 1)
first=$(echo abc | tr -d "$victim" | cut -c 1)
second=$(echo abc | tr -d "$victim" | cut -c 2)
: >"$dir/$first"
: >"$dir/$second"
kill -KILL "$(cat "$dir/$victim.pid")"
rm "$dir/$victim.pid"
echo "the matchmaker's VM is killed"

for name in "$first" "$second"; do
  await "$name" "chat: $first@$host misses $victim@$host"
  await "$name" "chat: $second@$host misses $victim@$host"
  await "$name" "online: $first@$host $second@$host"
  await "$name" "player: invited by [$first$second]@$host"
done
echo "the others have told the chat, list two players, and are invited by a new matchmaker"
