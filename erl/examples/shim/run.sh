#!/bin/sh
# run.sh: starts a plain OTP node and a C-node, and shows what the C-node's owner prints.
set -eu
cd "$(dirname "$0")"
remora=${REMORA_BIN:-$PWD/../../../priv/remora}
. ../nodes.sh

start plain 'pg:start(pg), io:format("ready~n")'
await grep -q ready plain
REMORA_COOKIE=$(cat .erlang.cookie) "$remora" run --name "$(full c)" --listen 127.0.0.1 --app-node "$(full app)" \
  >cnode 2>&1 &
echo $! >pids/c
await grep -qs ready cnode

start app "shim:run('$(full c)', '$(full plain)'), halt()"
await_exit app
cat app
