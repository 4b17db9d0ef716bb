#!/bin/sh
# pages.sh DIRECTORY: copies the package's README and pages there, with links that work outside a checkout.
set -eu
erl=$(cd "$(dirname "$0")/../../erl" && pwd)
cp -R "$erl/README.md" "$erl/doc" "$1"
# cnode/doc is not in a package.
# shellcheck disable=SC2016 # The backticks are Markdown.
sed -i -E 's|\[([^]]*)\]\(\.\./\.\./(cnode/doc/[^)#]*)[^)]*\)|\1 (`\2` in the source)|g' "$1"/doc/*.md
# Gleam makes doc/x.md the page x.html, and leaves links as they are.
[ ! -e "$1/gleam.toml" ] || sed -i -E 's|\]\((doc/)?([a-z0-9_]+)\.md(#[^)]*)?\)|](\2.html\3)|g' "$1/README.md" "$1"/doc/*.md
