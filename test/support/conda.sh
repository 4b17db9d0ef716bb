#!/bin/sh
# conda.sh gleam|otp27|otp29: installs that package of conda-forge below build/ with micromamba, once, and prints its directory.
# The versions are pinned here, so that only a commit changes what CI runs.
set -eu
case $1 in
gleam) package=gleam version=1.14.0 ;;
otp27) package=erlang version=27.3.4 ;;
otp29) package=erlang version=29.0.1 ;;
esac
prefix=$(cd "$(dirname "$0")/../.." && pwd)/build/conda/$package-$version
mkdir -p "${prefix%/*}"
exec 9>"$prefix.lock" # Tests that start together must not install it twice.
! command -v flock >/dev/null || flock 9 # macOS lacks it, and `make run` does one thing at a time.
if [ ! -e "$prefix/complete" ]; then
  command -v micromamba >/dev/null || { echo "conda.sh: installing $package $version needs micromamba in PATH" >&2; exit 1; }
  rm -rf "$prefix"
  micromamba create -q -y -p "$prefix" -c conda-forge "$package==$version" >&2
  touch "$prefix/complete"
fi
echo "$prefix"
