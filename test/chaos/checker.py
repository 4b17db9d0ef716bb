"""The quiet point: it feeds the logs to the checkers, and polls the cluster until it has converged."""
import contextlib
import time
from collections import Counter

import convergence
from bank import BankChecker
from claims import Claims
from history import HistoryChecker
from ledger import LedgerChecker
from records import Log, Problem, is_ok
from resources import ResourceChecker
from watch import Watch

POLL_SECONDS = 0.7
# A VM that does not answer in this time is asked again at the next poll.
ANSWER_SECONDS = 20
FINDINGS_PER_KIND = 3


class Checker:
    def __init__(self, cluster, report):
        self.roles = {}
        self.snapshots = {}
        self.claims = Claims()
        self.ledger = LedgerChecker(cluster, report)
        self.bank = BankChecker(cluster, report)
        self.resources = ResourceChecker(report)
        self._cluster = cluster
        self._report = report
        self._history = HistoryChecker(cluster, report)
        self._watch = Watch(report)
        self._history_log = Log(cluster.log_dir / 'history')
        self._ledger_log = Log(cluster.log_dir / 'ledger')
        self._reported = set()

    def watch(self, healthy_hosts):
        self.read_logs()
        self._watch.healthy_hosts = {host.number for host in healthy_hosts}

    def quiet_point(self, seconds):
        began = time.monotonic()
        problems = self._wait_for_convergence(deadline=began + seconds)
        self.read_logs()
        self.ledger.report_late_writes()
        self.bank.check()
        self.bank.stops.forget_faults()
        self._watch.healthy_hosts = set()
        self.report_problems(problems)
        if self._has_snapshots():
            self._assign_roles()
            self._sample_resources()
        outcome = dict(Counter(problem.kind for problem in problems)) or 'converged'
        roles = ''.join(f', {role} {host.name}' for role, host in self.roles.items())
        self._report.say(f'{outcome} after {time.monotonic() - began:.1f} s{roles}')

    def finish(self):
        self.read_logs()
        self.ledger.report_late_writes()
        self.bank.check()
        self.resources.check()

    def read_logs(self):
        for record in self._history_log.new_records():
            for reader in self._history, self.claims, self._watch:
                reader.read(record)
        for record in self._ledger_log.new_records():
            for reader in self.ledger, self._watch:
                reader.read(record)

    def report_problems(self, problems):
        shown = Counter()
        for problem in problems:
            self._reported.add(problem[:2])
            shown[problem.kind] += 1
            if shown[problem.kind] <= FINDINGS_PER_KIND:
                self._report.finding(problem.kind, problem.text, self._history.trace(problem.key))
        if shown['global-differs'] or shown['views-differ']:
            for host in self._cluster.hosts:
                state = host.ask('chaos_snapshot:global_state()', ANSWER_SECONDS)
                (self._cluster.log_dir / f'{host.name}.global').write_text(f'{state}\n')

    def _wait_for_convergence(self, deadline):
        """Returns the problems that remain. Snapshots are not atomic, so it takes two clean polls in a row."""
        clean_polls = 0
        while True:
            self._cluster.sleep(POLL_SECONDS)
            problems = self._poll()
            clean_polls = 0 if problems or self._create_anchors() else clean_polls + 1
            if clean_polls == 2 or time.monotonic() > deadline:
                return problems

    def _poll(self):
        """Returns the current problems, except those that an earlier quiet point reported and that still last."""
        self.snapshots = {}
        if busy := self._cluster.suspend_workers(ANSWER_SECONDS):
            return [Problem('not-running', host.name, f'{host.name} has not booted, or a call hangs') for host in busy]
        self.snapshots = {host: host.ask('chaos_snapshot:take()', ANSWER_SECONDS) for host in self._cluster.hosts}
        self.read_logs()
        problems = convergence.problems(self.snapshots, self.claims) + self.bank.shard_problems(self._cluster.hosts)
        self._reported &= {problem[:2] for problem in problems}
        return [problem for problem in problems if problem[:2] not in self._reported]

    def _create_anchors(self):
        """Returns whether any VM was new and has registered its anchors, which must then converge too."""
        return any([host.ask(f'chaos_workload:create_anchors(<<"anchor{host.number}.{host.launches}">>)')
                    for host in self._cluster.hosts])

    def _has_snapshots(self):
        return self.snapshots and all(isinstance(snapshot, dict) for snapshot in self.snapshots.values())

    def _assign_roles(self):
        """The first host stands in for a role that no host has, so that a script can continue."""
        first = self._cluster.hosts[0]
        singleton = next((host for host, snapshot in self.snapshots.items() if snapshot['singletons']), first)
        answer = self.snapshots[first]['leader']
        leader = self._cluster.host_of(answer[1]) if is_ok(answer) else first
        other = next(iter(self._cluster.others([singleton, leader])), first)
        self.roles = {'singleton': singleton, 'leader': leader, 'other': other}

    def _sample_resources(self):
        channel_ends = Counter(node for snapshot in self.snapshots.values() for node in snapshot['channel_ends'])
        for host, snapshot in self.snapshots.items():
            with contextlib.suppress(FileNotFoundError, ProcessLookupError):  # The process has just exited.
                self.resources.sample(host, snapshot, channel_ends[host.vm_node])
