"""Checks the calls of app/chaos_caller.erl. A graceful change may fail only those from or to a pod that it stops."""
import time
from collections import defaultdict

from records import Log, error_of, is_ok

CALLS = {'rpc', 'name', 'group', 'register', 'singleton'}
FOREVER = float('inf')


class TrafficChecker:
    def __init__(self, cluster, report):
        self._report = report
        self._log = Log(cluster.log_dir / 'traffic')
        self._graceful_since = FOREVER
        self._absences = defaultdict(list)
        self._answered = set()

    def forbid_failures(self):
        """The changes are graceful from now until the next check."""
        self._graceful_since = time.time()
        self._answered.clear()

    def note_stop(self, node):
        self._absences[node].append((time.time(), FOREVER))

    def note_return(self, node):
        self._absences[node] = [(since, min(until, time.time())) for since, until in self._absences[node]]

    def is_each_kind_answered(self):
        self.judge(self._log.new_records())
        return self._answered == CALLS

    def check(self):
        self.judge(self._log.new_records())
        self._graceful_since = FOREVER

    def judge(self, records):
        for record in records:
            if is_ok(record.result):
                self._answered.add(record.type)
                self._report.counts[f'{record.type}/ok'] += 1
            elif kind := self._finding_of(record):
                clock = self._report.clock
                self._report.finding(kind, f'{record.type} from {record.node} to {record.target}, from '
                                           f'{clock(record.began)} to {clock(record.time)} -> {record.result}')

    def _finding_of(self, failure):
        if failure.type == 'singleton':
            return None if error_of(failure.result) in ('lost', 'timeout') else 'call-failed'
        if failure.began < self._graceful_since:
            return None
        if failure.type == 'partition':
            return 'partition-logged'
        absences = self._absences[failure.node] + self._absences[failure.target]
        was_stopped = any(since <= failure.time and failure.began <= until for since, until in absences)
        return None if was_stopped else 'call-failed'
