#!/bin/sh
# run.sh: shows remora as a member of a BEAM cluster. Starts two ordinary OTP nodes and a native service (the program of
# test/examples/calc.cpp), walks through what nodes of a cluster do with each other, and says of each step what was
# seen on which side and how long it took; then two Gleam applications run: the bank and the tour.
# Without a Gleam compiler an Erlang application does.
# Exits with 1 when one of them was not as expected.
#
# Everything is started for this and ended with it, by its pid, on Ctrl-C too. The cookie is made for this run and lives
# in a file of mode 0400 only. The nodes have an epmd of their own, so discovery finds no others.
set -eu
root=$(cd "$(dirname "$0")/../.." && pwd)
dir=$(mktemp -d)
user_home=${HOME:-$dir}
export HOME="$dir" REMORA_DEMO_DIR="$dir" REMORA_BIN="${REMORA_BIN:-$root/priv/remora}"
export REMORA_CALC="${REMORA_CALC:-$root/build/release/test/examples/calc}"
unset REMORA_COOKIE XDG_CONFIG_HOME ERL_FLAGS ERL_AFLAGS ERL_ZFLAGS ERL_LIBS
. "$root/test/support/epmd.sh"

clean_up() {
  trap - EXIT INT TERM
  for file in "$dir"/pids/*; do
    [ -e "$file" ] && kill -KILL "${file##*/}" 2>/dev/null || true
  done
  stop_epmd
  rm -rf "$dir"
}
trap clean_up EXIT
trap 'clean_up; exit 130' INT
trap 'clean_up; exit 143' TERM

mkdir "$dir/pids" "$dir/beams"
(
  umask 377
  LC_ALL=C tr -dc A-Z </dev/urandom | head -c 20 >"$dir/.erlang.cookie"
)
start_epmd
erlc -Werror -o "$dir/beams" "$root/test/support/demo.erl"
code=0
erl +Bd -noshell -noinput -pa "$dir/beams" -s demo main || code=$?
[ "$code" -eq 0 ] || exit "$code"
rm -f "$dir"/pids/* # they have ended, and their numbers may be given to others

gleam=$(HOME=$user_home "$root/test/gleam/compiler.sh") || gleam=
if [ -n "$gleam" ]; then
  HOME=$user_home "$root/test/support/gleam_demo.sh" "$gleam" "$dir/gleam"
  exit
fi

# The package, compiled without rebar3 and Gleam, which a newcomer may not have.
example=$root/erl/examples/erlang
cp "$root/erl/remora.app.src" "$dir/beams/remora.app"
cp "$example/src/tally.app.src" "$dir/beams/tally.app"
erlc -o "$dir/beams" "$root"/erl/src/*/*.erl "$root"/erl/erlang/*.erl "$example"/src/*.erl
printf '\nAn Erlang application on two nodes, each with its companion\n'
EBIN=$dir/beams "$example/run.sh" >"$dir/tally" || code=$?
sed 's/^/    /' "$dir/tally"
echo "To see the Gleam applications instead, put gleam (https://gleam.run/getting-started/installing) or micromamba into PATH."
exit "$code"
