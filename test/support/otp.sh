#!/bin/sh
# otp.sh [--debian] 27|29: makes build/otpRELEASE, a root in which `in_otp.sh ROOT erl ...` runs that release beside the
# machine's own OTP 25. It has the version that conda.sh pins.
#
# With --debian, the root is build/debian/otpRELEASE, and has Debian's current version: 27 of trixie, or 29 of forky. OTP's
# own suites need these, because only Debian has their sources. Debian drops replaced versions, so CI does not use them.
#
# Why a root of its own: a newer beam wants a newer libc than bookworm has, so its packages come with all
# that they depend on. They are unpacked, never installed (debian.sh).
# A chroot shares the network, so these nodes meet the others over loopback and the same epmd. Nothing is
# mounted, so nothing has to be unmounted: deleting the root is all there is to cleaning up.
#
# Safe to repeat (a stamp ends it early) and to interrupt (the root appears by one rename when it works).
set -eu

here=$(cd "$(dirname "$0")" && pwd)
build=${here%/test/support}/build
case $* in
27 | 29) otp=$1 dest=$build/otp$1 suite=trixie origin=conda ;;
"--debian 27") otp=$2 dest=$build/debian/otp$2 suite=trixie origin=debian ;;
"--debian 29") otp=$2 dest=$build/debian/otp$2 suite=forky origin=debian ;;
*)
  echo "usage: otp.sh [--debian] 27|29" >&2
  exit 2
  ;;
esac
packages="base-files dash coreutils libpq5"
case $origin in
conda)
  prefix=$("$here/conda.sh" "otp$otp")
  packages="$packages sed procps netbase libstdc++6 libncurses6 zlib1g"
  ;;
debian)
  prefix=/usr
  packages="$packages erlang-base erlang-crypto erlang-runtime-tools erlang-ssl erlang-tools"
  ;;
esac

. "$here/debian.sh"

check() {
  release=$("$here/in_otp.sh" "$root" erl -noshell -boot start_clean \
    -eval 'io:put_chars(erlang:system_info(otp_release)), halt().') ||
    fail "the unpacked erl does not start (see above)"
  [ "$release" = "$otp" ] || fail "$suite has OTP $release, not $otp"
}

# A root that was made before a package came to the list, or for another pin, is made anew.
ready() { [ -e "$dest/.otp" ] && [ -d "$dest$prefix" ] && ls -d "$dest"/usr/lib/*/libpq.so.5 >/dev/null 2>&1; }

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
if [ "$origin" = conda ]; then # Its files contain their own path, so they keep it in the root.
  mkdir -p "$root$prefix"
  cp -a "$prefix/lib" "$root$prefix"
  cp --parents /etc/ssl/certs/ca-certificates.crt "$root" # httpc loads them, even without TLS.
  for program in erl erlc epmd escript; do ln -s "$prefix/lib/erlang/bin/$program" "$root/usr/bin"; done
fi
cp /etc/hosts "$root/etc/hosts" 2>/dev/null || true
cp /etc/resolv.conf "$root/etc/resolv.conf" 2>/dev/null || true
check
cp "$root$prefix/lib/erlang/releases/$otp/OTP_VERSION" "$root/.otp"
mv "$root" "$dest"
rm -rf "$work" "$dest.lock"
echo "otp$otp: $dest is ready ($(cat "$dest/.otp"))"
