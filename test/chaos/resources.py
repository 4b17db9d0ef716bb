"""Finds leaks by comparing what each VM and companion uses at its quiet points."""
import os
from collections import defaultdict
from pathlib import Path

ALLOWED_GROWTH = {'descriptors': 12, 'atoms': 1500, 'processes': 40, 'tables': 6, 'rows': 600,
                  'memory_kb': 20_000, 'resident_kb': 20_000}
MIN_SAMPLES = 4


class ResourceChecker:
    def __init__(self, report):
        self._report = report
        self._samples = defaultdict(list)

    def sample(self, host, snapshot, channel_ends):
        """Channels to shards close in a move and open on demand, so only those that no sender holds can be a leak."""
        usage = snapshot['resources'] | {'processes': snapshot['resources']['processes'] - channel_ends}
        for pid in host.vm_pids():
            self.add(f'VM {pid} of {host.name}', usage | {'descriptors': _descriptors(pid)})
        for pid in host.companion_pids():
            self.add(f'companion {pid} of {host.name}',
                     {'descriptors': _descriptors(pid), 'resident_kb': _resident_kb(pid)})

    def add(self, process, usage):
        for resource, amount in usage.items():
            self._samples[process, resource].append(amount)

    def check(self):
        """The first sample precedes all load, so the second is the baseline. One high sample at the end is no leak."""
        for (process, resource), amounts in self._samples.items():
            if len(amounts) >= MIN_SAMPLES and min(amounts[-2:]) - amounts[1] > ALLOWED_GROWTH[resource]:
                self._report.finding('growth', f'{resource} of {process}: {amounts}')


def _descriptors(pid):
    return len(os.listdir(f'/proc/{pid}/fd'))


def _resident_kb(pid):
    pages = int(Path(f'/proc/{pid}/statm').read_text().split()[1])
    return pages * os.sysconf('SC_PAGE_SIZE') // 1024
