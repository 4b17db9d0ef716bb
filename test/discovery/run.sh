#!/bin/sh
# run.sh resolver | kubernetes: compares remora with glibc's resolver, or runs it against a real Kubernetes control plane. Needs
# root. test/support/kubernetes.sh provides the servers. Ends with `N passed, N failed`.
set -u
root=$(cd "$(dirname "$0")/../.." && pwd)

give_up() {
  echo "FAILED  $1"
  echo "0 passed, 1 failed"
  exit 1
}

case ${1:-} in
resolver) ;;
kubernetes) KUBE_BIN=$("$root/test/support/kubernetes.sh") || give_up "there is no Kubernetes control plane" ;;
*) give_up "usage: run.sh resolver | kubernetes" ;;
esac
REMORA_BIN=$(realpath -m "${REMORA_BIN:-$root/priv/remora}")
PYTHONPATH=$root/test/support
export REMORA_BIN KUBE_BIN PYTHONPATH
[ -x "$REMORA_BIN" ] || give_up "$REMORA_BIN is missing; run make, or set REMORA_BIN"
unshare --net true || give_up "network namespaces need root"

# The test has its own network, mounts and process ids. When it ends, the kernel kills its servers and frees its directory.
dir=$(mktemp -d)
namespace=
trap '[ -z "$namespace" ] || kill -KILL "$namespace"; rmdir "$dir"' EXIT
trap 'exit 130' INT TERM
# shellcheck disable=SC2016 # the inner shell expands these
HOME=$dir REMORA_COOKIE=discovery unshare --net --mount --pid --fork --mount-proc --kill-child \
  sh -c 'ip link set lo up && mount -t tmpfs none "$HOME" && cd "$HOME" && python3 -B "$0"; exit $?' "$root/test/discovery/$1.py" &
namespace=$!
wait "$namespace"
code=$?
namespace=
exit "$code"
