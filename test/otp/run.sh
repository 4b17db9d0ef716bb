#!/bin/sh
# run.sh RELEASE [SUITE [CASE...]]: OTP's own test suites, of OTP 25, 27 or 29, run against remora. Ends with a
# line `N passed, N failed'.
#
# cases.txt lists the cases, which of their peers are native, and where and why a case fails. `passed' are those that end as
# listed; `failed' are all others, also one that passes against the list.
#
# How: the suites start their peers with the `erl' that is found in PATH. Here that is native/erl.cpp, a remora node that
# speaks the protocol of OTP's module `peer'. The suites are unpatched: source.sh fetches them, the release itself compiles
# them and runs them in its own Common Test. They send their peers functions to run; native/machine.hpp is what runs them.
#
# Everything is written below build/: for OTP 27 and 29 inside of the root in which they run (support/otp.sh). Each run has
# an epmd of its own. Runs of one release beside each other want a REMORA_LANE=-name each.
set -eu
root=$(cd "$(dirname "$0")/../.." && pwd)
here=$root/test/otp
otp=${1:-}
case $otp in
25) machine=$root/build; inside=$root/build/otp_tests; enter= ;;
27 | 29) machine=$root/build/debian/otp$otp; inside=/opt/otp_tests; enter="$root/test/support/in_otp.sh $machine" ;;
*) echo "usage: run.sh 25|27|29 [SUITE [CASE...]]" >&2; exit 2 ;;
esac
shift
peer=$root/build/release/test/otp/otp_peer
[ -x "$peer" ] || { echo "run.sh: no program $peer: run 'make programs' first" >&2; exit 1; }
if [ -n "$enter" ]; then
  "$root/test/support/otp.sh" --debian "$otp" >/dev/null
  peer=$("$root/test/support/into_otp.sh" "$machine" "$peer")
fi

# The folders, as they are called here, and as whoever runs in the release's root calls them.
run=run${REMORA_LANE:-}
compiled=compiled-$(cat "$here"/*.erl | cksum | cut -d ' ' -f 1)
home=${machine}${enter:+/opt}/otp_tests
to=$home/$run
at=$inside/$run
rm -rf "${home:?}/$run"
mkdir -p "$to/bin" "$to/logs"

# What cases.txt says of this release: SUITE NAME PEERS pass | fail ERLANG, for those that are asked for.
suite=${1:-}
[ $# -eq 0 ] || shift
awk -v otp="$otp" -v suite="${suite%_SUITE}" -v only=" $* " -f "$here/cases.awk" "$here/cases.txt" >"$to/cases"
[ -s "$to/cases" ] || { echo "run.sh: cases.txt has no such case of OTP $otp" >&2; exit 2; }

export ERL_CRASH_DUMP=/dev/null
export REMORA_OTP_PLAN="$at/plan" REMORA_OTP_LOGS="$at/logs" REMORA_OTP_ERL=/usr/bin/erl REMORA_OTP_RELEASE="$otp"
REMORA_OTP_OWNER=otp$otp@$(hostname -s)
export REMORA_OTP_OWNER
erl_here() { # ARGUMENTS...: the release's own
  $enter /usr/bin/env HOME="$at" ERL_LIBS="$inside/source" /usr/bin/erl -noshell -noinput -pa "$inside/$compiled/beams" "$@" \
    </dev/null
}

# Each suite is compiled once, for as long as our own modules stay as they are. Other runs wait for it.
compile() { # SUITE...
  (
    flock 9
    "$here/source.sh" "$otp" "$home/source"
    if [ ! -e "$home/$compiled/made" ]; then
      mkdir -p "$home/$compiled/beams/erpc_SUITE_data"
      cp "$here"/*.erl "$home/$compiled/"
      $enter /bin/sh -c "cd $inside/$compiled && /usr/bin/erlc -Werror -o beams *.erl"
      # The one program that suites bring along and that cases with native peers need.
      cc -D_REENTRANT -I/usr/lib/erlang/usr/include -o "$home/$compiled/beams/erpc_SUITE_data/fwd_node" \
        "$home/source/lib/kernel/test/erpc_SUITE_data/fwd_node.c" -L/usr/lib/erlang/usr/lib -lei -lpthread
      touch "$home/$compiled/made"
    fi
    case " $*" in *" ei_"*) "$here/ei_programs.sh" "$home/source" "$home/$compiled/beams" ;; esac
    erl_here -run otp_run prepare "$inside/source" "$inside/$compiled/beams" "$inside/$compiled/code" "$@"
  ) 9>"$home/compiled.lock"
}

# Some cases want a node of one or two releases before. They look for it in PATH, ask each erl for its release, and compile
# the module `peer' by the erlc beside it.
older() { # HOW MUCH
  mkdir "$to/old$1"
  cat >"$to/old$1/erl" <<END
#!/bin/sh
case "\$*" in
*otp_release*) printf $((otp - $1)) ;;
*OTP_VERSION*) printf false ;; # a source tree?
*) REMORA_OTP_RELEASE=$((otp - $1)) exec "\${0%/*}/../bin/erl" "\$@" ;;
esac
END
  printf '#!/bin/sh\n' >"$to/old$1/erlc" # the native peer has no use for it
  chmod +x "$to/old$1/"*
}

run_cases() { # FILE: lines as in $to/cases
  for suite in $(cut -d ' ' -f 1 "$1" | sort -u); do
    cases=$(awk -v suite="$suite" '$1 == suite { printf "%s{%s, \"%s\", %s}", n++ ? ", " : "", $5, $3, $4 }' "$1")
    : >"$to/plan"
    : >"$to/results"
    REMORA_OTP_CODE="$inside/$compiled/code/beneath $inside/$compiled/code/$suite" \
      erl_here -sname "otp$otp" -run otp_run run "$suite" "$inside/$compiled/beams" "$at" \
      "#{cases => [$cases], plan => \"$at/plan\", results => \"$at/results\"}." >>"$to/logs/$suite.out" 2>&1 || true
    sed "s/^/$suite /" "$to/results" >>"$to/all"
  done
}

ln -s "$peer" "$to/bin/erl"
older 1
older 2
(umask 277; echo "$$$(date +%N)" >"$to/.erlang.cookie")
# shellcheck disable=SC2046 # a list of words
compile $(cut -d ' ' -f 1 "$to/cases" | sort -u)
. "$root/test/support/epmd.sh"
trap stop_epmd EXIT
# shellcheck disable=SC2086 # a command and its first argument
start_epmd $enter
run_cases "$to/cases"
# Here and there they judge by the clock. What a busy machine may have failed has one more try.
awk 'FNR == NR { came[$1 " " $2] = $3; next } $4 == "pass" && came[$1 " " $2] != "pass"' "$to/all" "$to/cases" >"$to/again"
[ ! -s "$to/again" ] || run_cases "$to/again"
awk -v otp="$otp" -v program="test/otp/run.sh" -f "$here/compare.awk" "$to/cases" "$to/all"
