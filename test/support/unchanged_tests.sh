#!/bin/sh
# unchanged_tests.sh: prints a regular expression for the slow tests whose inputs are the same as in the commit
# `last_passed` of baseline.sh. CI leaves those out, and `make test-full` runs them all.
set -eu
root=$(cd "$(dirname "$0")/../.." && pwd)
. "$root/test/support/baseline.sh"
cd "$root"
released_version=$(git show "$last_passed:erl/gleam.toml" | sed -n 's/^version = "\(.*\)"/\1/p')
version=$(cnode/package/version.sh)

# Each release changes the version in several of these files.
if_unchanged() { # TESTS PATHSPEC...
  tests=$1
  shift
  changes=$(git diff -I"$released_version" -I"$version" "$last_passed" -- "$@")
  added=$(git ls-files --others --exclude-standard -- "$@")
  echo "$changes" | grep -q '^diff ' || [ -n "$added" ] || printf '|%s' "$tests"
}

set -- .ci/packages .cmake CMakeLists.txt 'cnode/*CMakeLists.txt' 'cnode/*.cmake'
printf '^(none'
if_unchanged install.fetch_content "$@" test/package/fetch_content.sh
set -- "$@" Makefile .ci/deps cnode/package test/package test/support/copy_tree.sh
if_unchanged install.archive "$@" rebar.config
set -- "$@" erl/gleam.toml erl/mix.exs erl/lib erl/src/companion/remora_binary.erl
if_unchanged install.sources "$@" rebar.config erl/remora.app.src
if_unchanged 'install.hex|setup.static' "$@" cnode ':!cnode/doc' erl/src erl/erlang erl/durable priv test/support/debian.sh
if_unchanged lint.findings .ci/packages .clang-format .clang-tidy .flake8 'test/support/lint*.sh' test/support/tidy.py
for model in test/model/*.pml; do if_unchanged "model.$(basename "$model" .pml)" "$model" test/model/run.sh; done
echo ')$'
