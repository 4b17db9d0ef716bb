#!/bin/sh
# kubernetes.sh: prints the directory with etcd, kube-apiserver and kube-controller-manager. It is KUBE_BIN if that is set;
# otherwise micromamba installs conda-forge's below build/.
set -eu
root=$(cd "$(dirname "$0")/../.." && pwd)
[ -z "${KUBE_BIN:-}" ] || exec realpath -m "$KUBE_BIN"

prefix=$root/build/kubernetes
mkdir -p "$root/build"
exec 9>"$prefix.lock" # Several tests may need it at the same time.
flock 9
if [ ! -e "$prefix/installed" ]; then
  command -v micromamba >/dev/null || {
    echo "put micromamba into PATH, or set KUBE_BIN" >&2
    exit 1
  }
  rm -rf "$prefix"
  micromamba create -q -y -p "$prefix" -c conda-forge etcd kubernetes-server >&2
  touch "$prefix/installed"
fi
echo "$prefix/bin"
