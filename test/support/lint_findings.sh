#!/bin/sh
# lint_findings.sh: plants one mistake for each linter, which lint.sh must report. Ends with `N passed, N failed`.
set -u
root=$(cd "$(dirname "$0")/../.." && pwd)
cd "$root" || exit 1
dir=build/lint/planted # The C++ linters find their settings in a parent directory.
rm -rf "$dir"
mkdir -p "$dir/erl/src"
. test/support/checks.sh

finds() { # FILE TEXT FINDING
  printf '%b\n' "$2" >"$dir/$1"
  ! test/support/lint.sh "$dir/$1" >"$dir/report" 2>&1 && grep -F "$3" "$dir/report" && return
  cat "$dir/report"
  return 1
}
accepts_clean_files() {
  printf '%s\n' '-module(clean).' '-export([f/0]).' '-spec f() -> binary().' 'f() -> remora_binary:wanted().' >"$dir/erl/src/clean.erl"
  printf '%s\n' '#pragma once' '#include "etf/term.hpp"' 'int clean();' >"$dir/clean.hpp"
  test/support/lint.sh "$dir/erl/src/clean.erl" "$dir/clean.hpp"
}

check "clean files pass" accepts_clean_files
check clang-format finds format.cpp 'int  f();' clang-format-violations
check clang-tidy finds tidy.hpp 'struct BadName {};' readability-identifier-naming
check shellcheck finds script.sh '#!/bin/sh\ncd somewhere\nls' SC2164
check flake8 finds unused.py 'import os' F401
check "gleam format" finds format.gleam 'pub fn  main() { Nil }' "FAILED  gleam format"
check erlc finds unused.erl '-module(unused).\nf() -> ok.' "f/0 is unused"
check "missing -spec" finds erl/src/untyped.erl '-module(untyped).\n-export([f/0]).\nf() -> ok.' "missing specification"
check dialyzer finds erl/src/typed.erl '-module(typed).\n-export([f/0]).\n-spec f() -> atom().\nf() -> 1.' "Invalid type specification"
finish
