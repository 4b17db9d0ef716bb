#!/bin/sh
# pages.sh DIRECTORY: copies the package's README, changelog, pages and manifests there, with links that work outside a checkout.
# shellcheck disable=SC2016 # The backticks are Markdown.
set -eu
root=$(cd "$(dirname "$0")/../.." && pwd)
for_operators="operations probes observability metrics threat_model"
cd "$1"
cp -R "$root/erl/README.md" "$root/CHANGELOG.md" "$root/erl/doc" .
cp -R "$root/cnode/package/kubernetes" doc

# These pages move from cnode/doc, so their links first become what they would be in erl/doc.
for page in $for_operators; do
  sed -E -e 's|\]\(([a-z0-9_]+\.[a-z]+[#)])|](../../cnode/doc/\1|g' -e 's|\]\(\.\./([a-z])|](../../cnode/\1|g' \
    -e 's|\]\(\.\./\.\./erl/doc/|](|g' "$root/cnode/doc/$page.md" >"doc/$page.md"
done
for page in $for_operators; do
  sed -i "s|](\.\./\.\./cnode/doc/$page\.md|]($page.md|g" doc/*.md
  sed -i "s|](cnode/doc/$page\.md|](doc/$page.md|g" CHANGELOG.md
done

# Links to other files become text. So do images, which Gleam would not publish, and which count against Hex's size limit.
sed -i -E -e 's|\[([^]]*)\]\(\.\./\.\./cnode/package/(kubernetes/[^)]*)\)|\1 (`doc/\2` in the package)|g' \
  -e 's|!?\[([^]]*)\]\(\.\./\.\./([^)#]*)[^)]*\)|\1 (`\2` in the source)|g' doc/*.md
sed -i -E -e 's|\]\(erl/doc/|](doc/|g' -e 's|\[([^]]*)\]\((cnode/[^)#]*)[^)]*\)|\1 (`\2` in the source)|g' CHANGELOG.md

[ -e gleam.toml ] || exit 0
for page in $for_operators; do
  title=$(sed -n '1s/^# //p' "doc/$page.md")
  sed -i "/path = \"upgrading.html\"/i\\  { title = \"Operations: $title\", path = \"$page.html\", source = \"./doc/$page.md\" }," gleam.toml
done
# Gleam makes doc/x.md the page x.html, and leaves links as they are.
sed -i -E 's|\]\((doc/)?([a-z0-9_]+)\.md(#[^)]*)?\)|](\2.html\3)|g' README.md doc/*.md
