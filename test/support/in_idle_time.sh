#!/bin/sh
# in_idle_time.sh COMMAND...: runs the command on the CPU time that tests leave while they wait for nodes.
#
# Linux may share time by session before it looks at nice, and each node has a session, so the command's own session gets
# the low priority too.
set -eu
export GLIBC_TUNABLES=glibc.malloc.hugetlb=1 # These commands are compilers, which are faster with huge pages.
# shellcheck disable=SC2016 # The inner shell expands these.
setsid nice -n 10 sh -c '{ echo 10 >/proc/self/autogroup; } 2>/dev/null; exec "$@"' sh "$@" &
session=$!
trap 'kill -TERM "-$session" 2>/dev/null; exit 130' HUP INT TERM
wait "$session"
