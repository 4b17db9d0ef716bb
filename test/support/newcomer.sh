#!/bin/sh
# newcomer.sh SUITE: `make run` works on a Debian that has only `make`, with what is committed. Says how long it took, packages
# included. Needs root.
set -eu
root=$(cd "$(dirname "$0")/../.." && pwd)
machine=$root/build/newcomer
. "$root/test/support/debian.sh"

rm -rf "$machine"
mkdir -p "$machine/remora"
debootstrap --variant=minbase --include=make "$1" "$machine" "$(mirror)" >/dev/null
echo "127.0.0.1 localhost" >"$machine/etc/hosts"
git -C "$root" archive HEAD | tar -x -C "$machine/remora"
began=$(date +%s)
# All that is started in there ends with it.
# shellcheck disable=SC2016 # of the inner shell
env -i PATH=/usr/bin:/usr/sbin HOME=/root unshare --pid --mount --kill-child \
  sh -ec 'mount -t proc proc "$0/proc"; chroot "$0" make -C /remora run' "$machine"
echo "make run on $1: $(($(date +%s) - began)) s"
rm -rf "$machine"
