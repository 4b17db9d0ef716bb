#!/bin/sh
# libpq.sh: unpacks the archives that Debian's libpq.a needs into build/libpq. Installing their package would bring LLVM with it.
# On another system it does nothing, and CMake says what is missing.
set -eu
dir=$(cd "$(dirname "$0")/../.." && pwd)/build/libpq
command -v apt-get >/dev/null || exit 0
version=$(dpkg-query -W -f '${Version}' libpq-dev 2>/dev/null) || exit 0
[ ! -e "$dir/$version" ] || exit 0
rm -rf "$dir"
mkdir -p "$dir/lists/partial"
cd "$dir"
package=postgresql-server-dev-${version%%.*}
apt() { apt-get -qq -o APT::Sandbox::User= "$@"; }
# The machine's lists may be missing or stale, and the archive keeps only the latest revisions.
apt download "$package=$version" 2>/dev/null || {
  set -- -o Dir::State::Lists="$dir/lists" -o Dir::Cache="$dir"
  apt "$@" update
  apt "$@" download "$package"
}
dpkg -x ./*.deb .
touch "$version"
