#!/bin/sh
# release.sh: tries what `make static`, `static-arm64`, `package` and `deb` have made, as its users do. Needs root, for the
# empty machines that it makes. Ends with `N passed, N failed`.
set -u
root=$(cd "$(dirname "$0")/../.." && pwd)
cd "$root" || exit 1
export TMPDIR="$root/build/tmp"
mkdir -p "$TMPDIR"
dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
. "$root/test/support/checks.sh"

has_valid_manifests() {
  npm=build/manifests
  mkdir -p $npm && cp test/support/manifests.mjs $npm &&
    npm install --silent --no-save --prefix $npm kubernetes-models@5.1.0 yaml@2.9.1 &&
    node $npm/manifests.mjs cnode/package/kubernetes/*.yaml
}
# In another folder, and without a cache.
makes_the_same_bytes() {
  git clone -q . "$dir/other" && CCACHE_DISABLE=1 make -s -C "$dir/other" static &&
    cmp "$dir/other/build/static/cnode/remora" build/static/cnode/remora
}

check "the static program runs anywhere" test/support/static.sh "build/programs/$(uname -m)-linux"
check "that for 64-bit ARM is fetched by a VM on ARM, and is its companion" test/package/arm64.sh build/package
check "the packages for Hex are all that a project needs" test/package/run.sh build/package
check "the Gleam package passes its tests with the static program" \
  env REMORA_BIN="build/programs/$(uname -m)-linux" test/gleam/on_otp27.sh test/gleam/run.sh
check "so do the examples in its documentation" \
  env REMORA_BIN="build/programs/$(uname -m)-linux" test/gleam/on_otp27.sh test/gleam/docs.sh
check "the last release's own tests pass" test/compat/released_tests.sh
check "entities behave as under a supervisor, with the real Gleam libraries" test/beam/run.sh entity_parity entity_delivery
check "the Debian package is clean" test/support/deb.sh
check "the examples for Kubernetes are valid" has_valid_manifests
check "the probes of RabbitMQ, ejabberd and Phoenix are right" test/support/probe_others.sh "build/programs/$(uname -m)-linux"
for suite in bookworm trixie; do check "make run works on a $suite that has only make" test/support/newcomer.sh $suite; done
check "the same sources make the same program" makes_the_same_bytes
finish
