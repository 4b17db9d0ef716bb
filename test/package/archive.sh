#!/bin/sh
# archive.sh: the documented commands work in a source archive, which has no .git and nothing built, and also on a Linux without
# apt. Ends with `N passed, N failed`.
set -u
root=$(cd "$(dirname "$0")/../.." && pwd)
dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
. "$root/test/support/checks.sh"
"$root/test/support/copy_tree.sh" "$dir/remora"
cd "$dir/remora" || exit 1
export GIT_CEILING_DIRECTORIES="$dir" PKG_CONFIG_PATH="$dir/prefix/lib/pkgconfig"
unset REMORA_BIN

mkdir "$dir/bin" "$dir/mocks"
find /usr/bin -mindepth 1 -maxdepth 1 ! -name 'dpkg*' ! -name 'apt*' ! -name sudo ! -name git -exec ln -st "$dir/bin" {} +
without_apt() { env PATH="$dir/bin" "$@"; }

names_all_missing_libraries() {
  ! cmake -S . -B "$dir/lacking" -DCMAKE_DISABLE_FIND_PACKAGE_Boost=ON -DCMAKE_DISABLE_FIND_PACKAGE_fmt=ON \
    -DCMAKE_DISABLE_FIND_PACKAGE_CLI11=ON -DCMAKE_DISABLE_FIND_PACKAGE_doctest=ON >"$dir/message" 2>&1 || return 1
  cat "$dir/message"
  [ "$(grep -cE 'CMake Error|libboost|libfmt|libcli11|doctest-dev' "$dir/message")" -eq 5 ]
}

names_all_missing_tools() {
  cp -a "$dir/bin" "$dir/fewer" && rm "$dir/fewer/cmake" "$dir/fewer/ninja" &&
    env PATH="$dir/fewer" make build/debug/build.ninja 2>&1 | grep 'needs.* cmake ninja'
}

# shellcheck disable=SC2046 # A list of flags.
links() { cc -o "$dir/example" "$dir/prefix/share/doc/remora/examples/$1" $(pkg-config --cflags --libs "$2"); }

mock() { printf '#!/bin/sh\n%s\n' "$2" >"$dir/mocks/$1" && chmod +x "$dir/mocks/$1"; }

# The user is not root and sits at a terminal, dpkg knows none of the libraries, and sudo wants a password.
rebar3_asks_no_password() {
  mock id 'echo 1000' && mock dpkg-query 'exit 1' && mock sudo "echo \"sudo \$*\" >>'$dir/sudo'; exit 1" &&
    PATH=$dir/mocks:$PATH ERL_COMPILER_OPTIONS=no_ssa_opt script -qec 'rebar3 compile' /dev/null </dev/null &&
    [ -s "$dir/sudo" ] && ! grep -v '^sudo -n ' "$dir/sudo"
}

check "each make target builds what it uses" python3 test/package/targets.py
make -s clean
check "one message names all missing libraries" names_all_missing_libraries
check "one message names all missing tools" names_all_missing_tools
check "make install works without apt" without_apt make install PREFIX="$dir/prefix"
check "the example of the C API links" links double_remora.c remora
check "the ei example relinks" links double_ei.c remora-ei
check "rebar3 never asks for a password" rebar3_asks_no_password
check "make deb works" make deb
check "the Hex packages are made without apt" without_apt cnode/package/package.sh build/package priv/remora
finish
