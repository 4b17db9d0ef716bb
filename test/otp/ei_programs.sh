#!/bin/sh
# ei_programs.sh SOURCE BEAMS: builds the unchanged C programs of ei_connect_SUITE and ei_accept_SUITE against the installed
# relink library, and puts them into the suites' data folders in BEAMS.
set -eu
here=$(cd "$(dirname "$0")" && pwd)
tests=$1/lib/erl_interface/test
shared=$tests/all_SUITE_data
beams=$2
cmake --install "$here/../../build/release" --prefix "$beams/prefix" >/dev/null
flags=$(PKG_CONFIG_PATH=$beams/prefix/lib/pkgconfig pkg-config --cflags --libs remora-ei)
erlc -o "$beams" "$shared/init_tc.erl" "$tests/runner.erl"

# shellcheck disable=SC2086 # A list of flags.
relink() { cc -w -I "$shared" -o "$@" "$shared/my_ussi.c" "$here/ei_missing.c" $flags; }

build() { # SUITE NODE
  data=$1_SUITE_data
  mkdir -p "$beams/$data"
  cd "$tests/$data"
  erl -noinput -pa "$beams" -s init_tc run "$1_test" -s erlang halt
  relink "$beams/$data/$1_test" "$1_test.c" "$1_test_decl.c" "$shared/ei_runner.c"
  relink "$beams/$data/$2" "$2.c"
}

build ei_connect einode
build ei_accept eiaccnode
