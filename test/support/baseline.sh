# baseline.sh, to be sourced: the commits whose API every later one keeps. Linters check only the files added after the first.
# shellcheck shell=sh disable=SC2034
baseline=b779f2a
last_release=3dd8c8bf
later_releases="866444a9 9cdadb4b e087d880 d6237fc1 58aaba34 $last_release"
git -C "${root:?}" cat-file -e "$baseline^{commit}" 2>/dev/null || {
  echo "${0##*/}: this check needs a git clone with commit $baseline; in a shallow one, run git fetch --unshallow" >&2
  exit 1
}
