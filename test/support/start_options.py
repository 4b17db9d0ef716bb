#!/usr/bin/env python3
"""Prints erl/doc/options.md with its tables regenerated. `make reference` saves it, and readme.sh compares.

The rows are the keys of the Erlang option types. The Gleam builders come from the Gleam sources, and the flags,
TOML keys, meanings and defaults from the program.
"""
import os
import re
import subprocess
import sys
from dataclasses import dataclass
from decimal import Decimal
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
PROGRAM = os.environ.get("REMORA_BIN", ROOT / "priv/remora")
START_OPTIONS = "erl/src/companion/remora_options.erl"

# For each table: the Erlang file and type with its keys, the Gleam module with its builders, and the flag prefix.
TABLES = {
    "start": (START_OPTIONS, "given", "erl/src/remora.gleam", ""),
    "discovery": ("erl/src/discovery/remora_discovery_options.erl", "given", "erl/src/remora.gleam", "discover-"),
    "membership": ("erl/src/api/remora_membership.erl", "options", "erl/src/remora/membership.gleam", "membership-"),
    "election": ("erl/src/api/remora_election.erl", "options", "erl/src/remora/election.gleam", "election-"),
}
# The flags and builders whose names do not follow from the Erlang key.
FLAGS = {"companion": "name", "visibility": "hidden", "pg_scopes": "pg-scope", "sources": "discover",
         "poll_interval": "discover-poll", "keep_missing_nodes": "discover-keep-missing", "dns_servers": "dns-server"}
BUILDERS = {"sources": "discover", "postgres_lease": "with_postgres_lease_url"}
# The meanings of the options that the program has no setting for.
PACKAGE_ONLY = {
    "allow_standalone": "Run as a [cluster of one](restarts.md#standalone) if the VM has no node name.",
    "binary": "Where the program is: `search` tries [the usual places](production.md#where-the-program-comes-from), "
              "`{at, Path}` only that file, and `{managed_elsewhere, Node}` "
              "uses a [sidecar](hidden.md#sidecar-containers).",
    "config": "TOML file with more settings of the program.",
    "args": "List of additional arguments for `remora run`.",
    "start_timeout": "Timeout for the companion's startup.",
    "call_timeout": "Timeout for each call that is not given its own.",
    "ordered_shutdown": "On SIGTERM, stop the children that follow remora [in reverse order]"
                        "(production.md#the-recommended-set-up), where no OTP application would. "
                        "Stop the VM [when the supervisor gives up](production.md#when-the-supervisor-gives-up).",
    "max_new_atoms": "Number of [atoms](gleam_reference.md#atoms) that remora may create from text; none by default.",
    "restart_intensity": "`{Restarts, Seconds}` of remora's own supervisor. Beyond that, remora exits and your "
                         "supervisor decides.",
    "metadata": "Keys and values that this node [publishes](membership.md#metadata) to the others.",
}
# The meanings of the options whose values or defaults differ from their flags', so that the help would mislead.
OWN_MEANINGS = {
    "companion": "The companion's node name. Default: `app_remora@host` for the VM `app@host`.",
    "cookie_file": "File that the companion reads its cookie from. Default: the VM passes its own cookie.",
    "visibility": "Whether the companion is `visible` in `nodes()`, or [`hidden`](hidden.md).",
    "require": 'Connect only to nodes that publish the same values, such as `#{release => "1.4"}`.',
    "log_level": "Minimum level of the companion's log: `debug`, `info`, `notice`, `warning` or `error`.",
    "name_lease": "Duration of the lease on a named election. With entities, the default is "
                  "[longer](arbiters.md#the-name-lease).",
    "postgres_lease": "`{Name, Url}` or `{Name, Query}`. Instead of voters: the holder of this "
                      "[lease in PostgreSQL](postgres.md#the-lease) leads.",
    "voters": "List of the initial voters' node names; give every node the same list.",
}


@dataclass
class Setting:
    toml: str
    default: str
    meaning: str


def read(path):
    return (ROOT / path).read_text()


def program(*arguments):
    return subprocess.run([PROGRAM, *arguments], check=True, capture_output=True, text=True).stdout


def duration(milliseconds):
    return f"{milliseconds // 1000} s" if milliseconds % 1000 == 0 else f"{milliseconds} ms"


