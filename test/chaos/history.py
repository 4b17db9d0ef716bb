"""Checks each call in the history, and keeps the recent records of each key to explain findings."""
from collections import defaultdict, deque

from records import error_of, is_ok

SINGLETON_CALL_TIMEOUT = 1
DEFAULT_CALL_TIMEOUT = 5
# A call that exceeds its timeout by this many seconds is printed, even if the slack allows it.
NOTABLE_DELAY = 1.5
EXPECTED_EXITS = ('done', 'killed')


class HistoryChecker:
    def __init__(self, cluster, report):
        self._cluster = cluster
        self._report = report
        self._traces = defaultdict(lambda: deque(maxlen=14))
        self._fenced_calls = defaultdict(lambda: deque(maxlen=50))
        self._global_holders = defaultdict(set)
        self._released = set()  # It has a key and a pid from a successful unregister until that pid's next call.

    def trace(self, table_and_key):
        return self._traces.get(table_and_key, ())

    def read(self, record):
        match record.type:
            case 'call':
                self._check_call(record)
            case 'name_conflict' | 'name_lost':
                self._report.counts[record.type] += 1
                self._add_to_trace(record, f'is told {record.type}, to {record.winner}')
            case 'unregistering':
                self._check_not_released(record)  # A worker unregisters only a name that its VM shows as its own.
                self._global_holders.pop(record.key, None)
            case 'granted_twice' if record.pid in self._global_holders[record.key]:
                text = f'{record.key} of {record.pid} to {record.winner} at {self._report.clock(record.time)}'
                self._report.finding('granted-twice', text, self.trace((record.table, record.key)))
            case 'granted_twice':
                self._check_not_released(record)
            case 'change':
                self._add_to_trace(record, f'sees {record.event}')
            case 'died' if record.reason not in EXPECTED_EXITS and record.reason[0] != 'name_conflict':
                self._report.say(f'note: worker {record.pid} exited with {record.reason}')
            case 'boot_failed':
                self._report.say(f'note: {self._cluster.host_of(record.pid).name} did not boot: {record.reason}')

    def _check_call(self, call):
        outcome = 'ok' if is_ok(call.result) else error_of(call.result) or 'crashed'
        self._report.counts[f'{call.operation}/{outcome}'] += 1
        self._add_to_trace(call, f'{call.operation} with metadata {call.metadata} -> {call.result}, '
                                 f'called at {self._report.clock(call.began)}')
        if outcome == 'crashed':
            self._report.finding('call-crashed', self._describe(call))
        self._check_duration(call)
        if call.table == 'global':
            self._follow_global_name(call, outcome)
        if call.table == 'fenced' and call.operation in ('register', 'holds') and outcome == 'ok':
            self._check_token(call)

    def _follow_global_name(self, call, outcome):
        self._released.discard((call.key, call.pid))
        if (call.operation, outcome) == ('register', 'ok'):
            self._global_holders[call.key].add(call.pid)
        elif (call.operation, outcome) == ('unregister', 'ok'):
            self._released.add((call.key, call.pid))

    def _check_not_released(self, record):
        """The record shows that the process has the name. The next write would hide that from the quiet point."""
        if (record.key, record.pid) in self._released:
            text = f'{record.key} of {record.pid} at {self._report.clock(record.time)}'
            self._report.finding('name-returned', text, self.trace((record.table, record.key)))

    def _check_duration(self, call):
        timeout = SINGLETON_CALL_TIMEOUT if call.table == 'singleton' else DEFAULT_CALL_TIMEOUT
        paused = self._cluster.host_of(call.pid).seconds_paused(call.began, call.time)
        delay = call.time - call.began - paused - timeout
        if delay > self._cluster.settings.slack:
            self._report.finding('late-call', f'{self._describe(call)}, {delay:.1f} s after its timeout')
        elif delay > NOTABLE_DELAY:
            self._report.say(f'note: {self._describe(call)}, {delay:.1f} s after its timeout')

    def _check_token(self, call):
        """Only calls that ended before this one began are compared, because concurrent calls have no order."""
        for earlier in self._fenced_calls[call.key]:
            if earlier.time < call.began and earlier.pid != call.pid and earlier.result[1] >= call.result[1]:
                text = f'{self._describe(call)}, after {self._describe(earlier)}'
                self._report.finding('fenced-token', text, self.trace((call.table, call.key)))
                break
        self._fenced_calls[call.key].append(call)

    def _describe(self, call):
        return f'{call.operation} {call.table} {call.key} by {call.pid} at {self._report.clock(call.began)} ' \
               f'-> {call.result}'

    def _add_to_trace(self, record, text):
        self._traces[record.table, record.key].append(f'{self._report.clock(record.time)} {record.pid} {text}')
