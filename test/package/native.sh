#!/bin/sh
# native.sh: uses the installed C and C++ library as its users do, outside the checkout. Ends with `N passed, N failed`.
set -u
root=$(cd "$(dirname "$0")/../.." && pwd)
dir=$(mktemp -d)
prefix=$dir/prefix
. "$root/test/support/checks.sh"
. "$root/test/support/epmd.sh"
trap 'stop_epmd; rm -rf "$dir"' EXIT
export PKG_CONFIG_PATH="$prefix/lib/pkgconfig"
examples=$prefix/share/doc/remora/examples
cmake --install "$root/build/release" --prefix "$prefix" >/dev/null
gleam=$("$root/test/gleam/compiler.sh" --required) || exit 1

# shellcheck disable=SC2046 # Lists of flags.
{
  compiles() { c++ -std=c++20 -fsyntax-only "$@" $(pkg-config --cflags remora); }
  links() { "$@" $(pkg-config --cflags --libs remora); }
}

builds_store() {
  "$root/test/gleam/project.sh" "$examples/store" "$dir/app" &&
    cmake -S "$examples/store" -B "$dir/app/build" -G Ninja -DCMAKE_PREFIX_PATH="$prefix" \
      -DCMAKE_CXX_FLAGS="-Wall -Wextra -Wpedantic -Werror" && cmake --build "$dir/app/build"
}

# The test service has a function of every type, so its module must compile too.
gleam_calls_store() {
  "$dir/app/build/store" --describe gleam >"$dir/app/src/store.gleam" &&
    "$root/build/release/test/support/native_service" --describe gleam >"$dir/app/src/every_type.gleam" &&
    start_epmd && (cd "$dir/app" && "$gleam" build && ERL_FLAGS="-name app@127.0.0.1 -setcookie c$$" "$gleam" run) >"$dir/printed"
  status=$?
  cat "$dir/printed"
  [ $status -eq 0 ] && grep -qx 'name: Ada' "$dir/printed" && grep -qx 'the function failed: no such table: missing' "$dir/printed" &&
    grep -Eqx 'zipped: [0-9]{2}' "$dir/printed"
}

shared_libraries() { readelf -d "$1" | sed -n 's/.*(NEEDED).*\[\(.*\)\]/\1/p' | sort; }
needs_only_its_own_libraries() {
  shared_libraries "$root/priv/remora" >"$dir/of_companion" && grep -q libc "$dir/of_companion" &&
    ! shared_libraries "$dir/app/build/store" | comm -23 - "$dir/of_companion" | grep -Ev '^lib(sqlite3|z)\.'
}

# It follows production.md, and runs in another directory without the build.
shipment_calls_store() {
  sed -i 's|^import gleam/dict$|&\nimport gleam/erlang/application|
    s|"build/store"|{ let assert Ok(priv) = application.priv_directory("app") priv <> "/store" }|' "$dir/app/src/app.gleam" &&
    (cd "$dir/app" && mkdir -p priv && cp build/store priv/ && "$gleam" export erlang-shipment) &&
    mv "$dir/app/build/erlang-shipment" "$dir/shipment" && rm -r "$dir/app/build" "$dir/app/priv" &&
    (cd / && ERL_FLAGS="-name shipped@127.0.0.1 -setcookie c$$" "$dir/shipment/entrypoint.sh" run) | grep -x 'name: Ada'
}

# An example is an indented block in a header's first comment whose last line ends a statement.
examples_in() { # HEADER PREFIX
  awk -v prefix="$2" '
    /^#/ { exit }
    index($0, prefix) == 1 { block = block substr($0, length(prefix) + 1) "\n"; next }
    { if (block ~ /;\n$/) printf "%s", block; block = "" }
    END { if (block ~ /;\n$/) printf "%s", block }' "$1"
}

