# baseline.sh, to be sourced: the commits whose API every later one keeps. Linters check only the files added after the first.
# shellcheck shell=sh disable=SC2034
baseline=b779f2a
last_release=d6237fc1
# CI has passed on this commit of main, so it need not repeat the slowest checks on what has not changed since.
last_passed=891a5e0d
later_releases="866444a9 9cdadb4b e087d880 $last_release $last_passed"
git -C "${root:?}" cat-file -e "$baseline^{commit}" 2>/dev/null || {
  echo "${0##*/}: this check needs a git clone with commit $baseline; in a shallow one, run git fetch --unshallow" >&2
  exit 1
}
