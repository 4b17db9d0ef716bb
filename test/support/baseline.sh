# baseline.sh, to be sourced. The programs and nodes of the last release must work with this one. Linters check only the files
# that were added after the baseline.
# shellcheck shell=sh disable=SC2034
baseline=b779f2a
last_release=6365857e
git -C "${root:?}" cat-file -e "$baseline^{commit}" 2>/dev/null || {
  echo "${0##*/}: this check needs a git clone with commit $baseline; in a shallow one, run git fetch --unshallow" >&2
  exit 1
}
