#!/bin/sh
# readme.sh: does what the documents say, and compares: README.md and the pages of cnode/doc and erl/doc. `readme.sh --write`
# puts the examples' present text into them. `readme.sh --code TREE` only runs the code of another tree's documents.
#
#   <!-- run -->         the ```sh block below is run: `$ command` lines in one shell, what is between them is their
#                        output. Numbers may differ, as may the blanks around them; `...` stands for any lines. A command
#                        that ends in & is waited for until its first line. `make test` is never run from here.
#   <!-- file: PATH -->  the block below is that file.
#   <!-- part of: PATH -->  the block below stands in that file.
#
# The Gleam example of README.md runs on two nodes, and the first must print the lines that are shown below it.
#
# And what they list is there: make targets, commands, exit codes, folders, pages, headings, start options.
# Ends with `N passed, N failed`.
set -u
root=$(cd "$(dirname "$0")/../.." && pwd)
cd "$root" || exit 1
dir=$(mktemp -d)
tree=.
[ "${1:-}" != --code ] || tree=$2
. "$root/test/support/checks.sh"
. "$root/test/support/epmd.sh"

clean_up() {
  trap - EXIT INT TERM
  stop_example a b c
  stop_epmd
  rm -rf "$dir"
}
trap clean_up EXIT
trap 'clean_up; exit 130' INT TERM

# The blocks under <!-- run --> of all documents, one file each; the text of those under <!-- file: --> beside the file's name.
split() {
  awk -v dir="$dir" '
    /^<!-- run -->$/ { mark = "run" ++runs; next }
    /^<!-- file: / { mark = "file" ++files; print $3 >(dir "/" mark ".name"); printf "" >(dir "/" mark); next }
    /^<!-- part of: / { mark = "part" ++parts; print $4 >(dir "/" mark ".name"); next }
    /^```/ && out { out = ""; next }
    /^```/ && mark { out = dir "/" mark; mark = ""; next }
    out { print >out }' "$dir/text"
}

