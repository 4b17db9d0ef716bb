"""Runs the probes of cnode/package/kubernetes/app.yaml once a second, on a thread of their own."""
import threading
from concurrent.futures import ThreadPoolExecutor

from host import Host
from report import Report

PERIOD_SECONDS = 1


class Probes:
    """A probe counts only if its host is in `hosts` both before and after it."""

    def __init__(self, report: Report) -> None:
        self.hosts: set[Host] = set()
        self.rounds = 0
        self.passed = 0
        self.failures: list[str] = []
        self._report = report
        self._is_stopped = threading.Event()
        self._loop = ThreadPoolExecutor().submit(self._run)

    def stop(self) -> None:
        """Raises what the thread has raised."""
        self._is_stopped.set()
        self._loop.result()

    def _run(self) -> None:
        while not self._is_stopped.wait(PERIOD_SECONDS):
            for host in self.hosts.copy():
                self._probe(host)
                self._probe(host, '--alive', host.vm_node)
            self.rounds += 1

    def _probe(self, host: Host, *arguments: str) -> None:
        complaint = host.complaint('probe', *arguments)
        if host not in self.hosts:
            return
        if complaint is None:
            self.passed += 1
            return
        if not self.failures:
            self._report.say(f'a probe fails: {complaint}')
        self.failures.append(complaint)
