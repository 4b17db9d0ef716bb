#!/bin/sh
# commands_test.sh: tests `make test` and `make release-check` themselves, in a small repository that has the real Makefile and
# scripts. Ends with `N passed, N failed`.
set -u
root=$(cd "$(dirname "$0")/../.." && pwd)
dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
. "$root/test/support/checks.sh"

mkdir -p "$dir/project/build/release"
cd "$root" || exit 1
cp --parents Makefile .gitignore erl/gleam.toml cnode/package/version.sh test/gleam/libraries.sh test/release/*.* \
  test/support/test.sh test/support/count.awk test/support/no_busy_wait.sh "$dir/project"
for library in stdlib erlang otp; do install -D /dev/null "$dir/gleam_$library/gleam.toml"; done
cd "$dir/project" || exit 1
sed -i '/^programs: build/,+1c programs:' Makefile
install -D /bin/true .ci/deps

# Each test notes that it ran, and then does what the file of its name says.
add_test() { # NAME PROPERTIES
  : >"$dir/$1"
  echo "add_test($1 sh -c \"echo $1 >>$dir/ran && . $dir/$1\")"
  echo "set_tests_properties($1 PROPERTIES $2)"
}
{
  add_test fast "LABELS quick"
  add_test setup.b "LABELS release FIXTURES_SETUP b"
  add_test a "LABELS release"
  add_test b "LABELS release FIXTURES_REQUIRED b DEPENDS a"
} >build/release/CTestTestfile.cmake

commit() {
  git add -A && git -c user.name=test -c user.email=test@localhost commit -q --allow-empty -m "$1" && git rev-parse --short=8 HEAD
}
runs() { # EXIT_CODE TESTS [VARIABLE=VALUE...] COMMAND...
  expected="$1 $2"
  shift 2
  : >"$dir/ran"
  env -i PATH="$PATH" GLEAM_DEPS="$dir" "$@" >"$dir/report" 2>&1
  actual="$? $(sort "$dir/ran" | xargs)"
  cat "$dir/report"
  echo "expected: $expected; actual: $actual"
  [ "$actual" = "$expected" ]
}
shows() { grep -E "$1" "$dir/report"; }
is_gone() { ! ps -o stat= -p "$1" | grep -v Z; }

is_interrupted() {
  echo "echo \$\$ >$dir/sleeper; exec sleep 600" >"$dir/b"
  python3 -B test/release/check.py build/release-check.txt --make programs >"$dir/interrupted" &
  running=$!
  wait_for grep "passed a" build/release-check.txt && wait_for test -s "$dir/sleeper"
  runs 2 "" make release-check
  kill "$running"
  ! wait "$running" && shows "another one" && grep -E "^pending +b" "$dir/interrupted" && wait_for is_gone "$(cat "$dir/sleeper")"
}
resumes_and_fails() { echo false >"$dir/b" && runs 2 "b setup.b" make release-check && shows "^failed +$first b"; }
passes_after_a_fix() {
  : >"$dir/b"
  second=$(commit fix) && runs 0 "b setup.b" make release-check && shows "^passed +$first a" && shows "^passed +$second b"
}
fails_with_its_fixture() {
  echo false >"$dir/setup.b" && runs 2 setup.b make release-check T=b && shows "^failed +$second b" &&
    : >"$dir/setup.b" && runs 0 "b setup.b" make release-check
}
notices_an_edit() { echo "touch $PWD/edited" >"$dir/a" && runs 2 a make release-check T=a && shows "^pending +a"; }
forgets_other_branches() { git reset -q --hard "$first" && runs 0 "a b setup.b" make release-check; }
forgets_other_versions() { echo 'version = "9.0.0"' >erl/gleam.toml && commit version && runs 0 "a b setup.b" make release-check; }

git init -q -b main
first=$(commit first)
check "make test takes no selection from the environment" runs 0 fast T=other EXCEPT=. TIER=release make test
check "it takes one from its command line" runs 0 a make test TIER=release 'T=^a$'
check "a release check excludes a second one, and ends its tests when interrupted" is_interrupted
check "the next run does only the rest, and can fail" resumes_and_fails
check "each result keeps its commit after a fix" passes_after_a_fix
check "nothing runs once all have passed" runs 0 "" T=a CASE=other make release-check
check "a repeat that cannot start withdraws the pass" fails_with_its_fixture
check "a selection of no test is refused" runs 2 "" make release-check T=other
check "a part of a test is refused" runs 2 "" make release-check T=a CASE=other
check "another program is refused" runs 2 "" REMORA_BIN=other make release-check T=a
check "a result after an edit does not count" notices_an_edit
check "uncommitted changes are refused" runs 2 "" make release-check
rm edited
: >"$dir/a"
check "a test that is left out keeps the check from passing" runs 2 "" make release-check EXCEPT=a
check "a result of a dropped commit does not count, nor does the pass before it" forgets_other_branches
check "a new version begins again" forgets_other_versions
finish
