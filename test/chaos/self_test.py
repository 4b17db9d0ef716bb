"""Plants an error of every kind, and passes only if the checkers report each one."""
import time
from types import SimpleNamespace

import comparison_self_test
import convergence
from bank import BankChecker, unbalanced_shards
from claims import Claims
from deploys import Deploys
from history import HistoryChecker
from ledger import LedgerChecker
from records import Entry
from report import KINDS
from traffic import TrafficChecker

# Each of these calls of app/chaos_plant.erl must cause these kinds of finding.
PLANTS = {
    'dead_entry()': ['dead-has-entry', 'views-differ', 'events-differ'],
    'lost_entry()': ['lost-silently'],
    'unwanted_entry()': ['entry-not-wanted'],
    'stale_metadata()': ['stale-metadata'],
    'double_member()': ['member-twice'],
    'crashed_call()': ['call-crashed'],
    'late_call()': ['late-call'],
    'second_grant()': ['granted-twice'],
    'falling_fence()': ['fenced-token'],
}

# A healthy cluster repairs these errors or cannot be made to have them, so they go into a copy of a real snapshot.
FALSE_FIELDS = {
    'not-whole': {'companion_peers': ()},
    'leader': {'leader': ('error', 'no_leader')},
    'singleton-not-found': {'singleton_lookup': ('error', 'nobody')},
    'supervisor-gave-up': {'has_first_supervisor': False},
    'global-differs': {'otp_global': ()},
    'fenced-not-held': {'tokens': ()},
}

# Each of these logs of an account whose stored balance is 1 must cause exactly this finding.
PAID = {'type': 'deposit', 'result': ('ok', 1)}
HANDLED = {'type': 'handled'}
STARTED = {'type': 'started'}
FALSE_BANK_LOGS = [
    ('deposit-lost', [PAID, PAID]),
    ('deposit-lost', [PAID | {'result': ('ok', 2)}]),
    ('deposit-failed', [PAID | {'result': ('error', ('maybe_handled', 'timeout')), 'began': float('inf')}]),
    ('wrongly-delivered', [HANDLED, HANDLED]),
    ('wrongly-delivered', [PAID | {'result': ('error', ('not_delivered', 'buffer_full'))}, HANDLED]),
    ('token-twice', [STARTED, STARTED | {'pid': 'n2/1/1.0'}]),
    ('wrote-after-a-greater-token', [STARTED, STARTED | {'pid': 'n1/1/2.0'}, HANDLED]),
    ('wrote-after-a-greater-token', [STARTED | {'pid': 'n2/1/1.0', 'token': 2}, STARTED]),
]

# Each of these failures in a graceful change must cause exactly these findings.
FALSE_TRAFFIC = [
    ({'call-failed'}, {'type': 'rpc'}),
    ({'call-failed'}, {'type': 'name', 'target': 'returned'}),
    ({'call-failed'}, {'type': 'singleton', 'result': ('error', 'not_running'), 'began': 0}),
    ({'partition-logged'}, {'type': 'partition', 'node': 'stopped'}),
    (set(), {'type': 'rpc', 'target': 'stopped'}),
]

# After each of these histories of one global name, the process must not have the name.
REGISTERED = {'type': 'call', 'operation': 'register', 'result': 'ok'}
UNREGISTERED = REGISTERED | {'operation': 'unregister'}
RELEASES = {
    'a registration': [REGISTERED, UNREGISTERED],
    'a timeout': [REGISTERED | {'result': ('error', 'timeout')}, UNREGISTERED],
    "another holder's notice": [REGISTERED, UNREGISTERED, {'type': 'name_lost', 'pid': 'n1/1/2.0'}],
}


def run(steps, report):
    comparison_self_test.run(report)
    steps.play('start', 'quiet')
    if not report.end_case('a healthy cluster has no findings'):
        return
    report.tolerated = set(KINDS)
    test = SelfTest(steps, report)
    test.falsify_snapshots()
    test.lose_unregisters()
    test.falsify_bank()
    test.falsify_traffic()
    test.falsify_stop()
    test.delay_a_write()
    test.plant_in_tables()
    test.plant_singletons()
    test.disturb_healthy_hosts()
    test.break_vms()
    test.stall_deploy()
    for kind in KINDS:
        report.case(f'the checkers report {kind}', passed=kind in test.detected)


