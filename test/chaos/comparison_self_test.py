"""Gives the comparison's counting and judging histories whose verdict is known. It needs no cluster."""
from types import SimpleNamespace

import comparison_verdict
import survival_counts
import survival_verdict
from comparison_counts import Damage, count
from comparison_verdict import FIRM, FIRM_BETWEEN_CONNECTED_VMS

PIDS = {1: 'n1/1/1.0', 2: 'n2/1/1.0', 3: 'n3/1/1.0'}
FAILURE = ('error', 'not_running')


def record(kind, host, time=10, **fields):
    return SimpleNamespace(type=kind, pid=PIDS[host], time=time, **fields)


def call(identifier, operation, host, result='ok', until=10, **fields):
    return [record('began', host, id=identifier, operation=operation, **fields),
            record('ended', host, until, id=identifier, result=result)]


def failed_rpc(identifier):
    return call(identifier, 'rpc', 1, FAILURE, node='n2@h')


def lost_companion(host, of, time=10):
    return [record('nodedown', host, time, node=f'n{of}_remora@h', is_vm=False)]


TRAFFIC = [*call('release', 'unregister', 1, key='k'), *call('rpc', 'rpc', 1, node='n2@h'),
           record('served', 2, id='rpc'), *call('broadcast', 'broadcast', 1),
           *(record('heard', host, id='broadcast') for host in PIDS)]
KILLED = [*call('own', 'register', 1, key='k'), record('killed', 1, key='k')]
NODEDOWN = [record('nodedown', 1, node='n3@h', is_vm=True)]
NAMELESS = {'nameless': ['k']}

# Each case has the one firm count that it must violate or None, further records, and other arguments of `counts_of`.
CASES = {
    'a healthy history': (None, [], {}),
    'a returned name': ('returned', [record('returned', 1, key='k')], {}),
    'a killed successor': ('killed', KILLED + call('earlier', 'register', 1, key='k'), {}),
    'a killed holder with a refused rival':
        ('killed', KILLED + call('rival', 'register', 2, ('error', ('taken', PIDS[1])), key='k'), {}),
    'the loser of a conflict': (None, KILLED + call('rival', 'register', 2, key='k'), {}),
    'a silent loser': ('silent_losers', [record('name_lost', 2, key='k')], {'view': NAMELESS}),
    'a notified loser': (None, [record('name_lost', 1, key='k')], {'view': NAMELESS}),
    'tables that differ': ('disputed', [], {'view': {'tables': [[('k', PIDS[1])]]}}),
    'a wrong result': ('wrong', [], {'wrong': 1}),
    'a split cluster': ('split', [], {'is_whole': False}),
    'a call that hangs': ('unfinished', call('hangs', 'trans', 1)[:1], {}),
    'a missed broadcast': ('missed', call('unheard', 'broadcast', 1), {}),
    'a nodedown': ('nodedowns', NODEDOWN, {}),
    'a nodedown on a broken link': (None, NODEDOWN, {'damage': [Damage({3}, {1}, 9, 11)]}),
    'a nodedown beside a broken link': ('nodedowns', NODEDOWN, {'damage': [Damage({2}, {3})]}),
    'a nodedown after a repair': ('nodedowns', NODEDOWN, {'damage': [Damage({1}, {3}, 1, 9)]}),
    'a VM that is reported down': ('reported_down', [record('reported_down', 1, node='n2@h', is_vm=True)], {}),
    'an RPC that ran twice': ('repeated_rpcs', [record('served', 2, id='rpc')], {}),
    'an RPC through a lost companion': (None, failed_rpc(1) + lost_companion(2, of=1), {}),
    'two RPCs for one loss': ('unexplained_rpcs', failed_rpc(1) + failed_rpc(2) + lost_companion(1, of=1), {}),
    "an RPC when the callee's companion is lost": ('unexplained_rpcs', failed_rpc(1) + lost_companion(1, of=2), {}),
    'an RPC while the companion is away':
        ('unexplained_rpcs', failed_rpc(1) + lost_companion(1, of=1) + [record('companion', 1, 9, is_up=False)], {}),
    'an RPC long after a loss': ('unexplained_rpcs', failed_rpc(1) + lost_companion(1, of=1, time=1), {}),
}


