"""Adds what survival.py must not lose to the counts of comparison_counts.py. These functions have no effects."""
import math
from collections import Counter, defaultdict
from itertools import pairwise

from comparison_counts import History
from records import host_of, is_ok

# A message waits at most this long for its sender's join to reach the room's node.
BARRIER_SECONDS = 1


def count(records, views, is_whole, absence, leavers, staying, wrong, troubled=()):
    """`absence` excuses messages from and to guests. Only the hosts `leavers` may lose connections and processes.
    The hosts `troubled` hung or were cut off."""
    history = SurvivalHistory([record for record in records if host_of(record.pid) not in leavers], views, absence)
    return (history.counts(is_whole, wrong) | history.connections(leavers) | history.processes(staying)
            | history.casts() | history.table(staying) | history.lists()
            | SurvivalHistory(records, views, absence).lines(leavers, troubled))


class SurvivalHistory(History):
    def __init__(self, records, views, absence):
        super().__init__(records, views, 0, [absence])

    def connections(self, leavers):
        return {'nodedowns': sum(record.is_vm and host_of(record.node) not in leavers
                                 for record in self._records['nodedown'])}

    def processes(self, staying):
        """The VMs stay connected, so no name can have two holders, and a rival excuses nothing."""
        return {'killed': len(self._records['killed']),
                'lost_names': sum(len(view['nameless']) for view in self._views),
                'granted': sum(call.operation == 'claim' and is_ok(call.result) for call in self.calls),
                'broken_links': sum(len(staying - {host_of(view['pid']), *map(host_of, view['links'])})
                                    for view in self._views)}

    def casts(self):
        casts = self._healthy_calls('cast')
        runs = Counter(record.id for record in self._records['cast_ran'])
        return {'casts': len(casts),
                'lost_casts': sum(call.id not in runs for call in casts),
                'repeated_casts': sum(number > 1 for number in runs.values()),
                'reordered_casts': self._count_reordered({call.id for call in casts})}

    def _count_reordered(self, ids):
        numbers = defaultdict(list)
        for record in sorted(self._records['cast_ran'], key=lambda record: record.rank):
            if record.id in ids:
                caller, number = record.id
                numbers[caller, host_of(record.pid)].append(number)
        return sum(later < earlier for each in numbers.values() for earlier, later in pairwise(each))

    def table(self, staying):
        written = {call.id for call in self.calls if call.operation == 'write' and is_ok(call.result)}
        replicas = [view['table'] for view in self._views if host_of(view['pid']) in staying]
        return {'writes': len(written),
                'lost_writes': sum(len(written - set(replica['keys'])) for replica in replicas),
                'lost_replicas': sum(len(staying - set(map(host_of, replica['running']))) for replica in replicas)}

    def lines(self, leavers, troubled):
        """A member is owed its first line, and all lines of its room from the time at which the room had its join."""
        said = sorted((call for call in self.calls if call.operation == 'say' and is_ok(call.result)),
                      key=lambda call: call.time)
        firsts = {call.pid: call for call in reversed(said) if call.host not in leavers}
        left_at = {record.pid: record.time for record in self._records['leaving']}
        hearings = sorted(self._records['heard_line'], key=lambda record: record.time)
        heard = Counter((record.id, record.pid) for record in hearings)
        first_heard_at = {record.pid: record.time for record in reversed(hearings)}
        # A call may leave without the join after a second. Only a line that arrives then shows that the room has it.
        delayed = {member for member, first in firsts.items() if first.until - first.time >= BARRIER_SECONDS}
        known_at = {member: first_heard_at.get(member, math.inf) if member in delayed else first.until
                    for member, first in firsts.items()}

        # As in plain OTP, a VM that stops takes along the messages that a hung node has not read.
        def is_stranded(line, member):
            return host_of(line.result[1][0]) in leavers and host_of(member) in troubled

        due = [(call.id, member) for member, first in firsts.items() for call in said
               if call.room == first.room and known_at[member] <= call.time
               and call.until < left_at.get(member, math.inf) and not is_stranded(call, member)]
        unheard = {member for member, first in firsts.items()
                   if (first.id, member) not in heard and not is_stranded(first, member)}
        return {'lines': len(due), 'missed_lines': sum(copy not in heard for copy in due),
                'missed_first_lines': len(unheard - delayed), 'overtaken_joins': len(unheard & delayed),
                'repeated_lines': sum(number > 1 for number in heard.values())}

    def lists(self):
        """A group consists of the members that each VM has itself."""
        lists = [each for view in self._views for each in view['rooms']]
        groups = defaultdict(set)
        for each in lists:
            groups[each['room']].update(each['local'])
        return {'listed_members': sum(map(len, groups.values())), 'unfit_events': len(self._records['unfit_event']),
                'wrong_lists': sum(set(each['watched']) != groups[each['room']] for each in lists)}
