#!/bin/sh
# preconditions.sh: refuses an environment in which the results would not count, before anything is built.
set -eu
cd "$(dirname "$0")/../.."

refuse() {
  echo "release-check: $*" >&2
  exit 1
}

libraries=$(test/gleam/libraries.sh --real)
find "$libraries"/gleam_*/ -path '*/src/*.erl' -exec erlc -W0 +strong_validation {} + >&2 ||
  refuse "the OTP in PATH cannot compile the Gleam libraries in $libraries; before OTP 27, use gleam_stdlib 1.1"
[ -z "${REMORA_CASE:-}" ] || refuse "only whole tests are recorded; use CASE with \`make test TIER=release\`"
[ "$(id -u)" = 0 ] || echo "release-check: the tests that need root will fail" >&2
[ -n "${POG_DEPS:-}" ] || echo "release-check: POG_DEPS is not set, so the tests of pog will fail" >&2
# The selection of whole tests leaves each result valid.
settings=$(env | sed -nE 's/^(REMORA_[A-Z_]*)=.+/\1/p' | grep -vxE 'REMORA_(TESTS|EXCEPT)' | xargs)
[ -z "$settings" ] || refuse "these variables change what the tests run, so unset them: $settings"
