"""Checks the accounts, which are entities with their state in PostgreSQL.

Each deposit adds 1 and is acknowledged with the new balance. So a deposit is lost if another is acknowledged with the
same balance, or if the stored balance is lower than an acknowledged one.
"""
import json
import time
from collections import defaultdict
from types import SimpleNamespace

import database
from ledger import LedgerChecker
from records import Log, Problem, error_of, is_ok, vm_of
from stops import StopChecker


class InstanceChecker(LedgerChecker):
    """Checks one account. Instances on one VM may share a token, so the order of their starts breaks the tie."""

    def __init__(self, cluster, report):
        super().__init__(cluster, report)
        self._ranks = {}

    def read(self, record):
        rank = self._ranks.setdefault(record.pid, len(self._ranks))
        super().read(SimpleNamespace(**vars(record) | {'token': (record.token, rank)}))

    def _read_start(self, start):
        self._report.counts['account starts'] += 1
        self._check_owner(start.token[0], vm_of(start.pid))


class BankChecker:
    """Without the setting `accounts` it finds nothing."""

    def __init__(self, cluster, report):
        self.stops = StopChecker(cluster, report)
        self._is_enabled = cluster.settings.accounts > 0
        self._report = report
        self._log = Log(cluster.log_dir / 'bank')
        self._instances = defaultdict(lambda: InstanceChecker(cluster, report))
        self._acknowledged = defaultdict(dict)
        self._fates = {}
        self._graceful_since = float('inf')

    def forbid_failures(self):
        """Each deposit from now until the next check must succeed."""
        self._graceful_since = time.time()

    def check(self):
        """The log is read first, so the database has all that it acknowledges even while deposits go on."""
        if self._is_enabled:
            records = list(self._log.new_records())
            balances = database.query("SELECT coalesce(json_object_agg(name, balance), '{}') FROM accounts")
            self.judge(records, json.loads(balances))
            self.stops.judge(record for record in records if record.type != 'deposit')

    def judge(self, records, stored_balances):
        for record in records:
            if record.type == 'deposit':
                self._read_deposit(record)
                continue
            self._instances[record.key].read(record)
            if record.type == 'handled':
                self._record_fate(record, f'handled by {record.pid}')
        for instances in self._instances.values():
            instances.report_late_writes()
        for key, deposits in self._acknowledged.items():
            stored = stored_balances.get(key, 0)
            for balance in [balance for balance in deposits if balance > stored]:
                self._report.finding('deposit-lost', f'{self._describe(deposits.pop(balance))}, but {stored} is stored')
        self._graceful_since = float('inf')

    def shard_problems(self, hosts):
        statuses = {host: host.ask('remora_entity:status(accounts)') for host in hosts if self._is_enabled}
        return list(unbalanced_shards(statuses))

    def _read_deposit(self, deposit):
        outcome = 'ok' if is_ok(deposit.result) else error_of(deposit.result) or 'crashed'
        self._report.counts[f'deposit/{outcome}'] += 1
        if deposit.began > self._graceful_since:
            self._report.counts['deposits during graceful changes'] += 1
            if outcome != 'ok':
                self._report.finding('deposit-failed', self._describe(deposit))
        match outcome:
            case 'ok':
                first = self._acknowledged[deposit.key].setdefault(deposit.result[1], deposit)
                if first is not deposit:
                    self._report.finding('deposit-lost', f'{self._describe(first)}, and {self._describe(deposit)}')
            case 'not_delivered':
                self._record_fate(deposit, f'reported as {deposit.result}')
            case 'crashed':
                self._report.finding('call-crashed', self._describe(deposit))

    def _record_fate(self, record, fate):
        if record.id in self._fates:
            self._report.finding('wrongly-delivered', f'{record.id} was {self._fates[record.id]}, and {fate}')
        self._fates[record.id] = fate

    def _describe(self, deposit):
        clock = self._report.clock
        return f'{deposit.pid} paid into {deposit.key} from {clock(deposit.began)} to {clock(deposit.time)} ' \
               f'-> {deposit.result}'


def unbalanced_shards(statuses):
    for host, answer in statuses.items():
        counts = [answer[1]['owners'].get(owner.vm_node, 0) for owner in statuses] if is_ok(answer) else None
        if not counts or sum(counts) != answer[1]['shards'] or max(counts) - min(counts) > 1:
            yield Problem('shards', host.name, f'{host.name} answers {answer}')
