"""Rolling deploys in which every pod gets a new name, a new address and an empty disk. Named voters keep all three.
The ledger judges the singleton, and traffic.py the calls between the pods.

Deploys take turns to start the new pod first and then drain the old one, and to stop the old one first by SIGTERM
alone. Each is followed by one fault on the pod that runs the singleton. After every fourth deploy and the last one come
two rounds in which old and new pods cannot meet: a deploy with a new cookie, and terminating pods that are cut off. At
the end all pods are killed and replaced at once.

With accounts, the cluster first grows by two pods and shrinks again. Neither that nor a deploy may fail a deposit.
"""
import contextlib
import itertools
import statistics
from collections import defaultdict

import lease_server
import network
from bank import BankChecker
from cluster import erlang_atoms
from host import kill_vms
from ledger import LedgerChecker
from records import Log, is_ok
from traffic import TrafficChecker

FAULT_SECONDS = 4  # A fault outlasts the leases.
FAULT_SECONDS_WITH_ACCOUNTS = 10
FORMING_SECONDS = 6  # New pods that wrongly form a second cluster run its singleton within this time.


class Stalled(Exception):
    pass


class Deploys:
    def __init__(self, cluster, node_file, report):
        """The cluster's discovery must read the node file, or else the EndpointSlice."""
        self._settings = cluster.settings
        self._report = report
        self._node_file = node_file
        self._cluster = cluster
        self._ledger = LedgerChecker(self._cluster, report)
        self._bank = BankChecker(cluster, report)
        self._traffic = TrafficChecker(cluster, report)
        self._log = Log(cluster.log_dir / 'ledger')
        self._fault_seconds = FAULT_SECONDS_WITH_ACCOUNTS if self._settings.accounts else FAULT_SECONDS
        self._keeps_hosts = self._settings.arbiter == 'voters'
        self._free_hosts = []
        self._pods = []
        self._terminating = []
        self._cookie = 'chaos'
        self._last_write = {}
        self._causes = {}
        self._gaps = defaultdict(list)

    def play(self, deploys):
        faults = itertools.cycle([self._kill_vm, self._pause_vm, self._partition, self._lose_host])
        try:
            self._start(self._settings.hosts)
            if self._settings.accounts:
                with self._no_call_fails():
                    self._scale_out_and_in()
                self._end_case('the cluster grows and shrinks')
            for number in range(1, deploys + 1):
                with self._no_call_fails():
                    self._deploy(surges=number % 2 == 1 and not self._keeps_hosts)
                next(faults)(self._holder())
                self._settle()
                self._end_case(f'deploy {number}')
                if self._settings.splits and (number % 4 == 0 or number == deploys):
                    self._deploy_new_cookie(f'cookie{number}')
                    self._end_case(f'a new cookie after deploy {number}')
                    self._cut_off_terminating_pods()
                    self._end_case(f'terminating pods are cut off after deploy {number}')
            if self._settings.arbiter == 'lease':
                self._lose_store(network.SWITCH, 'the API server')
            if self._settings.arbiter == 'postgres' and not self._settings.accounts:
                self._lose_store(network.DATABASE, 'the database')
            self._replace_all()
            self._await_balance()
        except Stalled as stalled:
            self._report.finding('deploy-stalled', str(stalled))
        self._end_case('the pods are replaced at once')
        for cause, gaps in sorted(self._gaps.items()):
            stops = f'; {self._bank.stops.by_cause[cause]} stops on healthy pods' if self._settings.accounts else ''
            self._report.say(f'gap after {cause}: p50 {statistics.median(gaps):.0f} ms, '
                             f'longest of {len(gaps)} {max(gaps):.0f} ms{stops}')

    def _scale_out_and_in(self):
        self._start(2)
        self._await_balance()
        for old in self._pods[:2]:
            self._stop(old)
            self._settle()

    def _deploy(self, surges):
        for old in list(self._pods):
            if surges:
                self._start(1)
                self._drain(old)
            self._stop(old)
            if not surges:
                self._start(1)
            self._settle()

    def _deploy_new_cookie(self, cookie):
        """As in Kubernetes, an old pod stops only when its replacement is ready."""
        self._cookie = cookie
        old_pods = list(self._pods)
        for old in old_pods:
            self._await_ready(self._launch(1))
            if old is old_pods[-1]:
                self._cluster.sleep(FORMING_SECONDS)
            self._stop(old, 'a new cookie' if old is old_pods[-1] else 'a graceful stop')
        self._settle()

    def _cut_off_terminating_pods(self):
        """The pods were evicted from a machine that nobody reaches, so they keep running."""
        self._terminating = list(self._pods)
        new = self._launch(self._settings.hosts, cut_off_from=self._terminating)
        self._await('the new pods to boot', lambda: all(pod.is_up for pod in new))
        self._cluster.sleep(FORMING_SECONDS)
        self._fault(self._pods, 'the end of terminating pods')
        self._kill_both(self._terminating)
        self._settle()

    # ---- Faults ----

    def _kill_vm(self, pod):
        self._fault([pod], 'a killed VM')
        pod.kill_vm()
        self._remove(pod)
        self._start(1)

    def _lose_host(self, pod):
        """Automatic voters do not survive the loss of their only voter, so the documented command is needed."""
        survivors = [other for other in self._pods if other is not pod]
        needs_recovery = (survivors and self._settings.arbiter == 'automatic'
                          and self._election(pod)['voters'] == (pod.companion_node,))
        self._fault([pod], 'the loss of the only voter' if needs_recovery else 'a lost host')
        self._kill_both([pod])
        if needs_recovery:
            self._await('the recovery', lambda: survivors[0].command(
                'election', 'recover', '--node', survivors[0].companion_node) == 0)
        self._start(1)

    def _pause_vm(self, pod):
        self._fault([pod], 'a paused VM')
        pod.pause_vm()
        self._cluster.sleep(self._fault_seconds)
        pod.resume()

    def _partition(self, pod):
        self._blame(pod, 'a partition')
        self._bank.stops.cut([pod], 'a partition')
        others = [other.number for other in self._pods if other is not pod]
        network.drop([pod.number], others)
        network.drop(others, [pod.number])
        self._heal_after(self._fault_seconds)

    def _lose_store(self, number, name):
        self._fault(self._pods, f'an outage of {name}')
        network.drop([number], [pod.number for pod in self._pods])
        self._await('the singleton to stop', lambda: not any(map(self._runs_singleton, self._pods)))
        self._heal_after(0)
        self._settle()

    def _replace_all(self):
        self._fault(self._pods, 'the loss of all pods')
        self._kill_both(list(self._pods))
        self._start(self._settings.hosts)

    def _heal_after(self, seconds):
        self._cluster.sleep(seconds)
        for pod in self._pods:
            network.heal(pod.number)

    # ---- Pods ----

    def _start(self, count):
        new = self._launch(count, is_ready=False)
        self._await_ready(new)
        self._publish()
        self._settle()
        for pod in new:
            self._traffic.note_return(pod.vm_node)

    def _launch(self, count, cut_off_from=(), is_ready=True):
        new = [self._free_hosts.pop() if self._free_hosts else self._cluster.add_host() for _ in range(count)]
        sides = [pod.number for pod in new], [pod.number for pod in cut_off_from]
        network.drop(*sides)
        network.drop(*reversed(sides))
        self._pods += new
        self._publish(unready=[] if is_ready else new)
        for pod in new:
            pod.cookie = self._cookie
            pod.start_vm()
        return new

    def _drain(self, pod):
        self._blame(pod, 'a graceful stop')
        self._publish(unready=[pod])
        self._await(f'{pod.name} to drain', lambda: pod.command('drain', pod.companion_node) == 0)

    def _stop(self, pod, cause='a graceful stop'):
        self._blame(pod, cause)
        self._traffic.note_stop(pod.vm_node)
        pod.stop_vm()
        self._remove(pod)

    def _kill_both(self, pods):
        kill_vms(pods, with_companions=True)
        for pod in pods:
            self._remove(pod)

    def _remove(self, pod):
        self._await(f'{pod.name} to end', lambda: not pod.companion_pids())
        pod.finish_stop()
        if self._keeps_hosts:
            self._free_hosts.append(pod)
        else:
            pod.unplug()
        self._pods.remove(pod)
        self._publish()

    def _publish(self, unready=()):
        if self._settings.listing == 'kubernetes':
            return lease_server.publish(self._cluster.api, self._pods, list(unready), self._terminating)
        draft = self._node_file.with_suffix('.new')
        draft.write_text(''.join(f'{pod.vm_node}\n' for pod in self._pods))
        draft.rename(self._node_file)

    # ---- Checks ----

    def _await(self, what, condition):
        if not self._cluster.wait_until(condition, 0.1):
            raise Stalled(f'still waiting for {what}: {[(pod.name, self._election(pod)) for pod in self._pods]}')

    @contextlib.contextmanager
    def _no_call_fails(self):
        """The calls in flight at the end are awaited, so that the next fault cannot fail them."""
        self._await_whole()
        self._await_balance()
        self._bank.check()
        self._bank.stops.forget_faults()
        self._bank.forbid_failures()
        self._traffic.check()
        self._traffic.forbid_failures()
        self._cluster.resume_workers()
        yield
        self._await_whole()
        self._await_balance()
        self._await('an answer to each kind of call', self._traffic.is_each_kind_answered)
        self._await('the calls to end',
                    lambda: set(self._pods).isdisjoint(self._cluster.suspend_workers(self._settings.patience)))
        self._bank.check()
        self._traffic.check()
        self._cluster.resume_workers()

    def _await_whole(self):
        nodes = {pod.vm_node for pod in self._pods} | {pod.companion_node for pod in self._pods if not pod.is_hidden}
        question = f'chaos_caller:is_whole({erlang_atoms(nodes)})'
        self._await('each VM to see exactly the running pods',
                    lambda: all(pod.ask(question) is True for pod in self._pods))

    def _await_balance(self):
        if not self._cluster.wait_until(lambda: not self._bank.shard_problems(self._pods), 0.1):
            raise Stalled(f'still waiting for balanced shards: {self._bank.shard_problems(self._pods)}')

    def _await_ready(self, pods):
        self._await('the new pod to be ready',
                    lambda: all(pod.is_up and pod.command('probe', pod.companion_node) == 0 for pod in pods))

    def _settle(self):
        self._await('one leader and one singleton', self._is_settled)
        self._read_ledger()

    def _is_settled(self):
        views = [self._election(pod) for pod in self._pods]
        if not all(views) or len({view['leader'] for view in views}) > 1:
            return False
        companions = {pod.companion_node for pod in self._pods}
        voters = set(views[0]['voters'])
        wanted = 1 if self._settings.arbiter in ('lease', 'postgres') else (min(len(companions), 5) - 1) | 1
        return (views[0]['leader'] in companions and voters <= companions and len(voters) == wanted
                and sum(map(self._runs_singleton, self._pods)) == 1)

    def _election(self, pod):
        answer = pod.ask('remora_election:status()')
        return answer[1] if is_ok(answer) else None

    def _runs_singleton(self, pod):
        return pod.ask('is_pid(whereis(chaos_singleton))') is True

    def _holder(self):
        self._read_ledger()
        return self._cluster.host_of(self._ledger.newest.pid)

    def _fault(self, pods, cause):
        self._bank.stops.touch(pods, cause)
        for pod in pods:
            self._blame(pod, cause)

    def _blame(self, pod, cause):
        """The next gap is counted under this cause, if the pod runs the singleton."""
        if self._holder() is pod:
            self._causes[self._ledger.newest.token] = cause + ('' if len(self._pods) > 1 else ', with one pod')

    def _read_ledger(self):
        for record in self._log.new_records():
            before = self._ledger.newest
            self._ledger.read(record)
            if before and record.token > before.token and before.token in self._causes:
                self._gaps[self._causes[before.token]].append(1000 * (record.time - self._last_write[before.token]))
            self._last_write[record.token] = record.time

    def _end_case(self, name):
        self._read_ledger()
        self._ledger.report_late_writes()
        self._bank.check()
        self._traffic.check()
        self._report.end_case(name)
