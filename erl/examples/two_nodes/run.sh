#!/bin/sh
# run.sh: runs the shop and its visitor on two nodes, and shows what both printed, the visitor first.
set -eu
cd "$(dirname "$0")"
. ../nodes.sh

# The function runs in a process of its own, so that others see its exit before that of its node.
run() { # NAME FUNCTION
  start "$1" "
    {_, Ref} = spawn_monitor(two_nodes, $2, []),
    receive {'DOWN', Ref, process, _, normal} -> init:stop();
            {'DOWN', Ref, process, _, Reason} -> io:format(\"~p~n\", [Reason]), halt(1)
    end"
}

run first shop
await grep -q 'is open' first
run second main
await_exit second
await_exit first
cat second first