class SelfTest:
    def __init__(self, steps, report):
        self.detected = set()
        self._steps = steps
        self._cluster = steps.cluster
        self._checker = steps.checker
        self._report = report

    def falsify_snapshots(self):
        healthy, host = self._checker.snapshots, self._cluster.hosts[0]
        for kind, fields in FALSE_FIELDS.items():
            problems = convergence.problems(healthy | {host: healthy[host] | fields}, self._checker.claims)
            self._expect([kind], lambda: self._checker.report_problems(problems))
        for descriptors in 10, 10, 100, 200:
            self._checker.resources.add('a planted process', {'descriptors': descriptors})
        self._expect(['growth'], self._checker.resources.check)

    def lose_unregisters(self):
        entry = Entry('global', 'released', 'n1/1/1.0', 0)

        def feed(checker, history):
            for fields in history:
                checker.read(SimpleNamespace(**entry._asdict() | {'began': 0, 'time': 0} | fields))

        for name, history in RELEASES.items():
            claims = Claims()
            feed(claims, history)
            kinds = [problem.kind for problem in claims.problems({entry: 1}, living={entry.pid})]
            self._report.case(f'a lost unregister is reported despite {name}', passed=kinds == ['entry-not-wanted'])
        for evidence in 'unregistering', 'granted_twice':
            before = self._report.findings.copy()
            feed(HistoryChecker(self._cluster, self._report),
                 [REGISTERED, {'type': 'unregistering'}, UNREGISTERED, {'type': evidence}])
            found = set(self._report.findings - before)
            self._report.case(f'a returned name is reported on {evidence}', passed=found == {'name-returned'})
            self.detected |= found

    def falsify_bank(self):
        usual = {'key': 'ann', 'id': 1, 'pid': 'n1/1/1.0', 'token': 1, 'began': 0, 'time': time.time()}
        for number, (kind, log) in enumerate(FALSE_BANK_LOGS, start=1):
            before = self._report.findings.copy()
            bank = BankChecker(self._cluster, self._report)
            bank.forbid_failures()
            bank.judge([SimpleNamespace(**usual | fields) for fields in log], {'ann': 1})
            found = set(self._report.findings - before)
            self._report.case(f'false bank log {number} is reported as {kind}', passed=found == {kind})
            self.detected |= found - {'token-twice', 'wrote-after-a-greater-token'}  # The singleton must cause these.
        lopsided = ('ok', {'shards': 3, 'owners': {self._cluster.hosts[0].vm_node: 3}})
        problems = unbalanced_shards(dict.fromkeys(self._cluster.hosts, lopsided))
        self._expect(['shards'], lambda: self._checker.report_problems(problems))

    def falsify_traffic(self):
        traffic = TrafficChecker(self._cluster, self._report)
        traffic.forbid_failures()
        traffic.note_stop('stopped')
        traffic.note_stop('returned')
        traffic.note_return('returned')
        later = time.time() + 1
        usual = {'node': 'running', 'target': 'running', 'result': ('error', 'timeout'), 'began': later, 'time': later}
        for number, (kinds, fields) in enumerate(FALSE_TRAFFIC, start=1):
            before = self._report.findings.copy()
            traffic.judge([SimpleNamespace(**usual | fields)])
            found = set(self._report.findings - before)
            self._report.case(f'false call {number} is reported as {sorted(kinds)}', passed=found == kinds)
            self.detected |= found

    def falsify_stop(self):
        stop = SimpleNamespace(type='stopped', lease='lost', pid=self._checker.ledger.newest.pid, time=time.time())
        self._expect(['needless-stop'], lambda: self._checker.bank.stops.judge([stop]))

    def delay_a_write(self):
        """A record that was stamped before its successor's start and appended after it needs a pause as its excuse."""
        pid = self._checker.ledger.newest.pid
        host = self._cluster.host_of(pid)

        def is_reported(successor_time):
            before = self._report.findings.copy()
            ledger = LedgerChecker(self._cluster, self._report)
            ledger.read(SimpleNamespace(type='wrote', pid='the successor', token=2, time=successor_time))
            ledger.read(SimpleNamespace(type='wrote', pid=pid, token=1, time=successor_time - 1.6))
            ledger.report_late_writes()
            return self._report.findings != before

        self._report.case('a delayed write is reported', passed=is_reported(time.time()))
        host.pause_vm()
        during_pause = time.time()
        host.resume()
        self._report.case('a write that a pause has delayed is allowed', passed=not is_reported(during_pause))

    def plant_in_tables(self):
        for call, kinds in PLANTS.items():
            self._expect_after(kinds, f'eval 1 chaos_plant:{call}')
        self._expect_after(['expectation'], 'expect 1 false')

    def plant_singletons(self):
        """The plants name the host by its number, because the roles change when there are two singletons."""
        host, token = self._checker.roles['other'].number, self._checker.ledger.newest.token
        self._expect_after(['singleton-count', 'token-twice'], f'eval {host} chaos_plant:second_singleton({token})')
        self._expect_after(['wrote-after-a-greater-token'], f'eval {host} chaos_plant:second_singleton({token - 1})')
        self._steps.play(f'eval {host} gen_server:stop(chaos_singleton)', 'kill_both', 'start', 'quiet')

    def disturb_healthy_hosts(self):
        """It only reads the logs while it waits, because a quiet point would end the watch."""
        self._expect(['companion-down', 'singleton-moved'],
                     lambda: self._steps.play('watch_all_but other', 'kill_companion singleton'),
                     poll=self._checker.read_logs)

    def break_vms(self):
        self._cluster.hosts[0].program = '/bin/false'
        self._expect_after(['vm-ended', 'not-running'], 'eval 1 halt()')
        self._expect_after(['boot-failed'], 'expect_boot 1')
        self._cluster.settings.patience = 1  # A paused VM never exits, so there is nothing to wait for.
        self._expect(['no-graceful-stop'], lambda: self._steps.play('pause_vm 2', 'stop_vm 2', 'start 2'))

    def stall_deploy(self):
        """The voters of this cluster are named, so new pods never have a vote among themselves."""
        deploys = Deploys(self._cluster, self._cluster.log_dir / 'nodes', self._report)
        self._expect(['deploy-stalled'], lambda: deploys.play(1))

    def _expect_after(self, kinds, line):
        self._expect(kinds, lambda: self._steps.play(line), poll=lambda: self._checker.quiet_point(seconds=0))

    def _expect(self, kinds, plant, poll=lambda: None):
        """Only findings that come after the plant count, so that one plant cannot stand in for another."""
        before = self._report.findings.copy()

        def reported():
            return set(kinds) & set(self._report.findings - before)

        def has_all():
            poll()
            return reported() == set(kinds)

        plant()
        self._cluster.wait_until(has_all)
        self.detected |= reported()