write() {
  for document in README.md cnode/doc/*.md erl/doc/*.md; do write_into "$document" || return; done
}
write_into() {
  awk '
    /^<!-- file: / { name = $3 }
    /^```/ && inside { inside = 0 }
    inside { next }
    { print }
    /^```./ && name { while ((getline line <name) > 0) print line; name = ""; inside = 1 }' "$1" >"$dir/new" &&
    cp "$dir/new" "$1"
}

# One shell runs the commands of a block; a mark before each tells the outputs apart.
commands() {
  echo 'first_line() { n=0; while [ ! -s "$1" ] && [ $n -lt 500 ]; do n=$((n + 1)); sleep 0.02; done; head -n 1 "$1"; }'
  sed -n 's/^\$ //p' "$1" | while IFS= read -r line; do
    case $line in
      *'make test'*) echo "false" ;;
      # The file of an earlier block would be read before the shell of this command has emptied it.
      *'&') printf 'rm -f %s\n%s >%s 2>/dev/null &\njob=$!\nfirst_line %s\n' "$dir/background" "${line%&}" "$dir/background" "$dir/background" ;;
      'kill -TERM %1') printf 'kill -TERM $job; wait $job; echo "exit $?" >%s\n' "$dir/exit" ;;
      *) printf '%s\n' "$line" ;;
    esac
  done
}

# Numbers and blanks out, then every shown line in its order; only `...` may skip lines.
compare() {
  awk '
    function plain(s) { gsub(/[0-9]+(\.[0-9]+)*(-dev)?/, "N", s); gsub(/[ \t]+/, " ", s); sub(/^ /, "", s); sub(/ $/, "", s); return s }
    FNR == 1 { file++ }
    file == 1 && !/^\$ / { shown[++n] = plain($0); text[n] = $0; next }
    file == 2 && plain($0) != "" { seen[++m] = plain($0) }
    END {
      j = 1
      for (i = 1; i <= n; i++) {
        if (shown[i] == "...") { skip = 1; continue }
        if (shown[i] == "") continue
        while (skip && j <= m && seen[j] != shown[i]) j++
        if (j > m || seen[j] != shown[i]) { print "shown:  " text[i] "\nseen:   " seen[j]; exit 1 }
        skip = 0; j++
      }
      if (!skip && j <= m) { print "more is seen than shown: " seen[j]; exit 1 }
    }' "$1" "$2"
}

runs() {
  commands "$1" >"$1.sh"
  env -u REMORA_COOKIE -u MAKEFLAGS -u MAKELEVEL HOME="$dir/home" sh "$1.sh" >"$1.out" 2>"$1.err" </dev/null || {
    cat "$1.out" "$1.err"
    return 1
  }
  compare "$1" "$1.out" || { cat "$1.err"; return 1; }
}

first_block() { sed "1,/^\`\`\`$1\$/d; /^\`\`\`\$/,\$d" "$tree/README.md"; }
without_numbers() { sed -E 's/[0-9]+/N/g'; }
has_printed() { without_numbers <"$dir/a.log" | grep -qxF -- "$1"; }
# Each node has a process group of its own, because `gleam run` starts the VM as a child.
start_example() { # NAME
  (cd "$dir/example" && exec env HOME="$dir/home" ERL_FLAGS="-name $1@127.0.0.1" \
    setsid "$gleam" run >"$dir/$1.log" 2>&1 </dev/null) &
  echo $! >"$dir/$1.pid"
}
stop_example() { # NAME...
  for name in "$@"; do
    [ ! -e "$dir/$name.pid" ] || kill -KILL "-$(cat "$dir/$name.pid")" 2>/dev/null
    rm -f "$dir/$name.pid"
  done
}
# The last line that is shown appears when the second node has been killed.
runs_example() (
  trap 'stop_example a b c; tail -n 50 "$dir"/*.log' EXIT
  gleam=$(test/gleam/compiler.sh --required) && PATH=$(test/gleam/on_otp27.sh printenv PATH) &&
    test/gleam/project.sh erl/examples/hello "$dir/example" || exit 1
  first_block gleam >"$dir/example/src/hello.gleam"
  first_block console | sed '/^\$ /d' | without_numbers >"$dir/shown"
  (cd "$dir/example" && "$gleam" build) && [ -s "$dir/shown" ] || exit 1
  start_example a
  wait_for priv/remora probe --cookie-file "$dir/home/.erlang.cookie" a_remora@127.0.0.1 || exit 1
  start_example b
  sed '$d' "$dir/shown" | while IFS= read -r line; do wait_for has_printed "$line" || exit 1; done || exit 1
  stop_example b
  wait_for has_printed "$(tail -n 1 "$dir/shown")" && stop_example a && stops_while_printing
)
# With a line in every millisecond, one comes after SIGTERM has closed the output.
stops_while_printing() {
  sed -i 's/within: 3000)/within: 1)/' "$dir/example/src/hello.gleam"
  start_example c
  wait_for grep -q '^broadcast:' "$dir/c.log" && pkill -TERM -g "$(cat "$dir/c.pid")" beam &&
    wait "$(cat "$dir/c.pid")" && ! grep -i error "$dir/c.log"
}

contains() { case $(cat "$1") in *"$(cat "$2")"*) [ -s "$2" ] ;; *) false ;; esac }

has_targets() {
  code=0
  for target in $(sed -n 's/^\.PHONY://p' Makefile); do
    case $target in all | deps | installable | configured | programs | help) continue ;; esac
    grep -q "\`make ${target}[\` ]" "$dir/text" || { echo "no make $target"; code=1; }
  done
  return $code
}
has_exit_codes() {
  sed -n 's/^ *exit_[a-z_]* = \([0-9]*\),.*/\1/p' cnode/cli/exit_code.hpp >"$dir/codes"
  sed -n '/^\.Sh EXIT STATUS/,/^\.El/s/^\.It //p' cnode/package/remora.1 | diff "$dir/codes" -
}
has_commands() {
  priv/remora --help | sed -n '/^Subcommands:/I,$s/^  \([a-z][a-z]*\)  .*/\1/p' | sort >"$dir/commands"
  sed -n 's/^\.It Cm \([a-z]*\).*/\1/p' cnode/package/remora.1 | sort -u | diff "$dir/commands" - &&
    sed -n '/^\.Sh SYNOPSIS/,/^\.Sh DESCRIPTION/{/^\.Nm$/{n;s/^\.Cm //p}}' cnode/package/remora.1 | sort | diff "$dir/commands" -
}
has_folders() {
  code=0
  for folder in cnode/*/; do
    grep -q "\`${folder%/}\`" "$dir/text" || { echo "no ${folder%/}"; code=1; }
  done
  return $code
}

prose() { awk '/^```/ { code = !code } !code' "$1"; }
anchors() { prose "$1" | sed -n 's/^##* //p' | tr 'A-Z ' 'a-z-' | tr -cd 'a-z0-9_\n-'; }
has_links() { # DOCUMENT...
  code=0
  for document in "$@"; do
    for link in $(prose "$document" | grep -o '](\([^):]*\))' | sed 's/^](//; s/)$//'); do
      case $link in '#'*) page=$document ;; *) page=$(dirname "$document")/${link%%#*} ;; esac
      case $link in
        *'#'*) anchors "$page" | grep -qxF -- "${link#*#}" ;;
        *) [ -e "$page" ] ;;
      esac || { echo "$document: no $link"; code=1; }
    done
  done
  return $code
}
# Pages and headings that the documents link to, and files of the repository that they name.
has_pages() {
  set -- README.md CHANGELOG.md erl/README.md cnode/doc/*.md erl/doc/*.md
  has_links "$@"
  for document in "$@"; do
    for file in $(prose "$document" | grep -oE '`(cnode|erl|test)/[A-Za-z0-9_/.]*`' | tr -d '`'); do
      [ -e "$file" ] || { echo "$document: no $file"; code=1; }
    done
  done
  return $code
}
has_installed_manual() (
  cnode/package/manual.sh "$dir/manual" && cd "$dir/manual" && has_links ./*.md cnode/doc/*.md erl/doc/*.md &&
    [ -f cnode/package/prometheus/alerts.yml ] && grep -q '](../../examples/calc.cpp)' cnode/doc/native.md &&
    [ ! -e cnode/doc/architecture.md ] && ! grep internals cnode/doc/README.md
)

# The manual's index and the package's sidebar list every page of erl/doc, in the same order.
has_contents() {
  grep -oE 'erl/doc/[a-z_]+\.md' cnode/doc/README.md >"$dir/contents"
  sed -n 's|.*source = "\./\(doc/[^"]*\)".*|erl/\1|p' erl/gleam.toml | diff "$dir/contents" - &&
    sort -o "$dir/contents" "$dir/contents" && printf '%s\n' erl/doc/*.md | sort | diff "$dir/contents" -
}

# Comments cite protocol.md by section number. A section is a heading, or an item in the list of transcripts.
has_sections() {
  grep -rIohE --exclude='*.md' 'protocol\.md [0-9][0-9.,; ]*' cnode erl/src test | grep -oE '[0-9]+(\.[0-9]+)?' | sort -u >"$dir/cited"
  sed -nE 's/^(#+|-) ([0-9]+(\.[0-9]+)?)\.? .*/\2/p' cnode/doc/protocol.md >"$dir/sections"
  [ -s "$dir/cited" ] && ! grep -vxFf "$dir/sections" "$dir/cited"
}
has_start_options() {
  test/support/start_options.py >"$dir/options.md" && diff erl/doc/options.md "$dir/options.md"
}

