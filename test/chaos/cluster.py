"""All hosts of a run. The harness has one thread, so it supervises the VMs whenever it waits."""
import os
import time
from pathlib import Path

import database
import lease_server
import network
from host import Host, companion_node, vm_node
from records import host_of

POLL_SECONDS = 0.05


class Cluster:
    def __init__(self, settings, log_dir, report, node_file=None):
        """Discovery reads the node file if there is one, and has a fixed list otherwise."""
        self.settings = settings
        self.log_dir = log_dir
        self.hosts = []
        self._report = report
        self._node_file = node_file
        self._is_working = False
        network.create_switch()
        needs_api = settings.arbiter == 'lease' or settings.listing == 'kubernetes'
        self.api = lease_server.start(log_dir) if needs_api else None
        self._environment = dict(lease_server.POD_ENVIRONMENT) if needs_api else {}
        if settings.accounts or settings.arbiter == 'postgres':
            database.create(Path('/run/postgres'), is_pooled=settings.pgbouncer)
            database.migrate(os.environ['CHAOS_PROGRAM'], '--lease', 'app')
            self._environment.update(database.environment())

    def add_host(self, basename=None):
        host = Host(len(self.hosts) + 1, self.settings, self.log_dir, self._report, basename)
        self.hosts.append(host)
        network.create_host(host.number)
        host.application_flags = self._application_flags()
        host.environment = self._environment
        host.start_epmd()
        return host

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
        numbers = range(1, self.settings.hosts + 1)
        voters = erlang_atoms(map(companion_node, numbers if len(numbers) % 2 else numbers[:-1]))
        election = {'voters': f'#{{voters=>{voters},state_dir=>"state"}}',
                    'automatic': f'#{{cluster_size=>{self.settings.hosts}}}',
                    'lease': '#{kubernetes_lease=>"app"}',
                    'postgres': 'postgres'}[self.settings.arbiter]
        fixed_list = f'{{nodes,{erlang_atoms(map(vm_node, numbers))}}}'
        listing = {'file': f'{{file,"{self._node_file}"}}', 'kubernetes': lease_server.SOURCE}[self.settings.listing]
        return ['source', listing if self._node_file else fixed_list,
                'election', election,
                'is_deployed', 'true' if self._node_file else 'false',
                'call_pause_ms', str(self.settings.call_pause_ms),
                'log_dir', f'"{self.log_dir}"',
                'accounts', str(self.settings.accounts),
                'database', f'"{database.ADDRESS}"',
                'seed', str(self.settings.seed),
                'workers', str(self.settings.workers)]


def erlang_atoms(names):
    return '[' + ','.join(f"'{name}'" for name in names) + ']'
