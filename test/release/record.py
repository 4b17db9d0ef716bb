"""The committed record of the release check.

It has the version, a digest of the product's files, the seconds that all runs took together, and a line
`STATE COMMIT SECONDS TEST` for each test.
"""
from dataclasses import dataclass, field
from pathlib import Path

# A test is `unchanged` if conditional.txt excuses it in this release.
STATES = ["passed", "unchanged", "pending", "failed"]
HEADING = "# `make release-check` writes this file, and resumes from it. A result is: state, commit, seconds, test."


@dataclass
class Result:
    state: str
    commit: str = "-"
    seconds: int = 0

    def is_done(self) -> bool:
        return self.state in ("passed", "unchanged")


@dataclass
class Record:
    version: str
    product: str
    seconds: int = 0
    results: dict[str, Result] = field(default_factory=dict)

    def lines(self) -> list[str]:
        return [f"{result.state:9} {result.commit:8} {result.seconds:4} {test}"
                for test, result in sorted(self.results.items())]


def read(path: Path, version: str, product: str) -> Record:
    """The record of another product is replaced by an empty one."""
    stored = Record("", "")
    text = path.read_text(encoding="utf-8-sig", errors="replace") if path.exists() else ""
    for number, line in enumerate(text.splitlines(), 1):
        match line.split("#")[0].split():
            case []:
                pass
            case ["version", name]:
                stored.version = name
            case ["product", digest]:
                stored.product = digest
            case ["seconds", seconds] if seconds.isdecimal():
                stored.seconds = int(seconds)
            case [state, commit, seconds, test] if state in STATES and seconds.isdecimal():
                stored.results[test] = Result(state, commit, int(seconds))
            case _:
                raise ValueError(f"{path}:{number}: this is not a line of a record: {line}")
    return stored if stored.product == product else Record(version, product)


def write(path: Path, record: Record) -> None:
    """The rename leaves a whole file if the machine stops."""
    lines = [HEADING, f"version {record.version}", f"product {record.product}", f"seconds {record.seconds}",
             *record.lines()]
    path.parent.mkdir(parents=True, exist_ok=True)
    new = path.with_name(path.name + ".new")
    new.write_text("\n".join(lines) + "\n", encoding="utf-8")
    new.replace(path)
