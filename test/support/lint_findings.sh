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

# Each directory has one mistake, in a file that clang-tidy reads as an include of a clean neighbour.
finds_in_units() { # [--analyser], with lines of FILE FINDING TEXT as input
  rm -rf "$dir/units"
  while read -r file finding text; do
    mkdir -p "$dir/units/${file%/*}"
    echo 'int clean();' | tee "$dir/units/${file%/*}/clean.cpp" >"$dir/units/${file%/*}/clean_too.cpp"
    printf '%b\n' "$text" >"$dir/units/$file"
    echo "$file:.*$finding"
  done >"$dir/expected"
  test/support/lint.sh "$@" "$dir"/units/*/* >"$dir/report" 2>&1 && return 1
  while read -r pattern; do grep "$pattern" "$dir/report" || { cat "$dir/report"; return 1; }; done <"$dir/expected"
}

# This file stands for one that is older than the baseline, and has gained its second function since the release.
finds_only_in_new_lines() {
  printf 'int %s() { int zero = 0; return 1 / zero; }\n' former added >"$dir/older.cpp"
  cmake --preset lint -B "$dir/cmake" || return 1
  (
    export GIT_DIR="$root/$dir/git" GIT_WORK_TREE="$root"
    git init -q && git update-index --add --cacheinfo "100644,$(head -n 1 "$dir/older.cpp" | git hash-object -w --stdin),$dir/older.cpp" &&
      ! python3 -B test/support/tidy.py "$dir/cmake" --analyser --since "$(git write-tree)" "$dir/older.cpp" >"$dir/report" 2>&1
  ) && grep 'older.cpp:2:.*DivideZero' "$dir/report" && ! grep 'older.cpp:1:' "$dir/report"
}

check "clean files pass" accepts_clean_files
check clang-format finds format.cpp 'int  f();' clang-format-violations
check clang-tidy finds tidy.hpp 'struct BadName {};' readability-identifier-naming
check "clang-tidy, in every file of a directory" finds_in_units <<'END'
a/name.cpp identifier-naming struct BadName {};
b/name.hpp identifier-naming struct BadName {};
c/using.cpp unused-using-decls namespace n { int f(); } using n::f;
d/alias.cpp unused-alias-decls namespace n {} namespace m = n;
e/twice.hpp redundant-preprocessor #ifndef A\n#ifndef A\n#endif\n#endif
END
check "the analyser" finds_in_units --analyser <<'END'
a/path.cpp DivideZero int f() { int zero = 0; return 1 / zero; }
b/path.hpp DivideZero inline int f() { int zero = 0; return 1 / zero; }
c/leans.cpp undeclared int f() { return clean(); }
d/padded.hpp Excessive.padding struct s { char a; long double b; char c; long double d; char e; long double f; char g; };
END
check "the analyser, in the new lines of an older file" finds_only_in_new_lines
check shellcheck finds script.sh '#!/bin/sh\ncd somewhere\nls' SC2164
check flake8 finds unused.py 'import os' F401
check "gleam format" finds format.gleam 'pub fn  main() { Nil }' "FAILED  gleam format"
check erlc finds unused.erl '-module(unused).\nf() -> ok.' "f/0 is unused"
check "missing -spec" finds erl/src/untyped.erl '-module(untyped).\n-export([f/0]).\nf() -> ok.' "missing specification"
check dialyzer finds erl/src/typed.erl '-module(typed).\n-export([f/0]).\n-spec f() -> atom().\nf() -> 1.' "Invalid type specification"
finish
