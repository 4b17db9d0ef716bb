"""What must hold once the faults are over. Each check takes a snapshot per host and yields problems.

app/chaos_snapshot.erl defines the fields of a snapshot.
"""
from collections import Counter

from records import Entry, Problem, is_ok


def problems(snapshots, claims):
    unreadable = [Problem('not-running', host.name, f'{host.name} answers {snapshot}')
                  for host, snapshot in snapshots.items() if not isinstance(snapshot, dict)]
    if unreadable:
        return unreadable
    checks = [_whole, _one_leader, _one_singleton, _supervisors, _same_views, _events, _otp_global, _fenced_names]
    return [problem for check in checks for problem in check(snapshots)] + list(_claimed(snapshots, claims))


def _whole(snapshots):
    everyone = {node for host in snapshots for node in (host.vm_node, host.companion_node)}
    visible = everyone - {host.companion_node for host in snapshots if host.is_hidden}
    for host, snapshot in snapshots.items():
        expected = {'vm_peers': visible - {host.vm_node},
                    'vm_hidden_peers': {host.companion_node} - visible,
                    'companion_peers': visible - {host.companion_node},
                    'companions': {other.companion_node for other in snapshots if other is not host},
                    'members': everyone,
                    'unreachable': set()}
        for field, nodes in expected.items():
            if difference := nodes ^ set(snapshot[field]):
                yield Problem('not-whole', (host.name, field), f'{field} of {host.name} differ by {sorted(difference)}')


def _one_leader(snapshots):
    leaders = [snapshot['leader'] for snapshot in snapshots.values()]
    if len(set(leaders)) > 1 or not is_ok(leaders[0]):
        yield Problem('leader', None, f'the VMs answer {leaders}')


def _one_singleton(snapshots):
    running = tuple(pid for snapshot in snapshots.values() for pid in snapshot['singletons'])
    if len(running) != 1:
        yield Problem('singleton-count', running, f'it runs as {list(running)}')
        return
    for host, snapshot in snapshots.items():
        if snapshot['singleton_lookup'] != ('ok', running[0]):
            text = f'{host.name} answers {snapshot["singleton_lookup"]}, but it is {running[0]}'
            yield Problem('singleton-not-found', (host.name, running), text)


def _supervisors(snapshots):
    for host, snapshot in snapshots.items():
        if not snapshot['has_first_supervisor']:
            yield Problem('supervisor-gave-up', (host.name, host.launches), host.name)


def _same_views(snapshots):
    views = {host.name: _entries(snapshot) for host, snapshot in snapshots.items()}
    for entry in set().union(*views.values()):
        copies = {name: view[entry] for name, view in views.items()}
        if len(set(copies.values())) > 1:
            yield Problem('views-differ', entry[:3], f'the copies of {entry} are {copies}', entry[:2])


def _events(snapshots):
    for host, snapshot in snapshots.items():
        read, announced = _entries(snapshot), _entries(snapshot, 'entries_from_events')
        for entry in (read - announced) + (announced - read):
            text = f'{host.name} has {entry} {read[entry]} times in its table and {announced[entry]} times by events'
            yield Problem('events-differ', (host.name, entry[:3]), text, entry[:2])


def _otp_global(snapshots):
    for host, snapshot in snapshots.items():
        mirrored = {(entry.key, entry.pid) for entry in _entries(snapshot) if entry.table == 'global'}
        for key, pid in mirrored ^ set(snapshot['otp_global']):
            text = f'on {host.name}, only {"remora_registry" if (key, pid) in mirrored else "global"} has {key} {pid}'
            yield Problem('global-differs', (host.name, key, pid), text, ('global', key))


def _fenced_names(snapshots):
    for snapshot in snapshots.values():
        for key, pid, held in snapshot['holds']:
            tokens = [dict(other['tokens']).get(key) for other in snapshots.values()]
            if not is_ok(held) or set(tokens) != {held}:
                text = f'{key} of {pid}: holds/3 gives {held}, and token/2 gives {tokens}'
                yield Problem('fenced-not-held', (key, pid), text, ('fenced', key))


def _claimed(snapshots, claims):
    entries = Counter()
    for snapshot in snapshots.values():
        entries |= _entries(snapshot)
    return claims.problems(entries, living={pid for snapshot in snapshots.values() for pid in snapshot['workers']})


def _entries(snapshot, field='entries'):
    return Counter(Entry(*entry) for entry in snapshot[field])
