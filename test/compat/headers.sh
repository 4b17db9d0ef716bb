#!/bin/sh
# headers.sh: what was written against the C and C++ headers of earlier releases still builds. Ends with `N passed, N failed`.
set -u
root=$(cd "$(dirname "$0")/../.." && pwd)
. "$root/test/support/baseline.sh"
dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
. "$root/test/support/checks.sh"
cmake --install "$root/build/release" --prefix "$dir/prefix" >/dev/null
installed=$dir/prefix/include/remora
export PKG_CONFIG_PATH="$dir/prefix/lib/pkgconfig" LC_ALL=C

declarations() { # HEADER
  gcc -fsyntax-only -aux-info "$dir/functions" -x c "$1" && { sed 's|^/\*[^*]*\*/||' "$dir/functions" && gcc -E -dM -x c "$1"; } |
    grep -i remora_ | sort
}
keeps_c_declarations() {
  declarations "$tree/cnode/remora.h" >"$dir/old" && grep -q remora_start "$dir/old" &&
    ! declarations "$installed/remora.h" | comm -23 "$dir/old" - | grep .
}
keeps_public_headers() { ! grep -o '^#include "[^"]*"' "$tree/cnode/remora.hpp" | grep -vFf "$dir/included"; }

# shellcheck disable=SC2046 # These are lists of flags.
{
  links() { cc -o "$dir/program" "$tree/$1" $(pkg-config --cflags --libs remora); }
  compiles() { c++ -std=c++20 -fsyntax-only "$tree/$1" $(pkg-config --cflags remora); }
}

grep -o '^#include "[^"]*"' "$installed/remora.hpp" >"$dir/included"
for commit in $later_releases; do
  tree=$dir/$commit
  git -C "$root" archive --prefix="$commit/" "$commit" cnode test/bench test/examples test/support | tar -x -C "$dir"
  check "remora.h keeps the functions and macros of $commit" keeps_c_declarations
  check "remora.hpp keeps the headers of $commit" keeps_public_headers
  for program in test/examples/double_remora.c test/support/c_api_check.c; do check "its $program links" links $program; done
  for program in test/examples/store/store.cpp test/support/native_service.cpp; do
    check "its $program compiles" compiles $program
  done
done
finish
