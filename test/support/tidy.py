"""tidy.py BUILD RELEASE OLDER FILE...: runs clang-tidy on these files, with the compile commands in BUILD.

Most checks spend their time in the headers that all files include, so they read many files as one unit. The others run
on each file, with its largest headers precompiled. Nothing is reported from a file that is not listed.

RELEASE is a commit that has passed. Where CI is set, the checks of single files are not repeated on a file whose text
and settings are the same as in that commit. OLDER is a list of further files, separated by blanks, in which
only the static analyser runs, and only the lines that differ from RELEASE count.
"""
import functools
import json
import os
import re
import shlex
import subprocess
import sys
from collections import defaultdict
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import tidy_cache

# These checks skip included files, or object to including a source file. Any of them makes clang-tidy load the whole
# precompiled header, so each runs only on the files that have the construct that it examines.
NEEDS_TEXT = {"misc-unused-alias-decls": r"\bnamespace\s+\w+\s*=",
              "misc-unused-using-decls": r"\busing\s+(?!namespace\b|\w+\s*=)",
              "readability-redundant-preprocessor": r"#\s*if",
              "bugprone-suspicious-include": r"#\s*include.*\.c"}
# The analyser runs on each file, which also proves that it compiles alone. Its checks of classes see a whole unit.
PER_FILE = re.compile("|".join([r"clang-analyzer-(?!webkit|optin\.performance\.Padding)", *NEEDS_TEXT]))
SEPARATE_PROGRAMS = re.compile(r"\.[ch]$|^test/(bench|examples|fuzz|support)/")
LARGE_HEADERS = [Path("cnode", name).resolve() for name in
                 ("etf/term.hpp", "node/process.hpp", "node/core.hpp", "io/asio.hpp", "io/runtime.hpp")]
# A precompiled header must agree with its users on these, in which the targets differ.
COMMON_FLAGS = ["-O2", "-fPIC", "-pthread"]

cache_of = functools.cache(tidy_cache.Cache)


def tidy(build, files, skipped=(), flags=(), options=()):
    """Returns the findings in these files, which are compiled as one."""
    main, *included = sorted((Path(file).resolve() for file in files), key=lambda path: path.suffix != ".cpp")
    reported = "|".join(["^$"] + [re.escape(f"{path.parent.name}/{path.name}") + "$" for path in included])
    checks = ",".join("-" + check for check in skipped)
    flags = [*flags, "-Wno-pragma-once-outside-header", "-Wno-unused-const-variable"]
    if included:
        flags += ["-w"] + [f"-include{path}" for path in included]
    command = ["clang-tidy", "--quiet", "-p", build, "--checks=" + checks, "--header-filter=" + reported]
    command += [*options, main] + ["--extra-arg=" + flag for flag in flags]

    def cache_entry():
        return cache_of(build).entry(command, {main, *included}.union(*map(includes_of, files)))

    passed = cache_entry()
    if passed.exists():
        return ""
    result = subprocess.run(command, capture_output=True, text=True, check=False)
    if result.returncode == 0 and cache_entry() == passed:  # A file may have been edited meanwhile.
        passed.touch()
    return f"{main}: exit code {result.returncode}\n{result.stdout}{result.stderr}" if result.returncode else ""


def group_by(key, files):
    groups = defaultdict(list)
    for file in files:
        groups[key(file)].append(file)
    return groups


def unit_of(file):
    if SEPARATE_PROGRAMS.search(file):
        return file
    # As in the build, only the unit tests of one directory of cnode have distinct names.
    return file.split("_")[0] if file.startswith("test/unit/") else os.path.dirname(file)


def large_unit_of(file):
    """Each directory of the library has its own namespace, so they usually compile as one."""
    return "library" if re.match(r"cnode/(?!cli|c_api|relink)\w+/.*pp$", file) else unit_of(file)


def clean_in_unit(build, unit, skipped):
    """Returns the files that pass. A unit can also fail because two of its files use one name."""
    if len(unit) > 1 and not tidy(build, unit, skipped):
        return unit
    parts = [part for part in group_by(unit_of, unit).values() if part != unit]
    return [file for part in parts for file in clean_in_unit(build, part, skipped)]


