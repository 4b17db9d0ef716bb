"""Runs the tests of the release tier that have not passed yet, and prints the state of them all.

The record has a line `VERSION COMMIT STATE TEST` for each change of state. A test's last line of this version counts,
if HEAD contains its commit. So a fix keeps the other results, and a new version has none.
"""
import argparse
import fcntl
import json
import os
import re
import signal
import subprocess
import sys
from collections import Counter
from pathlib import Path

# ctest writes its reports only at the end, which an interrupted run does not reach.
RESULT = re.compile(r" *\d+/\d+ Test +#\d+: (?P<test>\S+) \.* *(?P<outcome>Passed|\*\*\*|\w)")
STATES = ["passed", "pending", "failed"]
PENDING = ("pending", "")


def output(*command: str) -> str:
    return subprocess.check_output(command, text=True).strip()


def release_tests(*selection: str) -> list[str]:
    """Leaves out the fixtures, which ctest runs whenever a test needs them."""
    listing = output("ctest", "--test-dir", "build/release", "--show-only=json-v1", "-L", "release", *selection)
    return sorted(test["name"] for test in json.loads(listing)["tests"] if not test["name"].startswith("setup."))


class Record:
    def __init__(self, path: Path) -> None:
        self.path = path
        self.version = output("cnode/package/version.sh")
        self.commit = output("git", "rev-parse", "HEAD")
        path.parent.mkdir(parents=True, exist_ok=True)
        path.touch()

    def read(self, tests: list[str]) -> dict[str, tuple[str, str]]:
        """Returns the state of each test, and its commit."""
        history = set(output("git", "rev-list", self.commit).split())
        results = dict.fromkeys(tests, PENDING)
        for line in self.path.read_text(encoding="utf-8-sig").splitlines():
            match line.split():
                case [self.version, commit, state, test] if state in STATES and test in results:
                    results[test] = (state, commit[:8]) if commit in history and state != "pending" else PENDING
        return results

    def add(self, state: str, tests: list[str]) -> None:
        with self.path.open("a", encoding="utf-8") as file:
            file.writelines(f"{self.version} {self.commit} {state} {test}\n" for test in tests)

    def matches_checkout(self) -> bool:
        return output("git", "rev-parse", "HEAD") == self.commit and not output("git", "status", "--porcelain")


def run(tests: list[str], record: Record) -> None:
    record.add("pending", tests)
    command = ["test/support/test.sh", "--tests-regex", "^(" + "|".join(map(re.escape, tests)) + ")$"]
    # With CI set, a case whose requirements are missing fails instead of being skipped.
    with subprocess.Popen(command, env={**os.environ, "CI": "true"}, stdout=subprocess.PIPE, text=True,
                          errors="replace", start_new_session=True) as ctest:
        try:
            for line in ctest.stdout:
                print(line, end="", flush=True)
                result = RESULT.match(line)
                if result and result["test"] in tests:
                    if not record.matches_checkout():
                        print("release-check: the checkout has changed, so this and later results do not count")
                        print(output("git", "status", "--short"))
                        return
                    record.add("passed" if result["outcome"] == "Passed" else "failed", [result["test"]])
            ctest.wait()
        except KeyboardInterrupt:
            print("release-check: interrupted")
        finally:
            if ctest.poll() is None:
                os.killpg(ctest.pid, signal.SIGTERM)


def summarise(tests: list[str], record: Record) -> bool:
    results = record.read(tests)
    print(f"\nThe release check of {record.version} at {record.commit[:8]}, from {record.path}:")
    for test, (state, commit) in sorted(results.items(), key=lambda item: STATES.index(item[1][0])):
        print(f"{state:7} {commit:8} {test}")
    for commit, count in Counter(commit for state, commit in results.values() if state == "passed").items():
        print(f"{count} passed at {commit}")
    counts = Counter(state for state, _ in results.values())
    print(f"{counts['passed']} passed, {counts['failed']} failed, {counts['pending']} pending")
    return 0 < counts["passed"] == len(tests)


def lock_checkout() -> None:
    try:
        fcntl.flock(os.open(".", os.O_RDONLY), fcntl.LOCK_EX | fcntl.LOCK_NB)
    except BlockingIOError:
        sys.exit("release-check: another one is running in this checkout")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("record", type=Path)
    parser.add_argument("--tests-regex", help="run only these tests, even if they have passed")
    parser.add_argument("--exclude-regex", default="^$", help="leave these tests for another run")
    parser.add_argument("--make", nargs="+", required=True, metavar="TARGET", help="what the tests need")
    options = parser.parse_args()
    for number in signal.SIGTERM, signal.SIGHUP:
        if signal.getsignal(number) != signal.SIG_IGN:  # nohup ignores SIGHUP.
            signal.signal(number, signal.default_int_handler)

    lock_checkout()
    record = Record(options.record.expanduser())  # It takes the commit before the build does.
    if subprocess.call(["make", "-s", *options.make]):
        sys.exit("release-check: the build failed")
    selected = release_tests("-R", options.tests_regex or ".", "-E", options.exclude_regex)
    if not options.tests_regex:
        selected = [test for test, (state, _) in record.read(selected).items() if state != "passed"]
    elif not selected:
        sys.exit(f"release-check: no test matches {options.tests_regex}; see `make test-list TIER=release`")
    if selected:
        run(selected, record)
    sys.exit(0 if summarise(release_tests(), record) else 1)


main()
