"""api_steps.py CHANGELOG GONE: prints the entries of the file GONE for which the changelog has no upgrade step.

The steps are the rows of the tables under "Upgrade steps" in the newest release. A row covers an entry if the code
spans of its first cell name the entry, with its module or command, or a Gleam type that it uses and that is gone too.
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


def types_in(entry: str) -> list[set[str]]:
    return [{module, name} for module, name in re.findall(r"(\w+)\.([A-Z]\w*)", entry)]


def main(changelog: str, gone_file: str) -> None:
    steps = steps_in(Path(changelog).read_text(encoding="utf-8"))
    gone = Path(gone_file).read_text(encoding="utf-8").splitlines()
    gone_types = [name_of(entry) for entry in gone if re.match(r"gleam \S+ (type|alias) ", entry)]
    for entry in gone:
        names = [name_of(entry), *(used for used in types_in(entry) if used in gone_types)]
        if not any(name <= step for name in names for step in steps):
            print(entry)


if __name__ == "__main__":
    main(*sys.argv[1:])
