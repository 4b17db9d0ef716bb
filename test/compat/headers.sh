#!/bin/sh
# headers.sh: what was written against the C and C++ headers of the last release still builds, also with its
# link flags. Ends with `N passed, N failed`.
set -u
root=$(cd "$(dirname "$0")/../.." && pwd)
. "$root/test/support/baseline.sh"
dir=$(mktemp -d)
. "$root/test/support/checks.sh"
. "$root/test/support/epmd.sh"
trap 'stop_epmd; rm -rf "$dir"' EXIT
start_epmd || exit 1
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

# Users copy the flags that pkg-config prints for remora-ei into their makefiles.
released_wraps() {
  { sed -n '/^set(replaced/,/refused})/p' "$tree/cnode/relink/relink.cmake"; echo "message(\${REMORA_EI_WRAP})"; } >"$dir/wraps.cmake"
  cmake -P "$dir/wraps.cmake" 2>&1
}
relinked_program_answers() {
  relinks test/examples/double_ei.c || return 1
  REMORA_COOKIE=c timeout 120 "$dir/program" "ei@127.0.0.1" >"$dir/ready" &
  relinked=$!
  wait_for grep -q ready "$dir/ready" && erl -noinput -name "vm@127.0.0.1" -setcookie c \
    -eval "42 = gen_server:call({double, 'ei@127.0.0.1'}, 21, 60000), halt()." -env ERL_CRASH_DUMP /dev/null && wait "$relinked"
}

# shellcheck disable=SC2046 # These are lists of flags.
{
  links() { cc -o "$dir/program" "$tree/$1" $(pkg-config --cflags --libs remora); }
  relinks() { cc -o "$dir/program" "$tree/$1" -pthread $(released_wraps) -lremora_ei $(pkg-config --cflags --libs remora); }
  compiles() { c++ -std=c++20 -fsyntax-only "$tree/$1" $(pkg-config --cflags remora); }
}

grep -o '^#include "[^"]*"' "$installed/remora.hpp" >"$dir/included"
tree=$dir/released
git -C "$root" archive --prefix=released/ "$last_release" cnode test/bench test/examples test/support | tar -x -C "$dir"
check "remora.h keeps the functions and macros of the last release" keeps_c_declarations
check "remora.hpp keeps its headers" keeps_public_headers
for program in test/examples/double_remora.c test/support/c_api_check.c; do check "its $program links" links $program; done
check "an ei program runs with its link flags" relinked_program_answers
for program in test/examples/store/store.cpp test/support/native_service.cpp; do
  check "its $program compiles" compiles $program
done
finish
