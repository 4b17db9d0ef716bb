"""Runs the tests of the release tier that have not passed yet, and prints the state of them all.

A result counts if it is of this product, and HEAD contains its commit. So the fix of a test or a page keeps the other
results, and any other change starts the check afresh.
"""
import argparse
import fcntl
import hashlib
import json
import os
import re
import signal
import subprocess
import sys
import time
from collections import Counter
from pathlib import Path

import record as records
from record import Record, Result

# ctest writes its reports only at the end, which an interrupted run does not reach.
RESULT = re.compile(r" *\d+/\d+ Test +#\d+: (?P<test>\S+) \.* *(?P<outcome>Passed|\*\*\*|\w)"
                    r".* (?P<seconds>\d+)\.\d+ sec")
CONDITIONS = Path("test/release/conditional.txt")
COMMIT_DIGITS = 8
# Every other file is a part of the product.
NOT_PRODUCT = ["test", "erl/test", "erl/examples", "cnode/doc", "*.md", ".ci/run", ".clang-*", ".flake8"]


def output(*command: str) -> str:
    return subprocess.check_output(command, text=True).rstrip()


def require(*command: str) -> None:
    """The command explains its own failure."""
    if subprocess.call(command):
        sys.exit(f"release-check: {' '.join(command)} failed")


def product_digest() -> str:
    """The files are those of HEAD, because the check refuses uncommitted changes."""
    files = output("git", "ls-files", "--stage", "--", *(f":(exclude){path}" for path in NOT_PRODUCT))
    return hashlib.sha256(files.encode()).hexdigest()[:16]


def release_tests(*selection: str) -> list[str]:
    """Leaves out the fixtures, which ctest runs whenever a test needs them."""
    listing = output("ctest", "--test-dir", "build/release", "--show-only=json-v1", "-L", "release", *selection)
    return sorted(test["name"] for test in json.loads(listing)["tests"] if not test["name"].startswith("setup."))


def unchanged_tests(tests: list[str]) -> set[str]:
    last_release = output("sh", "-c", 'root=. && . test/support/baseline.sh && echo "$last_release"')
    unchanged, changed = set(), set()
    for line in CONDITIONS.read_text(encoding="utf-8").splitlines():
        match line.split("#")[0].split():
            case [pattern, *paths]:
                matching = {test for test in tests if re.fullmatch(pattern, test)}
                # A stale entry could excuse a test in every release.
                if not (matching and paths and all(output("git", "ls-files", "--", path) for path in paths)):
                    raise ValueError(f"{CONDITIONS}: this line needs tests and files that exist: {line}")
                has_changed = output("git", "diff", "--name-only", last_release, "HEAD", "--", *paths)
                (changed if has_changed else unchanged).update(matching)
    return unchanged - changed


