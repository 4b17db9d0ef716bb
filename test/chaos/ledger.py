"""Checks the singleton's ledger as a store with fencing would: no token may follow a greater one."""
from collections import defaultdict


class LedgerChecker:
    def __init__(self, cluster, report):
        self._cluster = cluster
        self._report = report
        self._owners = {}
        self.newest = None  # This is the first record with the greatest token.
        self._late_writes = defaultdict(list)
        self._latest_time = 0

    def read(self, record):
        # A VM can be paused between stamping a record and appending it. The append came after all earlier records.
        self._latest_time = max(self._latest_time, record.time)
        if record.type == 'started':
            self._read_start(record)
        if self.newest is None or record.token > self.newest.token:
            self.newest = record
        elif record.token < self.newest.token:
            self._late_writes[record.pid].append((record, self.newest, self._latest_time))

    def report_late_writes(self):
        """Reports one finding per instance, however often it wrote."""
        clock = self._report.clock
        for pid, writes in self._late_writes.items():
            (first, successor, _), (last, _, appended_at) = writes[0], writes[-1]
            text = (f'{pid} wrote {len(writes)} times with token {first.token} from {clock(first.time)} to '
                    f'{clock(last.time)}; {successor.pid} started with {successor.token} at {clock(successor.time)}')
            if self._was_just_resumed(pid, appended_at, successor):
                self._report.say(f'note: after a pause, {text}')
            else:
                self._report.finding('wrote-after-a-greater-token', text)
        self._late_writes.clear()

    def _was_just_resumed(self, pid, appended_at, successor):
        """The documentation allows a brief overlap when a VM was paused while its successor took over."""
        since = max(successor.time - 1, appended_at - self._cluster.settings.slack)
        return self._cluster.host_of(pid).seconds_paused(since, appended_at) > 0

    def _read_start(self, start):
        self._report.counts['singleton starts'] += 1
        self._check_owner(start.token, start.pid)

    def _check_owner(self, token, owner):
        first = self._owners.setdefault(token, owner)
        if first != owner:
            self._report.finding('token-twice', f'{first} and {owner} had token {token}')
