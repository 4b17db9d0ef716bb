"""Runs clang-tidy on these files: either its static analyser, or all its other checks.

Most checks spend their time in the headers that all files include, so they read many files as one unit.
Nothing is reported from a file that is not listed.
"""
import argparse
import json
import os
import re
import subprocess
import sys
from collections import defaultdict
from concurrent.futures import ThreadPoolExecutor
from fnmatch import fnmatch
from pathlib import Path

# These checks skip included files, or object to including a source file. So a file that has the construct that one of
# them examines is also read alone.
NEEDS_TEXT = {"misc-unused-alias-decls": r"\bnamespace\s+\w+\s*=",
              "misc-unused-using-decls": r"\busing\s+(?!namespace\b|\w+\s*=)",
              "readability-redundant-preprocessor": r"#\s*if",
              "bugprone-suspicious-include": r"#\s*include.*\.c"}
ANALYSER = "clang-analyzer-*"
SEPARATE_PROGRAMS = re.compile(r"\.[ch]$|^test/(bench|examples|fuzz|support)/")


def tidy(build, files, skipped, options=()):
    """Returns the findings in these files, which are compiled as one."""
    main, *included = sorted((Path(file).resolve() for file in files), key=lambda path: path.suffix != ".cpp")
    reported = "|".join(["^$"] + [re.escape(f"{path.parent.name}/{path.name}") + "$" for path in included])
    checks = ",".join("-" + check for check in skipped)
    flags = ["-Wno-pragma-once-outside-header", "-Wno-unused-const-variable"]
    if included:
        flags += ["-w"] + [f"-include{path}" for path in included]
    command = ["clang-tidy", "--quiet", "-p", build, "--checks=" + checks, "--header-filter=" + reported]
    command += [*options, main] + ["--extra-arg=" + flag for flag in flags]
    result = subprocess.run(command, capture_output=True, text=True, check=False)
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


def new_lines(release, file):
    """Returns ranges of line numbers."""
    difference = subprocess.check_output(["git", "diff", "--unified=0", release, "--", file], text=True)
    hunks = re.findall(r"(?m)^@@ \S+ \+(\d+)(?:,(\d+))?", difference)
    return [[int(first), int(first) + int(count or 1) - 1] for first, count in hunks if count != "0"]


def check(pool, build, files, checks):
    def check_alone(file):
        if file not in clean:
            return tidy(build, [file], [ANALYSER])
        text = Path(file).read_text(encoding="utf-8")
        needed = {name for name, pattern in NEEDS_TEXT.items() if re.search(pattern, text)}
        return tidy(build, [file], [ANALYSER, *set(checks) - needed]) if needed else ""

    units = sorted(group_by(large_unit_of, files).values(), key=len, reverse=True)
    clean = sum(pool.map(lambda unit: clean_in_unit(build, unit, [ANALYSER, *NEEDS_TEXT]), units), [])
    return pool.map(check_alone, files)


def analyse(build, file, skipped, since):
    """It reads one file, which also proves that the file compiles alone."""
    if not since:
        return tidy(build, [file], skipped)
    lines = new_lines(since, file)
    line_filter = "--line-filter=" + json.dumps([{"name": file, "lines": lines}])
    return tidy(build, [file], skipped, [line_filter]) if lines else ""


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("build", help="the directory with the compile commands")
    parser.add_argument("--analyser", action="store_true")
    parser.add_argument("--since", metavar="COMMIT", help="the analyser reports only lines that differ from it")
    parser.add_argument("files", nargs="+")
    options = parser.parse_args()
    listed = subprocess.check_output(["clang-tidy", "--list-checks"], text=True).split()[2:]
    others = [name for name in listed if not fnmatch(name, ANALYSER)]

    with ThreadPoolExecutor(len(os.sched_getaffinity(0))) as pool:
        if options.analyser:
            findings = pool.map(lambda file: analyse(options.build, file, others, options.since), options.files)
        else:
            findings = check(pool, options.build, options.files, others)
        sys.exit("".join(findings) or 0)


main()
