"""Checks that a fault on one host does not disturb the healthy hosts."""
from records import host_of


class Watch:
    def __init__(self, report):
        self.healthy_hosts = set()
        self._report = report
        self._singleton = None

    def read(self, record):
        """Takes the records of both the history and the ledger."""
        match record.type:
            case 'companion_down' if self._is_healthy(record.pid):
                text = f'n{host_of(record.pid)} at {self._report.clock(record.time)}: {record.reason}'
                self._report.finding('companion-down', text)
            case 'stopping' if record.pid == self._singleton:
                self._replace_singleton(None, record.time)
            case 'started':
                self._replace_singleton(record.pid, record.time)

    def _replace_singleton(self, successor, time):
        if self._singleton and self._is_healthy(self._singleton):
            self._report.finding('singleton-moved', f'{self._singleton} at {self._report.clock(time)}')
        self._singleton = successor

    def _is_healthy(self, pid):
        return host_of(pid) in self.healthy_hosts
