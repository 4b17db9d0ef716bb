#!/bin/sh
# run.sh FOLDER [SUITE...]: tries the Hex packages that cnode/package/package.sh has made in FOLDER. Each SUITE of Debian (trixie
# and forky unless said) is the machine of a user: a root with that suite's Erlang, rebar3 and Elixir, and with Gleam. It has no
# compiler of C and no network. user.sh is what the user does there. Needs root. Ends with `N passed, N failed`.
set -u
root=$(cd "$(dirname "$0")/../.." && pwd)
packages=$(cd "$1" && pwd)
shift
[ $# -gt 0 ] || set -- trixie forky
dir=$root/build/users
mkdir -p "$dir"
. "$root/test/support/checks.sh"
. "$root/test/support/debian.sh"
. "$root/test/support/hex_limits.sh"

fits_hex() { # Hex's own library has checked the unpacked size.
  for tarball in "$packages"/*.tar; do [ "$(stat -c %s "$tarball")" -le "$hex_packed_max" ] || return 1; done
}
knows_its_programs() {
  cd "$packages" || return 1
  grep -q aarch64 remora/priv/programs.sha256 && sha256sum -c remora/priv/programs.sha256
}
# gleam.toml says which pages there are.
links_lead_to_pages() {
  cd "$packages/remora" && sed -n 's/.* path = "\([^"]*\)".*/\1/p' gleam.toml >"$dir/pages" && [ -s "$dir/pages" ] || return 1
  grep -oE '\]\([^)]*\)' README.md doc/*.md | sed -E 's/^(.*):\]\(([^#)]*).*/\2 \1/' | grep -vE '^( |https?:)' |
    while read -r link from; do grep -qx "$link" "$dir/pages" || echo "$from: $link is no page"; done >"$dir/dead"
  cat "$dir/dead"
  [ ! -s "$dir/dead" ]
}

serves_a_user() ( # SUITE
  suite=$1
  machine=$dir/$suite
  keep_root "$machine" base-files dash coreutils grep sed gawk tar gzip hostname openssl rebar3 elixir erlang-hex
  for folder in src packages home app tmp; do rm -rf "${machine:?}/$folder" && mkdir -m 777 "$machine/$folder"; done
  (cd "$root" && cp -R --parents erl/doc/entities.md erl/gleam.toml erl/examples/hello erl/examples/auction/src cnode/package test/package test/support "$machine/src")
  for name in gleam_stdlib gleam_erlang gleam_otp; do
    mkdir -p "$machine/src/libraries/$name" && cp -R "$libraries/$name/src" "$libraries/$name/gleam.toml" "$machine/src/libraries/$name"
  done
  cp "$packages"/*.tar "$packages"/*.gz "$machine/packages"
  cp "$gleam" "$machine/usr/bin/gleam"
  ln -sf gawk "$machine/usr/bin/awk"
  install -D /etc/ssl/certs/ca-certificates.crt "$machine/etc/ssl/certs/ca-certificates.crt" # rebar3 wants some, also for http
  echo "127.0.0.1 localhost" >"$machine/etc/hosts"
  # All that is started in there ends with it.
  # shellcheck disable=SC2016 # of the inner shell
  env -i PATH=/usr/bin:/usr/sbin HOME=/home LANG=C.UTF-8 unshare --net --uts --pid --mount --kill-child sh -ec '
    ip link set lo up; hostname localhost; mount -t proc proc "$0/proc"
    chroot --userspec=65532:65532 "$0" /src/test/package/user.sh' "$machine"
)

gleam=$("$root/test/gleam/compiler.sh" --required) || exit 1
libraries=$("$root/test/gleam/libraries.sh") || exit 1
check "the packages fit into Hex" fits_hex
check "they know their programs" knows_its_programs
check "the pages of the Gleam package link to each other" links_lead_to_pages
for suite in "$@"; do check "they are all that a user of $suite needs" serves_a_user "$suite"; done
finish
