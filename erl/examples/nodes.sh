# nodes.sh: starts an example's nodes on this machine, and stops them however the script ends. A run.sh sources it in its own
# directory, and continues in a temporary one, which has the cookie and a file with each node's output. It may set these first:
#
#   BEAMS     the directories of the compiled modules; without it, Gleam builds the example
#   suffix    text to append to each node's name
#   patience  the seconds after which `await` fails (120)
#   log_level the level of the nodes' loggers (error)
#   output    one file for the output of all nodes
#   input     a named pipe for the standard input of the next node
# shellcheck shell=sh

full() { echo "$1${suffix:-}@127.0.0.1"; }
binaries() { for each in "$@"; do echo "<<\"$(full "$each")\">>"; done | paste -s -d , -; }

start() { # NAME EXPRESSIONS [FLAG...]
  node=$1 expressions=$2
  shift 2
  touch "${output:-$node}"
  # shellcheck disable=SC2086 # BEAMS is a list.
  HOME=$dir erl +Bd -noinput -name "$(full "$node")" -kernel logger_level "${log_level:-error}" \
    -kernel inet_dist_use_interface '{127,0,0,1}' "$@" -pa $BEAMS -eval "$expressions." \
    <>"${input:-/dev/null}" >>"${output:-$node}" 2>&1 &
  echo $! >"pids/$node"
}

stop() { # NAME SIGNAL
  kill -s "$2" "$(cat "pids/$1")"
  rm "pids/$1"
}

pause() { # NAME [PID...]
  node=$1
  shift
  paused="$(cat "pids/$node") $*"
  echo "$paused" | xargs kill -STOP
}

resume() {
  [ -z "$paused" ] || echo "$paused" | xargs kill -CONT
  paused=
}

fail() {
  echo "run.sh: $1" >&2
  find . -maxdepth 1 -type f ! -name '.*' -exec tail -n 30 {} + >&2
  exit 1
}

await() { # COMMAND...
  tries=0
  until "$@"; do
    tries=$((tries + 1))
    [ "$tries" -lt $((${patience:-120} * 10)) ] || fail "still waiting for $*"
    for file in pids/*; do
      read -r pid <"$file"
      kill -0 "$pid" 2>/dev/null || fail "${file#pids/} has exited before $*"
    done
    sleep 0.1
  done
}

await_exit() { # NAME
  code=0
  wait "$(cat "pids/$1")" || code=$?
  rm "pids/$1"
  [ "$code" -eq 0 ] || fail "$1 has exited with code $code"
}

# These three read the lines `companion PID`, `sees TEXT` and `event MILLISECONDS TEXT` of the nodes that print them.
companion() { sed -n 's/^companion //p' "$1"; }
sees() { [ "$(grep '^sees' "$1" | tail -n 1)" = "sees $2" ]; }
now_ms() { date +%s%3N | sed 's/3N$/000/'; } # BSD's date has only seconds.
show_new_events() { # NAME...
  grep -h '^event' "$@" | sort -k 2n -s >.events
  grep -vxFf .shown .events | awk -v began="$began" '{ t = $2; $1 = $2 = ""; sub(/^ +/, ""); printf "%8.3f s %s\n", (t - began) / 1000, $0 }' |
    sed "s/${suffix:-}_remora@127.0.0.1/'s companion/g; s/${suffix:-}@127.0.0.1//g"
  mv .events .shown
}

clean_up() {
  trap - EXIT INT TERM
  resume 2>/dev/null || true
  cat pids/* 2>/dev/null | xargs kill 2>/dev/null || true
  wait
  # A companion exits a moment after its VM, and may write its state until then.
  for _ in 1 2 3 4 5; do rm -rf "$dir" 2>/dev/null || sleep 1; done
}

if [ -z "${BEAMS:-}" ]; then
  gleam build
  BEAMS=$(find "$PWD/build/dev/erlang" -type d -name ebin | tr '\n' ' ')
fi
dir=$(mktemp -d)
cd "$dir" || exit
paused=
trap clean_up EXIT
trap 'clean_up; exit 130' INT
trap 'clean_up; exit 143' TERM
mkdir pids
touch .shown
(umask 377 && od -An -N8 -tx8 /dev/urandom | tr -d ' \n' >.erlang.cookie)
began=$(now_ms)
