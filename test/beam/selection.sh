#!/bin/sh
# selection.sh: run.sh fails when it cannot run what was asked for. Ends with `N passed, N failed`.
set -u
root=$(cd "$(dirname "$0")/../.." && pwd)
dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
. "$root/test/support/checks.sh"
own=$(erl -noinput -eval 'io:put_chars(erlang:system_info(otp_release)), halt().')
unset REMORA_CASE REMORA_OTP

fails() { # TEXT SUITE VARIABLE=VALUE...
  text=$1
  suite=$2
  shift 2
  ! env REMORA_LANE=-selection "$@" "$root/test/beam/run.sh" "$suite" >"$dir/report" 2>&1 && grep -E "$text" "$dir/report" && return
  cat "$dir/report"
  return 1
}

ln -s /bin/false "$dir/unshare"
check "a mixed cluster that the suite does not have" fails "selects no case" example REMORA_OTP="$own $own+29"
check "a release that is not unpacked" fails "FAILED.*otp99" example REMORA_OTP="$own 99"
check "a group that the suite does not run" fails "does not run" example REMORA_FULL_ONLY="otp$own+29" REMORA_OTP="$own $own+29"
check "no network namespace in CI" fails "FAILED.*init_per_suite" scope_cut CI=true PATH="$dir:$PATH"
finish
