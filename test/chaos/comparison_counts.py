"""Turns the records of one trial and the final views of its VMs into counts. These functions have no effects."""
import math
from collections import Counter, defaultdict, namedtuple
from types import SimpleNamespace

from records import error_of, host_of, is_ok, vm_of

# The links between two sets of hosts were broken, by default throughout. A host in both sets was itself down.
Damage = namedtuple('Damage', 'near far since until', defaults=[-math.inf, math.inf])

# A call that takes longer than this many seconds counts as blocked.
BLOCKED_SECONDS = 1
BLOCKING = {'registry_blocked': ('register', 'unregister'), 'register_name_blocked': ('register_name',),
            'trans_blocked': ('trans',), 'rpc_blocked': ('rpc',)}
# A VM records the loss of a companion within this many seconds of the RPC that it broke, even on a busy machine.
NOTICE_SECONDS = 5


def count(records, views, is_whole, since, damage, wrong):
    """The fault began at the time `since`. Names are counted on all VMs, and the rest only between healthy ones."""
    return History(records, views, since, damage).counts(is_whole, wrong)


class History:
    def __init__(self, records, views, since, damage):
        self._views = views
        self._since = since
        self._damage = damage
        self._hosts = [host_of(view['pid']) for view in views]
        self._records = defaultdict(list)
        for record in records:
            self._records[record.type].append(record)
        self.calls = self._pair_calls(now=max(record.time for record in records))

    def _pair_calls(self, now):
        """A call of a living VM that has not returned has no result. One that died with its VM is left out."""
        ends = {record.id: record for record in self._records['ended']}
        living = {vm_of(view['pid']) for view in self._views}
        pending = SimpleNamespace(time=now, result=None)
        calls = []
        for start in self._records['began']:
            if start.id in ends or vm_of(start.pid) in living:
                end = ends.get(start.id, pending)
                calls.append(SimpleNamespace(**vars(start), host=host_of(start.pid), until=end.time, result=end.result))
        return calls

    def counts(self, is_whole, wrong):
        return self.names() | self.blocking() | self.nodes() | self.messages() | {
            'wrong': wrong, 'split': int(not is_whole), 'unfinished': sum(call.result is None for call in self.calls)}

    def names(self):
        tables = [set(table) for view in self._views for table in view['tables']]
        notices = {(vm_of(record.pid), record.key) for record in self._records['name_lost']}
        return {'releases': sum(call.operation == 'unregister' and is_ok(call.result) for call in self.calls),
                'first_registration': max((record.ms for record in self._records['first_registration']), default=0),
                'returned': len(self._records['returned']),
                'killed': sum(not self._had_rival(record) for record in self._records['killed']),
                'silent_losers': sum((vm_of(view['pid']), key) not in notices
                                     for view in self._views for key in view['nameless']),
                'disputed': len({key for key, _ in set.union(*tables) - set.intersection(*tables)})}

    def _had_rival(self, killed):
        """Only other hosts compete for a name. On its own host, a holder's predecessor has released the name."""
        refused = {call.id for call in self.calls if error_of(call.result) == 'taken'}
        return any(start.operation == 'register' and start.key == killed.key and start.id not in refused
                   and host_of(start.pid) != host_of(killed.pid) for start in self._records['began'])

    def blocking(self):
        return {name: max(self._seconds_blocked(host, operations) for host in self._hosts)
                for name, operations in BLOCKING.items()}

    def _seconds_blocked(self, host, operations):
        """Calls that overlap count once."""
        tenths = set()
        for call in self._healthy_calls(*operations):
            if call.host == host and call.until - call.time > BLOCKED_SECONDS:
                tenths.update(range(round(10 * max(call.time, self._since)), round(10 * call.until)))
        return round(len(tenths) / 10)

    def nodes(self):
        return {'nodedowns': sum(record.is_vm for record in self._healthy_records('nodedown')),
                'reported_down': sum(record.is_vm for record in self._healthy_records('reported_down')),
                'lost_companions': sum('_remora@' in record.node for record in self._healthy_records('nodedown')),
                'not_found': len(self._healthy_records('not_found'))}

    def messages(self):
        heard = {(record.id, host_of(record.pid)) for record in self._records['heard']}
        copies = [(call.id, host) for call in self._healthy_calls('broadcast') for host in self._hosts
                  if self._is_healthy(call.host, host, call.time, call.until)]
        rpcs = self._healthy_calls('rpc')
        failed = [call for call in rpcs if not is_ok(call.result)]
        runs = Counter(record.id for record in self._records['served'])
        return {'broadcasts': len(copies), 'missed': sum(copy not in heard for copy in copies),
                'rpcs': len(rpcs), 'failed_rpcs': len(failed), 'unexplained_rpcs': self._count_unexplained(failed),
                'repeated_rpcs': sum(number > 1 for number in runs.values())}

    def _count_unexplained(self, failed):
        """An RPC in flight may fail when the caller's visible companion loses its connection to either VM.

        Each VM makes one call at a time to each other VM, so each such nodedown explains at most one failure between
        the two. Nothing explains the failure of a call that began after remora had reported its companion down.
        """
        losses = [record for record in self._records['nodedown'] if not record.is_vm]
        spent = set()
        for call in filter(self._began_with_companion, failed):
            pair = call.host, host_of(call.node)
            for index, loss in enumerate(losses):
                is_on_path = host_of(loss.node) == call.host and host_of(loss.pid) in pair
                is_near = call.time - NOTICE_SECONDS < loss.time < call.until + NOTICE_SECONDS
                if is_on_path and is_near and (pair, index) not in spent:
                    spent.add((pair, index))
                    break
        return len(failed) - len(spent)

    def _began_with_companion(self, call):
        states = [record.is_up for record in self._records['companion']
                  if vm_of(record.pid) == vm_of(call.pid) and record.time < call.time]
        return not states or states[-1]

    def _healthy_calls(self, *operations):
        return [call for call in self.calls if call.operation in operations
                and self._is_healthy(call.host, host_of(getattr(call, 'node', call.pid)), call.time, call.until)]

    def _healthy_records(self, kind):
        return [record for record in self._records[kind]
                if self._is_healthy(host_of(record.pid), host_of(record.node), record.time, record.time)]

    def _is_healthy(self, one, other, since, until):
        """Returns whether this interval belongs to the trial, and the fault spared both VMs and their link in it."""
        return until >= self._since and not any(
            since < damage.until and until > damage.since
            and (one in damage.near and other in damage.far or other in damage.near and one in damage.far)
            for damage in self._damage)