@functools.cache
def direct_includes_of(source):
    names = re.findall(r'(?m)^# *include ["<](.*?)[">]', source.read_text(encoding="utf-8"))
    return {Path(top, name).resolve() for name in names for top in ("cnode", "test", source.parent)
            if Path(top, name).is_file()}


def includes_of(file):
    """Returns all of the project's headers that the file reads."""
    included, unread = set(), [Path(file)]
    while unread:
        paths = direct_includes_of(unread.pop())
        unread += paths - included
        included |= paths
    return included


def large_headers_of(file):
    """A file gets only headers that it includes anyway, so a missing #include is still found."""
    included = includes_of(file)
    return tuple(header for header in LARGE_HEADERS if header in included)


def analysed_before(release, files):
    def paths(*command):
        listed = subprocess.check_output(["git", *command, "--name-only", release], text=True)
        return {Path(name).resolve() for name in listed.splitlines()}

    unchanged = paths("ls-tree", "-r") - paths("diff", "--no-renames")
    return {file for file in files if {Path(file).resolve(), Path(".clang-tidy").resolve()} <= unchanged}


def new_lines(release, file):
    """Returns ranges of line numbers."""
    difference = subprocess.check_output(["git", "diff", "--unified=0", release, "--", file], text=True)
    hunks = re.findall(r"(?m)^@@ \S+ \+(\d+)(?:,(\d+))?", difference)
    return [[int(first), int(first) + int(count or 1) - 1] for first, count in hunks if count != "0"]


def precompile(build, headers):
    """Returns the flags that use the result."""
    entries = json.loads(Path(build, "compile_commands.json").read_text(encoding="utf-8"))
    command = shlex.split(next(entry["command"] for entry in entries if "/cnode/node/" in entry["file"]))
    source = Path(build, "-".join(header.stem for header in headers) + ".hpp")
    source.write_text("".join(f'#include "{header}"\n' for header in headers), encoding="utf-8")
    subprocess.run(command[:command.index("-o")] + COMMON_FLAGS + ["-Xclang", "-setup-static-analyzer"]
                   + ["-fpch-instantiate-templates", "-xc++-header", source, "-o", f"{source}.pch"], check=True)
    return COMMON_FLAGS + ["-include-pch", f"{source}.pch"]


def main(build, release, older, *files):
    cache_of(build)  # The threads share it.
    listed = subprocess.check_output(["clang-tidy", "--list-checks"], text=True).split()[2:]
    alone = [check for check in listed if PER_FILE.match(check)]
    shared = [check for check in listed if check not in alone]
    not_analyser = [check for check in listed if not check.startswith("clang-analyzer-")]
    analysed = analysed_before(release, files) if os.environ.get("CI") else set()
    extended = [file for file in older.split() if new_lines(release, file)]

    def check_file(file):
        if file in analysed:
            return "" if file in clean else tidy(build, [file], alone)
        text = Path(file).read_text(encoding="utf-8")
        needless = [check for check, pattern in NEEDS_TEXT.items() if not re.search(pattern, text)]
        if file in clean and not tidy(build, [file], shared + needless, flags.get(large_headers_of(file), ())):
            return ""
        return tidy(build, [file])  # Only a plain run may fail a file.

    def check_new_lines(file):
        options = ["--line-filter=" + json.dumps([{"name": file, "lines": new_lines(release, file)}])]
        if not tidy(build, [file], not_analyser, flags.get(large_headers_of(file), ()), options):
            return ""
        return tidy(build, [file], not_analyser, (), options)

    with ThreadPoolExecutor(len(os.sched_getaffinity(0))) as pool:
        units = sorted(group_by(large_unit_of, files).values(), key=len, reverse=True)
        clean = sum(pool.map(lambda unit: clean_in_unit(build, unit, alone), units), [])
        flags = {headers: precompile(build, headers)
                 for headers, users in group_by(large_headers_of, set(clean + extended) - analysed).items()
                 if headers and len(users) > 2}
        sys.exit("".join([*pool.map(check_file, files), *pool.map(check_new_lines, extended)]) or 0)


main(*sys.argv[1:])
