#!/bin/sh
# shipment.sh: exports the example of README.md as a shipment, and runs two nodes of it in a root of this distribution that has
# only Erlang. Needs root. Ends with `N passed, N failed`.
set -u
root=$(cd "$(dirname "$0")/../.." && pwd)
server=$root/build/only-erlang
. "$root/test/support/checks.sh"

if [ $# -eq 0 ]; then
  . "$root/test/support/debian.sh"
  dir=$(mktemp -d)
  trap 'rm -rf "$dir"' EXIT
  set -e
  (suite=$codename keep_root "$server" base-files dash coreutils sed erlang-base erlang-crypto)
  # The distribution's Erlang compiles what it will run, and may be too old for the real libraries.
  gleam=$("$root/test/gleam/compiler.sh" --required)
  GLEAM_DEPS=stand-ins "$root/test/gleam/project.sh" "$root/erl/examples/hello" "$dir/hello"
  sed "1,/^\`\`\`gleam\$/d; /^\`\`\`\$/,\$d" "$root/README.md" >"$dir/hello/src/hello.gleam"
  (cd "$dir/hello" && PATH=/usr/bin:$PATH "$gleam" export erlang-shipment)
  rm -rf "$server/app"
  cp -R "$dir/hello/build/erlang-shipment" "$server/app"
  unshare --net --pid --fork --kill-child "$0" "$dir" # The nodes and their epmd end with the namespace.
  exit
fi

dir=$1
ip link set lo up
start() { # NAME [VARIABLE=VALUE]
  env -i PATH=/usr/sbin:/usr/bin:/bin HOME=/root ERL_CRASH_DUMP=/dev/null ERL_FLAGS="-name $1@127.0.0.1" ${2:+"$2"} \
    chroot "$server" /app/entrypoint.sh run >"$dir/$1.log" 2>&1 </dev/null &
}
prints() { wait_for grep -q "$2" "$dir/$1.log" || { cat "$dir"/*.log; return 1; }; }
command_says() { # PATTERN WORD...
  pattern=$1
  shift
  env -i HOME=/root /usr/sbin/chroot "$server" /app/remora/priv/remora "$@" >"$dir/said" 2>&1
  code=$?
  cat "$dir/said"
  grep -q "$pattern" "$dir/said" && [ "$code" -eq 0 ]
}
lacks_libraries() { ! find "$server" -name 'lib*.so*' | grep -E 'cares|spdlog|fmt|toml|libpq'; }

# A broadcast is printed too, so the peer is paused: one that arrived after the VM's output has closed would crash any program.
ends_quietly() { # NAME PID PEER_PID
  kill -STOP "$3" && kill -TERM "$2" && wait "$2"
  code=$?
  kill -CONT "$3"
  cat "$dir/$1.log"
  [ "$code" -eq 0 ] && ! grep -iE 'lost|error|crash' "$dir/$1.log"
}
# OTP logs the signal just before it begins to stop, and keeps its output for another second.
ends_as_its_peer_dies() { # NAME PID PEER_PID
  prints "$1" rpc: && prints "$1" name: && kill -STOP "$3" && kill -TERM "$2" && prints "$1" SIGTERM &&
    kill -KILL "$3" && wait "$2" && ! grep -iE 'error|crash' "$dir/$1.log"
}
explains() { # NAME SED_SCRIPT PATTERN
  LC_ALL=C sed "$2" "$server/app/remora/priv/remora" >"$server/app/$1" && chmod +x "$server/app/$1" || return 1
  start "$1" "REMORA_BIN=/app/$1"
  prints "$1" "$3.*make REMORA_STATIC=1"
}

check "the server lacks the libraries of the build" lacks_libraries
start a
a=$!
check "the first node runs" prints a "broadcast: a@127.0.0.1 is here"
start b
b=$!
check "names work" prints a "name: hello from b@127.0.0.1"
check "RPC works" prints b "rpc: the time on a@127.0.0.1"
check "broadcasts work" prints a "broadcast: b@127.0.0.1 is here"
check "a command follows a VM to its companion" command_says "^b_remora@127.0.0.1" status b@127.0.0.1
check "SIGTERM ends a node quietly" ends_quietly b "$b" "$a"
check "its peer reports the loss" prints a "monitor: lost b@127.0.0.1"
start c
check "a node ends without a crash while its peer goes too" ends_as_its_peer_dies c $! "$a"
check "a start names a missing loader, as on Alpine" explains no_loader 's|/ld-linux|/ld-other|' "needs the loader /.*ld-other"
check "a start names a missing library" explains no_library 's|libssl\.so|libxyz.so|' libxyz
check "a start names a C library that is too old" explains old_libc 's|GLIBC_2\.34|GLIBC_9.99|' GLIBC_9.99
finish
