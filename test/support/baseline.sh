# baseline.sh, to be sourced: the commit whose API every later one keeps. Linters check only the files added after it.
# shellcheck shell=sh
baseline=b779f2a
git -C "${root:?}" cat-file -e "$baseline^{commit}" 2>/dev/null || {
  echo "${0##*/}: this check needs a git clone with commit $baseline; in a shallow one, run git fetch --unshallow" >&2
  exit 1
}
