#!/bin/sh
# examples.sh: runs the examples of erl/examples and compares what they print. Those in Erlang and Elixir use the package
# as rebar3 compiles it, those in Gleam as test/gleam/build.sh does: BEAMS is its result, if that is there already. Ends
# with `N passed, N failed`.
#
#   examples.sh tls    all VMs speak TLS with each other, by two flags in ERL_FLAGS: the examples know nothing of it. But
#                      membership and chat, which need a key then, and shim, whose C-node would need flags of its own.
set -u
tls=${1:-}
root=$(cd "$(dirname "$0")/../.." && pwd)
dir=$(mktemp -d)
passed=0
failed=0

[ -n "${BEAMS:-}" ] || "$root/test/gleam/build.sh" || { echo "0 passed, 1 failed"; exit 1; }
export BEAMS="${BEAMS:-$root/build/gleam/beams}" REMORA_BIN="${REMORA_BIN:-$root/priv/remora}"

. "$root/test/support/epmd.sh"
clean_up() {
  trap - EXIT INT TERM
  stop_epmd
  rm -rf "$dir"
}
trap clean_up EXIT
trap 'clean_up; exit 130' INT TERM
start_epmd || { echo "0 passed, 1 failed"; exit 1; }

# As erl/doc/security.md has it. OTP wants an address as DNS.
if [ "$tls" = tls ]; then
  (
    cd "$dir" &&
      openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj "/CN=examples" -keyout ca.key -out ca.pem &&
      openssl req -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj "/CN=here" -keyout node.key -out node.csr &&
      echo "subjectAltName=DNS:127.0.0.1" >names &&
      openssl x509 -req -in node.csr -CA ca.pem -CAkey ca.key -CAcreateserial -extfile names -out node.pem
  ) >"$dir/openssl" 2>&1 || { cat "$dir/openssl"; echo "0 passed, 1 failed"; exit 1; }
  files="{certfile, \"$dir/node.pem\"}, {keyfile, \"$dir/node.key\"}, {cacertfile, \"$dir/ca.pem\"}, {verify, verify_peer}"
  echo "[{server, [$files, {fail_if_no_peer_cert, true}]}, {client, [$files]}]." >"$dir/dist.conf"
  export ERL_FLAGS="-proto_dist inet_tls -ssl_dist_optfile $dir/dist.conf"
fi

# prints EXAMPLE: the expected lines are on standard input. Lines that begin with a blank come as they come. The limit is
# for what hangs: on a busy machine an example takes minutes. Each has files of its own, as one that was ended may still
# write.
prints() {
  cat >"$dir/expected"
  case $tls$1 in tlsmembership | tlschat | tlsshim) return 0 ;; esac
  launcher="env"
  [ ! -e "$root/erl/examples/$1/gleam.toml" ] || launcher=$root/test/gleam/on_otp27.sh
  timeout 600 "$launcher" "$root/erl/examples/$1/run.sh" >"$dir/$1.all" 2>"$dir/$1.errors"
  code=$?
  grep -av '^ ' "$dir/$1.all" >"$dir/found"
  if diff "$dir/expected" "$dir/found" >"$dir/diff" && [ "$code" -eq 0 ]; then
    echo "$1 ok"
    passed=$((passed + 1))
  else
    echo "FAILED  $1: exit code $code"
    sed 's/^/        /' "$dir/diff" "$dir/$1.errors"
    failed=$((failed + 1))
  fi
}

prints tour <<'END'
b  discovery: found a@127.0.0.1
b  global name: sent a page to "printer"
b  broadcast: sent the news to 2 members
b  rpc: tour.add(2, 3) on a@127.0.0.1 is 5
b  monitor: watching the printer
a  received: a page to print
a  received: the news
a is killed with SIGKILL
b  monitor: the printer is down: the connection to its node is lost
END

prints shim <<'END'
rpc: the plain node says HELLO
names: the plain node's global finds the printer
monitors: the staff has changed
groups: the plain node's pg lists the printer
END

prints erlang <<'END'
nodes: [first,first_remora,second]
who counts: first
add 2: {ok,2}
add 3: {ok,5}
the first node has ended; who counts: second
add 10: {ok,15}
END

prints elixir <<'END'
ann has 42, and ben has 7
Counter.add(2) is 42
a second one is refused
a plain node, by global, adds 100: 142
it has an OTP release: true
the counter was sent {:hello, "all"}
Counter.add(0) is 142
sensor/1 is in the kitchen
2 names, 2 members
sensor/1 has gone: it ended
the other node is found: true
it is lost
it is connected again
billing has 42
END
if SECRET=s elixir -pa "$root/_build/default/lib/remora/ebin" "$root/test/support/shown_sources.exs" "$root/erl/doc/from_libcluster.md"; then
  passed=$((passed + 1))
else
  echo "FAILED  the sources in from_libcluster.md"
  failed=$((failed + 1))
fi

prints hello <<'END'
a has heard a, b and c
b has heard a, b and c
c has heard a, b and c
END

prints lobby <<'END'
three players are online, have been welcomed by RPC, and are invited by the matchmaker
the matchmaker's VM is killed
the others have told the chat, list two players, and are invited by a new matchmaker
END

prints bank <<'END'
three nodes pay into one account
the account's VM is killed with SIGKILL
the account has moved to another node, with every confirmed deposit
END

prints chat <<'END'
ann, ben and cyd are in the lobby, each on another node, and see each other
a newcomer sees its own first line in each of 20 rooms
all three see 60 concurrent lines in the same order
all three see ben's new status
a second login of ann is refused
cyd's node stalls, and cyd leaves the lists
it resumes: cyd has missed no line, and is listed again
it stalls again, and cyd logs in on another node
it resumes: the old login is closed, and cyd is listed once
ann's VM is killed: she leaves the list, and the lobby goes on
END

prints auction <<'END'
opening: Ok(0)
ann's bid: Ok(10)
ben's bid: Ok(20)
ann's bid: Ok(10)
a late bid: Error("not running")
a watcher sees: ann bids 10
a watcher sees: ben bids 20
a watcher sees: sold to ben
END

prints self_healing <<'END'
one, two and three have found each other
two was killed, and the others know it
two was started again, and is found
three was cut off, and the others know it
the cut was healed, and all are connected again
END

prints membership <<'END'
gossip has converged: each of the three knows the streets of all
two was stopped, and the others know it
two goes on, objects, and is alive again
three was told to end, and its companion has left in order
END

prints leader <<'END'
one of the three leads, and its worker writes
its VM was stopped, so another one leads and writes, with a greater token
it goes on with what it was at, and the ledger refuses the old token
the one that led was killed, and another one writes, with a greater token
no token in the ledger is lower than one before it
END

echo "$passed passed, $failed failed"
[ "$failed" -eq 0 ]
