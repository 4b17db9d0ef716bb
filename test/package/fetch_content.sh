#!/bin/sh
# fetch_content.sh: a CMake project gets the library from a git URL, and builds nothing else of remora. Ends with
# `N passed, N failed`.
set -u
root=$(cd "$(dirname "$0")/../.." && pwd)
dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
. "$root/test/support/checks.sh"

# The repository has the working tree as it is, also what is not committed.
make_repository() {
  git init -q -b main "$dir/remora" &&
    (cd "$root" && tar -c CMakeLists.txt cnode erl/gleam.toml erl/durable/priv priv/lease) | tar -x -C "$dir/remora" &&
    git -C "$dir/remora" add . && git -C "$dir/remora" -c user.name=test -c user.email=test@localhost commit -qm copy
}

builds() {
  mkdir -p "$dir/user/base"
  echo '#error This is not the header of remora.' >"$dir/user/base/bytes.hpp"
  sed 's#<remora.hpp>#<remora/remora.hpp>#' "$root/test/examples/calc.cpp" >"$dir/user/calc.cpp"
  cat >"$dir/user/CMakeLists.txt" <<END
cmake_minimum_required(VERSION 3.25)
project(user CXX)
include(FetchContent)
FetchContent_Declare(remora GIT_REPOSITORY file://$dir/remora GIT_TAG main)
FetchContent_MakeAvailable(remora)
add_executable(calc calc.cpp)
target_include_directories(calc PRIVATE .)
target_link_libraries(calc PRIVATE remora::remora)
END
  cmake -S "$dir/user" -B "$dir/build" -G Ninja -DCMAKE_BUILD_TYPE=Unoptimised && cmake --build "$dir/build" --parallel "$(nproc)"
}

runs() { "$dir/build/calc" 2>&1 | grep '^usage: calc'; }
built_only_the_library() { [ "$(find "$dir/build/_deps/remora-build" -type f \( -name '*.a' -o -name remora \) -printf %f)" = libremora.a ]; }

check "the repository is made" make_repository
check "the project builds" builds
check "its program runs" runs
check "only the library was built" built_only_the_library
finish
