#!/bin/sh
# otp.sh RELEASE [DEST]: unpacks an OTP of a newer Debian - 27 of trixie, 29 of forky - into DEST (default
# build/otpRELEASE), a root in which `in_otp.sh DEST erl ...` runs it beside the machine's own OTP 25.
#
# Why a root of its own: a newer beam wants a newer libc than bookworm has, so its packages come with all
# that they depend on. They are unpacked, never installed (debian.sh).
# A chroot shares the network, so these nodes meet the others over loopback and the same epmd. Nothing is
# mounted, so nothing has to be unmounted: deleting DEST is all there is to cleaning up.
#
# Safe to repeat (a stamp ends it early) and to interrupt (DEST appears by one rename when it works).
set -eu

otp=${1:-}
case $otp in
27) suite=trixie ;;
29) suite=forky ;;
*)
  echo "usage: otp.sh 27|29 [DEST]" >&2
  exit 2
  ;;
esac
packages="base-files dash coreutils erlang-base erlang-crypto erlang-runtime-tools erlang-ssl erlang-tools libpq5"
here=$(cd "$(dirname "$0")" && pwd)
dest=${2:-$here/../../build/otp$otp}
case $dest in /*) ;; *) dest=$PWD/$dest ;; esac

. "$here/debian.sh"

check() {
  release=$("$here/in_otp.sh" "$root" erl -noshell -boot start_clean \
    -eval 'io:put_chars(erlang:system_info(otp_release)), halt().') ||
    fail "the unpacked erl does not start (see above)"
  [ "$release" = "$otp" ] || fail "$suite has OTP $release, not $otp"
}

# A root that was made before a package came to the list is made anew.
ready() { [ -e "$dest/.otp" ] && ls -d "$dest"/usr/lib/*/libpq.so.5 >/dev/null 2>&1; }

ready && {
  echo "otp$otp: $dest is ready ($(cat "$dest/.otp"))"
  exit 0
}

mkdir -p "$(dirname "$dest")"
exec 9> "$dest.lock"
flock 9 # a second run waits for the first and then finds its stamp
ready && exit 0
work=$dest.apt
root=$dest.tmp
rm -rf "$work" "$root" "$dest"
mkdir -p "$root"
read_suite deb
# shellcheck disable=SC2086 # a list of words
unpack_into "$root" $packages
cp /etc/hosts "$root/etc/hosts" 2>/dev/null || true
cp /etc/resolv.conf "$root/etc/resolv.conf" 2>/dev/null || true
check
(cd "$work/cache/archives" && ls erlang-base_*.deb) | sed 's/.*_1%3a//; s/_.*//' > "$root/.otp"
mv "$root" "$dest"
rm -rf "$work" "$dest.lock"
echo "otp$otp: $dest is ready ($(cat "$dest/.otp"))"