def cast(number, host=1, to=2, result='ok'):
    return call((PIDS[host], number), 'cast', host, result, node=f'n{to}@h')


def cast_ran(number, rank, host=1):
    return [record('cast_ran', 2, id=(PIDS[host], number), rank=rank)]


def replica(running=('n1@h', 'n2@h'), keys=('write',)):
    return {'table': {'running': running, 'keys': keys}}


def say(line, host, time, room=1, result=('ok', ('n1@h', 2)), seconds=0.5):
    return [record('began', host, time, id=line, operation='say', room=room),
            record('ended', host, time + seconds, id=line, result=result)]


def hear(line, *hosts):
    return [record('heard_line', host, id=line) for host in hosts]


def online(*watched, local=()):
    return {'rooms': [{'room': 1, 'watched': watched, 'local': local}]}


ANN = (PIDS[2], 'known')
# The members on the first two VMs have spoken by the time 4.
CHAT = [*say('first', 1, 1), *hear('first', 1), *say('second', 2, 3), *hear('second', 1, 2)]
LAST_LINE_OF_GUEST = say('line', 1, 5, result=('ok', ('n3@h', 2))) + hear('line', 1)
DELAYED_HELLO = say('hello', 3, 5, seconds=1) + hear('hello', 1, 2)

# In these cases the first two VMs stay, and the third is the guest. It has joined at the time 5.
SURVIVAL_TRAFFIC = [*TRAFFIC, *cast(1), *cast_ran(1, rank=1), *call('write', 'write', 2), *CHAT]
GUEST_LEAVES = {'leavers': {3}, 'absence': Damage({3}, set(PIDS))}
SURVIVAL_CASES = {
    'a healthy history': (None, [], {}),
    'a nodedown of a VM that stays': ('nodedowns', [record('nodedown', 1, node='n2@h', is_vm=True)], GUEST_LEAVES),
    'a nodedown of a VM that DNS names': ('nodedowns', [record('nodedown', 1, node='app@10.77.0.2', is_vm=True)],
                                          GUEST_LEAVES),
    'a nodedown of a guest that joins': ('nodedowns', [record('nodedown', 1, 1, node='n3@h', is_vm=True)], {}),
    'a nodedown of a guest that leaves': (None, NODEDOWN, GUEST_LEAVES),
    'a nodedown on a guest that leaves': (None, [record('nodedown', 3, node='n1@h', is_vm=True)], GUEST_LEAVES),
    'the loser of a conflict': ('killed', KILLED + call('rival', 'register', 3, key='k'), {}),
    'a notified loser': ('lost_names', [record('name_lost', 1, key='k')], {'view': NAMELESS}),
    'a name that is not found': ('not_found', [record('not_found', 1, node='n2@h')], {}),
    'a broken link': ('broken_links', [], {'view': {'links': []}}),
    'a lost cast': ('lost_casts', cast(2), {}),
    'a refused cast': ('lost_casts', cast(2, result=FAILURE), {}),
    'a lost cast to a guest that has joined': ('lost_casts', cast(2, to=3), {}),
    'a lost cast to a guest that leaves': (None, cast(2, to=3), GUEST_LEAVES),
    'a cast that ran twice': ('repeated_casts', cast_ran(1, rank=2), {}),
    'a cast that overtook': ('reordered_casts', cast(2) + cast_ran(2, rank=0), {}),
    'casts of two callers': (None, cast(2, host=3) + cast_ran(2, rank=0, host=3), {}),
    'a split table': ('lost_replicas', [], {'view': replica(running=['n1@h'])}),
    'a lost write': ('lost_writes', [], {'view': replica(keys=[])}),
    'an aborted write': (None, call('aborted', 'write', 1, FAILURE), {}),
    'a missed line': ('missed_lines', say('line', 1, 5) + hear('line', 1), {}),
    'a line that its speaker missed': ('missed_lines', say('line', 1, 5) + hear('line', 2), {}),
    'a line of a guest that leaves': ('missed_lines', say('line', 3, 5) + hear('line', 1, 3), GUEST_LEAVES),
    'a line that a leaving guest missed':
        (None, say('hello', 3, 5) + hear('hello', 1, 2) + say('line', 1, 7) + hear('line', 1, 2), GUEST_LEAVES),
    'a line of a stopping room': ('missed_lines', LAST_LINE_OF_GUEST, GUEST_LEAVES | {'troubled': {1}}),
    'a line of a stopping room to a hung member': (None, LAST_LINE_OF_GUEST, GUEST_LEAVES | {'troubled': {2}}),
    'a line of a staying room to a hung member':
        ('missed_lines', say('line', 1, 5) + hear('line', 1), GUEST_LEAVES | {'troubled': {2}}),
    'a line that was not confirmed': (None, say('line', 1, 5, result=FAILURE), {}),
    'a line in another room': (None, say('line', 3, 5, room=2) + hear('line', 3), {}),
    'a line after a leave': (None, [record('leaving', 2, 5)] + say('line', 1, 5) + hear('line', 1), {}),
    'a line before a leave': ('missed_lines', [record('leaving', 2, 7)] + say('line', 1, 5) + hear('line', 1), {}),
    'a newcomer that missed its line': ('missed_first_lines', say('hello', 3, 5) + hear('hello', 1, 2), {}),
    'a line that overtook a join after a second': (None, DELAYED_HELLO, {}),
    'a line that a delayed member missed later':
        ('missed_lines', DELAYED_HELLO + say('one', 1, 7) + hear('one', 1, 2) + [record('heard_line', 3, 7, id='one')]
         + say('two', 1, 8) + hear('two', 1, 2), {}),
    'a line that came twice': ('repeated_lines', hear('second', 1), {}),
    'an event that does not fit': ('unfit_events', [record('unfit_event', 1)], {}),
    'a list that lacks a member': ('wrong_lists', [], {'view': online()}),
    'a list with a member that has left': ('wrong_lists', [], {'view': online(ANN, (PIDS[3], 'known'))}),
    'a list with old metadata': ('wrong_lists', [], {'view': online((PIDS[2], 'new'))}),
} | {name: CASES[name] for name in ('a returned name', 'tables that differ', 'a wrong result', 'a split cluster',
                                    'a call that hangs', 'a missed broadcast', 'an RPC that ran twice')}


