#!/bin/sh
# run.sh: two nodes of this application; the counter moves from the first to the second when the first ends. Needs epmd
# running, or starts it, and rebar3, or EBIN, a folder with everything compiled.
set -eu
here=$(cd "$(dirname "$0")" && pwd)
cd "$here"
BEAMS=${EBIN:-}
[ -n "$BEAMS" ] || {
  mkdir -p _build _checkouts
  [ -e _checkouts/remora ] || ln -s "$here/../../.." _checkouts/remora
  rebar3 compile >_build/log 2>&1 || { cat _build/log >&2; exit 1; }
  BEAMS=$(rebar3 path --ebin 2>/dev/null)
}
suffix=$$
. ../nodes.sh

start first '{ok, _} = application:ensure_all_started(tally),
  {ok, _} = remora_registry:await(<<"tally">>, 10_000), io:format("ready~n")'
await grep -q ready first
start second "tally_demo:main('$(full first)')"
await_exit second
await_exit first
sed "s/$$//g" second
