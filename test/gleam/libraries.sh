#!/bin/sh
# libraries.sh: prints a directory that has the packages gleam_stdlib, gleam_erlang and gleam_otp, and says on standard error
# where they came from. It takes the first of these:
#
#   GLEAM_DEPS=DIRECTORY   checkouts of the three libraries
#   Hex                    downloaded once, into build/gleam-libraries
#   stand-ins              test/gleam/standins, which have only what remora uses; GLEAM_DEPS=stand-ins asks for them
#
# With --real, it fails instead of taking the stand-ins.
set -eu
option=${1:-}
root=$(cd "$(dirname "$0")/../.." && pwd)
work=$root/build/gleam-libraries
names="gleam_stdlib gleam_erlang gleam_otp"

report() { # DIRECTORY ORIGIN
  versions=
  for name in $names; do
    [ -f "$1/$name/gleam.toml" ] || { echo "libraries.sh: $2 has no $name/gleam.toml (looked in $1)" >&2; exit 1; }
    versions="$versions, $name $(sed -n 's/^version = "\(.*\)"/\1/p' "$1/$name/gleam.toml")"
  done
  echo "Gleam libraries: from $2$versions" >&2
  (cd "$1" && pwd)
}

download() {
  mkdir -p "$work/download"
  # The tests also compile the libraries with OTP 25, which lacks the sigils that gleam_stdlib has from 1.2 on.
  sed '/^gleam_stdlib = /s/< 2\.0\.0/< 1.2.0/' "$root/erl/gleam.toml" >"$work/download/gleam.toml"
  limit=$(! command -v timeout >/dev/null || echo timeout 60) # macOS lacks it.
  (cd "$work/download" && $limit "$("$root/test/gleam/compiler.sh")" deps download) >"$work/download.log" 2>&1 || return 1
  # Hex packages include generated Erlang, which a path dependency must not have.
  rm -f "$work"/download/build/packages/*/src/*@*.erl
  mv "$work/download/build/packages" "$work/hex"
}

stand_in() { # NAME DEPENDENCY...
  mkdir -p "$packages/$1/src/gleam"
  manifest=$packages/$1/gleam.toml
  printf 'name = "%s"\nversion = "1.0.0"\n[dependencies]\n' "$1" >"$manifest"
  shift
  for dependency in "$@"; do echo "$dependency = \">= 1.0.0\"" >>"$manifest"; done
}

# The directory is named after its contents, so it never changes under a test that is using it.
stand_ins() {
  if [ "$option" = --real ]; then
    echo "libraries.sh: this check refuses the stand-ins; it needs Hex, or checkouts of $names in GLEAM_DEPS" >&2
    exit 1
  fi
  source=$root/test/gleam/standins
  packages=$work/stand-ins-$(find "$source" -type f | sort | xargs cat "$0" | cksum | cut -d ' ' -f 1)
  if [ ! -e "$packages/complete" ]; then
    rm -rf "$packages"
    stand_in gleam_stdlib
    stand_in gleam_erlang gleam_stdlib
    stand_in gleam_otp gleam_stdlib gleam_erlang
    cp -R "$source"/* "$packages/gleam_stdlib/src"
    for part in erlang otp; do mv "$packages/gleam_stdlib/src/gleam/$part" "$packages/gleam_$part/src/gleam"; done
    touch "$packages/complete"
  fi
  echo "Gleam libraries: offline stand-ins; set GLEAM_DEPS to use checkouts of the real ones" >&2
  echo "$packages"
}

mkdir -p "$work"
exec 9>"$work/lock"
! command -v flock >/dev/null || flock 9 # macOS lacks it, and `make run` does one thing at a time.
case ${GLEAM_DEPS:-} in
stand-ins) stand_ins ;;
"") if [ -d "$work/hex" ] || download; then report "$work/hex" Hex; else stand_ins; fi ;;
*) report "$GLEAM_DEPS" GLEAM_DEPS ;;
esac
