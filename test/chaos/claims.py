"""A model of the entries that each process must have, may have and must not have, given what remora told it."""
import enum
from collections import defaultdict, namedtuple
from dataclasses import dataclass, field

from records import Problem, error_of, host_of, is_ok, vm_of

# After these errors a registration may exist all the same.
UNCERTAIN_ERRORS = ('timeout', 'not_running', 'already_named')
ABSENT_ERRORS = ('not_there', 'not_joined')

# Updating or unregistering a name acts on whoever has it when the call is made, who may not be the caller. However
# late an unregister takes effect, it must spare a registration that began after it.
Write = namedtuple('Write', 'operation pid made_at')


class Has(enum.Enum):
    NO = enum.auto()
    MAYBE = enum.auto()
    YES = enum.auto()


@dataclass
class Claim:
    """What is known about the entry of one process under one key."""
    since: float
    has: Has = Has.NO
    possible_metadata: set = field(default_factory=set)


class Claims:
    def __init__(self):
        self._claims = {}
        self._writes = defaultdict(list)

    # ---- Following the history ----

    def read(self, record):
        match record.type:
            case 'call' if record.operation == 'register':
                self._register(record, self._claim_of(record))
            case 'call' if record.operation == 'update':
                self._update(record, self._claim_of(record))
            case 'call' if record.operation == 'unregister':
                self._unregister(record, self._claim_of(record))
            case 'unregistering':
                self._add_write(record, 'unregister', record.time)
            case 'name_conflict':
                self._doubt(record, lambda pid: pid == record.pid)
            case 'name_lost':
                self._doubt(record, lambda pid: host_of(pid) == host_of(record.pid))

    def _claim_of(self, call):
        return self._claims.setdefault((call.table, call.key, call.pid), Claim(since=call.began))

    def _register(self, call, claim):
        if is_ok(call.result):
            if claim.has != Has.MAYBE:
                claim.possible_metadata.clear()
            claim.possible_metadata.add(call.metadata)
            claim.has, claim.since = Has.YES, call.began
        elif error_of(call.result) in UNCERTAIN_ERRORS and call.table != 'pg':  # remora undoes a failed pg join.
            claim.possible_metadata.add(call.metadata)
            if claim.has == Has.NO:
                claim.has = Has.MAYBE

    def _update(self, call, claim):
        if is_ok(call.result) and claim.has == Has.YES:
            claim.possible_metadata.clear()
        claim.possible_metadata.add(call.metadata)
        self._add_write(call, 'update', call.time)

    def _unregister(self, call, claim):
        is_absent = is_ok(call.result) or error_of(call.result) in ABSENT_ERRORS
        is_released = call.table == 'global' and is_ok(call.result)  # This ends all doubt: it must never return.
        claim.has = Has.NO if is_released or (is_absent and claim.has != Has.MAYBE) else Has.MAYBE
        if call.table not in ('pg', 'scope_group'):
            self._add_write(call, 'unregister', call.began)

    def _add_write(self, record, operation, made_at):
        self._writes[record.table, record.key].append(Write(operation, record.pid, made_at))

    def _doubt(self, notice, concerns):
        """A notice of a lost name can cross a new registration, so a holder may keep its entry or lose it."""
        for (table, key, pid), claim in self._claims.items():
            if (table, key) == (notice.table, notice.key) and concerns(pid) and claim.has == Has.YES:
                claim.has = Has.MAYBE

    # ---- Comparing with the tables ----

    def problems(self, entries, living):
        """`entries` maps each entry to the greatest number of times that one VM lists it."""
        self._claims = {subject: claim for subject, claim in self._claims.items() if subject[2] in living}
        for entry, copies in entries.items():
            if kind := self._judge_entry(entry, copies, living):
                yield Problem(kind, entry[:3], f'{entry}; the history gives {self._claims.get(entry[:3])}', entry[:2])
        present = {entry[:3] for entry in entries}
        for subject, claim in self._claims.items():
            if claim.has == Has.YES and subject not in present and not self._may_be_removed(*subject):
                yield Problem('lost-silently', subject, ' '.join(subject), subject[:2])

    def _judge_entry(self, entry, copies, living):
        claim = self._claims.get(entry[:3])
        if entry.pid not in living:
            return 'dead-has-entry'
        if claim is None or claim.has == Has.NO:
            return None if claim and self._may_be_rewritten(entry) else 'entry-not-wanted'
        if copies > 1:
            return 'member-twice'
        if claim.has == Has.YES and entry.metadata not in claim.possible_metadata:
            return None if self._writes_of_others(*entry[:3]) else 'stale-metadata'
        return None

    def _may_be_rewritten(self, entry):
        """An update by another process of the same VM may have written the entry of a scope again."""
        return any(write.operation == 'update' and vm_of(write.pid) == vm_of(entry.pid)
                   for write in self._writes_of_others(*entry[:3]))

    def _may_be_removed(self, table, key, pid):
        """Any process can unregister a global name, but only processes of the same VM can unregister one in a scope."""
        return any(write.operation == 'unregister' and (table == 'global' or vm_of(write.pid) == vm_of(pid))
                   for write in self._writes_of_others(table, key, pid))

    def _writes_of_others(self, table, key, pid):
        since = self._claims[table, key, pid].since
        return [write for write in self._writes[table, key] if write.pid != pid and write.made_at >= since]
