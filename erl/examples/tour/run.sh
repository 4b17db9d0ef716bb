#!/bin/sh
# run.sh: starts this application on the nodes a and b, kills a once b monitors its printer, and shows what both printed. Needs
# Gleam, or the directory with everything compiled in BEAMS.
set -eu
cd "$(dirname "$0")"
dir=$(mktemp -d)
pids=

clean_up() {
  trap - EXIT INT TERM
  # shellcheck disable=SC2086 # a list of processes
  [ -z "$pids" ] || kill $pids 2>/dev/null || true
  wait
  rm -rf "$dir"
}
. ../nodes.sh

start() { # NAME FUNCTION
  : >"$dir/$1"
  # shellcheck disable=SC2086 # a list of directories
  HOME=$dir erl +Bd -noinput -name "$1@127.0.0.1" -kernel logger_level error -kernel inet_dist_use_interface '{127,0,0,1}' \
    -pa $BEAMS -eval "tour:$2(), timer:sleep(infinity)." >"$dir/$1" 2>&1 &
  pids="$pids $!"
}

wait_for_line() { # NAME TEXT
  tries=0
  until grep -q "$2" "$dir/$1"; do
    tries=$((tries + 1))
    # shellcheck disable=SC2086 # a list of processes
    if [ "$tries" -gt 1200 ] || ! kill -0 $pids 2>/dev/null; then
      echo "run.sh: node $1 did not print \"$2\"" >&2
      cat "$dir/a" "$dir/b" >&2
      exit 1
    fi
    sleep 0.1
  done
}

start a serve
a=$!
start b main
b=$!
wait_for_line b "monitor: watching"
wait_for_line a "received: a page"
wait_for_line a "received: the news"
sed 's/^/b  /' "$dir/b"
sed 's/^/a  /' "$dir/a" | sort

echo "a is killed with SIGKILL"
pids=$b
kill -KILL "$a"
wait_for_line b "is down"
sed -n '/is down/s/^/b  /p' "$dir/b"
