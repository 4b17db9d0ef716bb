#!/bin/sh
# run.sh: builds a release of this project, starts three nodes of it on this machine, and takes a ticket on each.
set -eu
cd "$(dirname "$0")"
dir=$(mktemp -d)
pids=

clean_up() {
  trap - EXIT INT TERM
  # shellcheck disable=SC2086 # a list of numbers
  [ -z "$pids" ] || kill $pids 2>/dev/null || true
  wait
  rm -rf "$dir"
}
trap clean_up EXIT
trap 'clean_up; exit 130' INT TERM

fail() {
  cat "$dir"/*.log >&2
  exit 1
}

unset POD_IP
MIX_ENV=prod MIX_BUILD_PATH=$dir/build mix release --path "$dir/shop" >"$dir/build.log" 2>&1 || fail
RELEASE_COOKIE=$(od -An -N8 -tx8 /dev/urandom | tr -d ' ')
export RELEASE_COOKIE RELEASE_DISTRIBUTION=name

for name in a b c; do
  RELEASE_NODE=$name@127.0.0.1 "$dir/shop/bin/shop" start >"$dir/$name.log" 2>&1 &
  pids="$pids $!"
done

# The call fails until the node has started.
for name in a b c; do
  tries=0
  until RELEASE_NODE=$name@127.0.0.1 "$dir/shop/bin/shop" rpc '{:ok, _} = Shop.Tickets.take()' >"$dir/rpc.log" 2>&1; do
    tries=$((tries + 1))
    [ "$tries" -lt 100 ] || fail
    sleep 1
  done
  echo "$name has taken a ticket"
done
