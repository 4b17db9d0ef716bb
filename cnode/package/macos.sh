#!/bin/sh
# macos.sh: fills build/macos-tools with what macos.cmake needs to compile for arm64 macOS on Linux: conda-forge's zig, which has
# clang and the system's headers, and its libraries for that target.
set -eu
dir=$(cd "$(dirname "$0")/../.." && pwd)/build/macos-tools
[ ! -e "$dir/complete" ] || exit 0
command -v micromamba >/dev/null || { echo "remora: compiling for macOS on Linux needs micromamba in PATH" >&2; exit 1; }
release=14.0
rm -rf "$dir"
mkdir -p "$dir/include"
micromamba create -y -p "$dir/zig" -c conda-forge zig=0.15 >/dev/null
CONDA_OVERRIDE_OSX=$release micromamba create -y -p "$dir/root" --platform osx-arm64 -c conda-forge \
  openssl c-ares erlang libboost-headers fmt spdlog >/dev/null
# The headers of these three are the whole library, on any system.
ln -s /usr/include/CLI /usr/include/doctest /usr/include/toml++ "$dir/include"
# libpq is loaded at run time, so its headers are enough too.
ln -s /usr/include/postgresql "$dir/root/include"

tool() { # NAME [OPTIONS]
  printf '#!/bin/sh\nZIG_GLOBAL_CACHE_DIR="%s/cache" exec "%s/zig/bin/zig" %s "$@"\n' "$dir" "$dir" "$*" >"$dir/$1"
  chmod +x "$dir/$1"
}
for compiler in cc c++; do tool $compiler -target "aarch64-macos.$release" -g0 -fno-sanitize=undefined; done
tool ar
tool ranlib
touch "$dir/complete"
