#!/bin/sh
# codecs.sh [SEED [COUNT]]: random codecs must write the same terms and labels as the last release's, and give the same values
# and errors for right and damaged terms. test/gleam/build.sh must have run. Ends with `N passed, N failed`.
set -eu
root=$(cd "$(dirname "$0")/../.." && pwd)
. "$root/test/support/baseline.sh"
seed=${1:-1}
count=${2:-3000}
libraries=$root/build/gleam/libraries/build/dev/erlang
gleam=$("$root/test/gleam/compiler.sh" --required)
dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT

# Compiles the codecs of the package PACKAGE into $dir/NAME/ebin.
build() ( # NAME PACKAGE
  mkdir -p "$dir/$1/src/remora/internal" "$dir/$1/ebin"
  cd "$dir/$1"
  cp "$root/test/compat/codec_constants.gleam" src
  cp "$2/src/remora/codec.gleam" "$2/src/remora/settings.gleam" src/remora
  sed -n 's|^import \(remora/internal/[a-z_]*\).*|\1.gleam|p' src/remora/*.gleam |
    while read -r module; do cp "$2/src/$module" src/remora/internal; done
  echo 'name = "codecs"' >gleam.toml
  "$gleam" compile-package --target erlang --no-beam --package . --lib "$libraries" --out out >log 2>&1 ||
    { cat log; exit 1; }
  erlc -W0 -o ebin out/_gleam_artefacts/*.erl "$2"/src/ffi/remora_codec_*.erl "$root/erl/src/base/remora_text.erl"
)
run() { # NAME FUNCTION
  erl -noinput -pa "$dir" "$dir/$1/ebin" "$libraries"/gleam_*/ebin -run codec_trials "$2" "$seed" "$count" "$dir/results"
}

git -C "$root" archive "$last_release" erl/src | tar -x -C "$dir"
build old "$dir/erl"
build new "$root/erl"
erlc -Werror -o "$dir" "$root/test/compat/codec_trials.erl"
run old record
run new compare