# What test/otp/cases.txt lists: the table, and its sum in README.md.
has_otp_cases() {
  awk -f test/otp/totals.awk test/otp/cases.txt >"$dir/totals"
  sed -n '/^| OTP.s own suite /,/^$/{/^| [`a]/p}' cnode/doc/testing.md | diff "$dir/totals" - &&
    grep -qF "**OTP's own tests**: $(sed -n 's/^| all: \([^|]*\) |.*/\1/p' "$dir/totals") " README.md
}

if [ "${1:-}" = --write ]; then
  write
  exit
fi
cat "$tree/README.md" "$tree"/cnode/doc/*.md "$tree"/erl/doc/*.md >"$dir/text"
split
mkdir "$dir/home"
start_epmd || exit 1
check "runs the Gleam example of README.md on two nodes" runs_example
for block in "$dir"/run*[0-9]; do check "does $(sed -n 's/^\$ //p' "$block" | head -n 1), ..." runs "$block"; done
[ "$tree" = . ] || { finish; exit; }
for name in "$dir"/file*.name; do
  block=${name%.name}
  check "shows $(cat "$name")" diff "$(cat "$name")" "$block"
done
for name in "$dir"/part*.name; do check "quotes $(cat "$name")" contains "$(cat "$name")" "${name%.name}"; done
check "has every make target" has_targets
check "has every command in the man page" has_commands
check "has every exit code" has_exit_codes
check "has every folder of cnode" has_folders
check "has the pages and files that it names" has_pages
check "installs a manual without dead links" has_installed_manual
check "lists the pages in one order" has_contents
check "has the sections of protocol.md that comments cite" has_sections
check "has the start options that make reference writes" has_start_options
check "counts OTP's own tests" has_otp_cases
finish
