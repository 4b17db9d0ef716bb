#!/bin/sh
# copy_tree.sh DIRECTORY: copies what a clone would have if the working tree were committed now.
set -eu
mkdir -p "$1"
copy=$(cd "$1" && pwd)
cd "$(dirname "$0")/../.."
git ls-files -z --cached --others --exclude-standard | tar --null --ignore-failed-read -T - -cf - | tar -xf - -C "$copy"