def alert(name: str, state: str) -> dict[str, str]:
    return {'alertname': name, 'alertstate': state, 'instance': 'n1'}


CALM_DAY = survival_verdict.Day(passed_probes=1, failed_probes=[], diagnoses=[], alerts=[], unscraped=[],
                                has_shown_outage=True)
# Each case has the one violation that it must cause or None, and what distinguishes it from a calm day.
DAY_CASES = {
    'a calm day': (None, {}),
    'a failed probe': ('1 probes failed, first: not ready', {'failed_probes': ['not ready']}),
    'a day without probes': ('no probe passed', {'passed_probes': 0}),
    'a failed doctor': ('doctor fails:\na member is dead', {'diagnoses': ['a member is dead']}),
    'an alert that has fired': ('RemoraCutOff is firing for n1', {'alerts': [alert('RemoraCutOff', 'firing')]}),
    'a pending alert':
        ('RemoraConnectionsFlap is pending for n1', {'alerts': [alert('RemoraConnectionsFlap', 'pending')]}),
    'a busy machine': (None, {'alerts': [alert('RemoraLoopLate', 'pending')]}),
    'a node without metrics': ('Prometheus does not scrape n1', {'unscraped': ['n1']}),
    'alerts that miss a fault': ('no alert was pending for some node while DNS failed', {'has_shown_outage': False}),
}


