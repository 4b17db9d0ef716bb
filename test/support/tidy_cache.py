"""Remembers the runs of clang-tidy that have passed, as ccache does for the compiler.

A run is left out only if the tool, its settings and arguments, the compile flags, the machine's headers and the text
of every file that it reads are the same. Findings are never cached. Delete the directory to run everything again.
"""
import hashlib
import json
import os
import re
import shutil
import time
from pathlib import Path

DIRECTORY = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache", "remora", "clang-tidy")
KEPT_SECONDS = 30 * 86_400


class Cache:
    def __init__(self, build):
        self.build = os.path.abspath(build)
        entries = json.loads(Path(build, "compile_commands.json").read_text(encoding="utf-8"))
        self.flags = {entry["file"]: self._relative(entry["command"].split(" -o ")[0]) for entry in entries}
        # A header gets the flags of some source file. Only version.cpp reads the version, and its entry has it.
        all_flags = sorted({re.sub(r"-DREMORA_VERSION=\S+", "", flags) for flags in self.flags.values()})
        directories = {"/usr/include", "/usr/local/include"}
        directories.update(re.findall(r"(?:-isystem |-I)(/\S+)", " ".join(all_flags)))
        installed = [Path(shutil.which("clang-tidy"))]
        installed += sorted(path for top in directories for path in Path(top).rglob("*") if path.is_file())
        self.common = self._digest([all_flags, Path(__file__).with_name("tidy.py").read_bytes(),
                                    [(path, path.stat().st_size, path.stat().st_mtime) for path in installed]])
        DIRECTORY.mkdir(parents=True, exist_ok=True)
        for old in DIRECTORY.iterdir():
            if old.stat().st_mtime < time.time() - KEPT_SECONDS:
                old.unlink(missing_ok=True)

    def entry(self, command, files):
        """Returns a path, which the caller creates when the command has passed."""
        settings = {parent / ".clang-tidy" for path in files for parent in path.parents}
        inputs = [(path, self.flags.get(str(path)), hashlib.sha256(path.read_bytes()).hexdigest())
                  for path in sorted(files | settings) if path.exists()]
        return DIRECTORY / self._digest([self.common, command, inputs])

    def _relative(self, text):
        return text.replace(self.build, "BUILD").replace(os.getcwd(), "CHECKOUT")

    def _digest(self, value):
        return hashlib.sha256(self._relative(repr(value)).encode()).hexdigest()
