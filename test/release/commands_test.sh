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
cp --parents Makefile .gitignore erl/gleam.toml cnode/package/version.sh test/gleam/libraries.sh test/release/*.py test/release/*.sh \
  test/support/test.sh test/support/count.awk test/support/no_busy_wait.sh "$dir/project"
for library in stdlib erlang otp; do install -D /dev/null "$dir/gleam_$library/gleam.toml"; done
cd "$dir/project" || exit 1
sed -i -e '/^programs: build/,+1c programs:' -e '/^configured:/,+1c configured:' Makefile
record=test/release/record.txt
echo 'seldom model' >test/release/conditional.txt
touch model
# shellcheck disable=SC2016 # The sourced file expands it.
echo 'last_release=$(git rev-list --max-parents=0 HEAD)' >test/support/baseline.sh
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
  add_test seldom "LABELS release"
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
  env -i PATH="$PATH" GLEAM_DEPS="$dir" python3 -B test/release/check.py $record --make programs >"$dir/interrupted" &
  running=$!
  wait_for grep "^passed.* a$" $record && wait_for test -s "$dir/sleeper"
  runs 2 "" make release-check
  kill "$running"
  ! wait "$running" && shows "another one" && grep -E "^pending .* b$" "$dir/interrupted" && wait_for is_gone "$(cat "$dir/sleeper")"
}
resumes_and_fails() { echo false >"$dir/b" && runs 2 "b setup.b" make release-check && shows "^failed +$first .* b$"; }
passes_after_a_fix() {
  : >"$dir/b"
  echo fixed | tee test/case README.md >/dev/null
  second=$(commit fix) && runs 0 "b setup.b" make release-check && shows "^passed +$first .* a$" &&
    shows "^passed +$second .* b$"
}
fails_with_its_fixture() {
  echo false >"$dir/setup.b" && runs 2 setup.b make release-check T=b && shows "^failed +$second .* b$" &&
    : >"$dir/setup.b" && runs 0 "b setup.b" make release-check
}
notices_an_edit() { echo "touch $PWD/edited" >"$dir/a" && runs 2 a make release-check T=a && shows "^pending .* a$"; }
resumes_in_a_clone() (
  commit results && git clone -q . "$dir/clone" && cp -R build .ci "$dir/clone" && cd "$dir/clone" && runs 0 a make release-check
)
commits_the_record_meanwhile() {
  runs 0 a make release-check && commit results
  echo "cd $PWD && git add $record && git -c user.name=test -c user.email=test@localhost commit -qm record" >"$dir/a"
  runs 0 a make release-check T=a && [ "$(git log -1 --format=%s)" = record ] && : >"$dir/a"
}
forgets_other_branches() {
  cp $record "$dir/record" && git reset -q --hard "$first" && cp "$dir/record" $record && runs 0 "a b setup.b" make release-check
}
forgets_other_versions() {
  echo 'version = "9.0.0"' >erl/gleam.toml && commit version && runs 0 "a b setup.b" make release-check &&
    [ "$(grep '^version' $record)" = "version 9.0.0" ]
}
forgets_another_product() { echo fixed >cnode/node.cpp && commit product && runs 0 "a b setup.b" make release-check; }
fails_although_unchanged() {
  echo false >"$dir/seldom" && runs 2 seldom make release-check T=seldom && : >"$dir/seldom" &&
    sed -i -E 's/^failed +[0-9a-f]+/failed deadbeef/' $record && runs 0 seldom make release-check
}
runs_after_a_change() { rm $record && echo new >model && commit model && runs 0 "a b seldom setup.b" make release-check; }
reads_an_edited_record() { sed -i -e '1s/^/\xef\xbb\xbf/' -e 's/$/ \r/' $record && runs 0 "" make release-check; }
refuses_a_merge_conflict() { echo ======= >>$record && runs 2 "" make release-check && shows "$record:[0-9]+: "; }
refuses_newer_syntax() {
  mkdir "$dir/newer" && cp -R "$dir"/gleam_* "$dir/newer" && mkdir "$dir/newer/gleam_stdlib/src" &&
    echo '-module(newer). f() -> ~~.' >"$dir/newer/gleam_stdlib/src/newer.erl" &&
    runs 2 "" GLEAM_DEPS="$dir/newer" make release-check T=a && shows "cannot compile the Gleam libraries"
}
refuses_a_lost_file() { rm model $record && commit lost && runs 2 "" make release-check && shows "files that exist"; }

git init -q -b main
first=$(commit first)
check "make test takes no selection from the environment" runs 0 fast T=other EXCEPT=. TIER=release make test
check "it takes one from its command line" runs 0 a make test TIER=release 'T=^a$'
check "a release check excludes a second one, and ends its tests when interrupted" is_interrupted
check "the next run does only the rest, and can fail" resumes_and_fails
check "each result keeps its commit after the fix of a test or a page" passes_after_a_fix
check "nothing runs once all have passed" runs 0 "" T=a CASE=other GLEAM_DEPS=stand-ins make release-check
check "a repeat that cannot start withdraws the pass" fails_with_its_fixture
check "a selection of no test is refused" runs 2 "" make release-check T=other
check "a part of a test is refused" runs 2 "" make release-check T=a CASE=other
check "another program is refused" runs 2 "" REMORA_BIN=other make release-check T=a
check "the stand-ins are refused" runs 2 "" GLEAM_DEPS=stand-ins make release-check T=a
check "libraries that this OTP cannot compile are refused" refuses_newer_syntax
check "a result after an edit does not count" notices_an_edit
check "uncommitted changes are refused" runs 2 "" make release-check
rm edited
: >"$dir/a"
check "a test that is left out keeps the check from passing" runs 2 "" make release-check EXCEPT=a
check "another machine resumes from the committed record" resumes_in_a_clone
check "the record can be committed during a run" commits_the_record_meanwhile
check "a result of a dropped commit does not count, nor does the pass before it" forgets_other_branches
check "a new version begins again" forgets_other_versions
check "so does any other change of the product" forgets_another_product
check "a test whose files are unchanged runs on request, and its failure outlasts a rebase" fails_although_unchanged
check "it runs by itself once they have changed" runs_after_a_change
check "a record that an editor has saved reads the same" reads_an_edited_record
check "a damaged record is refused" refuses_a_merge_conflict
check "a condition on a file that is gone is refused" refuses_a_lost_file
finish
