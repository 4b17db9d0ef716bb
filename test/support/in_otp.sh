#!/bin/sh
# in_otp.sh ROOT COMMAND...: runs COMMAND inside the root that otp.sh made. It becomes that command
# (exec), so the pid of the caller's child is the pid of the beam, to be signalled and waited for as usual.
# Root is needed for chroot only; others get it inside a user namespace of their own.
set -eu
root=$1
shift
[ -x "$root/usr/bin/erl" ] || {
  echo "in_otp: no OTP in $root: run test/support/otp.sh" >&2
  exit 1
}
tmp=$root/${TMPDIR:-tmp} # by the same name inside
[ -d "$tmp" ] || mkdir -p "$tmp"
export HOME=/root LANG=C.UTF-8
if [ "$(id -u)" = 0 ]; then
  exec chroot "$root" "$@"
else
  exec unshare --map-root-user chroot "$root" "$@"
fi
