#!/bin/sh
# arm64.sh: build/arm64, what a static program for 64-bit ARM is compiled with on another machine: Debian's own packages for
# that processor, unpacked beside this machine's and not installed. The compiler is g++-aarch64-linux-gnu.
set -eu
dir=$(cd "$(dirname "$0")/../.." && pwd)/build/arm64
[ ! -e "$dir/complete" ] || [ ! -e "$dir/root/usr/include/postgresql" ] || exit 0
rm -rf "$dir"
mkdir -p "$dir/lists/partial" "$dir/archives/partial" "$dir/root"
cd "$dir/archives"
apt() {
  apt-get -q -o APT::Architecture=arm64 -o APT::Architectures=arm64 -o Dir::State::Lists="$dir/lists" \
    -o Dir::State::status=/dev/null -o Dir::Cache="$dir" -o APT::Sandbox::User= "$@"
}
apt update
# The headers, and the packages that they name by version: CMake wants to see those files, too.
boost=$(dpkg-query -S /usr/include/boost/version.hpp | cut -d: -f1)
postgres=$(dpkg-query -W -f '${Version}' libpq-dev | cut -d. -f1)
apt download libpq-dev "postgresql-server-dev-$postgres"
apt download libssl-dev libc-ares-dev erlang-dev "$boost" libfmt-dev libspdlog-dev libtomlplusplus-dev libcli11-dev \
  $(dpkg-query -W -f '${Depends}\n' libfmt-dev libspdlog-dev libtomlplusplus-dev | grep -oE 'lib(fmt|spdlog|tomlplusplus)[0-9][^ ,]*')
for package in *.deb; do dpkg -x "$package" ../root; done
touch ../complete
