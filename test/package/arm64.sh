#!/bin/sh
# arm64.sh FOLDER: a user on 64-bit ARM has the package of FOLDER, whose program is for another processor. Their VM, Debian's own
# for ARM under qemu, is told what to do, does it, and has a companion. Needs root, and Linux 6.7 for a binfmt_misc of its own.
set -eu
root=$(cd "$(dirname "$0")/../.." && pwd)
machine=$root/build/users/arm64
. "$root/test/support/debian.sh"

suite=trixie architecture=arm64 keep_root "$machine" base-files dash coreutils sed erlang-base erlang-inets erlang-ssl
echo "127.0.0.1 localhost" >"$machine/etc/hosts"
package=$machine/srv/remora
rm -rf "${machine:?}/srv"
mkdir -p "$package/ebin"
cp "$1"/*.gz "$machine/srv"
tar -xOf "$1"/remora_beam-*.tar contents.tar.gz | tar -xz -C "$package"
erlc -o "$package/ebin" "$package"/src/*/*.erl "$package"/erlang/*.erl "$root/test/package/arm64_user.erl"
# This kernel would run a program for its own processor, as one on ARM does not. So it is for none (e_machine in elf(5)).
printf '\0' | dd of="$package/priv/remora" bs=1 seek=18 conv=notrunc status=none

# +JMsingle: qemu does not notice code that is written through a second mapping.
# shellcheck disable=SC2016 # of the inner shell
env -i PATH=/usr/bin:/usr/sbin HOME=/root LANG=C.UTF-8 timeout 900 unshare --map-root-user --net --pid --mount --kill-child sh -ec '
  ip link set lo up; mount -t proc proc "$0/proc"; mount -t binfmt_misc none "$0/sys"
  cat /usr/lib/binfmt.d/qemu-aarch64.conf >"$0/sys/register"
  chroot "$0" erl +JMsingle true -noinput -name app@127.0.0.1 -pa /srv/remora/ebin -s arm64_user -s erlang halt' "$machine"
