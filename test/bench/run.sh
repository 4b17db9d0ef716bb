#!/bin/sh
# run.sh: measures remora beside its peers, prints tables, writes build/bench.json, and draws build/bench-*.svg. It ends by
# comparing each result with its target and floor in limits.txt, and fails if one is beyond its floor.
#
#   BENCH_RUNS=15         runs to take the median of
#   BENCH_CLUSTER_RUNS=5  the same of the measures in a cluster and of the package; 0 leaves them out
#   BENCH_ONLY=calls      the main table: a single node, clusters, and all parts of the next line
#   BENCH_ONLY=shim       the package's measures alone; also many, scopes, writes, discovery, and tls
#   BENCH_ONLY=scale      native scopes with up to a million names, a table of its own (scale.erl); BENCH_VMS="2 4 8"
#                         and BENCH_SIZES="1000 1000000" among how many VMs, and with how many names
#   BENCH_ONLY=fleet      what a cluster costs without companions, with hidden and with visible ones, a table of its own
#                         (fleet.erl); BENCH_VMS="32 64" sets other sizes than 48, BENCH_MODES="plain hidden" the modes, and
#                         BENCH_FLEET_RUNS=3 the runs to take the median of
#   BENCH_ONLY=native     one function as a remora service, a port, a plain ei C-node and a NIF, a table of its own (native.erl)
#   BENCH_ONLY=entities   calls, starts, memory and failover of entities (entities.erl); BENCH_PARTS="calls many" selects parts
#   BENCH_ONLY=broadcast  broadcasts beside one relay for each VM (broadcast.erl); BENCH_MODES="hidden" selects modes
#   BENCH_ONLY=crowd      many processes join, register and exit, beside pg and syn (crowd.erl)
#   BENCH_ONLY=room       a room of 100 in which each join and leave is announced, beside pg (room.erl)
#   BENCH_ONLY=wide       each feature through Gleam, Erlang, C++, C, the commands and HTTP, beside what a user would pick instead,
#                         with the worst ratio of CPU time first (wide/src/wide.erl). BENCH_ROWS=REGEX selects rows by name,
#                         REMORA_SEED=N repeats the drawn payloads, BENCH_HIDDEN=1 hides the companions, BENCH_ROUND_MS=60
#                         is the CPU time of a round, and GLEAM_DEPS names Gleam's libraries (test/gleam/libraries.sh)
#   BENCH_PHOENIX="DIR.." the ebins of github.com/phoenixframework/phoenix_pubsub and of Elixir with its logger
#   BENCH_ONLY=durable    durable entities beside the recipe of entity_state.md, on PostgreSQL; needs root
#   BENCH_HORDE="DIR.."   the ebins of github.com/elixir-horde/horde, of its dependencies, and of Elixir with its logger
#   BENCH_STRICT=1        also fail when a target is missed
#   BENCH_SYN=DIR         the ebin of github.com/ostinelli/syn; without it the targets against syn are skipped
#   BENCH_GROUP=DIR       the ebin of github.com/phoenixframework/group, which is measured beside syn in `writes`
#   BENCH_ELIXIR=DIR      the directory with elixir/ebin and logger/ebin of the Elixir that compiled group
#   REMORA_BIN, REMORA_TESTNODE   other programs than priv/remora and build/release/test/support/testnode;
#                         rows of a program that is not there are skipped with a notice
#
# Everything that is measured is started here, with an epmd of its own on a free port.
set -eu
root=$(cd "$(dirname "$0")/../.." && pwd)
build=$root/build/bench
export REMORA_BIN="${REMORA_BIN:-$root/priv/remora}"
export REMORA_TESTNODE="${REMORA_TESTNODE:-$root/build/release/test/support/testnode}"
export BENCH_RUNS="${BENCH_RUNS:-15}"
export BENCH_RAW_EI="$build/raw_ei"
export BENCH_LOOKUP="$root/build/release/test/bench/lookup"
export BENCH_RECONCILE="$root/build/release/test/bench/reconcile"
export BENCH_JSON="$root/build/bench.json"
export BENCH_DIR="$build/logs"
export BENCH_RESULTS="$build/results.txt"

