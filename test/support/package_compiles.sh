#!/bin/sh
# package_compiles.sh ROOT...: the Erlang package compiles without a warning on the release of each root that otp.sh made.
# Ends with `N passed, N failed`.
set -u
root=$(cd "$(dirname "$0")/../.." && pwd)
passed=0
failed=0
for otp in "$@"; do
  dir=$otp/tmp/package.$$
  mkdir -p "$dir/out"
  cp "$root"/erl/src/*/*.[eh]rl "$root"/erl/erlang/*.erl "$dir"
  if "$root/test/support/in_otp.sh" "$otp" /bin/sh -c "cd /tmp/package.$$ && erlc -Werror -o out *.erl"; then
    passed=$((passed + 1))
  else
    echo "FAILED  on $(cat "$otp/.otp")"
    failed=$((failed + 1))
  fi
  rm -rf "$dir"
done
echo "$passed passed, $failed failed"
[ "$failed" -eq 0 ]