class Check:
    def __init__(self, path: Path) -> None:
        self.path = path
        self.commit = output("git", "rev-parse", "HEAD")[:COMMIT_DIGITS]
        self.record = records.read(path, output("cnode/package/version.sh"), product_digest())

    def changes(self) -> list[str]:
        """Returns the files that differ from the commit. The record may change, and be committed, at any time."""
        names = output("git", "diff", "--name-only", self.commit).splitlines()
        names += output("git", "ls-files", "--others", "--exclude-standard").splitlines()
        return [name for name in names if Path(name).resolve() != self.path.resolve()]

    def take_stock(self, tests: list[str]) -> None:
        """Gives each of the tests its present state, and forgets all others."""
        history = {commit[:COMMIT_DIGITS] for commit in output("git", "rev-list", self.commit).split()}
        unchanged = unchanged_tests(tests)

        def present(test: str) -> Result:
            stored = self.record.results.get(test, Result("unchanged"))
            if stored.commit in history:
                return stored
            # Once a test has been started, only a pass ends it.
            return Result("unchanged" if test in unchanged and stored.state == "unchanged" else "pending")

        self.record.results = {test: present(test) for test in tests}

    def run(self, tests: list[str], began: float) -> None:
        seconds_before = self.record.seconds

        def save(results: dict[str, Result]) -> None:
            self.record.results.update(results)
            self.record.seconds = seconds_before + round(time.monotonic() - began)
            records.write(self.path, self.record)

        save(dict.fromkeys(tests, Result("pending")))
        command = ["test/support/test.sh", "--tests-regex", "^(" + "|".join(map(re.escape, tests)) + ")$"]
        # With CI set, a case whose requirements are missing fails instead of being skipped.
        with subprocess.Popen(command, env={**os.environ, "CI": "true"}, stdout=subprocess.PIPE, text=True,
                              errors="replace", start_new_session=True) as ctest:
            try:
                for line in ctest.stdout:
                    print(line, end="", flush=True)
                    result = RESULT.match(line)
                    if result and result["test"] in tests:
                        if changes := self.changes():
                            print("release-check: these files have changed, so this and later results do not count:",
                                  *changes, sep="\n")
                            return
                        state = "passed" if result["outcome"] == "Passed" else "failed"
                        save({result["test"]: Result(state, self.commit, int(result["seconds"]))})
                ctest.wait()
            except KeyboardInterrupt:
                print("release-check: interrupted")
            finally:
                if ctest.poll() is None:
                    os.killpg(ctest.pid, signal.SIGTERM)


def summarise(record: Record) -> bool:
    results = record.results.values()
    print(f"\nThe release check of {record.version}:")
    print(*sorted(record.lines(), key=lambda line: records.STATES.index(line.split()[0])), sep="\n")
    for commit, count in Counter(result.commit for result in results if result.state == "passed").items():
        print(f"{count} passed at {commit}")
    counts = Counter(result.state for result in results)
    print(*(f"{counts[state]} {state}" for state in records.STATES), f"in {record.seconds // 60} minutes", sep=", ")
    return counts["passed"] > 0 and all(result.is_done() for result in results)


def lock_checkout() -> None:
    try:
        fcntl.flock(os.open(".", os.O_RDONLY), fcntl.LOCK_EX | fcntl.LOCK_NB)
    except BlockingIOError:
        sys.exit("release-check: another one is running in this checkout")


def main() -> None:
    began = time.monotonic()
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("record", type=Path)
    parser.add_argument("--tests-regex", help="run only these tests, even if they have passed or are unchanged")
    parser.add_argument("--exclude-regex", default="^$", help="leave these tests for another run")
    parser.add_argument("--make", nargs="+", required=True, metavar="TARGET", help="what the tests need")
    options = parser.parse_args()
    for number in signal.SIGTERM, signal.SIGHUP:
        if signal.getsignal(number) != signal.SIG_IGN:  # nohup ignores SIGHUP.
            signal.signal(number, signal.default_int_handler)

    lock_checkout()
    if not Path(".git").exists():
        sys.exit("release-check: each result belongs to a commit, so this needs a git clone")
    check = Check(options.record.expanduser())  # It takes the commit before the build does.
    if changes := check.changes():
        sys.exit("release-check: each result belongs to a commit, so commit or remove these changes first:\n"
                 + "\n".join(changes))
    require("make", "-s", "configured")
    check.take_stock(release_tests())
    selected = release_tests("-R", options.tests_regex or ".", "-E", options.exclude_regex)
    if not options.tests_regex:
        selected = [test for test in selected if not check.record.results[test].is_done()]
    elif not selected:
        sys.exit(f"release-check: no test matches {options.tests_regex}; see `make test-list TIER=release`")
    if selected:
        require("test/release/preconditions.sh")
        require("make", "-s", *options.make)
        check.run(selected, began)
    sys.exit(0 if summarise(check.record) else 1)


try:
    main()
except ValueError as error:
    sys.exit(f"release-check: {error}")
