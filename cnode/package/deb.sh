#!/bin/sh
# deb.sh FOLDER [VERSION]: makes a Debian package of build/release in FOLDER, with debhelper. Who makes it is its maintainer: DEBFULLNAME
# and DEBEMAIL, as for all tools of Debian.
set -eu
root=$(cd "$(dirname "$0")/../.." && pwd)
version=${2:-$("$root/cnode/package/version.sh")}
version=$(echo "$version" | tr - '~') # Debian sorts 1.2.3~dev before 1.2.3.
packager="${DEBFULLNAME:-$(id -un)} <${DEBEMAIL:-$(id -un)@$(hostname -f)}>"
mkdir -p "$1"
out=$(cd "$1" && pwd)
source=$out/remora-$version
rm -rf "$source"
mkdir "$source"
cp -R "$root/cnode/package/debian" "$source"
sed -i "s/@packager@/$packager/" "$source/debian/control"
when=$("$root/cnode/package/source_date.sh" -R)
{
  printf 'remora (%s) unstable; urgency=medium\n\n  * See CHANGELOG.md.\n\n' "$version"
  printf ' -- %s  %s\n' "$packager" "$when"
} >"$source/debian/changelog"
cd "$source"
REMORA_BUILD=$root/build/release dpkg-buildpackage -b -us -uc --no-check-builddeps >"$out/deb.log" 2>&1 ||
  { cat "$out/deb.log" >&2; exit 1; }
rm -rf "$source"
ls "$out"/remora_"$version"_*.deb
