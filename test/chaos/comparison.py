"""Runs one workload under the same faults with plain OTP, visible companions and hidden companions.

Each trial is one fault in one mode, on a new cluster. comparison_faults.py has the faults, comparison_counts.py counts
what they cost, and comparison_verdict.py judges the counts. The application is app/comparison_app.erl.
survival.py has the comparison's second part.
"""
import itertools
import random
import time
from collections import defaultdict

import comparison_counts
import comparison_verdict
from cluster import erlang_atoms
from comparison_faults import COMPANION_FAULTS, FAULTS
from host import kill_vms
from records import Log
from settings import Settings

WARM_UP_SECONDS = 2
RECOVERY_SECONDS = 2
POLL_SECONDS = 0.3


def settings_for(seed):
    """The short net_ticktime lets a fault of some seconds break connections."""
    return Settings(seed=seed, hosts=4, net_ticktime=8, patience=60)


def vm_nodes(hosts):
    return erlang_atoms(host.vm_node for host in hosts)


def play(cluster, report, faults, modes, repeats):
    log = Log(cluster.log_dir / 'history')
    results = defaultdict(list)
    for _, fault, mode in itertools.product(range(repeats), faults, modes):
        if mode == 'plain' and fault in COMPANION_FAULTS:
            continue
        report.say(f'> {fault}, {mode}')
        counts = Trial(cluster, mode, log).play(FAULTS[fault])
        results[fault, mode].append(counts)
        report_trial(report, f'{fault}, {mode}', counts, comparison_verdict.violations(fault, mode, counts))
    report.write(f'\n{comparison_verdict.table(results, modes)}\n')
    misses = comparison_verdict.missed_targets(results)
    report.write(f'{len(misses)} values, in bold, are worse than plain OTP beyond its spread. That fails no case.')


def report_trial(report, name, counts, violations):
    report.say(', '.join(f'{count} {value}' for count, value in counts.items() if value))
    for violation in violations:
        report.write(f'        {violation}')
    report.case(name, passed=not violations)


class Trial:
    LOAD = 'comparison_load'

    def __init__(self, cluster, mode, log):
        self.cluster = cluster
        self.hosts = cluster.hosts
        self.mode = mode
        self.random = random.Random(cluster.settings.seed)
        self.wrong = 0
        self._log = log
        self._records = []

    def play(self, fault):
        """Returns the counts."""
        self._configure()
        self.start(self.hosts)
        self.cluster.sleep(WARM_UP_SECONDS)
        since = time.time()
        damage = fault(self) or []
        self.await_whole()
        self.cluster.sleep(RECOVERY_SECONDS)
        self.stop_traffic()
        counts = self._settle(since, damage)
        kill_vms(self.hosts, with_companions=True)
        return counts

    def check(self, host, expression):
        """The expression returns its number of wrong results."""
        if not isinstance(answer := host.ask(expression, 3 * self.cluster.settings.patience), int):
            raise RuntimeError(f'{expression} failed on {host.name}: {answer}')
        self.wrong += answer

    def start(self, hosts):
        """Boots the VMs, and starts their traffic once the cluster is whole."""
        for host in hosts:
            host.start_vm()
        self.await_whole()
        for host in hosts:
            if (answer := host.ask(f'{self.LOAD}:start()')) != 'ok':
                raise RuntimeError(f'the traffic of {host.name} did not start: {answer}')

    def stop_traffic(self):
        for host in self.hosts:
            host.ask('comparison_load:stop()')

    def set_rival(self, host, rival):
        """Whenever the host's VM boots, it registers the name that the rival holds, unless that is taken."""
        host.application_flags += ['rival', f"'{rival.vm_node}'"]

    def await_whole(self):
        """A cluster that stays split is counted at the end, so that one trial cannot end the comparison."""
        self.cluster.wait_until(self._is_whole, POLL_SECONDS)

    def _is_whole(self):
        question = f'comparison_app:is_whole({vm_nodes(self.hosts)})'
        return all(host.ask(question) is True for host in self.hosts)

    def _read_records(self):
        self._records += self._log.new_records()
        return self._records

    def _configure(self):
        self._log.new_records()  # These belong to the previous trial.
        for host in self.hosts:
            host.application = 'comparison_app'
            host.application_flags = ['mode', self.mode, 'log_dir', f'"{self.cluster.log_dir}"',
                                      'vms', vm_nodes(self.hosts)]

    def _settle(self, since, damage):
        """Views are not atomic, so it takes two clean polls in a row."""
        # Plain OTP never notifies a loser later, so there is nothing to wait for.
        names = ['split', 'unfinished', 'disputed'] + ([] if self.mode == 'plain' else ['silent_losers'])
        polls = []

        def is_settled():
            views = [host.ask('comparison_names:view()') for host in self.hosts]
            is_whole = self._is_whole()
            polls.append(comparison_counts.count(self._read_records(), views, is_whole, since, damage, self.wrong))
            return len(polls) > 1 and not any(counts[name] for counts in polls[-2:] for name in names)

        self.cluster.wait_until(is_settled, POLL_SECONDS)
        return polls[-1]
