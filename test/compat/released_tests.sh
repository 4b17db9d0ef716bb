#!/bin/sh
# released_tests.sh PART...: runs the last release's own Gleam tests and API suites, unchanged, on today's product. A part is
# `gleam`, a suite, or `durable.MODE`, which runs that release's remora_durable with its tests on today's remora. Exactly the
# cases of differences.txt must fail. REMORA_RELEASE names another release. Ends with `N passed, N failed`.
set -u
root=$(cd "$(dirname "$0")/../.." && pwd)
. "$root/test/support/baseline.sh"
. "$root/test/support/checks.sh"
. "$root/test/support/no_busy_wait.sh"
dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
tree=$dir/tree
release=${REMORA_RELEASE:-$last_release}
: "${1:?name the parts, as test/release.cmake does}"

# The tree has today's product, and today's build for its tools and test programs.
"$root/test/support/copy_tree.sh" "$tree"
take_from_release() { # PATH...
  (cd "$tree" && rm -r "$@") && git -C "$root" archive "$release" "$@" | tar -x -C "$tree"
}
take_from_release erl/test test/beam
cp "$root/priv/remora" "$tree/priv"
mkdir "$tree/build"
ln -s "$root/build/release" "$tree/build"
GLEAM=$("$root/test/gleam/compiler.sh" --required) && GLEAM_DEPS=$("$root/test/gleam/libraries.sh") || exit 1
export GLEAM GLEAM_DEPS

# The build includes the examples, and today's may need more than that remora_durable has. It allows only the imports that
# have a stand-in, so those of both releases are there.
run_durable() { # MODE
  take_from_release erl/durable test/durable erl/examples erl/doc erl/README.md README.md &&
    git -C "$root" archive "$release" test/gleam/standins | tar -x --skip-old-files -C "$tree" &&
    BEAMS='' "$root/test/gleam/on_otp27.sh" "$tree/test/durable/run.sh" "$1"
}

differs_as_listed() { # PART
  case $1 in
    gleam) "$root/test/gleam/on_otp27.sh" "$tree/test/gleam/run.sh" ;;
    durable.*) run_durable "${1#durable.}" ;;
    *) REMORA_TIER=quick "$tree/test/beam/run.sh" "$1" ;;
  esac >"$dir/log" 2>&1
  cat "$dir/log"
  awk -v part="$1" '$1 == part { print $2 }' "$root/test/compat/differences.txt" | sort >"$dir/listed"
  awk '$1 == "FAILED" { print $NF }' "$dir/log" | sort | diff "$dir/listed" - &&
    grep -qx "[1-9][0-9]* passed, $(wc -l <"$dir/listed") failed" "$dir/log"
}

for part in "$@"; do check "$part of $release" differs_as_listed "$part"; done
finish
