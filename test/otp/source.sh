#!/bin/sh
# source.sh RELEASE DEST: OTP's own test suites of a release, and the applications that they need besides those of
# support/otp.sh, unpacked into DEST.
#
# The suites are in Debian's source package of that release; apt checks its signature, and of what it brings (50 MB) a tenth
# is kept: those of kernel, stdlib, erl_interface and the emulator, and peer.erl, which they compile for older releases. Nothing of it is ever
# part of this repository. Safe to repeat and to interrupt, as otp.sh.
set -eu
otp=$1
dest=$2
here=$(cd "$(dirname "$0")/../support" && pwd)
case $otp in
25) suite=bookworm ;;
27) suite=trixie ;;
29) suite=forky ;;
*) echo "usage: source.sh 25|27|29 DEST" >&2; exit 2 ;;
esac

. "$here/debian.sh"

[ ! -d "$dest/lib/erl_interface" ] || exit 0
work=$dest.apt
rm -rf "$work" "$dest" "$dest.tmp"
mkdir -p "$dest.tmp" "$work/source"
read_suite "deb deb-src"
quietly() {
  "$@" >"$work/log/download" 2>&1 || {
    cat "$work/log/download" >&2
    fail "apt could not download the sources of $suite (see above)"
  }
}
cd "$work/source"
quietly apt-get -c "$work/apt.conf" -q source --download-only --tar-only erlang
quietly apt-get -c "$work/apt.conf" -q download erlang-common-test erlang-eunit erlang-os-mon erlang-syntax-tools
tar -C "$dest.tmp" --strip-components=1 --wildcards -xJf ./*.orig.tar.xz \
  '*/lib/kernel/test/*.[eh]rl' '*/lib/stdlib/test/*.[eh]rl' '*/erts/emulator/test/*.[eh]rl' '*/lib/stdlib/src/peer.erl' \
  '*/lib/common_test/include/*.hrl' '*/lib/eunit/include/*.hrl' \
  '*/lib/kernel/examples/gen_tcp_dist/src/gen_tcp_dist.erl' '*/lib/kernel/test/erpc_SUITE_data/fwd_node.c' \
  '*/lib/erl_interface/test/*'
for application in common_test eunit os_mon syntax_tools; do
  dpkg-deb --extract ./erlang-"$(echo $application | tr _ -)"_*.deb "$dest.tmp/package"
  mv "$dest.tmp"/package/usr/lib/erlang/lib/$application-* "$dest.tmp/$application"
  rm -rf "$dest.tmp/package"
done
ls ./*.orig.tar.xz >"$dest.tmp/.source"
cd /
mv "$dest.tmp" "$dest"
rm -rf "$work"
