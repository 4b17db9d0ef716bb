"""tidy.py BUILD FILE...: runs clang-tidy on these files, with the compile commands in the directory BUILD.

Most checks spend their time in the headers that all files include, so they run once for each directory. Nothing is
reported from a file that is not listed.
"""
import os
import re
import subprocess
import sys
from collections import defaultdict
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

# These checks skip included files, or object to including a source file. They run on each file, which also proves
# that it compiles alone.
PER_FILE = ("clang-analyzer-", "misc-unused-alias-decls", "misc-unused-using-decls",
            "readability-redundant-preprocessor", "bugprone-suspicious-include")
SEPARATE_PROGRAMS = re.compile(r"\.[ch]$|^test/(bench|examples|fuzz|support)/")


def tidy(build, files, skipped):
    """Returns the findings in these files, which are compiled as one."""
    main, *included = sorted((Path(file).resolve() for file in files), key=lambda path: path.suffix != ".cpp")
    reported = "|".join(["^$"] + [re.escape(f"{path.parent.name}/{path.name}") + "$" for path in included])
    checks = ",".join("-" + check for check in skipped)
    flags = ["-Wno-pragma-once-outside-header", "-Wno-unused-const-variable"]
    if included:
        flags += ["-w"] + [f"-include{path}" for path in included]
    result = subprocess.run(
        ["clang-tidy", "--quiet", "-p", build, "--checks=" + checks, "--header-filter=" + reported, main]
        + ["--extra-arg=" + flag for flag in flags], capture_output=True, text=True, check=False)
    return f"{main}: exit code {result.returncode}\n{result.stdout}{result.stderr}" if result.returncode else ""


def unit_of(file):
    if SEPARATE_PROGRAMS.search(file):
        return file
    # As in the build, only the unit tests of one directory of cnode have distinct names.
    return file.split("_")[0] if file.startswith("test/unit/") else os.path.dirname(file)


def main(build, *files):
    units = defaultdict(list)
    for file in files:
        units[unit_of(file)].append(file)
    listed = subprocess.check_output(["clang-tidy", "--list-checks"], text=True).split()[2:]
    alone = [check for check in listed if check.startswith(PER_FILE)]
    shared = [check for check in listed if check not in alone]

    def check_unit(unit):
        # A unit can also fail because two of its files use one name, so then each file gets every check.
        is_clean = len(unit) > 1 and not tidy(build, unit, skipped=alone)
        return "".join(tidy(build, [file], skipped=shared if is_clean else []) for file in unit)

    with ThreadPoolExecutor(len(os.sched_getaffinity(0))) as pool:
        sys.exit("".join(pool.map(check_unit, sorted(units.values(), key=len, reverse=True))) or 0)


main(*sys.argv[1:])
