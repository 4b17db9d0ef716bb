#!/bin/sh
# manual.sh DIRECTORY: makes the manual that `make install` installs. It has the users' pages, and the manifests, alert rules and
# examples that they link to, at the paths of the checkout. A link to any other file becomes text.
# shellcheck disable=SC2016 # The backticks are Markdown.
set -eu
root=$(cd "$(dirname "$0")/../.." && pwd)
rm -rf "$1"
mkdir -p "$1/cnode/package" "$1/erl"
cd "$1"
cp "$root/README.md" "$root/CHANGELOG.md" "$root/LICENSE" "$root/priv/remora.toml" .
cp -R "$root/cnode/doc" cnode
cp -R "$root/erl/doc" erl
cp -R "$root/test/examples" .
for part in container fly kubernetes prometheus; do cp -R "$root/cnode/package/$part" cnode/package; done
rm cnode/package/prometheus/alerts_test.yml
for page in architecture protocol scope_protocol testing; do rm "cnode/doc/$page.md"; done

# The sed of macOS has no compatible -i.
edit() { # PAGE EXPRESSION
  sed -E "$2" "$1" >"$1.new"
  mv "$1.new" "$1"
}

edit cnode/doc/README.md '/^\| internals /d'
for page in *.md cnode/doc/*.md erl/doc/*.md; do
  edit "$page" 's|\]\(\.\./\.\./test/examples/|](../../examples/|g'
  grep -oE '\]\([^):#]+[)#]' "$page" | sed -E 's/^..(.*).$/\1/' | sort -u | while read -r link; do
    [ ! -e "$(dirname "$page")/$link" ] || continue
    source=$(cd "$root/$(dirname "$page")/$(dirname "$link")" && pwd)/$(basename "$link")
    edit "$page" 's|\[([^]]*)\]\('"$link"'(#[^)]*)?\)|\1 (`'"${source#"$root"/}"'` in the source)|g'
  done
done
