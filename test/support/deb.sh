#!/bin/sh
# deb.sh: the Debian package of build/release is clean, and is installed, upgraded and purged in a root of Debian 12 that has
# nothing else. Needs root. The root is kept in build/debian12. Ends with `N passed, N failed`.
set -u
root=$(cd "$(dirname "$0")/../.." && pwd)
debian=$root/build/debian12
out=$root/build/deb
dir=$out
version=$("$root/cnode/package/version.sh")
deb_version=$(echo "$version" | tr - '~')
export DEBFULLNAME="A packager" DEBEMAIL=packager@debian.org LC_ALL=C.UTF-8 DEBIAN_FRONTEND=noninteractive
. "$root/test/support/checks.sh"
. "$root/test/support/debian.sh"

is_made() { "$root/cnode/package/deb.sh" "$out" && "$root/cnode/package/deb.sh" "$out" "$version+next"; }
is_clean() { [ -z "$(lintian --allow-root "$out/remora_${deb_version}_"*.deb | tee /dev/stderr)" ]; }

has_root() {
  [ ! -e "$debian/.complete" ] || return 0
  rm -rf "$debian"
  debootstrap --variant=minbase bookworm "$debian" "$(mirror)" && touch "$debian/.complete"
}
inside() { chroot "$debian" "$@"; }
is_installed() { # VERSION
  cp "$out/remora_$1_"*.deb "$debian/tmp/remora.deb" && inside apt-get install -y -q --no-install-recommends /tmp/remora.deb &&
    [ "$(inside remora --version)" = "$version" ]
}
has_a_cookie() { [ "$(stat -c '%a %U %s' "$debian/etc/remora/cookie")" = "400 root 40" ]; }
has_its_pages() {
  "$root/cnode/package/manual.sh" "$out/manual" || return 1
  for page in README.md CHANGELOG.md cnode erl examples; do diff -r "$out/manual/$page" "$debian/usr/share/doc/remora/$page" || return 1; done
}
# The machine is booted for that one command, and ends with its exit code (systemd-run-generator(8)).
runs_under_systemd() {
  inside apt-get install -y -q --no-install-recommends systemd dbus erlang-base && cp "$root/test/package/unit.sh" "$debian/root" &&
    timeout 600 systemd-nspawn -q -D "$debian" --register=no --keep-unit --private-network --boot quiet systemd.run=/root/unit.sh </dev/null
}
keeps_settings() {
  echo "# ours" >>"$debian/etc/remora/node.toml"
  cookie=$(cat "$debian/etc/remora/cookie")
  is_installed "$deb_version+next" && tail -n 1 "$debian/etc/remora/node.toml" | grep -q '^# ours$' &&
    [ "$(cat "$debian/etc/remora/cookie")" = "$cookie" ]
}
leaves_nothing() {
  inside apt-get purge -y -q remora && [ ! -e "$debian/etc/remora" ] && [ -z "$(inside find / -xdev -name '*remora*' -not -path '/proc/*' \
    -not -path '/var/*' -not -path '/tmp/*' | tee /dev/stderr)" ]
}
exposes_little() { # at most 2.0 of 10
  sed 's|@bindir@|/usr/bin|' "$root/cnode/package/remora@.service.in" >"$out/remora@node.service"
  systemd-analyze security --offline=true --threshold=20 "$out/remora@node.service"
}

mkdir -p "$out"
check "the package is made" is_made
check "lintian has nothing to say" is_clean
check "the unit exposes little" exposes_little
check "there is a Debian 12 of its own" has_root
check "it is installed" is_installed "$deb_version"
check "it has a cookie that root alone can read" has_a_cookie
check "its pages are where their links lead" has_its_pages
check "its unit runs under systemd, whose watchdog it feeds" runs_under_systemd
check "an upgrade keeps the settings" keeps_settings
check "purged, it leaves nothing" leaves_nothing
finish
