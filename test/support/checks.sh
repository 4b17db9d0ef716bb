# checks.sh, to be sourced: claims that are checked one after the other, each by a command.
#
#   dir=FOLDER; . "$root/test/support/checks.sh"; check "it does this" COMMAND...; finish
#
# shellcheck shell=sh disable=SC2034,SC2154
passed=0
failed=0

# check CLAIM COMMAND...: what it printed is shown when it fails.
check() {
  claim=$1
  shift
  if "$@" >"$dir/out" 2>&1; then
    echo "$claim ok"
    passed=$((passed + 1))
  else
    echo "FAILED  $claim"
    sed 's/^/        /' "$dir/out"
    failed=$((failed + 1))
  fi
}

# The last words of a script: the line that test.sh reads, and the exit code.
finish() {
  echo "$passed passed, $failed failed"
  [ "$failed" -eq 0 ]
}

# wait_for COMMAND...: until it succeeds, for a minute or more: the limit is for what never comes.
wait_for() {
  tries=0
  until "$@" >/dev/null 2>&1; do
    tries=$((tries + 1))
    [ "$tries" -lt 3000 ] || return 1
    sleep 0.02
  done
}