header_examples_compile() {
  printf '#include <remora/remora.hpp>\n#include <ei.h>\nusing namespace remora;\n' >"$dir/examples.cpp"
  count=0
  # shellcheck disable=SC2013 # The names have no spaces.
  for header in $(sed -n 's/^#include "\([^"]*\)".*/\1/p' "$prefix/include/remora/remora.hpp"); do
    code=$(examples_in "$prefix/include/remora/$header" '//   ')
    [ -n "$code" ] || continue
    count=$((count + 1))
    case $header in
    service.hpp) signature="int example(int argc, char** argv)" end="" ;;
    *) signature="node::task<> example$count(runtime& service, node::self me, etf::term request)" end="co_return;" ;;
    esac
    printf '%s {\n%s\n%s }\n' "$signature" "$code" "$end" >>"$dir/examples.cpp"
  done
  printf '#include <remora/remora.h>\n#include <stdio.h>\nint main(void) {\n%s\n}\n' \
    "$(examples_in "$prefix/include/remora/remora.h" ' *   ')" >"$dir/example.c"
  [ "$count" -ge 13 ] && compiles "$dir/examples.cpp" && grep -q remora_start "$dir/example.c" &&
    links cc -std=c99 -D_DEFAULT_SOURCE -Wall -Werror -o "$dir/example" "$dir/example.c"
}

unsupported_type_is_one_error() { # FUNCTION
  printf '#include <remora/remora.hpp>\nstruct own {};\nvoid f(remora::runtime& r) { r.functions().add("m", "f", %s); }\n' "$1" \
    >"$dir/unsupported.cpp"
  compiles "$dir/unsupported.cpp" 2>&1 | grep 'error:' | tee "$dir/errors"
  [ "$(wc -l <"$dir/errors")" -eq 1 ] && grep -q 'declare it with REMORA_MAP' "$dir/errors"
}

# It also has its own base/bytes.hpp, and includes the library in all three ways.
plugin_runs() {
  mkdir -p "$dir/plugin/base"
  echo 'struct own_bytes {};' >"$dir/plugin/base/bytes.hpp"
  cat >"$dir/plugin/plugin.cpp" <<'END'
#include "base/bytes.hpp"
#include "io/runtime.hpp"
#include <remora.hpp>
#include <remora/remora.hpp>
extern "C" int answer(own_bytes*) {
  remora::runtime node({.name = "plugin@127.0.0.1", .cookie = "c", .accept = false, .handle_signals = false});
  int result = 0;
  (void)node.post([&] { result = 42, node.stop(); });
  node.run();
  return result;
}
END
  links c++ -std=c++20 -shared -fPIC -Wl,-z,defs -I "$dir/plugin" -o "$dir/plugin.so" "$dir/plugin/plugin.cpp" &&
    python3 -c 'import ctypes, sys; sys.exit(ctypes.CDLL(sys.argv[1]).answer(None) != 42)' "$dir/plugin.so"
}

# shellcheck disable=SC2046 # A list of flags.
relinks() { cc -o "$dir/relinked" "$@" $(pkg-config --cflags --libs remora-ei); }

# Only remora reads the variable. The program's own -lei may stay where it is.
ei_program_is_relinked() {
  relinks "$examples/double_ei.c" -lei &&
    REMORA_COOKIE=c REMORA_EI_OPTIONS=--no-such timeout 60 "$dir/relinked" c@127.0.0.1 2>&1 | grep -e --no-such
}

missing_function_does_not_link() {
  printf '#include <ei.h>\nint main(void) { return ei_xconnect(0, 0, 0); }\n' >"$dir/missing.c"
  relinks "$dir/missing.c" 2>&1 | grep 'undefined.*ei_xconnect'
}

internal_headers_are_marked() {
  grep -q 'An internal header' "$prefix/include/remora/raft/machine.hpp" &&
    ! grep -q 'An internal header' "$prefix/include/remora/node/process.hpp"
}

check "the SQLite and zlib service builds with find_package" builds_store
check "it has at most 70 lines" test "$(wc -l <"$examples/store/store.cpp")" -le 70
check "a Gleam application supervises and calls it" gleam_calls_store
check "it needs no shared library that the companion does not, except SQLite and zlib" needs_only_its_own_libraries
check "a shipment runs it from priv" shipment_calls_store
check "the examples in the public headers compile, with pkg-config's flags" header_examples_compile
check "an unsupported argument is one error" unsupported_type_is_one_error '[](std::vector<own>) {}'
check "an unsupported result is one error" unsupported_type_is_one_error '[] { return std::optional<own>(); }'
check "the library runs in a plugin" plugin_runs
check "an ei program is relinked with pkg-config's flags" ei_program_is_relinked
check "an ei function that is not provided does not link" missing_function_does_not_link
check "internal headers are marked" internal_headers_are_marked
finish