rm -rf "$build" "$BENCH_JSON"
mkdir -p "$BENCH_DIR"
cc -O2 -Wall -Wextra -Werror -pthread -o "$BENCH_RAW_EI" "$root/test/bench/raw_ei.c" -lei
erlc -Werror +debug_info -o "$build" "$root"/test/bench/*.erl "$root"/erl/src/*/*.erl "$root"/erl/erlang/*.erl \
  "$root/test/beam/remora_ct.erl" "$root/test/beam/authority.erl" "$root/test/beam/raw_dist.erl" "$root/test/beam/shim_ct.erl" \
  "$root/test/beam/shimnode.erl" "$root/test/beam/store_state.erl" "$root/test/beam/testnode.erl" "$root/test/beam/calc.erl"
draw() { # TABLE NAME TITLE X [Y]
  [ "$(wc -l <"$BENCH_DIR/$1.tsv")" -le 1 ] ||
    gnuplot -e "data = '$BENCH_DIR/$1.tsv'; out = '$root/build/bench-$2.svg'; what = '$3'; x = '$4'; y = '${5:-us}'" "$root/test/bench/curves.gp"
}
run() { erl -noshell -noinput -pa "$build" -s "$1" main </dev/null; }
native() {
  for peer in port c_node; do cc -O2 -Wall -Wextra -Werror -pthread -o "$build/$peer" "$root/test/bench/native/$peer.c" -lei; done
  cc -O2 -Wall -Wextra -Werror -shared -fPIC -o "$build/nif.so" "$root/test/bench/native/nif.c"
  (
    . "$root/test/support/epmd.sh"
    trap stop_epmd EXIT
    start_epmd
    REMORA_COOKIE=bench$$ erl -noshell -noinput -pa "$build" -name bench@127.0.0.1 -setcookie "bench$$" -start_epmd false \
      -run native main "$build" "$(dirname "$REMORA_TESTNODE")/native_service" </dev/null
  )
}
calls() {
  run bench
  for family in door calls messages groups names; do
    draw "$family" "$family" "$family: time of a request, all callers together" "processes that ask at the same time"
  done
  [ -s "$BENCH_JSON" ] || { echo "bench: ended without a result" >&2; exit 1; }
}
durable() { "$root/test/gleam/on_otp27.sh" "$root/test/durable/run.sh" bench; }
wide() { "$root/test/gleam/on_otp27.sh" "$root/test/bench/wide/run.sh" "$build"; }

complete=${BENCH_ONLY:-calls fleet native entities broadcast crowd room wide}
case ${BENCH_ONLY:-} in
  scale)
    run scale
    draw scale scopes "native scopes: a registration by one caller" "names that are there"
    exit
    ;;
  fleet)
    run fleet
    draw fleet fleet "time until a cluster has formed, on shared cores" VMs seconds
    [ -e "$BENCH_RESULTS" ] || exit 0 # Other sizes have no limits.
    ;;
  calls) (unset BENCH_ONLY && calls) ;;
  native) native ;;
  durable) durable ;;
  wide)
    wide
    [ -e "$BENCH_RESULTS" ] || exit 0 # Not every row has a limit.
    ;;
  entities | broadcast | crowd | room) run "$BENCH_ONLY" ;;
  '')
    calls
    [ "${BENCH_CLUSTER_RUNS:-}" = 0 ] || run fleet
    native
    run entities
    run broadcast
    run crowd
    run room
    wide
    if [ "$(id -u)" = 0 ]; then
      durable
      complete="$complete durable"
    else
      echo "bench: durable entities are skipped, because they need root"
    fi
    ;;
  *) calls ;;
esac
case $complete in *wide*) complete="$complete${BENCH_SYN:+ wide_syn}" ;; esac
# These options select some measures of a part.
if [ -n "${BENCH_PARTS:-}${BENCH_MODES:-}${BENCH_ROWS:-}" ] || [ "${BENCH_CLUSTER_RUNS:-}" = 0 ]; then complete=; fi
BENCH_COMPLETE=$complete python3 -B "$root/test/bench/judge.py" "$BENCH_RESULTS"
