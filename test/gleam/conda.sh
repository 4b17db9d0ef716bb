#!/bin/sh
# conda.sh NAME PACKAGE: installs conda-forge's package into build/NAME with micromamba, once, and prints that directory.
set -eu
prefix=$(cd "$(dirname "$0")/../.." && pwd)/build/$1
mkdir -p "${prefix%/*}"
exec 9>"$prefix.lock" # Tests that start together must not install it twice.
! command -v flock >/dev/null || flock 9 # macOS lacks it, and `make run` does one thing at a time.
ls "$prefix/conda-meta/${2%=*}"-*.json >/dev/null 2>&1 || micromamba create -q -y -p "$prefix" -c conda-forge "$2" >&2
echo "$prefix"
