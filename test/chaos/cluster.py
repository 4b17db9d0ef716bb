"""All hosts of a run. The harness has one thread, so it supervises the VMs whenever it waits."""
import time

import network
from host import Host
from records import host_of

POLL_SECONDS = 0.05


class Cluster:
    def __init__(self, settings, log_dir, report):
        self.settings = settings
        self.log_dir = log_dir
        self.hosts = [Host(number, settings, log_dir, report) for number in range(1, settings.hosts + 1)]
        self._is_working = False
        network.create(host.number for host in self.hosts)
        for host in self.hosts:
            host.application_flags = self._application_flags()
            host.start_epmd()

    def host_of(self, pid_or_node):
        return self.hosts[host_of(pid_or_node) - 1]

    def others(self, hosts):
        return [host for host in self.hosts if host not in hosts]

    def sleep(self, seconds):
        deadline = time.monotonic() + seconds
        while (remaining := deadline - time.monotonic()) > 0:
            time.sleep(min(remaining, POLL_SECONDS))
            self._supervise()

    def wait_until(self, condition, interval=POLL_SECONDS):
        """Returns whether the condition became true within the patience."""
        deadline = time.monotonic() + self.settings.patience
        while not condition():
            if time.monotonic() > deadline:
                return False
            self.sleep(interval)
        return True

    def resume_workers(self):
        self._is_working = True
        for host in self.hosts:
            host.send('chaos_workload:resume()')

    def suspend_workers(self, timeout):
        """Returns the hosts that do not answer or still have a worker in a call."""
        self._is_working = False
        return [host for host in self.hosts if host.ask('chaos_workload:suspend()', timeout) != 0]

    def _supervise(self):
        for host in self.hosts:
            has_booted = host.supervise()
            if has_booted and self._is_working:
                host.send('chaos_workload:resume()')

    def _application_flags(self):
        """The number of voters is odd, so a cluster of four also has a companion that does not vote."""
        voters = self.hosts if len(self.hosts) % 2 else self.hosts[:-1]
        return ['nodes', _erlang_atoms(host.vm_node for host in self.hosts),
                'voters', _erlang_atoms(host.companion_node for host in voters),
                'log_dir', f'"{self.log_dir}"',
                'seed', str(self.settings.seed),
                'workers', str(self.settings.workers)]


def _erlang_atoms(names):
    return '[' + ','.join(f"'{name}'" for name in names) + ']'