def meaning(description):
    """Returns a help text without its range and default, which are in the flag's units. Choices and 0 stay."""
    text = description.replace("; may be repeated", "; takes a list")
    if parts := re.fullmatch(r"(.*) \(([^()]*); default (\S+)\)\.", text):
        sentence, values, default = parts.groups()
        text = sentence + "."
        if zero := re.search(r"or 0: (.*)", values):
            text += f" {'Default' if default == '0' else 'With 0'}: {zero[1]}."
        elif default.startswith('"'):
            text = sentence + re.sub(r"\w+", r"`\g<0>`", f" ({values}).")
    return re.sub(r"--[a-z-]+|\*|\?|\S*\[\S*[\]A-Z]", r"`\g<0>`", text)


def program_settings():
    """Returns the settings by flag. The manual and the sample configuration list them in the same order."""
    flags = re.findall(r"^\.It Fl -(\S+).*\n((?:[^.].*\n)+)", program("settings", "--manual"), re.M)
    keys, table = [], ""
    for header, key, value in re.findall(r"^(?:\[(\w+)\]|#?([a-z-]+) = (.*))$", program("settings"), re.M):
        if header:
            table = header + "."
        else:
            keys.append((table + key, value))
    settings = {}
    for (flag, description), (key, value) in zip(flags, keys, strict=True):
        if flag == "name" or value in ('""', "[]", "0"):
            value = ""
        elif "(in s;" in description:
            value = duration(int(Decimal(value) * 1000))
        settings[flag] = Setting(key, value.strip('"'), meaning(" ".join(description.split())))
    return settings


def erlang_keys(path, type_name):
    body = re.search(rf"^-type {type_name}\(\) :: #{{(.*?)}}\.$", read(path), re.M | re.S).group(1)
    return re.findall(r"^\s*(\w+) =>", body, re.M)


def package_defaults():
    body = re.search(r"^defaults\(\) ->\s*#{(.*?)}\.$", read(START_OPTIONS), re.M | re.S).group(1)
    defaults = dict(re.findall(r"(\w+) => ({.*?}|[a-z1-9]\w*)", body))
    return {key: duration(int(value)) if key.endswith("_timeout") else value for key, value in defaults.items()}


def gleam_builders(path):
    """Returns the builders by Erlang key. A builder applies the constructor that is named after its key."""
    builders = {}
    for name, body in re.findall(r"^pub fn (\w+)\(\s*\w+: (?:Builder|Options)\b(.*?)^}", read(path), re.M | re.S):
        for constructor in re.findall(r"\b([A-Z]\w+)\(", body):
            builders.setdefault(re.sub(r"(?<!^)(?=[A-Z])", "_", constructor).lower(), name)
    return builders | BUILDERS


def find_flag(key, prefix, settings):
    if key in PACKAGE_ONLY:
        return None
    dashed = key.replace("_", "-")
    for flag in (FLAGS.get(key), prefix + dashed, dashed):
        if flag in settings:
            return flag
    sys.exit(f"start_options.py: the option {key} has no flag; add it to FLAGS or PACKAGE_ONLY")


def code(text):
    return text and f"`{text}`"


def table(name, settings):
    erlang, type_name, gleam, prefix = TABLES[name]
    builders = gleam_builders(gleam)
    defaults = package_defaults() if name == "start" else {}
    lines = ["| Erlang | Gleam | meaning | default | flag | TOML |", "|---|---|---|---|---|---|"]
    for key in erlang_keys(erlang, type_name):
        if key in TABLES:
            continue
        flag = find_flag(key, prefix, settings)
        setting = settings[flag] if flag else Setting("", "", PACKAGE_ONLY[key])
        cells = [code(key), code(builders.get(key)), OWN_MEANINGS.get(key, setting.meaning),
                 defaults.get(key, setting.default), code(flag and "--" + flag), code(setting.toml)]
        lines.append("|" + "|".join(f" {cell} " if cell else " " for cell in cells) + "|")
    return "".join(line + "\n" for line in lines)


def main():
    settings = program_settings()
    page, count = re.subn(r"(<!-- make reference writes this table: (\w+) -->\n)(?:\|.*\n)*",
                          lambda found: found[1] + table(found[2], settings), read("erl/doc/options.md"))
    if count != len(TABLES):
        sys.exit(f"start_options.py: erl/doc/options.md marks {count} tables instead of {len(TABLES)}")
    print(page, end="")


if __name__ == "__main__":
    main()
