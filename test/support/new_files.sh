#!/bin/sh
# new_files.sh: lists the files that were added after the baseline, committed or not.
set -eu
root=$(cd "$(dirname "$0")/../.." && pwd)
. "$root/test/support/baseline.sh"
cd "$root"
git diff --name-only --find-renames=30% --diff-filter=A "$baseline"
git ls-files --others --exclude-standard
