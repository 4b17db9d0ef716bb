#!/bin/sh
# hex.sh: makes both packages for Hex with the static program of this machine, and has run.sh use them on one Debian release.
# The test package.hex adds the program for ARM and a second release.
set -eu
cd "$(dirname "$0")/../.."
cnode/package/package.sh build/test-packages "build/programs/$(uname -m)-linux"
PLATFORMS=$(uname -m) test/package/run.sh build/test-packages trixie
