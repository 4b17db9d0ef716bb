"""targets.py: checks by dry runs that each make target builds what it uses, without help from an earlier target.

Run it in a tree in which nothing is built. A step uses the programs that it or its scripts name, and all that
`cmake --install` copies.
"""
import re
import subprocess
import sys
from pathlib import Path

PROGRAM = re.compile(r"(?<![\w/])priv/remora\b(?!\.)|build/release/(?:cnode|test)/[\w/]+")
NEEDS_COMPILER = re.compile(r"cmake --preset|libssl-dev")


def output(*command):
    return subprocess.run(command, check=True, stdout=subprocess.PIPE, text=True).stdout


def with_scripts(step):
    scripts = re.findall(r"(?:cnode|test)/[\w/]+\.sh", step)
    if "cnode/package/deb.sh" in scripts:
        scripts.append("cnode/package/debian/rules")
    text = "\n".join([step] + [Path(script).read_text(encoding="utf-8") for script in scripts])
    return re.sub(r"(?m)^\s*#.*|\$root/", "", text)


def built_by(step):
    if step.endswith(" priv/remora"):
        return {"priv/remora"}
    build = re.match(r"(?:\w+=\S+ )?cmake --build build/release(?: --target ([\w. ]+))?", step)
    if not build:
        return set()
    commands = output("ninja", "-C", "build/release", "-t", "commands", *(build[1] or "all").split())
    return {"build/release/" + path for path in re.findall(r" (?:-o|qc) (\S+)", commands)}


def faults(steps, installed):
    built, before = set(), ""
    for step in steps:
        text = with_scripts(step)
        built |= built_by(step)
        used = set(PROGRAM.findall(text)) | (installed if "cmake --install" in text else set())
        yield from (f"does not build {path}" for path in sorted(used - built))
        if NEEDS_COMPILER.search(text) and ".ci/deps build" not in before:
            yield "does not install the packages of the build"
        if re.search(r"> ?build/", step) and not re.search(r"mkdir -p build|cmake --preset", before):
            yield "writes into build/ before it exists"
        before += text


def main():
    targets = re.search(r"(?m)^\.PHONY:(.*)", Path("Makefile").read_text(encoding="utf-8"))[1].split()
    plans = {target: output("make", "-n", target).splitlines() for target in targets if target not in ("help", "clean")}
    output("make", "build/release/build.ninja")
    rules = Path("build/release/cnode/package/cmake_install.cmake").read_text(encoding="utf-8")
    installed = set(re.findall(r'TYPE (?:EXECUTABLE|\w+_LIBRARY) FILES ".*/(build/release/[^"]+)"', rules))
    assert "build/release/cnode/libremora.a" in installed
    found = [f"make {target} {fault}" for target, steps in plans.items() for fault in faults(steps, installed)]
    sys.exit("\n".join(found) or 0)


main()
