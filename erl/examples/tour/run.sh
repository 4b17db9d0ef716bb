#!/bin/sh
# run.sh: starts this application on the nodes a and b, kills a once b monitors its printer, and shows what both printed.
set -eu
cd "$(dirname "$0")"
. ../nodes.sh

start a 'tour:serve(), timer:sleep(infinity)'
start b 'tour:main(), timer:sleep(infinity)'
await grep -q "monitor: watching" b
await grep -q "received: a page" a
await grep -q "received: the news" a
sed 's/^/b  /' b
sed 's/^/a  /' a | sort

echo "a is killed with SIGKILL"
stop a KILL
await grep -q "is down" b
sed -n '/is down/s/^/b  /p' b
