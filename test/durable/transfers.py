"""Checks the accounts of transfer_node.erl, after the cluster has finished."""
from collections import defaultdict

import database
from hosts import Cluster


def pending() -> int:
    return int(database.query('SELECT count(*) FROM remora_durable_tickets'))


def audit(cluster: Cluster) -> dict[str, bool]:
    rows, history = cluster.rows('accounts', 'transfer_node'), cluster.history()
    sent, received = defaultdict(list), defaultdict(list)
    for key, _, *log in rows:
        for direction, other, transfer in (entry.split(':') for entry in log):
            (sent[key, other] if direction == 'sent' else received[other, key]).append(transfer)
    stored = [transfer for each in sent.values() for transfer in each]
    confirmed = {event[2] for event in history if event[0] == 'transferred'}
    delays = sorted(int(event[2]) for event in history if event[0] == 'arrived')
    print('the slowest transfers took', delays[-5:], 'ms')
    return {'transfers were confirmed': bool(confirmed),
            'the total is constant': sum(int(row[1]) for row in rows) == 0,
            'each transfer was sent once': confirmed <= set(stored) and len(stored) == len(set(stored)),
            'each transfer arrived once and in order': sent == received,
            'each query saw the call before it': all(event[0] != 'unseen' for event in history),
            'no ticket is left': pending() == 0}
