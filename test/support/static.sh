#!/bin/sh
# static.sh PROGRAM: the static program runs where nothing else is: in an empty root, and in one of musl and busybox. So it
# does beside a newer glibc. Needs root, for chroot. Ends with `N passed, N failed`.
set -u
root=$(cd "$(dirname "$0")/../.." && pwd)
program=$1
dir=$(mktemp -d "${TMPDIR:-/tmp}/static.XXXXXX")
. "$root/test/support/checks.sh"
. "$root/test/support/debian.sh"
. "$root/test/support/hex_limits.sh"
node=
port=$((20000 + $$ % 12000)) # below those that the system hands out
export REMORA_COOKIE=static

clean_up() {
  trap - EXIT INT TERM
  [ -z "$node" ] || kill "$node" 2>/dev/null
  rm -rf "$dir"
}
trap clean_up EXIT
trap 'clean_up; exit 130' INT TERM

is_small() {
  size=$(stat -c %s "$program")
  packed=$(gzip -c "$program" | wc -c)
  echo "$size bytes, $packed packed"
  [ "$size" -le 12000000 ] && [ "$packed" -le $((hex_packed_max / 2)) ]
}
needs_nothing() { ! readelf -ldW "$program" | grep -E 'INTERP|NEEDED'; }

# A node, asked by the same program, which finds its host's address in that root's /etc/hosts.
serves_in() { # ROOT
  mkdir -p "$1/etc"
  echo "127.0.0.1 here.example" >"$1/etc/hosts"
  cp "$program" "$1/remora"
  : >"$dir/node" # The previous node's ready line must be gone before the wait begins.
  chroot "$1" /remora run --name "static@here.example" --no-epmd --port "$port" >"$dir/node" 2>&1 </dev/null &
  node=$!
  wait_for grep -q '"ready"' "$dir/node" || { cat "$dir/node"; return 1; }
  chroot "$1" /remora ping "static@here.example" --port "$port" || { cat "$dir/node"; return 1; }
  kill -TERM "$node" && wait "$node"
  code=$?
  node=
  return $code
}
serves_alone() { serves_in "$dir/empty"; }
serves_beside_musl() {
  (cd "$dir" && apt-get download -q musl busybox-static) || return 1
  for package in "$dir"/*.deb; do dpkg -x "$package" "$dir/musl" || return 1; done
  # No glibc and its configuration: /lib has musl's loader alone.
  [ ! -e "$dir/musl/lib64" ] && chroot "$dir/musl" /bin/busybox true && serves_in "$dir/musl"
}
# Its files name libraries to be loaded, for users and for OpenSSL.
serves_beside_another_glibc() {
  other=$root/build/other-glibc
  (suite=trixie keep_root "$other" base-files openssl-provider-legacy) && mkdir -p "$other/usr/lib/ssl" || return 1
  echo "passwd: files compat" >"$other/etc/nsswitch.conf"
  echo "known:x:7:7::/:" >"$other/etc/passwd"
  printf '%s\n' openssl_conf=all '[all]' providers=these '[these]' default=on legacy=on '[on]' activate=1 >"$other/usr/lib/ssl/openssl.cnf"
  serves_in "$other" && ! knows_user unknown && knows_user known
}
knows_user() { ! chroot "$other" /remora ping static@here.example --port "$port" --allow-user "$1" 2>&1 | grep "is not a user"; }

check "it is at most 12 MB, and half of a Hex package when packed" is_small
check "it needs no loader and no library" needs_nothing
check "it serves in an empty root" serves_alone
check "it serves beside musl" serves_beside_musl
check "it serves beside another glibc, and loads nothing of it" serves_beside_another_glibc
finish
