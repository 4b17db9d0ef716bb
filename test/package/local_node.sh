#!/bin/sh
# local_node.sh: the commands that inspect a companion find it in the same ways. Needs root, for a network namespace in which
# no other node runs, and the package in REMORA_BEAMS. Ends with `N passed, N failed`.
set -u
[ $$ -eq 1 ] || exec unshare --net --pid --fork --kill-child --mount-proc "$0"
root=$(cd "$(dirname "$0")/../.." && pwd)
dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
. "$root/test/support/checks.sh"
export HOME="$dir" REMORA_BIN="${REMORA_BIN:-$root/priv/remora}" REMORA_NODE=
unset REMORA_COOKIE
ip link set lo up
(umask 077 && echo secret >"$dir/.erlang.cookie")
epmd -daemon
wait_for epmd -names

says() { # EXIT_CODE PATTERN WORD...
  code=$1
  pattern=$2
  shift 2
  "$REMORA_BIN" "$@" >"$dir/said" 2>&1
  found=$?
  echo "remora $* exits with $found"
  cat "$dir/said"
  [ "$found" -eq "$code" ] && grep -q -- "$pattern" "$dir/said"
}
by_option_or_default() { # EXIT_CODE PATTERN WORD...
  says "$@" && says "$@" --node app@127.0.0.1 && says "$@" --node app_remora@127.0.0.1 && (REMORA_NODE=app@127.0.0.1 says "$@")
}
in_every_way() { # EXIT_CODE PATTERN COMMAND [ARGUMENT]
  by_option_or_default "$@" && says "$1" "$2" "$3" app@127.0.0.1 ${4:+"$4"} && says "$1" "$2" "$3" app_remora@127.0.0.1 ${4:+"$4"}
}

"$REMORA_BIN" doctor >/dev/null
of_machine=$?
check "without a node, a command says so" says 2 "no remora node running" status

# One node of three has no leader.
erl -noinput -name app@127.0.0.1 -pa "${REMORA_BEAMS:-$root/build/beam}" -eval '
  {ok, _} = remora:start_link(#{election => #{cluster_size => 3}, membership => #{}}),
  ok = remora_groups:join(news, self()),
  ok = remora_scope:start(users),
  ok = remora_registry:register(printer, self()),
  ok = remora_scope:register(users, ann, self()),
  timer:sleep(infinity).' &
check "the application starts" wait_for says 0 ann scope app_remora@127.0.0.1 users
check "doctor follows the VM" wait_for says 1 "no leader" doctor app@127.0.0.1
check "a bare doctor finds the problem, and keeps its exit code" says "$of_machine" "no leader" doctor
check status in_every_way 0 "arbiter: automatic voters" status
check leader in_every_way 1 "app_remora@127.0.0.1 " leader
check members in_every_way 0 alive members
check scopes in_every_way 0 users scopes
check scope in_every_way 0 ann scope users
check groups in_every_way 0 news groups
check registered in_every_way 0 printer registered
check whereis by_option_or_default 0 app@127.0.0.1 whereis printer
check entities by_option_or_default 1 "app_remora@127.0.0.1 knows no entities" entities rooms
check "the JSON status of a VM stays its own" says 0 otp_release status --json app@127.0.0.1
check "drain asks for the companion" says 1 "name its companion" drain app@127.0.0.1
check "a node in the place of a kind gets a hint" says 1 "given with --node" entities app@127.0.0.1
check "a key that is no UTF-8 is explained" says 1 "must be UTF-8" entities rooms "$(printf '\377')"
check "two nodes are refused" says 2 "two nodes" status a@h --node b@h

"$REMORA_BIN" run --name other@127.0.0.1 >/dev/null 2>&1 &
check "of several nodes, none is chosen" wait_for says 2 "several nodes.*other@" status
check "a bare doctor names them" says "$of_machine" app_remora@ doctor
finish
