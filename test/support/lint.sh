#!/bin/sh
# lint.sh [--analyser] [FILE...]: runs the linters on these files, by default on all that were added after the baseline.
# A moved file keeps its age.
#
# With --analyser it runs only clang's static analyser, which takes too long for CI. The default then also has the
# lines that older files have gained since the last release.
# Ends with `N passed, N failed`, one for each linter that had files.
set -u
root=$(cd "$(dirname "$0")/../.." && pwd)
cd "$root" || exit 1
dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
. test/support/checks.sh
. test/support/no_busy_wait.sh
. test/support/baseline.sh

analyser=
[ "${1:-}" != --analyser ] || { analyser=yes; shift; }
if [ $# -gt 0 ]; then printf '%s\n' "$@"; else test/support/new_files.sh || exit 1; fi >"$dir/files"

# lint NAME PATTERN COMMAND...: runs the command on the files whose paths match.
lint() {
  name=$1
  files=$(grep -E "$2" "$dir/files") || { echo "$name has no files"; return; }
  shift 2
  # shellcheck disable=SC2086 # a list of files
  check "$name on $(echo "$files" | wc -l) files" "$@" $files
}

# The lint preset compiles each file alone with clang, as clang-tidy needs it.
tidy() {
  make -s CMakeUserPresets.json && cmake --preset lint -B "$dir/cmake" >/dev/null &&
    python3 -B test/support/tidy.py "$dir/cmake" "$@"
}

gleam_format() { gleam=$(test/gleam/compiler.sh --required) && "$gleam" format --check "$@"; }

# Dialyzer checks the whole package, because new modules call old ones, and old ones gain new lines.
types() {
  plt=build/lint/otp-$(erl -noinput -eval 'io:put_chars(erlang:system_info(version)), halt().').plt
  mkdir -p build/lint "$dir/package"
  if [ ! -s "$plt" ]; then # Another run may be reading it, so it appears by a rename.
    dialyzer --build_plt --output_plt "$plt.$$" --apps erts kernel stdlib crypto ssl public_key inets || [ $? -eq 2 ] || return 1
    mv "$plt.$$" "$plt"
  fi
  # Dialyzer reads the debug information, so the code need not be optimised.
  erlc +no_ssa_opt +debug_info -o "$dir/package" erl/src/*/*.erl erl/erlang/*.erl &&
    erlc -Werror +no_ssa_opt +debug_info +warn_missing_spec -o "$dir/package" "$@" || return 1
  dialyzer --plt "$plt" --fullpath -Wunmatched_returns -Werror_handling -Wunknown "$dir"/package/*.beam
}

if [ -n "$analyser" ]; then
  paths='\.(cpp|hpp|c|h)$'
  lint "the analyser" "$paths" tidy --analyser
  if [ $# -eq 0 ]; then
    mv "$dir/files" "$dir/new"
    git diff --name-only --diff-filter=d "$last_release" | grep -vxFf "$dir/new" >"$dir/files"
    lint "the analyser of new lines" "$paths" tidy --analyser --since "$last_release"
  fi
  finish
  exit
fi

lint clang-format '\.(cpp|hpp|c|h)$' clang-format --dry-run -Werror
# SC2119 objects to leaving out optional arguments, and SC2317 takes functions that `check` or a trap calls for unreachable.
lint shellcheck '\.sh$' shellcheck --external-sources --source-path=SCRIPTDIR --exclude=SC2119,SC2317
lint flake8 '\.py$' flake8
lint "gleam format" '\.gleam$' gleam_format
lint erlc '\.erl$' erlc -Werror -I test/beam -o "$dir"
lint dialyzer '(^|/)erl/(src|erlang|durable/src)/.*\.erl$' types
lint clang-tidy '\.(cpp|hpp|c|h)$' tidy
finish
