"""api_steps.py CHANGELOG GONE FOUND: prints the entries of the file GONE for which the changelog has no upgrade step.

The steps are the rows of the tables under "Upgrade steps" in the newest release. A row covers an entry if the code
spans of its first cell name the entry, with its module or command. It also covers what depends on a name that today's
listing FOUND lacks: the functions that use a Gleam type, the flags of a command, and the labels of a metric.
"""
import re
import sys
from pathlib import Path


def words(text: str) -> list[str]:
    return re.findall(r"[\w-]+", text)


def steps_in(changelog: str) -> list[set[str]]:
    newest = re.split(r"^## ", changelog, flags=re.MULTILINE)[1]
    section = newest.partition("\n### Upgrade steps\n")[2].partition("\n### ")[0]
    first_cells = re.findall(r"^\|([^|]*)\|", section, flags=re.MULTILINE)
    return [set(words(" ".join(re.findall(r"`([^`]*)`", cell)))) for cell in first_cells]


def name_of(entry: str) -> set[str]:
    match entry.split():
        case ["gleam", module, _, name, *_]:
            return {words(module)[-1], words(name)[0]}
        case ["erlang", module, _, name]:
            return {module, words(name)[0]}
        case ["durable", "calls", function]:
            return set(words(function)[:2])
        case ["argument", *command, _, name, "REQUIRED"] | ["argument", *command, _, name]:
            return {*command, name}
        case ["flag", *_, flag, "VALUE"] | ["flag", *_, flag]:
            return {flag}
        case ["command", *command]:
            return set(command)
        case ["metric", name, "label", label]:
            return {name, label}
        case ["metric", name, _]:
            return {name}
        case ["toml", *key]:
            return set(words(" ".join(key)))
    raise ValueError(f"this is not an entry of the listing: {entry}")


def depends_on(entry: str) -> list[set[str]]:
    types = re.findall(r"(\w+)\.([A-Z]\w*)", entry)
    commands = re.findall(r"^(?:flag|argument) (.*?) [-\d]", entry)
    metrics = re.findall(r"^metric (\w+) label ", entry)
    return [*map(set, types), *(set(name.split()) for name in commands + metrics)]


def read(path: str) -> str:
    return Path(path).read_text(encoding="utf-8")


def main(changelog: str, gone: str, found: str) -> None:
    steps = steps_in(read(changelog))
    parents = re.findall(r"^(?:gleam \S+ (?:type|alias)|command|metric) .*", read(found), flags=re.MULTILINE)
    present = [name_of(entry) for entry in parents]
    for entry in read(gone).splitlines():
        names = [name_of(entry), *(name for name in depends_on(entry) if name not in present)]
        if not any(name <= step for name in names for step in steps):
            print(entry)


if __name__ == "__main__":
    main(*sys.argv[1:])
