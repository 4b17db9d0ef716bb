#!/bin/sh
# same_bytes.sh: the same sources make the same static program, in another directory and without a cache.
set -eu
cd "$(dirname "$0")/../.."
clone=$(mktemp -d)
trap 'rm -rf "$clone"' EXIT
git clone -q . "$clone"
CCACHE_DISABLE=1 make -s -C "$clone" static
cmp "$clone/build/static/cnode/remora" build/static/cnode/remora
