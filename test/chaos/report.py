"""The output of a run: its progress, its findings, and the cases that passed and failed."""
import time
from collections import Counter

KINDS = {
    # host.py and steps.py report these.
    'vm-ended': 'a VM exited without being told to',
    'no-graceful-stop': 'a VM did not exit after SIGTERM',
    'boot-failed': 'a VM did not boot at the first try',
    'expectation': 'an expression of a script was not true',
    # history.py reports these.
    'call-crashed': 'a call raised an exception',
    'late-call': 'a call returned long after its timeout',
    'fenced-token': 'the token of a fenced name did not grow with a new holder',
    'granted-twice': 'a registration took a global name from a living process',
    'name-returned': 'a process had a global name again that it had unregistered',
    # ledger.py reports these.
    'token-twice': 'two turns of the singleton, or two owners of an account, had the same token',
    'wrote-after-a-greater-token': 'the singleton or an account ran after its successor had started',
    # bank.py reports these.
    'deposit-lost': 'an acknowledged deposit is missing from the balance',
    'deposit-failed': 'a call to an account failed although all changes were graceful',
    'wrongly-delivered': 'a deposit was handled twice, or although it was reported as not delivered',
    'shards': 'the shards are not spread evenly over all VMs',
    # stops.py reports this.
    'needless-stop': 'accounts lost their lease on a host that no fault had touched',
    # deploys.py reports this.
    'deploy-stalled': 'the pods did not connect, drain, answer, or agree on a leader, the singleton or the shards',
    # traffic.py reports these.
    'call-failed': 'a call failed in a way that no stop explains',
    'partition-logged': 'a VM logged a partition although all changes were graceful',
    # watch.py reports these.
    'companion-down': 'a healthy VM lost its companion',
    'singleton-moved': 'the singleton stopped on a healthy VM',
    # convergence.py reports these.
    'not-running': 'a VM or its companion does not answer',
    'not-whole': 'a node lacks a connection or a member',
    'leader': 'the VMs do not agree on a leader',
    'singleton-count': 'the singleton does not run exactly once',
    'singleton-not-found': 'a VM does not find the singleton',
    'supervisor-gave-up': "remora's supervisor was restarted",
    'views-differ': 'the VMs disagree about an entry',
    'events-differ': 'the events of a VM do not add up to its tables',
    'global-differs': "OTP's global and remora_registry disagree",
    'fenced-not-held': 'a fenced name is registered but not held',
    # claims.py reports these.
    'dead-has-entry': 'a dead process has an entry',
    'entry-not-wanted': 'a process has an entry that it removed or never had',
    'member-twice': 'a process that joined once is a member twice',
    'stale-metadata': 'an entry lacks the metadata that was written last',
    'lost-silently': 'a process lost an entry without being told',
    # resources.py reports this.
    'growth': 'a VM or a companion keeps growing',
}


class Report:
    def __init__(self, path):
        self.tolerated = set()
        self.findings = Counter()
        self.counts = Counter()
        self.passed = 0
        self.failed = 0
        self._file = path.open('w', buffering=1)
        self._began = time.time()
        self._case_has_failed = False

    def write(self, text):
        print(text, flush=True)
        print(text, file=self._file)

    def clock(self, timestamp):
        """Formats a time of the system clock as seconds since the start of the run."""
        return f'{timestamp - self._began:.2f}'

    def say(self, text):
        self.write(f'{self.clock(time.time()):>7} {text}')

    def finding(self, kind, text, details=()):
        self.findings[kind] += 1
        self._case_has_failed |= kind not in self.tolerated
        self.say(f'{"tolerated" if kind in self.tolerated else "FINDING"} {kind} ({KINDS[kind]}): {text}')
        for line in details:
            self.write(f'            {line}')

    def case(self, name, passed):
        self.passed += passed
        self.failed += not passed
        self.write(f'{name} ok' if passed else f'FAILED  {name}')

    def end_case(self, name):
        """The case passes if all findings since the previous case are tolerated. Returns whether it passed."""
        passed, self._case_has_failed = not self._case_has_failed, False
        self.case(name, passed)
        return passed

    def write_totals(self):
        for title, counter in ('counts', self.counts), ('findings', self.findings):
            self.write(f'{title}: ' + (', '.join(f'{name} {n}' for name, n in sorted(counter.items()) if n) or 'none'))
