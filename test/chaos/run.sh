#!/bin/sh
# run.sh OPTION...: injects faults into a cluster of real VMs and companions, and checks what it does. `run.sh --help`
# lists the options, and cnode/doc/testing.md describes the test. Needs root. Ends with `N passed, N failed`.
set -u
root=$(cd "$(dirname "$0")/../.." && pwd)
here=$root/test/chaos
[ "${1:-}" != --help ] || PYTHONPATH=$root/test/support exec python3 -B "$here/main.py" --help

give_up() {
  echo "FAILED  $1"
  echo "0 passed, 1 failed"
  exit 1
}

program=$(realpath -m "${REMORA_BIN:-$root/priv/remora}")
[ -x "$program" ] || give_up "$program is missing; run make, or set REMORA_BIN"
unshare --net true || give_up "network namespaces need root"

case "$*" in
*arbiter=lease* | *listing=kubernetes*) KUBE_BIN=$("$root/test/support/kubernetes.sh") || give_up "there is no Kubernetes API server" ;;
esac

dir=$(mktemp -d)
namespace=
clean_up() {
  trap - EXIT INT TERM
  [ -z "$namespace" ] || { kill -KILL "$namespace" && wait "$namespace"; } 2>/dev/null
  rm -rf "$dir"
}
trap clean_up EXIT
trap 'clean_up; exit 130' INT TERM

cp "$root/erl/remora.app.src" "$dir/remora.app"
# ctest names the package that it has compiled for the suites.
for source in "$root"/erl/src/*/*.erl "$root"/erl/erlang/*.erl; do
  name=${source##*/}
  if [ -n "${REMORA_BEAMS:-}" ]; then cp "$REMORA_BEAMS/${name%.erl}.beam" "$dir"; else echo "$source"; fi
done | xargs -d '\n' erlc -o "$dir" "$here"/app/*.erl || give_up "the Erlang code does not compile"

# The harness gets its own network, mounts and process ids, so its faults cannot reach anything else on the machine. The
# inner shell is process 1: it reaps orphans, and when it ends, the kernel kills all nodes. `ip netns` writes to /run.
KUBE_BIN=${KUBE_BIN:-} PYTHONPATH=$root/test/support CHAOS_EBIN=$dir CHAOS_PROGRAM=$program unshare --net --ipc --mount --pid --fork --mount-proc --kill-child \
  sh -c 'mount -t tmpfs none /run && "$@"; exit $?' sh python3 -B "$here/main.py" "$@" &
namespace=$!
wait "$namespace"
code=$?
namespace=
exit "$code"
