"""What the tests of this directory share: polling, nodes, and the report."""
import os
import subprocess
import sys
import time
import traceback
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

REMORA = os.environ['REMORA_BIN']
PATIENCE = 180  # Seconds. It only ends the wait for what never comes.


def wait_for(condition, what):
    deadline = time.monotonic() + PATIENCE
    while not condition():
        assert time.monotonic() < deadline, f'still waiting for {what}'
        time.sleep(0.2)


def run(*command):
    return subprocess.run(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, check=False)


def start(log, *command):
    with open(log, 'w') as out:
        return subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=out, stderr=subprocess.STDOUT)


def start_epmd():
    start('epmd.log', 'epmd')
    wait_for(lambda: run('epmd', '-names').returncode == 0, 'epmd')


class Node:
    """A `remora run` that lasts for a `with` block, and shows its log if the block fails."""

    def __init__(self, name, *flags, prefix=(), hidden=True):
        self.name = name
        self.path = Path(f'{name}.log')
        self.process = start(self.path, *prefix, REMORA, 'run', '--name', name, *['--hidden'] * hidden, *flags)

    def __enter__(self):
        wait_for(lambda: self.process.poll() is not None or self.ask('ping').returncode == 0, self.name)
        assert self.process.poll() is None, self.log()
        return self

    def __exit__(self, kind, *_):
        if kind:
            print(self.ask('status').stdout, *self.log().splitlines()[-15:], sep='\n')
        self.process.kill()
        self.process.wait()

    def log(self):
        return self.path.read_text()

    def ask(self, command):
        return run(REMORA, command, self.name)

    def shows(self, text):
        wait_for(lambda: text in self.ask('status').stdout, f'`{text}` in the status of {self.name}')

    def logs(self, text):
        wait_for(lambda: text in self.log(), f'`{text}` in the log of {self.name}')

    def becomes_ready(self):
        wait_for(lambda: self.ask('probe').returncode == 0, f'{self.name} to be ready')


def report(checks):
    """Runs the functions of a dictionary, several at once because they mostly wait, and exits."""
    def passes(claim):
        try:
            checks[claim]()
        except Exception:
            print(f'FAILED  {claim}\n{traceback.format_exc()}', flush=True)
            return False
        print(f'{claim} ok', flush=True)
        return True

    with ThreadPoolExecutor(6) as pool:
        results = list(pool.map(passes, checks))
    print(f'{results.count(True)} passed, {results.count(False)} failed')
    sys.exit(not all(results))
