"""The second part of the comparison: whatever plain OTP survives, remora with membership must survive.

Three VMs stay, and a fourth comes and goes. The faults of one mode share a cluster until one of them fails.
survival_faults.py has the faults, survival_counts.py counts what they cost, and survival_verdict.py judges the counts.
The workload is app/survival_load.erl, and survival_day.py runs it through an ordinary day.

The cluster has membership and the default net_ticktime. A VM stalls, a machine pauses or its network fails, while the
fourth VM starts or stops. The starting VM tries to register a name that is in use. No mode may lose a connection
between VMs, a process, a name, a broadcast, a cast or a write, except those of the VM that stops. Other faults
add a burst beyond the limits of the queues, a stop just after a burst, and names that are started on demand.

In the rooms, a member must hear its own confirmed lines, and every line that its room confirms between its first one
and its leave. A newcomer whose first call was held up for the second that a call waits for a join is owed lines from
the first one that it hears. The run prints how many such newcomers missed their own line as `overtaken_joins`.
"""
import itertools
import time

import network
import survival_counts
import survival_verdict
from cluster import erlang_atoms
from comparison import POLL_SECONDS, Trial, report_trial, vm_nodes
from comparison_counts import Damage
from host import kill_vms
from records import Log
from settings import Settings
from survival_faults import FAULTS

STAYING = 3
# The traffic runs for this long before and after each fault.
TRAFFIC_SECONDS = 1


def play(cluster, report, faults, modes, repeats):
    log = Log(cluster.log_dir / 'history')
    for _, mode in itertools.product(range(repeats), modes):
        trial = SurvivalTrial(cluster, mode, log, cluster.hosts)
        for fault in faults:
            report.say(f'> {fault}, {mode}')
            trial.random.seed(f'{cluster.settings.seed} {fault}')  # A fault hits the same host in every selection.
            counts = trial.play(FAULTS[fault])
            violations = survival_verdict.violations(counts, mode)
            report_trial(report, f'{fault}, {mode}', counts, violations)
            if violations:  # The damage would fail every later fault too.
                trial.end()
        trial.end()


class SurvivalTrial(Trial):
    """`hosts` has those whose VM is meant to run."""
    LOAD = 'survival_load'

    def __init__(self, cluster, mode, log, all_hosts):
        super().__init__(cluster, mode, log)
        # The guest has the smallest name, so its process would win a conflict.
        self.guest, self.staying = all_hosts[0], all_hosts[-STAYING:]
        self._all_hosts = all_hosts
        self.hosts = []
        self.troubled = set()
        self._guest_has_left = False
        self._guest_is_whole_at = None

    def play(self, fault):
        """Returns the counts."""
        self._prepare(fault.begins_with_guest)
        self.cluster.sleep(TRAFFIC_SECONDS)
        fault.play(self)
        self.guest.finish_stop()
        if self.guest in self.hosts and not fault.begins_with_guest:
            self.start([self.guest])
            self._guest_is_whole_at = time.time()
        else:
            self.await_whole()
        self._resume_traffic()
        self.cluster.sleep(TRAFFIC_SECONDS)
        self.stop_traffic()
        return self._settle()

    def end(self):
        kill_vms(self.cluster.hosts, with_companions=True)
        self.hosts = []

    def start_guest(self):
        """Does not wait, so that the fault keeps its length."""
        self.hosts = [self.guest, *self.staying]
        self.guest.start_vm()

    def stop_guest(self):
        """Does not wait either."""
        self.hosts = self.staying
        self._guest_has_left = True
        self.guest.stop_vm()

    def await_claim(self):
        """Returns once the guest has begun its first registration."""
        self.cluster.wait_until(lambda: any(record.type == 'began' and record.operation == 'claim'
                                            for record in self._read_records()))

    def has_record(self, kind):
        return any(record.type == kind for record in self._read_records())

    def _prepare(self, with_guest):
        """Leaves the cluster whole, with running traffic and an empty history."""
        if not self.hosts:
            self._configure()
            self.start(self.hosts)
        if with_guest and self.guest not in self.hosts:
            self.start_guest()
            self.start([self.guest])
        elif not with_guest and self.guest in self.hosts:
            self.stop_guest()
            self.guest.finish_stop()
            self.await_whole()
        self._views()
        self._log.new_records()
        self._records = []
        self.wrong = 0
        self.troubled = set()
        self._guest_has_left = False
        self._guest_is_whole_at = 0 if with_guest else None
        self._resume_traffic()

    def _configure(self):
        self.hosts = self._all_hosts
        super()._configure()
        for host in self.hosts:
            host.application_flags += ['options', self._options(), 'staying', vm_nodes(self.staying),
                                       'has_rooms', 'true']
            host.net_ticktime = Settings.net_ticktime
            network.use_cubic(host.number)
        self.set_rival(self.guest, self.staying[0])
        self.hosts = self.staying

    def _options(self):
        """Automatic voters would first wait some seconds for the guest's host."""
        voters = erlang_atoms(host.companion_node for host in self.staying)
        return f'#{{membership=>#{{}},election=>#{{voters=>{voters},state_dir=>"state"}}}}'

    def _resume_traffic(self):
        for host in self.hosts:
            host.ask('comparison_load:resume()')

    def _views(self):
        views = [host.ask('survival_load:view()') for host in self.hosts]
        if not all(isinstance(view, dict) for view in views):
            raise RuntimeError(f'a VM has no view: {[view for view in views if not isinstance(view, dict)]}')
        return views

    def _absence(self):
        """Nothing can be expected to reach the guest before it has joined, or while it stops."""
        absence = Damage({self.guest.number}, {host.number for host in self.cluster.hosts})
        if self._guest_has_left or self._guest_is_whole_at is None:
            return absence
        return absence._replace(until=self._guest_is_whole_at)

    def _leavers(self):
        return {self.guest.number} if self._guest_has_left else set()

    def _settle(self):
        """Waits for what may still arrive. Views are not atomic, so it takes two equal polls in a row."""
        polls = []

        def is_settled():
            views, is_whole = self._views(), self._is_whole()
            polls.append(survival_counts.count(self._read_records(), views, is_whole, self._absence(), self._leavers(),
                                               {host.number for host in self.staying}, self.wrong, self.troubled))
            return polls[-2:] == 2 * polls[-1:] and survival_verdict.is_final(polls[-1])

        self.cluster.wait_until(is_settled, POLL_SECONDS)
        return polls[-1]
