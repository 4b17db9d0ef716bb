#!/bin/sh
# run.sh: runs this program on three nodes, until each has heard a greeting from each.
set -eu
cd "$(dirname "$0")"
. ../nodes.sh

for name in a b c; do start $name 'hello:main()'; done
for name in a b c; do
  for other in a b c; do await grep -q "^hello from $other@" $name; done
  echo "$name has heard a, b and c"
done
