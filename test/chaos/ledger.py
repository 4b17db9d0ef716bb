"""Checks the singleton's ledger as a store with fencing would: no token may follow a greater one."""
from collections import defaultdict


class LedgerChecker:
    def __init__(self, cluster, report):
        self._cluster = cluster
        self._report = report
        self._owners = {}
        self.newest = None  # This is the first record with the greatest token.
        self._late_writes = defaultdict(list)

    def read(self, record):
        if record.type == 'started':
            self._report.counts['singleton starts'] += 1
            self._check_owner(record)
        if self.newest is None or record.token > self.newest.token:
            self.newest = record
        elif record.token < self.newest.token:
            self._late_writes[record.pid].append((record, self.newest))

    def report_late_writes(self):
        """Reports one finding per instance of the singleton, however often it wrote."""
        clock = self._report.clock
        for pid, writes in self._late_writes.items():
            (first, successor), (last, _) = writes[0], writes[-1]
            text = (f'{pid} wrote {len(writes)} times with token {first.token} from {clock(first.time)} to '
                    f'{clock(last.time)}; {successor.pid} started with {successor.token} at {clock(successor.time)}')
            if self._was_just_resumed(last, successor):
                self._report.say(f'note: after a pause, {text}')
            else:
                self._report.finding('wrote-after-a-greater-token', text)
        self._late_writes.clear()

    def _was_just_resumed(self, last_write, successor):
        """The documentation allows a brief overlap when a VM was paused while its successor took over."""
        since = max(successor.time - 1, last_write.time - self._cluster.settings.slack)
        return self._cluster.host_of(last_write.pid).seconds_paused(since, last_write.time) > 0

    def _check_owner(self, start):
        owner = self._owners.setdefault(start.token, start.pid)
        if owner != start.pid:
            self._report.finding('token-twice', f'{owner} and {start.pid} had token {start.token}')
