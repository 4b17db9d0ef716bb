#!/bin/sh
# run.sh: puts two people on two nodes into the chat room, and shows what each of them saw.
set -eu
cd "$(dirname "$0")"
suffix=$$
. ../nodes.sh

for name in ben ann; do start $name 'chat:main(), init:stop()'; done
for name in ann ben; do
  await_exit $name
  sed "s/$$//g; s/^/$name sees  /" $name
done
