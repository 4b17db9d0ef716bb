"""Counts the accounts that lose their lease on hosts which no fault has touched. Planned moves do not count."""
from collections import Counter, defaultdict

# A running account writes four times a second. After a longer gap, the test machine itself was the fault.
STALL_SECONDS = 3


class StopChecker:
    def __init__(self, cluster, report):
        self.by_cause = Counter()
        self._cluster = cluster
        self._report = report
        self._touched = set()
        self._cause = 'no fault'
        self._has_lost_arbiter = False
        self._last_write = {}
        self._stops = defaultdict(list)

    def touch(self, hosts, cause):
        """Two faulty hosts, or one of two, may be the majority of the voters."""
        self._touched.update(hosts)
        self._cause = cause
        self._has_lost_arbiter |= len(self._touched) > 1 or self._cluster.settings.hosts < 3

    def cut(self, hosts, cause):
        """The holder of a Lease keeps it while it reaches its store, and the other hosts then have no leader."""
        self.touch(hosts, cause)
        self._has_lost_arbiter |= self._cluster.settings.arbiter in ('lease', 'postgres')

    def _read(self, record):
        host = self._cluster.host_of(record.pid)
        if record.time - self._last_write.get(record.pid, record.time) > STALL_SECONDS:
            self.touch([host], self._cause)
        self._last_write[record.pid] = record.time
        if record.type == 'stopped' and record.lease == 'lost':
            self._stops[host].append(record)

    def judge(self, records):
        for record in records:
            self._read(record)
        for host, stops in self._stops.items():
            if host in self._touched:
                continue
            self.by_cause[self._cause] += len(stops)
            self._report.counts['stops on healthy hosts'] += len(stops)
            if not self._has_lost_arbiter:
                when = self._report.clock(stops[0].time)
                self._report.finding('needless-stop', f'{len(stops)} on {host.name} from {when}, after {self._cause}')
        self._stops.clear()

    def forget_faults(self):
        """The cluster has recovered."""
        self._touched.clear()
        self._cause = 'no fault'
        self._has_lost_arbiter = False