def views_of(first, common):
    views = [{'pid': pid, 'tables': [[]], 'nameless': []} | common for pid in PIDS.values()]
    views[0] |= first or {}
    return views


def survival_counts_of(records, view=None, is_whole=True, absence=Damage({3}, set(PIDS), until=5), leavers=(),
                       wrong=0, troubled=()):
    views = views_of(view, {'links': ['n1@h', 'n2@h']} | replica() | online(ANN, local=[ANN]))
    return survival_counts.count(SURVIVAL_TRAFFIC + records, views, is_whole, absence, leavers, {1, 2}, wrong,
                                 troubled)


def counts_of(records, view=None, is_whole=True, damage=(), wrong=0):
    """`view` changes the view of the first VM."""
    return count(TRAFFIC + records, views_of(view, {}), is_whole, 0, damage, wrong)


def run(report):
    def check(name, passed):
        report.case(f'the comparison judges {name}', passed)

    firm = FIRM | FIRM_BETWEEN_CONNECTED_VMS
    for name, (violated, records, arguments) in CASES.items():
        counts = counts_of(records, **arguments)
        wanted = [f'{counts[violated]} {firm[violated]}'] if violated else []
        check(name, comparison_verdict.violations('companion_kill', 'visible', counts) == wanted
              and comparison_verdict.violations('storm', 'hidden', counts) == (wanted if violated in FIRM else [])
              and not comparison_verdict.violations('none', 'plain', counts))
    check('each firm count', {violated for violated, _, _ in CASES.values()} >= set(firm))

    check('a companion that is lost without a fault',
          bool(comparison_verdict.violations('bulk_rpc', 'visible', counts_of(lost_companion(2, of=1)))))
    healthy = counts_of([])
    check('idle traffic', bool(comparison_verdict.violations('none', 'plain', healthy | {'rpcs': 0})))
    blocked = counts_of(call(1, 'register', 1, until=13, key='k') + call(2, 'unregister', 1, until=14, key='k'))
    check('overlapping blocked calls', blocked['registry_blocked'] == 4)

    missed = {'plain': (10, 20), 'visible': (26, 26), 'hidden': (20, 30)}
    results = {('storm', mode): [healthy | {'missed': number} for number in missed[mode]] for mode in missed}
    check('the target', comparison_verdict.missed_targets(results) == [('storm', 'visible', 'missed')]
          and '| 30/**52**/50 |' in comparison_verdict.table(results, list(missed)))
    run_survival(report)


def run_survival(report):
    def check(name, passed):
        report.case(f'the survival run judges {name}', passed)

    losses = survival_verdict.LOSSES
    for name, (violated, records, arguments) in SURVIVAL_CASES.items():
        counts = survival_counts_of(records, **arguments)
        wanted = [f'{counts[violated]} {losses[violated]}'] if violated else []
        check(name, survival_verdict.violations(counts, 'visible') == wanted)
    check('each loss', {violated for violated, _, _ in SURVIVAL_CASES.values()} >= set(losses))
    check('idle traffic', all(survival_verdict.violations(survival_counts_of([]) | {name: 0}, 'visible')
                              for name in survival_verdict.TRAFFIC + survival_verdict.ROOM_TRAFFIC))
    check('plain OTP without rooms', not survival_verdict.violations(survival_counts_of([]) | {'lines': 0}, 'plain'))
    check('only after a late cast has had its time', not survival_verdict.is_final(survival_counts_of(cast(2))))
    for name, (violation, changes) in DAY_CASES.items():
        check(name, survival_verdict.day_violations(CALM_DAY._replace(**changes)) == ([violation] if violation else []))
