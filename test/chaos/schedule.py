"""Turns a seed into rounds of steps. The rounds depend only on the settings, never on what the cluster does."""
import random

from settings import Settings

WEIGHTS = {
    'kill_vm': 1, 'kill_companion': 3, 'kill_both': 1,
    'pause_vm': 2, 'pause_companion': 2, 'pause_both': 1,
    'partition': 3, 'partition_pair': 1, 'drop_incoming': 1, 'drop_outgoing': 1, 'lose_packets': 1,
    'crash': 3, 'stop_vm': 1, 'drain': 1, 'outage': 1,
}
FAULTS = [fault for fault, weight in WEIGHTS.items() for _ in range(weight)]
CRASHING_PROCESSES = ['remora_server', 'remora_store', 'remora_port']
# Some faults end before anything has noticed them, and some outlast the leases and a net_ticktime of 8 s.
FAULT_SECONDS = [0.1, 0.5, 1, 3, 3, 7, 12]


def settings_for(seed):
    """Odd seeds have a short net_ticktime, so that their faults also break connections."""
    return Settings(seed=seed, hosts=[3, 3, 4, 3, 5][seed % 5], net_ticktime=8 if seed % 2 else 60, workers=6)


def rounds(settings):
    generator = random.Random(settings.seed)
    while True:
        yield Round(generator, list(range(1, settings.hosts + 1))).plan()


class Round:
    """A round has up to three overlapping faults under load, then their repairs, and then a quiet point."""

    def __init__(self, generator, hosts):
        self._random = generator
        self._hosts = hosts
        self._affected = set()
        self._steps = []
        self._repairs = []

    def plan(self):
        self._steps.append('work')
        self._sleep([1, 2])
        for _ in range(self._random.choice([1, 2, 2, 3])):
            self._add_fault()
        self._add_repairs()
        return self._steps + ['sleep 2', 'quiet']

    def _add_fault(self):
        host = self._random.choice(self._hosts)
        peer = self._random.choice([other for other in self._hosts if other != host])
        fault = self._random.choice(FAULTS)
        if fault in ('kill_vm', 'kill_both', 'stop_vm') and host == 1:
            host = peer  # The first VM lives long, so that a leak shows.
        if fault == 'outage' and (self._affected or self._random.random() < 0.5):
            fault = 'kill_companion'
        if fault in ('stop_vm', 'drain') and host in self._affected:
            return  # Only a healthy host can be expected to leave gracefully.
        self._affected.add(host)
        self._inject(fault, host, peer)
        self._sleep(FAULT_SECONDS)

    def _inject(self, fault, host, peer):
        match fault:
            case 'outage':
                self._steps += [self._random.choice(['kill_both', 'stop_vm', 'kill_companion']), 'sleep 1', 'start']
                self._affected.update(self._hosts)
            case 'kill_vm' | 'kill_both' | 'stop_vm':
                self._end_vm(fault, host)
            case 'kill_companion':
                self._steps.append(f'kill_companion {host}')
            case 'pause_vm' | 'pause_companion' | 'pause_both':
                self._add(f'{fault} {host}', repair=f'resume {host}')
            case 'crash':
                self._steps.append(f'crash {host} {self._random.choice(CRASHING_PROCESSES)}')
            case 'drain':
                self._add(f'drain {host}', repair=f'undrain {host}')
            case _:
                self._add(self._network_fault(fault, host, peer), repair='heal')

    def _end_vm(self, fault, host):
        if self._random.random() < 0.5 and f'resume {host}' not in self._repairs:
            self._steps += [f'{fault} {host}', f'start {host}']
        else:
            self._add(f'{fault} {host}', repair=f'start {host}')

    def _network_fault(self, fault, host, peer):
        isolates_two_hosts = len(self._hosts) > 3 and self._random.random() < 0.5
        match fault:
            case 'partition' if isolates_two_hosts:
                return f'partition {host},{peer}'
            case 'partition_pair':
                return f'partition {host} {peer}'
            case 'lose_packets':
                return 'lose_packets'
            case _:
                return f'{fault} {host}'

    def _add_repairs(self):
        """`start` and `undrain` come last, because they wait for processes that may be paused."""
        self._random.shuffle(self._repairs)
        for repair in sorted(self._repairs, key=lambda step: step.startswith(('start', 'undrain'))):
            self._steps.append(repair)
            self._sleep([0.1, 1])

    def _add(self, step, repair):
        self._steps.append(step)
        if repair not in self._repairs:
            self._repairs.append(repair)

    def _sleep(self, choices):
        self._steps.append(f'sleep {self._random.choice(choices)}')
