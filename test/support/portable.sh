#!/bin/sh
# portable.sh SUITE/COMPILER/BOOST...: builds the program, the example and the units with the compilers and libraries of other
# Debians, and runs the units there. A warning is an error, as it is for `make build`. Takes five minutes for each, so only
# the release check runs it. Needs root. Ends with `N passed, N failed`.
#
# Each has a root of its own below build/portable, whose packages are unpacked and not installed (debian.sh). What it builds stays
# there, for the next time.
set -u
top=$(cd "$(dirname "$0")/../.." && pwd)
dir=$top/build/portable
mkdir -p "$dir"
. "$top/test/support/checks.sh"
. "$top/test/support/debian.sh"
: "${1:?name SUITE/COMPILER/BOOST, as test/release.cmake does}"
libraries=$(awk '/^[a-z0-9]+:/ { inside = $1 == "build:"; next } inside && !/^#/' "$top/.ci/packages" | sed 's/libboost[^ ]*//')

inside() { # COMMAND...: in the root, with nothing of this machine's environment
  env -i PATH=/usr/bin:/usr/sbin HOME=/root LANG=C.UTF-8 CC=gcc CXX="$compiler" \
    unshare --mount sh -c 'mount -t proc proc "$0/proc" && exec chroot "$0" "$@"' "$root" "$@"
}

builds_with() ( # SUITE COMPILER BOOST
  suite=$1
  compiler=$2
  root=$dir/$1-$2-$3
  # shellcheck disable=SC2086 # a list of words
  keep_root "$root" base-files dash coreutils grep sed gawk findutils $libraries "$(echo "$2" | sed 's/clang++/clang/')" "libboost$3-dev"
  echo 'root:x:0:0:root:/root:/bin/sh' >"$root/etc/passwd"
  # An older g++ would link with a libstdc++ of its own, which is too old for Debian's libraries.
  for own in "$root"/usr/lib/gcc/*/*/libstdc++.so; do ln -sf "/usr/lib/$(uname -m)-linux-gnu/libstdc++.so.6" "$own"; done
  # Files keep their times, so that only what changed is built again.
  rm -rf "$root/src"
  mkdir "$root/src"
  (cd "$top" && git ls-files -z | xargs -0 cp --parents --no-dereference --preserve=timestamps -t "$root/src") &&
    inside cmake -S /src -B /out -G Ninja -Wno-dev -DCMAKE_COMPILE_WARNING_AS_ERROR=ON &&
    inside cmake --build /out --target remora_program calc unit -- -k 0 && inside /out/cnode/remora --version &&
    inside /out/test/unit --no-colors=true
)

for tools in "$@"; do check "it builds with $tools, and its units pass" builds_with $(echo "$tools" | tr / ' '); done
finish
