#!/bin/sh
# run.sh [SUITE...]: compiles the suites of this folder and runs those named (`call', `call_SUITE'; all of them
# by default) against real OTP nodes. Ends with the line `N passed, N failed' and says the same by its exit code.
#
#   REMORA_OTP="25 27 25+27"   releases to test          REMORA_NUT=remora|beam   the node under test
#   REMORA_CASE=ping           only this case            REMORA_TIER=quick|full   see select_cth.erl
#   REMORA_BIN, REMORA_TESTNODE, REMORA_CALC, REMORA_OTP_ROOTS   other places
#   REMORA_LANE=-a           added to the folders of build/ that it writes, for two runs at once
#   REMORA_BEAMS=DIR         what `run.sh --compile` and `--compile-for-otp29` have compiled, for several runs
#
# Erlang's own erlc and common_test do all of it. The test node is not distributed, so the machine's epmd is
# neither needed nor seen. Everything is written below build/: beams in beam, logs in ct.
set -eu
root=$(cd "$(dirname "$0")/../.." && pwd)
here=$root/test/beam
beams=${REMORA_BEAMS:-$root/build/beam${REMORA_LANE:-}}
logs=$root/build/ct${REMORA_LANE:-}
export REMORA_NUT="${REMORA_NUT:-remora}"
export REMORA_BIN="${REMORA_BIN:-$root/priv/remora}"
export REMORA_TESTNODE="${REMORA_TESTNODE:-$root/build/release/test/support/testnode}"
export REMORA_CALC="${REMORA_CALC:-$root/build/release/test/examples/calc}"
export REMORA_OTP_ROOTS="${REMORA_OTP_ROOTS:-$root/build}"
export REMORA_IN_OTP="$root/test/support/in_otp.sh"
export REMORA_INTO_OTP="$root/test/support/into_otp.sh"
export REMORA_CT_RESULT="$logs/result"

if [ "$REMORA_NUT" = remora ]; then
  for program in "$REMORA_BIN" "$REMORA_TESTNODE" "$REMORA_CALC"; do
    [ -x "$program" ] || {
      echo "run.sh: no program $program: run 'make' first" >&2
      echo "0 passed, 1 failed"
      exit 1
    }
  done
fi

changed() { # SOURCE...
  for source in "$@"; do
    beam=${source##*/}
    # shellcheck disable=SC3013 # dash has -nt
    [ "$beams/${beam%.erl}.beam" -nt "$source" ] || echo "$source"
  done
}
[ -n "${REMORA_BEAMS:-}" ] || {
  # A new or deleted module, a changed header or another OTP means that everything is compiled again.
  inputs=$({ ls "$here"/*.erl "$root"/erl/src/*/*.erl; find "$here" "$root/erl/src" -name '*.hrl' -exec cat {} +; cat "$0" "$(command -v erl)"; } | cksum)
  [ "$(cat "$beams/inputs" 2>/dev/null)" = "$inputs" ] || rm -rf "$beams"
  mkdir -p "$beams"
  changed "$here"/*.erl | xargs -r erlc -Werror +debug_info -I "$here" -o "$beams"
  changed "$root"/erl/src/*/*.erl "$root"/erl/erlang/*.erl | xargs -r erlc -Werror +debug_info +warn_missing_spec -o "$beams"
  echo "$inputs" >"$beams/inputs"
}
[ "${1:-}" != --compile ] || exit 0
export TMPDIR="${TMPDIR:-$root/build/tmp}"
mkdir -p "$TMPDIR"
[ "${1:-}" != --compile-for-otp29 ] || exec erl -noinput -pa "$beams" -s shim_ct compile_for_otp29 -s erlang halt
rm -rf "$logs"
mkdir -p "$logs"

suites=""
[ $# -gt 0 ] || set -- "$here"/*_SUITE.erl
for suite in "$@"; do
  name=$(basename "$suite" .erl)
  name=${name%_SUITE}_SUITE
  [ -f "$here/$name.erl" ] || { echo "run.sh: no suite $name in $here" >&2; exit 2; }
  suites="$suites${suites:+,}$name"
done

cd "$logs"
erl -noshell -noinput -pa "$beams" -eval "
  ct:run_test([{dir, \"$beams\"}, {suite, [$suites]}, {logdir, \"$logs\"}, {ct_hooks, [select_cth, plain_cth]},
               {auto_compile, false}, {basic_html, true}, {abort_if_missing_suites, true}]), halt()." \
  >"$logs/stdout.log" </dev/null || true

# Under ctest, the case that was asked for may be in another suite.
releases=$REMORA_CT_RESULT.releases
if [ -e "$releases" ] && [ ! -s "$releases" ] && [ -n "${REMORA_TIER:-}" ] && [ -n "${REMORA_CASE:-}" ]; then
  echo "0 passed, 0 failed"
  exit 0
fi
for release in ${REMORA_OTP:-}; do
  [ ! -e "$releases" ] || grep -qxF "$release" "$releases" || {
    echo "run.sh: REMORA_OTP names $release, which selects no case of $suites${REMORA_TIER:+ in the $REMORA_TIER tier}" >&2
    echo "0 passed, 1 failed"
    exit 1
  }
done
[ -s "$REMORA_CT_RESULT" ] || {
  tail -n 20 "$logs/stdout.log" >&2
  echo "run.sh: common_test ended without a result; its output is in $logs/stdout.log" >&2
  echo "0 passed, 1 failed"
  exit 1
}
read -r passed failed <"$REMORA_CT_RESULT"
[ "$failed" -eq 0 ] || echo "run.sh: details are in $logs/index.html" >&2
[ "$failed" -eq 0 ] && [ "$passed" -gt 0 ]
